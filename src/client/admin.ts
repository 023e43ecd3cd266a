// Administration: tables, nodes and the cluster, as asked of the meta leader. A change whose fate is unknown is
// reported as such (StoreError.outcome) and never silently repeated. See docs/develop/client-typescript.md, "Administration".

import { sleep } from "../base/async.ts";
import type { Clock } from "../base/clock.ts";
import { Err, StoreError } from "../base/errors.ts";
import { NO_NODE, type TableId } from "../base/ids.ts";
import { ServerInfo } from "../schema/messages/client_rpc.ts";
import { ExcludeNode } from "../schema/messages/health_rpc.ts";
import {
  DetectHotkey,
  type GatewayLoad,
  ReplicaLoad,
  SlowRequests,
} from "../schema/messages/load_rpc.ts";
import * as rpc from "../schema/messages/meta_rpc.ts";
import * as operator from "../schema/messages/operator_rpc.ts";
import * as part from "../schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../schema/messages/rpc.ts";
import { minMembers } from "../schema/partition_config.ts";
import type { ConfigChange, TableInfo, TableStatus } from "../schema/types.ts";
import { abortable, toSignal } from "./abort.ts";
import { Backups } from "./backups.ts";
import { MetaCalls, type MetaClient, type Patience } from "./routes/meta_client.ts";
import { type NamesOf, needOptions } from "./option_names.ts";
import { partlyDone, toTimeoutMs } from "./options.ts";
import type { RpcClient } from "../rpc/contract.ts";
import type { RouteAnswer } from "./routes/route_map.ts";
import { Regions } from "./regions.ts";
import { Restores } from "./restores.ts";
import { Users } from "./users.ts";

/** How often a table that is being created is looked at, ms. */
const POLL_MS = 100;
const CREATE_MS = 60_000;

