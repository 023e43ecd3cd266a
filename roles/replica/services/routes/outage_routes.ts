// Routes while no meta server leads. A server collects a table's configurations from the shards of all servers, for clients that
// have none or outdated ones. Invariant: only servers that hold an outage lease contribute, and no configuration changes during
// an outage, so a complete result stays valid until it ends. docs/operate/meta-outages.md, "What works".

import { Err } from "../../../../src/base/errors.ts";
import { indexOf, partitionId, tableOf } from "../../../../src/base/ids.ts";
import { type AccessState, NO_USERS, strangerTo } from "../../../../src/schema/access.ts";
import { OLDEST_VERSION, OWN_VERSION } from "../../../../src/schema/cluster_version.ts";
import { tableDups, takesWrites } from "../../../../src/schema/dup_records.ts";
import {
  LocalRoutes,
  OutageCatalog,
  OutageRoutes,
} from "../../../../src/schema/messages/outage_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { shardAddresses } from "../../../../src/schema/shard_address.ts";
import { redisPolicyOf } from "../../../../src/schema/redis_policy.ts";
import { isSlotted, KEYSPACE_EVENTS_ENV } from "../../../../src/schema/table_envs.ts";
import type { NodeAddress, PartitionConfig, TableInfo } from "../../../../src/schema/types.ts";
import type { ShardCommand } from "../../link/control_link.ts";
import type { ShardHost, ShardService } from "../../service.ts";

/** How long a silent server delays a collection, ms. */
const COLLECT_MS = 500;
/** An incomplete result is reused for this long, ms. */
const INCOMPLETE_MS = 2000;
/** Clients choose the names that they ask for. */
const CACHED_MAX = 1000;
const NO_OUTAGE = "This server does not serve without a meta leader now";

type Query = RequestOf<typeof OutageRoutes>;
type Local = ResponseOf<typeof LocalRoutes>;
type Host = Pick<
  ShardHost,
  "server" | "client" | "clock" | "lease" | "drivers" | "tables" | "admission"
>;

/** A table as the servers know it together. */
interface Collected {
  readonly info: TableInfo;
  readonly partitionCount: number;
  readonly partitions: PartitionConfig[];
  /** Every partition was reported by a primary that serves it. */
  readonly isComplete: boolean;
}

interface Cached {
  readonly result: Promise<Collected | undefined>;
  /** Monotonic ms. */
  expiresAt: number;
}

/** Starts the service of a shard. */
export function startOutageRoutes(host: Host): ShardService {
  return new OutageRouteService(host);
}

class OutageRouteService implements ShardService {
  readonly #host: Host;
  readonly #nodes = new Map<string, NodeAddress>();
  readonly #cache = new Map<string, Cached>();
  #isActive = false;
  #store = "";
  #access: AccessState = NO_USERS;

  constructor(host: Host) {
    this.#host = host;
    host.server.handle(LocalRoutes, (query, call) => {
      if (this.#isInOutage) call.reply(this.#local(query));
      else call.fail(Err.INVALID_STATE, NO_OUTAGE);
    });
    host.server.handle(OutageCatalog, (_request, call) => {
      if (!this.#isInOutage) return call.fail(Err.INVALID_STATE, NO_OUTAGE);
      void this.#collect({ table: "", tableId: 0 }).then((responses) => {
        const infos = responses.flatMap(({ tables }) => tables).sort((a, b) =>
          a.revision - b.revision
        );
        const newest = new Map(infos.map((info) => [info.tableId, info]));
        call.reply({ store: this.#store, tables: [...newest.values()], access: this.#access });
      });
    });
    host.server.handle(OutageRoutes, (query, call) => {
      if (!this.#isInOutage) return call.fail(Err.INVALID_STATE, NO_OUTAGE);
      void this.#cached(query).then((found) => {
        if (found === undefined) return call.fail(Err.INVALID_STATE, "No server serves this table");
        const denial = call.who && strangerTo(found.info.name, found.info.envs, call.who);
        if (denial === undefined) call.reply(this.#response(found));
        else call.fail(Err.ACL_DENY, denial);
      });
    });
  }

  get #isInOutage(): boolean {
    return this.#isActive && this.#host.lease.isInOutage;
  }

  command(command: ShardCommand): void {
    if (command.kind === "outage") {
      this.#isActive = command.active;
      this.#store = command.store;
      this.#cache.clear();
    }
    if (command.kind === "access") this.#access = command.access;
    if (command.kind === "nodes") {
      for (const one of command.nodes) {
        this.#nodes.set(one.node, one);
      }
    }
  }

  /** The replicas of this shard that belong to the table. */
  #local({ table, tableId }: Query): Local {
    const { drivers, tables } = this.#host;
    const infos = new Set<TableInfo>();
    const replicas: Local["replicas"] = [];
    for (const { partition, core: { config }, isPrimary } of drivers.values()) {
      const info = tables.of(partition);
      const isMeant = tableId === 0 ? info?.name === table : info?.tableId === tableId;
      if (info?.status !== "available" || config === undefined) continue;
      if (isMeant || (isPrimary && tableId === 0 && table === "")) infos.add(info);
      if (isMeant) replicas.push({ config, isServed: isPrimary });
    }
    return { tables: [...infos], replicas, version: OWN_VERSION };
  }

