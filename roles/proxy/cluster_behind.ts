// One cluster behind the proxy: which tables it has and who writes them, asked every second, and the routes of those that
// a client asked for. Invariant: without an answer of the cluster, what it said last stands.

import { SubscriptionTable } from "../../src/schema/messages/changes_rpc.ts";
import type { Clock } from "../../src/base/clock.ts";
import { adviceOf, Err, StoreError } from "../../src/base/errors.ts";
import { indexOf } from "../../src/base/ids.ts";
import { MetaClient } from "../../src/client/routes/meta_client.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { type DupRole, tableDups } from "../../src/schema/dup_records.ts";
import { type AccessState, NO_USERS } from "../../src/schema/access.ts";
import { SyncUsers } from "../../src/schema/messages/access_rpc.ts";
import {
  ClusterInfo,
  ListNodes,
  ListTables,
  QueryConfig,
} from "../../src/schema/messages/meta_rpc.ts";
import { OutageCatalog } from "../../src/schema/messages/outage_rpc.ts";
import type { RequestOf, ResponseOf } from "../../src/schema/messages/rpc.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import type { ClusterView } from "./choice.ts";

/** A look may take so long, ms. */
const LOOK_MS = 1500;
/** Servers are listed this often, ms. */
const NODES_MS = 10_000;
/** So long a client waits for routes before it gets the known ones; it has a second and a half itself, ms. */
const ROUTES_MS = 1000;
const NOT_YET = "It has not responded yet";
const UNREACHABLE = "no meta leader responds to the proxy, so writes may fail: " +
  'see /proxy/clusters for the error, and run "cluster_info" in that cluster';

type Routes = ResponseOf<typeof QueryConfig>;

/** See the file comment. */
export class ClusterBehind implements ClusterView {
  readonly name: string;
  readonly metas: readonly string[];
  isPartial = false;
  /** Whether its replica servers serve without a meta leader. */
  isInOutage = false;
  #asking: Promise<void> | undefined;
  isUp = false;
  tables: ReadonlyMap<string, DupRole | undefined> | undefined;
  /** As the cluster lists them. */
  infos: readonly TableInfo[] = [];
  /** Why it does not answer; "" if it does. */
  problem = NOT_YET;
  /** Replica servers, "host:port". */
  nodes: readonly string[] = [];
  /** Who may log in there, if that is asked for. */
  access: AccessState = NO_USERS;
  #nodesAt = -Infinity;
  #store = "";
  #writeProblem = "";
  readonly #clock: Clock;
  readonly #meta: MetaClient;
  readonly #logger: Logger;
  readonly #routes = new Map<string, Routes>();

