// A cluster of one real meta server and one replica server that stores nothing: it has roles in its log and ships at once,
// unless a test says otherwise. Several of them reach each other as clusters do, or do not.

import { OWN_VERSION } from "../../../../../src/schema/cluster_version.ts";
import { systemClock } from "../../../../../src/base/clock.ts";
import { MetaClient } from "../../../../../src/client/routes/meta_client.ts";
import { Err, StoreError } from "../../../../../src/base/errors.ts";
import { type PartitionId, tableOf } from "../../../../../src/base/ids.ts";
import { EmbeddedCoordinator } from "../../../../../src/coordination/embedded.ts";
import { META_DEFAULTS } from "../../../../../src/meta/state/io.ts";
import { nextConfig } from "../../../../../src/meta/state/config_change.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import { TcpRpcClient } from "../../../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../../../src/rpc/rpc_server.ts";
import { type DupRole, tableDups } from "../../../../../src/schema/dup_records.ts";
import { RowBlock } from "../../../../../src/schema/codec/row_block.ts";
import { GetScanner } from "../../../../../src/schema/messages/client_rpc.ts";
import { FormerSubscriptions } from "../../../../../src/schema/messages/changes_rpc.ts";
import { DupStatus, TakeRole } from "../../../../../src/schema/messages/dup_rpc.ts";
import {
  Beacon,
  ConfigProposal,
  ConfigSync,
  CreateTable,
  ListTables,
  UpdateConfig,
} from "../../../../../src/schema/messages/meta_rpc.ts";
import { Clusters } from "../../../../../src/schema/messages/regions_rpc.ts";
import type { Rpc } from "../../../../../src/schema/messages/rpc.ts";
import { TransactionDrain } from "../../../../../src/schema/messages/transaction_rpc.ts";
import { NO_MARK } from "../../../../../src/schema/types.ts";
import { type RunningMeta, startMeta } from "../../../../../roles/meta/main_meta.ts";
import type { Peers } from "../../../../../roles/meta/regions/peer_metas.ts";
import { MemoryFiles } from "../../../../sim/memory_files.ts";
import { waitFor } from "../../../../support/wait.ts";

/** Variables of tables: the last one is for the clients of a cluster alone. */
const ENVS = [
  ["default_ttl", "100"],
  ["business.info", "shop"],
  ["replica_access_controller.read_users", "shop"],
  ["replica.write_throttling", "1000*delay*100"],
] as const;
const WAIT_MS = 20_000;

/** What may become of a message to another cluster. */
export type Line = "open" | "cut" | "answers are lost";

/** See the file comment. */
export class Region {
  readonly name: string;
  readonly client: TcpRpcClient;
  meta!: RunningMeta;
  /** Of messages to others. */
  line: Line = "open";
  /** So many messages to others are answered, then their answers are lost. */
  answersLeft = Infinity;
  /** Whether others let it make clusters known there. */
  isAdministrator = true;
  /** Whether its tables have rows. */
  hasRows = false;
  /** Whether partitions take a role into their logs, and whether streams confirm it. */
  takesRoles = true;
  ships = true;
  /** Own counts of partitions. */
  countOf: (partition: PartitionId) => number = (partition) => this.#counts.get(partition)!;
  readonly #counts = new Map<PartitionId, number>();
  /** Roles as the logs have them. */
  readonly roles = new Map<PartitionId, DupRole>();
  /** Named subscriptions to the changes of its tables. */
  readonly subscriptions = new Set<string>();
  readonly #files = new MemoryFiles();
  readonly #server: TcpRpcServer;
  #beat: ReturnType<typeof setInterval> | undefined;
  #node = "";

  constructor(name: string) {
    this.name = name;
    this.client = new TcpRpcClient({ identity: { cluster: "", node: "", role: "replica" } });
    this.#server = new TcpRpcServer({ identity: { cluster: name, node: "", role: "replica" } });
  }