  #cached(query: Query): Promise<Collected | undefined> {
    const { clock } = this.#host;
    const key = `${query.tableId} ${query.table}`;
    const known = this.#cache.get(key);
    if (known !== undefined && clock.now().mono < known.expiresAt) return known.result;
    if (this.#cache.size >= CACHED_MAX) this.#cache.clear();
    const entry: Cached = { result: this.#collect(query).then(mergeRoutes), expiresAt: Infinity };
    this.#cache.set(key, entry);
    void entry.result.then((found) => {
      if (found?.isComplete !== true) entry.expiresAt = clock.now().mono + INCOMPLETE_MS;
    });
    return entry.result;
  }

  async #collect(query: Query): Promise<Local[]> {
    const responses = await Promise.all(
      [...this.#nodes.values()].flatMap(shardAddresses).map((address) =>
        this.#host.client.call(address, LocalRoutes, query, COLLECT_MS).catch(() => undefined)
      ),
    );
    return responses.filter((response) => response !== undefined);
  }

  #response(found: Collected): ResponseOf<typeof OutageRoutes> {
    const { info: { tableId, name, revision, envs }, partitions } = found;
    const { role } = tableDups(envs);
    const follows = role !== undefined && role.next === undefined && !takesWrites(role);
    const { clusters } = this.#host.admission;
    const members = new Set(partitions.flatMap((one) => [one.primary, ...one.secondaries]));
    return {
      tableId,
      name,
      revision,
      partitionCount: found.partitionCount,
      partitions,
      nodes: [...this.#nodes.values()].filter(({ node }) => members.has(node)),
      isSlotted: isSlotted(envs),
      redisPolicy: redisPolicyOf(envs),
      writesGoTo: follows ? role.masters.map((id) => clusters.get(id) ?? `cluster ${id}`) : [],
      term: role?.term ?? 0,
      clusterVersion: OLDEST_VERSION,
      keyspaceEvents: envs.get(KEYSPACE_EVENTS_ENV) ?? "",
      time: Math.max(0, Math.floor(this.#host.clock.now().wall)),
    };
  }
}

/** The routes as meta would list them; `undefined` unless exactly one table with that name is being served. */
export function mergeRoutes(responses: readonly Local[]): Collected | undefined {
  const replicas = responses.flatMap((response) => response.replicas);
  const served = replicas.filter(({ isServed }) => isServed);
  const [tableId, other] = new Set(served.map(({ config }) => tableOf(config.partition)));
  if (tableId === undefined || other !== undefined) return undefined;
  const info = responses.flatMap(({ tables }) => tables).filter((one) => one.tableId === tableId)
    .reduce((newest, one) => one.revision > newest.revision ? one : newest);
  const configs = new Map<number, PartitionConfig>();
  // Later entries win: a higher ballot, and above all the primary that serves.
  for (const { config } of [...replicas.toSorted(byBallot), ...served]) {
    if (tableOf(config.partition) === tableId) configs.set(indexOf(config.partition), config);
  }
  const partitionCount = [...configs.values()]
    .reduce((most, { count }) => Math.max(most, count), info.partitionCount);
  const servedIndices = new Set(served.map(({ config }) => indexOf(config.partition)));
  const partitions = [...configs.values()];
  for (const parent of configs.values()) {
    const index = indexOf(parent.partition);
    const child = index + partitionCount / 2;
    // A parent that is not split yet serves its child, which is listed with ballot 0.
    if ((parent.count || info.partitionCount) === partitionCount || configs.has(child)) continue;
    partitions.push({ ...parent, partition: partitionId(tableId, child), ballot: 0 });
    if (servedIndices.has(index)) servedIndices.add(child);
  }
  const isComplete = servedIndices.size === partitionCount;
  return { info, partitionCount, partitions, isComplete };
}

function byBallot(a: Local["replicas"][number], b: Local["replicas"][number]): number {
  return a.config.ballot - b.config.ballot;
}