  constructor(
    name: string,
    metas: readonly string[],
    rpc: RpcClient,
    clock: Clock,
    logger: Logger,
    servers: readonly string[] = [],
  ) {
    this.name = name;
    this.metas = metas;
    this.#logger = logger;
    this.#clock = clock;
    this.#meta = new MetaClient(rpc, metas, clock, (level, message, details) => {
      logger[level](message, { cluster: name, ...details });
    }, servers);
  }

  /** Why clients may be unable to write. It names no table, because health checks need no login. */
  get warning(): string | undefined {
    const text = this.isUp ? this.#writeProblem : UNREACHABLE;
    return text === "" ? undefined : `Cluster ${this.name}: ${text}`;
  }

  /** Asks which tables there are. @param withUsers Also who may log in */
  async look(withUsers: boolean): Promise<void> {
    const options = { timeoutMs: LOOK_MS, isRead: true, attemptMs: LOOK_MS / 2 };
    const isFirst = this.problem === NOT_YET;
    let problem = "";
    try {
      const { details } = await this.#meta.call(ClusterInfo, {}, options);
      const { tables } = await this.#meta.call(ListTables, { status: "available" }, options);
      this.#store = details.get("store") ?? "";
      this.#writeProblem = details.get("write_problem") ?? "";
      this.#setTables(tables);
      this.isPartial = this.isInOutage = false;
      if (withUsers) {
        const { version, digest } = this.access;
        const { access } = await this.#meta.call(SyncUsers, { version, digest }, options);
        this.access = access ?? this.access;
      }
      const now = this.#clock.now().mono;
      if (now - this.#nodesAt >= NODES_MS) {
        const { nodes } = await this.#meta.call(ListNodes, {}, options);
        this.nodes = nodes.map(({ node }) => node);
        this.#meta.servers.learn(nodes.filter(({ alive }) => alive));
        this.#nodesAt = now;
      }
    } catch (error) {
      problem = error instanceof StoreError ? error.message : String(error);
      // A lost region must not delay the news of a failover in another one.
      this.#asking ??= this.#askServers(withUsers).finally(() => this.#asking = undefined);
      if (isFirst) await this.#asking;
    }
    if ((problem === "") !== this.isUp) {
      const message = problem === "" ? "Cluster is reachable" : "Cluster is unreachable";
      const facts = { cluster: this.name, ...(problem === "" ? {} : { reason: problem }) };
      this.#logger[problem === "" ? "info" : "warn"](message, facts);
    }
    this.problem = problem;
    this.isUp = problem === "";
  }

  /** Takes the catalog from the replica servers, which respond only during a meta outage. */
  async #askServers(withUsers: boolean): Promise<void> {
    const catalog = await this.#meta.servers.ask(OutageCatalog, {});
    this.isInOutage = catalog !== undefined;
    // What a leader has listed is complete, and at least as new.
    if (catalog === undefined || (this.tables !== undefined && !this.isPartial)) return;
    this.#store = catalog.store;
    // Tables do not change during an outage, but one is missing while its primaries are silent.
    const byName = new Map([...this.infos, ...catalog.tables].map((info) => [info.name, info]));
    this.#setTables([...byName.values()]);
    this.isPartial = true;
    if (withUsers) this.access = catalog.access;
  }

  #setTables(tables: readonly TableInfo[]): void {
    this.infos = tables;
    this.tables = new Map(tables.map(({ name, envs }) => [name, tableDups(envs).role]));
    for (const name of this.#routes.keys()) if (!this.tables.has(name)) this.#routes.delete(name);
  }

  /** Where the partitions of a table are. @throws {StoreError} What the cluster says, or that it does not answer */
  async routes(request: RequestOf<typeof QueryConfig>): Promise<Routes> {
    const { table, indices } = request;
    const known = this.#routes.get(table);
    if (known === undefined && this.isInOutage) {
      const served = await this.#meta.servers.find({ table, tableId: 0 });
      // Servers respond only during an outage. Their routes may be incomplete, so they are not cached.
      const unknown = {
        store: this.#store,
        asOf: undefined,
        otherNamedAt: undefined,
        keepsOld: undefined,
      };
      if (served !== undefined) return { ...served, ...unknown, writesGoTo: [] };
    }
    // No client needs to wait for a cluster that is away.
    const timeoutMs = known === undefined || this.isUp ? ROUTES_MS : ROUTES_MS / 10;
    try {
      // Part of the answer would be of no use to the next client.
      const whole = indices.length === 0;
      const asked = { table, indices, known: whole ? knownOf(known) : undefined };
      const options = { timeoutMs, isRead: true };
      const answer = await this.#meta.call(QueryConfig, asked, options);
      const store = answer.store === "" ? this.#store : answer.store;
      // Who is refused here waits for the cluster that takes the writes: this proxy may hear of it in a moment.
      const named = { ...answer, store, writesGoTo: [] };
      if (!whole) return named;
      const next = merge(this.#routes.get(table), named);
      // The time would be out of date in a later response from these routes.
      this.#routes.set(table, { ...next, time: undefined });
      return { ...next, time: answer.time };
    } catch (error) {
      const isRefusal = error instanceof StoreError &&
        (adviceOf(error.code) === "never" || error.code === Err.UNAUTHENTICATED);
      if (known === undefined || isRefusal) throw error;
      return indices.length === 0 ? known : partOf(known, indices);
    }
  }

  /** @throws {StoreError} */
  recordSubscription(
    request: RequestOf<typeof SubscriptionTable>,
  ): Promise<ResponseOf<typeof SubscriptionTable>> {
    return this.#meta.call(SubscriptionTable, request, { timeoutMs: ROUTES_MS, isRead: true });
  }

  close(): void {
    this.#meta.close();
  }
}

function knownOf(routes: Routes | undefined): RequestOf<typeof QueryConfig>["known"] {
  if (routes?.asOf === undefined) return undefined;
  const { tableId, partitionCount, asOf } = routes;
  return { tableId, partitionCount, ...asOf };
}

function partOf(routes: Routes, indices: readonly number[]): Routes {
  const partitions = routes.partitions.filter((one) => indices.includes(indexOf(one.partition)));
  return { ...routes, partitions };
}

/** What is known, with what has changed. Answers may overtake each other: of a partition the larger ballot counts. */
export function merge(before: Routes | undefined, answer: Routes): Routes {
  const isSame = before?.store === answer.store && before.tableId === answer.tableId &&
    before.partitionCount === answer.partitionCount;
  if (before === undefined || !isSame) return answer;
  const partitions = new Map(before.partitions.map((one) => [one.partition, one]));
  for (const one of answer.partitions) {
    if (one.ballot >= (partitions.get(one.partition)?.ballot ?? 0)) {
      partitions.set(one.partition, one);
    }
  }
  const nodes = new Map([...before.nodes, ...answer.nodes].map((one) => [one.node, one]));
  const isOvertaken = before.asOf?.reign === answer.asOf?.reign &&
    (before.asOf?.change ?? 0) > (answer.asOf?.change ?? 0);
  return {
    ...answer,
    partitions: [...partitions.values()],
    nodes: [...nodes.values()],
    asOf: isOvertaken ? before.asOf : answer.asOf,
  };
}