  async start(): Promise<void> {
    await this.startMeta();
    this.#node = await this.#server.listen("127.0.0.1:0");
    this.#server.handle(ConfigProposal, ({ change, node, config }) => {
      const next = nextConfig(config, change, node);
      if (next === undefined) return;
      const about = { change, node, from: this.#node, incarnation: 1, config: next, silent: [] };
      this.client.start(this.meta.address, UpdateConfig, about, 1000, () => {});
    });
    this.#serveDups();
    this.#beat = setInterval(() => this.#sendBeacon(), 50);
  }

  /** Another process over the same store. */
  async startMeta(): Promise<void> {
    const identity = { cluster: this.name, role: "meta" };
    this.meta = await startMeta({
      listen: "127.0.0.1:0",
      cluster: this.name,
      coordinator: await EmbeddedCoordinator.open({ files: this.#files, dir: "/meta" }),
      settings: { ...META_DEFAULTS, leaseMs: 900, graceMs: 1000, cureIntervalMs: 50 },
      openServer: () => new TcpRpcServer({ identity: { ...identity, node: "" } }),
      openClient: (node) => new TcpRpcClient({ identity: { ...identity, node } }),
      tasks: { peers: this.#peers() },
      logger: SILENT,
    });
  }

  async stop(): Promise<void> {
    clearInterval(this.#beat);
    await this.client.close();
    await this.#server.close(0);
    await this.meta.close();
  }

  /** Asks the own meta server as an operator does. */
  ask<Q, A>(rpc: Rpc<Q, A>, request: Q): Promise<A> {
    return this.client.call(this.meta.address, rpc, request, WAIT_MS);
  }

  async createTable(name: string, partitionCount: number): Promise<void> {
    const table = { name, partitionCount, maxReplicaCount: 1, successIfExists: true };
    const create = () =>
      this.ask(CreateTable, { ...table, envs: new Map(ENVS) })
        .then(() => true, () => false);
    await waitFor(`table "${name}" is created`, create);
  }

  /** What meta has stored of a table. */
  async shared(name: string) {
    const { tables } = await this.ask(ListTables, { status: "available" });
    const info = tables.find((table) => table.name === name);
    return info && { info, ...tableDups(info.envs) };
  }

  /** Whether meta has stored that this cluster takes writes, or not, and all partitions know it. */
  async isMaster(name: string): Promise<boolean> {
    const { role } = (await this.shared(name))!;
    return role !== undefined && role.next === undefined && role.masters.includes(role.self);
  }

  #peers(): Peers {
    return {
      call: async ({ metas }, _self, rpc, request, timeoutMs = 5000) => {
        if (this.line === "cut") throw new StoreError(Err.CONNECT_FAILED, "The line is cut");
        const adds = rpc.name === Clusters.name && (request as { add?: unknown }).add !== undefined;
        if (adds && !this.isAdministrator) throw new StoreError(Err.ACL_DENY);
        const meta = new MetaClient(this.client, metas, systemClock, () => {});
        const answer = await meta.call(rpc, request, { timeoutMs, isRead: true });
        if (this.line === "open" && this.answersLeft-- > 0) return answer;
        throw new StoreError(Err.TIMEOUT, "The answer is lost");
      },
    };
  }

  #serveDups(): void {
    this.#server.handle(GetScanner, (_request, call) => {
      const rows = new RowBlock();
      if (this.hasRows) rows.add(new Uint8Array([0, 1, 65]), undefined, undefined);
      call.reply({ context: 0, rows, count: 0 });
    });
    this.#server.handle(FormerSubscriptions, ({ partitions, former }, call) => {
      call.reply({ names: [...this.subscriptions], known: partitions });
      for (const name of former) this.subscriptions.add(name);
    });
    this.#server.handle(TakeRole, ({ partitions, role }, call) => {
      const next = JSON.parse(role) as DupRole;
      const taken = partitions.map((partition) => {
        this.#counts.set(partition, Math.max(partitions.length, this.#counts.get(partition) ?? 0));
        const known = this.roles.get(partition);
        const isLater = next.term > (known?.term ?? 0) ||
          (next.term === known?.term && next.next === undefined);
        if (isLater && this.takesRoles) this.roles.set(partition, next);
        const { term = 0 } = this.roles.get(partition) ?? {};
        return { partition, term, decree: 7, problem: "", count: this.countOf(partition) };
      });
      call.reply({ taken });
    });
    this.#server.handle(TransactionDrain, ({ partitions }, call) => {
      call.reply({ drained: partitions.length, open: 0 });
    });
    this.#server.handle(DupStatus, ({ table }, call) => {
      const streams = [...this.roles.keys()].filter((one) => tableOf(one) === table).flatMap(
        (partition) => {
          return [1, 2].map((dup) => ({
            ...{ partition, dup, state: "following" as const, detail: "", committed: 7, lagMs: 0 },
            ...{ confirmed: this.ships ? 7 : 6, lagBytes: 0, keptBytes: 0, roundTripMs: 1 },
            ...{
              retries: 0,
              skipped: 0,
              differing: 0,
              comparedAt: 0,
              roleDecree: 7,
              late: 0,
              outdated: 0,
              conflicts: 0,
              conflictAt: 0,
              count: this.countOf(partition),
              isHoldPending: false,
            },
          }));
        },
      );
      const complete = [...this.roles.keys()];
      call.reply({ streams, complete, incomplete: [] });
    });
  }

  #sendBeacon(): void {
    const rest = {
      ...{ httpPort: 0, labels: new Map<string, string>(), store: "", leaseMs: 0, mark: NO_MARK },
      ...{
        hears: true,
        misses: false,
        replicaCapacity: 0,
        version: OWN_VERSION,
        shardPorts: [Number(this.#node.split(":")[1])],
        redisPorts: [],
      },
    };
    const request = { node: this.#node, incarnation: 1, sentAt: 1, ...rest };
    this.client.start(this.meta.address, Beacon, request, 500, () => {});
    const sizes = { replicas: 0, primaries: 0, diskTotalBytes: 0, diskFreeBytes: 0 };
    const stats = { ...sizes, draining: false, disks: [] };
    const sync = { node: this.#node, incarnation: 1, replicas: [], stats };
    this.client.start(this.meta.address, ConfigSync, sync, 500, () => {});
  }
}

/** Three clusters that know nothing of each other, with table "t" in the first. */
export async function withRegions(
  story: (west: Region, east: Region, north: Region) => Promise<void>,
): Promise<void> {
  const regions = [new Region("west"), new Region("east"), new Region("north")] as const;
  try {
    for (const region of regions) await region.start();
    await regions[0].createTable("t", 4);
    await story(...regions);
  } finally {
    for (const region of regions) await region.stop();
  }
}