/** Options of the calls that wait until a table is ready. */
interface ReadyOptions {
  /** How long to wait until the table is ready, in milliseconds. @default 60000 */
  readonly timeoutMs?: number;
  /** Called whenever the number of ready partitions changes. */
  readonly onProgress?: (ready: number, total: number) => void;
  /** Aborts the call. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of {@link Admin.createTable}. */
export interface CreateTableOptions extends ReadyOptions {
  /** Number of partitions. @default 8 */
  readonly partitionCount?: number;
  /** Number of replicas of each partition. @default 3 */
  readonly replicaCount?: number;
  /** Table settings, such as `default_ttl`. */
  readonly envs?: Readonly<Record<string, string>>;
  /** Fails if the table exists, even with the same options. @default false */
  readonly failIfExists?: boolean;
}

const READY_OPTIONS: NamesOf<ReadyOptions> = { timeoutMs: true, onProgress: true, signal: true };

const CREATE_OPTIONS: NamesOf<CreateTableOptions> = {
  partitionCount: true,
  replicaCount: true,
  envs: true,
  failIfExists: true,
  ...READY_OPTIONS,
};

/** What {@link Admin.bulkLoad} starts with. */
interface LoadedSet {
  /** Name of a store that the servers know. */
  readonly store: string;
  /** The set's folder there. */
  readonly folder: string;
  /** All other rows go. @default false */
  readonly replace?: boolean;
}

const LOADED_SET: NamesOf<LoadedSet> = { store: true, folder: true, replace: true };

/** Options of {@link Admin.dropTable}. */
interface DropTableOptions {
  /** How long the data stays, 0 = the cluster's default. @default 0 */
  readonly reserveSeconds?: number;
  /** A table that does not exist is no failure. @default false */
  readonly ignoreMissing?: boolean;
  /** Drops it even if its open transactions cannot finish, which may leave them partly applied. @default false */
  readonly force?: boolean;
  /** Aborts the call; see {@link Admin.withSignal}. */
  readonly signal?: AbortSignal | undefined;
}

const DROP_OPTIONS: NamesOf<DropTableOptions> = {
  reserveSeconds: true,
  ignoreMissing: true,
  force: true,
  signal: true,
};

/** Health of a table's partitions; see docs/develop/client-typescript.md. */
export type TableHealth = ResponseOf<typeof rpc.ListTables>["health"][number];

/** What the cluster says about itself. */
export type ClusterDescription = ResponseOf<typeof rpc.ClusterInfo>;

/** What a server says about itself; `startedAt` in Unix milliseconds. */
export type ServerDescription = ResponseOf<typeof ServerInfo>;

/** How a recovery of meta's store goes. */
export type RecoveryState = ResponseOf<typeof operator.Recover>;

/** Options of {@link Admin.recover}. */
export interface RecoverOptions {
  /** Servers to ask, "host:port". @default all that have shown themselves */
  readonly nodes?: readonly string[];
  /** Go on without servers that do not answer. @default false */
  readonly skipBadNodes?: boolean;
  /** Partitions that no server holds become empty. @default false */
  readonly skipLostPartitions?: boolean;
  /** Hears every change of state or detail. */
  readonly onProgress?: (state: RecoveryState) => void;
  /** Aborts the call; see {@link Admin.withSignal}. */
  readonly signal?: AbortSignal | undefined;
}

const RECOVER_OPTIONS: NamesOf<RecoverOptions> = {
  nodes: true,
  skipBadNodes: true,
  skipLostPartitions: true,
  onProgress: true,
  signal: true,
};

/** What the balancer does and would do next. */
export type BalanceState = ResponseOf<typeof rpc.Balance>;

/** How the last load of finished tables into a table stands. */
export type LoadStatus = part.LoadStatus;
/** How far the split of a table is. */
export type SplitState = ResponseOf<typeof operator.SplitTable>;

const ENV_CHANGE = { set: true, delete: true, clear: true } as const;

/** The server that an operator's own configuration change is for. */
interface ProposeOptions {
  readonly target: string;
  readonly node: string;
  readonly force?: boolean;
  /** With ASSIGN_PRIMARY: the rows are given up, the server begins with nothing. */
  readonly empty?: boolean;
}

const PROPOSE_OPTIONS: NamesOf<ProposeOptions> = {
  target: true,
  node: true,
  force: true,
  empty: true,
};

/**
 * The administration of a cluster: `cluster.admin`. A change whose outcome is unknown is reported
 * as such, and is never retried automatically.
 */
export class Admin {
  /** Users, roles and permissions. */
  readonly users: Users;
  /** Backups and backup policies. */
  readonly backups: Backups;
  /** Restores from backups. */
  readonly restores: Restores;
  /** Cross-region replication. */
  readonly regions: Regions;
  readonly #meta: MetaCalls;
  readonly #rpc: RpcClient;
  readonly #clock: Clock;

