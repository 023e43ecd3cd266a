// What clients, operators and replica servers ask meta, and what meta tells replica servers. Codes 300-399.
// Standby metas answer FORWARD_TO_OTHERS; the frame's error detail then names the leader ("" = unknown).

import { redisPolicy } from "../redis_policy.ts";
import {
  bool,
  choice,
  dict,
  i53,
  list,
  type Of,
  optional,
  str,
  struct,
  u16,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { CLUSTER_ID_MAX, clusterRecord } from "../dup_records.ts";
import { degradation, healthReport, probeOrder } from "./health_rpc.ts";
import { gatewayLoad } from "./load_rpc.ts";
import {
  defineMessage,
  defineRpc,
  defineTableChange,
  meantTable,
  type RequestOf,
  type ResponseOf,
  type Rpc,
  seenRevision,
} from "./rpc.ts";
import {
  configChange,
  copyFields,
  NO_MARK,
  nodeAddress,
  nodeStats,
  partitionConfig,
  replicaReport,
  storeMark,
  tableInfo,
  tableStatus,
} from "../types.ts";
import { writeObstacle } from "./write_obstacles.ts";
import { clockReport, clockVerdict } from "./clock_records.ts";
import { copyOrder } from "../copy_priority.ts";

// ---- routes -----------------------------------------------------------------------------------------

/**
 * For so long after it was asked a client may take meta's answer for true that a name is a table's, ms. Meta keeps a name
 * that a table has given up for as long, so that no client writes to one table while another has the name.
 */
export const NAME_LEASE_MS = 3000;

/** Sent in place of the cluster time after the leader's own clock has stepped, until it has counted the other clocks. */
export const TIME_UNDECIDED = 0;

/** Routes of a table's partitions. An empty index list asks for all. */
/** As of which change routes are, and in whose reign: another one counts anew, also after the store was lost. */
const routeVersion = { reign: str, change: u53 };

export const QueryConfig = defineRpc({
  code: 300,
  name: "query_config",
  access: "user",
  touches: ({ table }) => [{ table, right: "any" }],
  request: {
    table: str,
    /** Empty = all. */
    indices: list(u32, 65536),
    /** What the asker has: of all partitions only those are told that have changed since. Added after version 1. */
    known: optional(struct({ tableId: u32, partitionCount: u32, ...routeVersion })),
  },
  response: {
    tableId: u32,
    partitionCount: u32,
    partitions: list(partitionConfig, 65536),
    nodes: list(nodeAddress, 10_000),
    asOf: optional(struct(routeVersion)),
    /**
     * Identity of the store: of two clusters behind one address each has a table 1, and they are two tables. "" = not known.
     */
    store: withDefault(str, ""),
    /** Keys of Redis' clients are placed by slots. */
    isSlotted: withDefault(bool, false),
    /**
     * Names of the clusters that take the writes of the table, while this one follows them and no switch is under way. A
     * proxy names none: it may only not have heard yet who takes them now.
     */
    writesGoTo: withDefault(list(str, 127), []),
    /**
     * When another table got this name last, which this one had before and has again, Unix ms; absent = that never happened.
     * Who used the name followed that one then.
     */
    otherNamedAt: optional(u53),
    /**
     * Number of the decision which clusters take the writes of the table: a partition may not have heard of it yet. 0 = it lives
     * in this cluster only.
     */
    term: withDefault(u53, 0),
    /** Of the table's description: a change names it, see `defineTableChange`. */
    revision: withDefault(u53, 0),
    /** The lowest version of the servers that the leader admits (cluster_version.ts). */
    clusterVersion: optional(u32),
    /** The cluster time in Unix ms, or {@link TIME_UNDECIDED}; absent if it is not established. */
    time: optional(u53),
    redisPolicy,
    /** Whether the table logs the previous value with each write; absent if that is not known. */
    keepsOld: optional(bool),
  },
});

// ---- servers ----------------------------------------------------------------------------------------

/** Two beacons are rarely further apart than one and a half intervals and this, ms: timers and busy machines. */
const BEACON_SLACK_MS = 300;

/** How long a server and a meta server count as in touch after a sign of it, ms. */
export function touchMs(beaconIntervalMs: number): number {
  return 1.5 * beaconIntervalMs + BEACON_SLACK_MS;
}

/** Replica server to meta, every beacon interval: I am alive; prolong my lease. */
export const Beacon = defineRpc({
  code: 310,
  name: "beacon",
  access: "server",
  request: {
    node: str,
    /** Identifies this start of the process; larger = newer. */
    incarnation: u53,
    /** Sender's monotonic clock, in ms; comes back unchanged. */
    sentAt: u53,
    shardPorts: list(u16, 1024),
    httpPort: u16,
    labels: dict(str, 64),
    /** Identity of the store whose tables this server holds; "" = of none yet. */
    store: withDefault(str, ""),
    /** How long an ack lets the sender serve, ms; below the leader's grace. 0 = not reported. */
    leaseMs: withDefault(u53, 0),
    /** The newest state of that store that the sender has heard of. */
    mark: withDefault(storeMark, NO_MARK),
    /** Whether the receiver has answered lately, and whether no leader has (docs/internals/meta.md, "Deaf leaders"). */
    hears: withDefault(bool, true),
    misses: withDefault(bool, false),
    /** See `nodeAddress`. */
    redisPorts: withDefault(list(u16, 1024), []),
    /** Number of replicas that the sender's memory limit allows for; 0 = not reported. */
    replicaCapacity: withDefault(u53, 0),
    /** See cluster_version.ts. */
    version: optional(u32),
    clock: optional(clockReport),
    health: optional(healthReport),
    /** Absent if the sender never serves without meta (docs/internals/replication.md, §21). */
    outage: optional(struct({
      /** It holds an outage lease. */
      isActive: bool,
      /** `stamp.at` of the response that was its last contact; 0 if it had none, or while one of its votes is valid. */
      contactAt: u53,
      /** `stamp.reign` of that response. */
      reign: optional(str),
    })),
    /** Why partitions accept no writes here. */
    obstacles: optional(list(writeObstacle, 100_000)),
    /** True if the sender lacks the built storage engine. Absent otherwise. */
    isEngineUnbuilt: optional(bool),
  },
  response: {
    sentAt: u53,
    /** Only an ack with `isLeader` and `allowed` prolongs the lease. */
    isLeader: bool,
    /** host:port of the leader, "" if unknown. */
    leader: str,
    allowed: bool,
    /** Changes whenever meta wants a config sync soon. */
    syncHint: u53,
    /** Identity of the leader's store, to be kept by a server that is allowed; "" = not told. */
    store: withDefault(str, ""),
    /** The leader waits for ReportStored. */
    wantsStored: withDefault(bool, false),
    /** What the leader's store holds, to be kept by a server that is allowed. */
    mark: withDefault(storeMark, NO_MARK),
    /** A later start of the sender that the leader has heard of; 0 = none. */
    newest: withDefault(u53, 0),
    /** Absent from a standby. */
    clock: optional(clockVerdict),
    /** Absent if the sender should measure nothing. */
    probes: optional(probeOrder),
    /** The random name of the leader's term, and its monotonic clock in ms. Absent from a standby. */
    stamp: optional(struct({ reign: str, at: u53 })),
  },
});

/** What a server stores, against what meta wants it to store. BUSY while an answer could be premature. */
export const ConfigSync = defineRpc({
  code: 311,
  name: "config_sync",
  access: "server",
  request: {
    node: str,
    incarnation: u53,
    replicas: list(replicaReport, 1_000_000),
    stats: nodeStats,
    /** The reign of the leader that last granted the sender's lease. */
    reign: optional(str),
  },
  response: {
    /** Every partition the asker serves. */
    configs: list(partitionConfig, 1_000_000),
    /** Tables of those partitions. */
    tables: list(tableInfo, 100_000),
    /** Stored replicas the asker may remove. */
    garbage: list(u53, 1_000_000),
    nodes: list(nodeAddress, 10_000),
    /** Asked by a server that is about to end: partitions that others will lead, if it waits. */
    handOver: withDefault(u32, 0),
    /** Replicas whose rows of the other half are no last copy any more. */
    spareHalves: withDefault(list(u53, 1_000_000), []),
    /** This cluster and others, for tables that live in several. */
    clusters: withDefault(list(clusterRecord, CLUSTER_ID_MAX), []),
    /** The servers that vote on a meta outage. Unlike `nodes`, they include those that this leader has not heard from. */
    voters: optional(list(str, 10_000)),
    /** The lowest version of the servers that the leader admits; absent if it is not known. */
    clusterVersion: optional(u32),
    /** Which cluster writes to each backup repository. One in neither list is undecided. */
    repositories: optional(struct({ own: list(str, 10_000), foreign: list(str, 10_000) })),
  },
  // The library reads a thousand different names faster.
  direct: { request: "generated", response: "generated writer" },
});

/** A primary (or designated primary) asks for the next configuration: ballot + 1, one change. */
export const UpdateConfig = defineRpc({
  code: 312,
  name: "update_config",
  access: "server",
  request: {
    change: configChange,
    node: str,
    from: str,
    incarnation: u53,
    config: partitionConfig,
    /** Members and learners that the asker, as primary, hears nothing of. */
    silent: withDefault(list(str, 64), []),
    /** The sender leaves because its replica is closed for now, and that replica holds this. */
    closed: optional(replicaReport),
    /** The silent member has responded since the first transmission of this removal. */
    withdrawn: optional(bool),
  },
  response: {
    /** OK, INVALID_VERSION, STATE_FREEZED, ... */
    error: u16,
    /** What is stored now; absent if meta does not know the partition. */
    config: optional(partitionConfig),
  },
});

/** Meta to a replica server: please start this change. May be lost, late or repeated. */
export const ConfigProposal = defineMessage({
  code: 313,
  name: "config_proposal",
  access: "server",
  body: {
    change: configChange,
    /** The node the change is about. */
    node: str,
    config: partitionConfig,
    table: tableInfo,
    nodes: list(nodeAddress, 10_000),
    /** An operator gave the partition's rows up: the next primary may begin with nothing. */
    empty: withDefault(bool, false),
    /** The incarnation of the receiver that it is meant for; 0 = whichever is there. */
    incarnation: withDefault(u53, 0),
    /** With DOWNGRADE_TO_INACTIVE of a non-member: it should trail (§11.10). */
    trails: optional(bool),
    /** With ADD_SECONDARY and ADD_SECONDARY_FOR_LB. */
    order: optional(copyOrder),
  },
});
export type ConfigProposalMessage = Of<typeof ConfigProposal.request>;

// ---- tables -----------------------------------------------------------------------------------------

export const CreateTable = defineRpc({
  code: 320,
  name: "create_table",
  access: "admin",
  touches: ({ name }) => [{ newName: name }],
  request: {
    name: str,
    partitionCount: u32,
    maxReplicaCount: u16,
    envs: dict(str),
    /** OK instead of APP_EXIST if a table with the same options exists; it may have more `envs`. */
    successIfExists: bool,
  },
  response: { tableId: u32 },
});

export const DropTable = defineTableChange({
  code: 321,
  name: "drop_table",
  access: "user",
  touches: ({ name }) => [{ table: name, right: "admin" }],
  audited: true,
  changedTable: ({ name }) => name,
  request: {
    name: str,
    /** 0 = the cluster's default. */ reserveSeconds: u53,
    successIfNotExists: bool,
    meant: meantTable,
    revision: seenRevision,
    /** Drop it even if its transactions cannot finish first. */
    force: optional(bool),
  },
  response: { expiresAt: u53 },
});

const recallTable = defineRpc({
  code: 322,
  name: "recall_table",
  access: "admin",
  touches: ({ newName }) => [{ newName }],
  request: { tableId: u32, /** "" = the old name. */ newName: str, revision: seenRevision },
  response: { table: tableInfo },
});
export const RecallTable: Rpc<
  Omit<RequestOf<typeof recallTable>, "revision"> & { readonly revision?: number | undefined },
  ResponseOf<typeof recallTable>
> = recallTable;

export const RenameTable = defineTableChange({
  code: 323,
  name: "rename_table",
  access: "user",
  touches: ({ oldName, newName }) => [{ table: oldName, right: "admin" }, { newName }],
  audited: true,
  changedTable: ({ oldName }) => oldName,
  request: { oldName: str, newName: str, meant: meantTable, revision: seenRevision },
  response: {},
});

/** A replica that is being copied from its primary to another server. */
const replicaCopy = struct({ partition: u53, from: str, to: str, ...copyFields });
export type ReplicaCopy = Of<typeof replicaCopy>;
/** The most copies that a response lists. */
export const COPIES_MAX = 10_000;

/** What a partition that lacks a member, or is being moved, is waiting for. */
const partitionWait = struct({
  partition: u53,
  reason: str,
  /** The time since it lost a member or began to move; absent if that is not known. */
  waitedMs: optional(u53),
  /** When the wait should end; absent if that is not known. */
  leftMs: optional(u53),
});
export type PartitionWait = Of<typeof partitionWait>;

/** How many partitions of a table are in which health (docs/develop/client-typescript.md, "Administration"). */
export const tableHealth = struct({
  tableId: u32,
  healthy: u32,
  unhealthy: u32,
  writeUnhealthy: u32,
  readUnhealthy: u32,
  /** Why partitions cannot be written, with the next step. */
  writeProblems: optional(list(struct({ text: str, indices: list(u32, 65_536) }), 1000)),
  copies: optional(list(replicaCopy, COPIES_MAX)),
  waits: optional(list(partitionWait, 65_536)),
});

export const ListTables = defineRpc({
  code: 324,
  name: "list_tables",
  access: "user",
  request: { status: optional(tableStatus) },
  response: { tables: list(tableInfo, 100_000), health: list(tableHealth, 100_000) },
});

export const UpdateTableEnvs = defineTableChange({
  code: 325,
  name: "update_table_envs",
  access: "user",
  touches: ({ table }) => [{ table, right: "admin" }],
  audited: true,
  changedTable: ({ table }) => table,
  request: {
    table: str,
    action: choice("set", "delete", "clear"),
    set: dict(str),
    /** delete: keys. clear: prefixes; none = everything. */
    keys: list(str, 10_000),
    meant: meantTable,
    revision: seenRevision,
  },
  response: { envs: dict(str) },
});

export const SetMaxReplicaCount = defineTableChange({
  code: 326,
  name: "set_max_replica_count",
  access: "user",
  touches: ({ table }) => [{ table, right: "admin" }],
  audited: true,
  changedTable: ({ table }) => table,
  request: { table: str, maxReplicaCount: u16, meant: meantTable, revision: seenRevision },
  response: { previous: u16 },
});

// ---- cluster ----------------------------------------------------------------------------------------

export const nodeInfo = struct({
  node: str,
  alive: bool,
  incarnation: u53,
  shardPorts: list(u16, 1024),
  httpPort: u16,
  replicas: u32,
  primaries: u32,
  /** Milliseconds since the last beacon. */
  beaconAgeMs: u53,
  stats: optional(nodeStats),
  /** Where it is: zone, rack, host. */
  labels: withDefault(dict(str, 64), new Map<string, string>()),
  /** By how much its system clock is ahead of the cluster time, in ms; absent if it has not reported that lately. */
  clockOffsetMs: optional(i53),
  /** Absent if the server is neither suspected nor excluded. */
  degradation: optional(degradation),
  /** The cluster has no time because its clocks disagree, and `clockOffsetMs` is relative to the meta leader's clock. */
  isClockDisputed: optional(bool),
});
export type NodeInfo = Of<typeof nodeInfo>;

export const ListNodes = defineRpc({
  code: 330,
  name: "list_nodes",
  access: "user",
  request: {},
  response: { nodes: list(nodeInfo, 10_000) },
});

export const functionLevel = choice("stopped", "blind", "freezed", "steady", "lively");
export type FunctionLevel = Of<typeof functionLevel>;

const clusterInfo = defineRpc({
  code: 331,
  name: "cluster_info",
  access: "user",
  request: {
    /** A separate Redis gateway reports its load with this request. */ gateway: optional(
      gatewayLoad,
    ),
  },
  response: {
    cluster: str,
    metaServers: list(str, 64),
    primaryMeta: str,
    coordinator: str,
    level: functionLevel,
    /** Rows for the shell: name and value, e.g. balance figures. */
    details: dict(str),
  },
});
export const ClusterInfo: Rpc<
  Partial<RequestOf<typeof clusterInfo>>,
  ResponseOf<typeof clusterInfo>
> = clusterInfo;

/** The entry in the details of {@link ClusterInfo} that lists the dead meta servers, separated by commas. */
export const DEAD_METAS = "dead_meta_servers";

/** The meta servers that belong to the cluster but are down. */
export function deadMetasOf(info: { readonly details: ReadonlyMap<string, string> }): string[] {
  return info.details.get(DEAD_METAS)?.split(",") ?? [];
}

/** Reads the level, or sets it when `level` is present. */
export const ControlMeta = defineRpc({
  code: 332,
  name: "control_meta",
  access: "admin",
  changes: ({ level }) => level !== undefined,
  request: { level: optional(functionLevel) },
  response: { level: functionLevel, previous: functionLevel },
});

/** An operator's proposal for one partition. */
export const Propose = defineRpc({
  code: 333,
  name: "propose",
  access: "admin",
  request: {
    partition: u53,
    change: configChange,
    target: str,
    node: str,
    force: bool,
    /** Only with ASSIGN_PRIMARY: the server holds no replica and begins with nothing. */
    empty: withDefault(bool, false),
  },
  response: {},
});

/** One step towards equal shares. */
export const balanceMove = struct({
  partition: u53,
  /** The copying kinds have one member more for a while. */
  kind: choice("movePrimary", "copyPrimary", "copySecondary"),
  from: str,
  to: str,
});
export type BalanceMove = Of<typeof balanceMove>;

/**
 * Reads what the balancer does and would do next, starts a run until nothing is left, stops it. `plan`: as
 * `status`, with all moves up to equal shares in `next`.
 */
export const Balance = defineRpc({
  code: 334,
  name: "balance",
  access: "user",
  touches: ({ action }) => action === "status" || action === "plan" ? [] : ["admin"],
  audited: true,
  changes: ({ action }) => action === "start" || action === "stop",
  request: { action: choice("status", "start", "stop", "plan") },
  response: {
    running: bool,
    /** Why no round can begin now; "" = it can. */
    waitsFor: str,
    /** Partitions that are moving. */
    moving: u32,
    /** Moves begun since the run started. */
    started: u53,
    /** The next round; empty while it waits, or if shares are equal. */
    next: list(balanceMove, 2000),
    /** Moves up to equal shares, those that are under way not counted. */
    remaining: withDefault(u32, 0),
    /** There are more than that: the plan does not look further ahead. */
    isMore: withDefault(bool, false),
    /** Why servers get fewer replicas than they should, for people. */
    spaceLimits: withDefault(list(str, 100), []),
    /** The copies in progress, including those of repairs. */
    copies: optional(list(replicaCopy, COPIES_MAX)),
    /** The size of the repairs and planned moves that have not begun. With `isMore`, there are further moves. */
    pendingBytes: optional(u53),
  },
});

/** Moves one replica, or one leadership, as an operator wants it; later rounds of the balancer may move it again. */
export const MoveReplica = defineRpc({
  code: 337,
  name: "move_replica",
  access: "admin",
  request: { move: balanceMove },
  response: {},
});

/** Marks a replica server as drained: it gives everything away and gets nothing; or unmarks it. */
export const Drain = defineRpc({
  code: 335,
  name: "drain",
  access: "admin",
  request: { node: str, drained: bool },
  response: { /** All drained servers afterwards. */ drained: list(str, 10_000) },
});

/** Forgets a dead replica server that no configuration counts on. */
export const ForgetNode = defineRpc({
  code: 336,
  name: "forget_node",
  access: "admin",
  request: { node: str },
  response: {},
});

/** Maintenance commands for everybody: they tell what every user sees of the cluster, here and over HTTP. */
const OPEN_COMMANDS: ReadonlySet<string> = new Set([
  ...["help", "version", "server-info", "server-stat", "metrics"],
  ...["replicas", "app-envs", "hotspots", "availability", "disk-usage"],
]);

/** A named maintenance command run on one server; answered by every role. */
export const RemoteCommand = defineRpc({
  code: 340,
  name: "remote_command",
  access: "user",
  touches: ({ command }) => OPEN_COMMANDS.has(command) ? [] : ["admin"],
  also: "Any user may run the commands that show public cluster information",
  audited: true,
  request: { command: str, args: list(str, 1000) },
  response: { output: str },
});