  /** @internal */
  constructor(meta: MetaClient, rpcClient: RpcClient, clock: Clock, patience: Patience) {
    this.#meta = new MetaCalls(meta, patience);
    this.#rpc = rpcClient;
    this.#clock = clock;
    this.users = new Users(this.#meta);
    this.backups = new Backups(this.#meta);
    this.restores = new Restores(this.#meta);
    this.regions = new Regions(this.#meta);
  }

  /**
   * The same administration, with every call bound to a signal, including those of `users`, `backups`, `restores` and
   * `regions`. An aborted change that was already sent fails with OUTCOME_UNKNOWN, and may still take effect.
   */
  withSignal(signal: AbortSignal): Admin {
    const patience = { ...this.#meta.patience, signal: toSignal(signal) };
    return new Admin(this.#meta.client, this.#rpc, this.#clock, patience);
  }

  /** The last known address of the meta leader. */
  get leader(): string {
    return this.#meta.client.leader;
  }

  /**
   * Creates a table, waits until it is ready, and returns the table's id. It also succeeds if the
   * table exists with the same options.
   *
   * A table is ready when every partition has a primary and the secondaries that writes need.
   *
   * @throws {StoreError} With the outcome "unknown" if the table was created but is not known to
   * be ready.
   */
  async createTable(name: string, options: CreateTableOptions = {}): Promise<TableId> {
    needOptions("createTable", options, CREATE_OPTIONS);
    const { signal, ...rest } = options;
    if (signal !== undefined) return await this.withSignal(signal).createTable(name, rest);
    const deadline = this.#clock.now().mono + toTimeoutMs(options.timeoutMs ?? CREATE_MS);
    const partitionCount = options.partitionCount ?? 8;
    const { tableId } = await this.#meta.change(rpc.CreateTable, {
      name,
      partitionCount,
      maxReplicaCount: options.replicaCount ?? 3,
      envs: new Map(Object.entries(options.envs ?? {})),
      successIfExists: options.failIfExists !== true,
    });
    await this.#becomesReady({ name, partitionCount }, "created", deadline, options.onProgress);
    return tableId;
  }

  /** Waits until every partition of a table has a primary and accepts writes. */
  async #becomesReady(
    { name, partitionCount: total }: Pick<TableInfo, "name" | "partitionCount">,
    what: string,
    deadline: number,
    onProgress: ReadyOptions["onProgress"],
  ): Promise<void> {
    const failed = (error: unknown): never => {
      throw partlyDone(`Table "${name}" was ${what}`, error);
    };
    let known = -1;
    for (;;) {
      const routes = await this.#routesOf(name, deadline).catch(failed);
      const ready = routes === undefined ? 0 : await this.#writableCount(routes);
      if (ready !== known) onProgress?.(ready, total);
      known = ready;
      if (ready >= total) return;
      if (this.#clock.now().mono >= deadline) {
        throw new StoreError(
          Err.TIMEOUT,
          `Table "${name}" was ${what}, but only ${ready} of ${total} partitions accept writes ` +
            'so far; check with "nodes" that enough servers are alive, and with "ddd_diagnose" ' +
            "what the partitions are waiting for",
        );
      }
      await sleep(POLL_MS);
    }
  }

  /** The partitions that accept writes. A new one starts with a primary alone, and refuses them until a majority has joined. */
  async #writableCount({ tableId, partitions }: RouteAnswer): Promise<number> {
    const led = partitions.filter(({ primary }) => primary !== NO_NODE);
    const whole = led.filter((one) =>
      one.secondaries.length + 1 >= minMembers(one.maxReplicaCount)
    );
    if (whole.length === led.length || led.length < partitions.length) return whole.length;
    // `min-replica-count` may allow writes without a majority, which only the meta leader knows. A proxy does not tell.
    const listed = await this.listTables("available").catch(() => undefined);
    return listed?.health.get(tableId)?.writeUnhealthy === 0 ? led.length : whole.length;
  }

  /** @returns `undefined` while the table is being created. */
  async #routesOf(name: string, deadline: number): Promise<RouteAnswer | undefined> {
    // Meta may be away for a while: the table is there, and nothing else tells what becomes of it.
    const timeoutMs = Math.max(this.#meta.patience.timeoutMs, deadline - this.#clock.now().mono);
    const request = { table: name, indices: [], known: undefined };
    try {
      return await this.#meta.ask(rpc.QueryConfig, request, { timeoutMs });
    } catch (error) {
      const isEarly = error instanceof StoreError && error.code === Err.BUSY_CREATING;
      if (isEarly) return undefined;
      throw error;
    }
  }

  /**
   * Drops a table. It can be recalled until its data is removed.
   *
   * @param options `reserveSeconds` is how long the data is kept (0 means the cluster's default).
   * With `ignoreMissing`, a missing table is not an error. With `force`, the table is dropped even
   * if a partition is unavailable, which may leave a transaction partly applied.
   * @returns When the data will be removed, in Unix seconds.
   */
  async dropTable(name: string, options: DropTableOptions = {}): Promise<number> {
    needOptions("dropTable", options, DROP_OPTIONS);
    const { signal, ...rest } = options;
    if (signal !== undefined) return await this.withSignal(signal).dropTable(name, rest);
    const { reserveSeconds = 0, ignoreMissing = false, force = false } = options;
    const request = { name, reserveSeconds, successIfNotExists: ignoreMissing, force };
    try {
      return (await this.#meta.change(rpc.DropTable, request)).expiresAt;
    } catch (error) {
      // Another table has got the name meanwhile.
      if (ignoreMissing && (error as StoreError).code === Err.APP_NOT_EXIST) return 0;
      throw error;
    }
  }

  /**
   * Recovers a dropped table and waits until it is ready, as `createTable` does. `newName`
   * defaults to its old name.
   */
  async recallTable(
    tableId: TableId,
    newName = "",
    options: ReadyOptions = {},
  ): Promise<TableInfo> {
    needOptions("recallTable", options, READY_OPTIONS);
    const { signal, ...rest } = options;
    if (signal !== undefined) {
      return await this.withSignal(signal).recallTable(tableId, newName, rest);
    }
    const deadline = this.#clock.now().mono + toTimeoutMs(options.timeoutMs ?? CREATE_MS);
    // A late copy must not bring it back after it was dropped again.
    const { tables } = await this.listTables("dropped");
    const revision = tables.find((one) => one.tableId === tableId)?.revision ?? 0;
    const { table } = await this.#meta.change(rpc.RecallTable, { tableId, newName, revision });
    await this.#becomesReady(table, "recalled", deadline, options.onProgress);
    return table;
  }

  /** Renames a table. Clients notice the change within 3 seconds. */
  async renameTable(oldName: string, newName: string): Promise<void> {
    await this.#meta.change(rpc.RenameTable, { oldName, newName });
  }

  /** Lists the tables, or those with one status, and the health of their partitions by table id. */
  async listTables(
    status?: TableStatus,
  ): Promise<{ tables: TableInfo[]; health: Map<TableId, TableHealth> }> {
    const { tables, health } = await this.#meta.ask(rpc.ListTables, { status });
    return { tables, health: new Map(health.map((row) => [row.tableId, row])) };
  }

  /** Returns the primary and the secondaries of every partition of a table. */
  tableConfig(name: string): Promise<RouteAnswer> {
    return this.#meta.ask(rpc.QueryConfig, { table: name, indices: [], known: undefined });
  }

  /**
   * Sets table settings, deletes them by name, or clears them by prefix. Returns all settings of
   * the table.
   */
  async updateEnvs(
    table: string,
    change:
      | { readonly set: Readonly<Record<string, string>> }
      | { readonly delete: readonly string[] }
      | { readonly clear: readonly string[] },
  ): Promise<Map<string, string>> {
    needOptions("updateEnvs", change, ENV_CHANGE);
    if (Object.keys(change).length !== 1) {
      const text = "updateEnvs accepts only one of set, delete and clear at a time";
      throw new StoreError(Err.INVALID_ARGUMENT, text);
    }
    const none = new Map<string, string>();
    const request: RequestOf<typeof rpc.UpdateTableEnvs> = "set" in change
      ? { table, action: "set", set: new Map(Object.entries(change.set)), keys: [] }
      : "delete" in change
      ? { table, action: "delete", set: none, keys: [...change.delete] }
      : { table, action: "clear", set: none, keys: [...change.clear] };
    return (await this.#meta.change(rpc.UpdateTableEnvs, request)).envs;
  }

  /** Changes the number of replicas of each partition, and returns the previous number. */
  async setReplicaCount(table: string, maxReplicaCount: number): Promise<number> {
    return (await this.#meta.change(rpc.SetMaxReplicaCount, { table, maxReplicaCount })).previous;
  }

  /** Lists the replica servers, with their liveness and their numbers of replicas. */
  async listNodes(): Promise<rpc.NodeInfo[]> {
    return (await this.#meta.ask(rpc.ListNodes, {})).nodes;
  }

  /** Returns a summary of the cluster. */
  clusterInfo(): Promise<ClusterDescription> {
    return this.#meta.ask(rpc.ClusterInfo, {});
  }

  /**
   * {@link clusterInfo} for a Redis gateway, which reports its load.
   *
   * @internal
   */
  reportGateway(gateway: GatewayLoad): Promise<ClusterDescription> {
    return this.#meta.ask(rpc.ClusterInfo, { gateway });
  }

  /**
   * Returns the effective function level, which limits what the meta server does automatically. It
   * is lower than the configured level while too few servers are alive.
   */
  async metaLevel(): Promise<rpc.FunctionLevel> {
    return (await this.#meta.ask(rpc.ControlMeta, { level: undefined })).level;
  }

  /** Sets the function level, and returns the previous one. */
  async setMetaLevel(level: rpc.FunctionLevel): Promise<rpc.FunctionLevel> {
    return (await this.#meta.change(rpc.ControlMeta, { level })).previous;
  }

  /**
   * Proposes a configuration change of one partition manually.
   *
   * @param nodes `target` is the server that carries out the change, and `node` the server that it
   * concerns. With ASSIGN_PRIMARY, `empty` gives up the partition's rows.
   */
  async propose(partition: number, change: ConfigChange, nodes: ProposeOptions): Promise<void> {
    needOptions("propose", nodes, PROPOSE_OPTIONS);
    const { target, node, force = false, empty = false } = nodes;
    await this.#meta.change(rpc.Propose, { partition, change, target, node, force, empty });
  }

  /**
   * Controls the balancer. "status" reports its state, "plan" adds the pending moves, "start" runs
   * it until the load is even, and "stop" ends the run.
   */
  async balance(action: "status" | "plan" | "start" | "stop"): Promise<BalanceState> {
    if (action === "status" || action === "plan") {
      return await this.#meta.ask(rpc.Balance, { action });
    }
    return await this.#meta.change(rpc.Balance, { action });
  }

  /**
   * Starts or stops draining a server, which moves all replicas away from it. Returns all servers
   * that are being drained.
   */
  async drain(node: string, drained: boolean): Promise<string[]> {
    return (await this.#meta.change(rpc.Drain, { node, drained })).drained;
  }

  /**
   * Excludes a server, so that it keeps only the replicas that partitions cannot do without, or
   * readmits one. {@link listNodes} shows which servers are excluded.
   */
  async exclude(node: string, excluded: boolean): Promise<void> {
    await this.#meta.change(ExcludeNode, { node, excluded });
  }

  /**
   * Rebuilds an empty metadata store from the replica servers, and waits until that has finished.
   *
   * @returns The state "done", or "failed" with the reasons in `lines`. Nothing is stored after a
   * failure.
   */
  async recover(options: RecoverOptions = {}): Promise<RecoveryState> {
    needOptions("recover", options, RECOVER_OPTIONS);
    const { signal, ...rest } = options;
    if (signal !== undefined) return await this.withSignal(signal).recover(rest);
    const { nodes = [], skipBadNodes = false, skipLostPartitions = false, onProgress } = options;
    const request = { nodes: [...nodes], skipBadNodes, skipLostPartitions };
    let state = await this.#meta.change(operator.Recover, { action: "start", ...request });
    let known = "";
    for (;;) {
      const text = `${state.state} ${state.detail}`;
      if (text !== known) onProgress?.(state);
      known = text;
      if (state.state === "done" || state.state === "failed") return state;
      if (state.state === "idle") {
        throw new StoreError(
          Err.OUTCOME_UNKNOWN,
          "The meta leader has changed; start the recovery again",
        );
      }
      await sleep(POLL_MS);
      state = await this.#meta.ask(operator.Recover, { action: "status", ...request })
        .catch((error: unknown) => {
          const isAborted = this.#meta.patience.signal?.aborted === true;
          throw isAborted ? partlyDone("The recovery was started", error) : error;
        });
    }
  }

  /** Returns the state of the latest metadata recovery. */
  recoveryState(): Promise<RecoveryState> {
    const request = { nodes: [], skipBadNodes: false, skipLostPartitions: false };
    return this.#meta.ask(operator.Recover, { action: "status", ...request });
  }

  /** Shows or changes the list of servers that receive no new replicas, and returns it. */
  async blackList(action: "show" | "add" | "remove", node = ""): Promise<string[]> {
    if (action === "show") {
      return (await this.#meta.ask(operator.BlackList, { action, node })).nodes;
    }
    return (await this.#meta.change(operator.BlackList, { action, node })).nodes;
  }

  /**
   * Doubles the number of partitions of a table online, or reports on or controls a running split.
   *
   * @param partitionCount With "start", the new count, which must be twice the current one. 0
   * computes it.
   * @param parent With "pause" and "restart", the index of the only partition to affect.
   */
  async splitTable(
    table: string,
    action: "start" | "query" | "pause" | "restart" | "cancel",
    partitionCount = 0,
    parent?: number,
  ): Promise<SplitState> {
    const request = { table, action, partitionCount, parent };
    if (action === "query") return await this.#meta.ask(operator.SplitTable, request);
    return await this.#meta.change(operator.SplitTable, request);
  }

  /**
   * Starts, reports on, pauses, resumes or cancels a bulk load.
   *
   * @param from With "start", the repository and the directory of the dataset. `replace` removes
   * all other rows.
   */
  async bulkLoad(
    table: string,
    action: "start" | "query" | "pause" | "restart" | "cancel",
    from: LoadedSet = { store: "", folder: "" },
  ): Promise<LoadStatus> {
    needOptions("bulkLoad", from, LOADED_SET);
    const query = async () => (await this.#meta.ask(part.QueryBulkLoad, { table })).status;
    if (action === "query") return await query();
    const after = action === "start" ? (await query()).load : undefined;
    const request = { replace: false, ...from, table, action, after };
    return (await this.#meta.change(part.BulkLoad, request)).status;
  }

  /**
   * Lists the partitions that have no primary and cannot get one automatically. A `tableId` of 0
   * means all tables.
   */
  async dddDiagnose(tableId: TableId = 0): Promise<operator.LostPartition[]> {
    return (await this.#meta.ask(operator.DddDiagnose, { tableId })).partitions;
  }

  /**
   * Exports all metadata as text, for `pegasus meta --import`. A large cluster may need a longer
   * `timeoutMs` in `openCluster`.
   */
  async exportState(): Promise<string> {
    // Begun again it would read the whole store once more, beside the first time.
    const options = { attemptMs: this.#meta.patience.timeoutMs };
    const ask = (of: string, index: number) =>
      this.#meta.ask(operator.ExportState, { part: { of, index } }, options);
    const { text, of, parts } = await ask("", 0);
    const texts = [text];
    while (texts.length < parts) texts.push((await ask(of, texts.length)).text);
    return texts.join("");
  }

  /** Starts moving one replica, or the role of primary, to another server. */
  async moveReplica(move: rpc.BalanceMove): Promise<void> {
    await this.#meta.change(rpc.MoveReplica, { move });
  }

  /** Removes a dead replica server that holds no replica from the list of servers. */
  async forgetNode(node: string): Promise<void> {
    await this.#meta.change(rpc.ForgetNode, { node });
  }

  /** Returns the role, the version and the start time of a meta server or a replica server. */
  serverInfo(address: string): Promise<ServerDescription> {
    return this.#callServer(address, ServerInfo, {});
  }

  /** Runs a maintenance command on one server and returns its output. */
  async remoteCommand(address: string, command: string, args: readonly string[]): Promise<string> {
    const request = { command, args: [...args] };
    return (await this.#callServer(address, rpc.RemoteCommand, request, true))
      .output;
  }

  /**
   * Returns the load counters of one shard of a replica server. `address` is the shard's address.
   */
  replicaLoad(address: string): Promise<ResponseOf<typeof ReplicaLoad>> {
    return this.#callServer(address, ReplicaLoad, {});
  }

  /**
   * Returns the slow requests that one shard has recorded, newest first. `address` is the shard's
   * address.
   */
  slowRequests(
    address: string,
    request: RequestOf<typeof SlowRequests>,
  ): Promise<ResponseOf<typeof SlowRequests>> {
    return this.#callServer(address, SlowRequests, request);
  }

  /**
   * Starts, stops or queries hot-key detection for a partition. `address` is that of the shard
   * that serves it.
   */
  detectHotkey(
    address: string,
    request: RequestOf<typeof DetectHotkey>,
  ): Promise<ResponseOf<typeof DetectHotkey>> {
    return this.#callServer(address, DetectHotkey, request, true);
  }

  #callServer<Q, A>(
    address: string,
    declared: Rpc<Q, A>,
    request: Q,
    isChange = false,
  ): Promise<A> {
    const { signal, timeoutMs } = this.#meta.patience;
    return abortable(signal, () => this.#rpc.call(address, declared, request, timeoutMs), isChange);
  }
}
