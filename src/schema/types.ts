// Records that appear in several messages.

import {
  bool,
  bytes,
  choice,
  dict,
  type Field,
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
} from "./codec/field.ts";

/**
 * The configuration of one partition, owned by meta. `ballot` versions it: +1 for every persisted change.
 * Members are primary and secondaries; learners are not members (docs/internals/replication.md, "Terms").
 */
export const partitionConfig = struct({
  partition: u53,
  ballot: u53,
  /** The primary, or "" while there is none. */
  primary: str,
  secondaries: list(str, 64),
  /** Members that were lost, newest last, at most 3. */
  lastDrops: list(str, 16),
  maxReplicaCount: u16,
  /** Hint: a decree known committed when this configuration was proposed. */
  committedHint: u53,
  /**
   * The own count (docs/internals/replication.md, "Split"): a key belongs to the partition if its hash modulo this is the partition's
   * index. 0 = that of the table.
   */
  count: withDefault(u32, 0),
});
export type PartitionConfig = Of<typeof partitionConfig>;

/** Life-cycle state of a table. */
export const tableStatus = choice("creating", "available", "dropping", "dropped", "recalling");
export type TableStatus = Of<typeof tableStatus>;

/** A table as meta knows it. */
export const tableInfo = struct({
  tableId: u32,
  name: str,
  status: tableStatus,
  partitionCount: u32,
  maxReplicaCount: u16,
  /** Table environment variables (docs/reference/table-settings.md, "Table variables"). */
  envs: dict(str),
  /** Unix seconds; 0 = never. */
  createdAt: u53,
  droppedAt: u53,
  /** When the data of a dropped table may be removed, Unix seconds. */
  expiresAt: u53,
  /** Grows with every change of the table: of two descriptions the larger one is newer. */
  revision: withDefault(u53, 0),
  /** The partition count that it is being split to; 0 = it is not. `partitionCount` follows at the end. */
  splitTo: withDefault(u32, 0),
  /** No further partition is split for now. */
  splitPaused: withDefault(bool, false),
  /** Partitions before which the split stops until an operator says otherwise. */
  splitHeld: withDefault(list(u32, 1_000_000), []),
});
export type TableInfo = Of<typeof tableInfo>;

/** Where the shards of one server listen: partition p is served by `ports[p mod ports.length]`. */
export const nodeAddress = struct({
  node: str,
  shardPorts: list(u16, 1024),
  /** Where cluster clients of Redis find the shards; none = nowhere. */
  redisPorts: withDefault(list(u16, 1024), []),
});
export type NodeAddress = Of<typeof nodeAddress>;

/** A replica's status (docs/internals/replication.md, "Status machine"). */
export const replicaStatus = choice("inactive", "error", "primary", "secondary", "learner");
export type ReplicaStatus = Of<typeof replicaStatus>;

/** The progress of a learner. */
export const copyFields = {
  /** A copy is queued while its primary sends an earlier or more urgent snapshot to the same server. */
  phase: choice("queued", "snapshot", "log"),
  bytesDone: u53,
  /** An estimate; 0 if it is unknown. */
  bytesAll: u53,
  bytesPerSecond: u53,
};
const copyReport = struct({
  ...copyFields,
  /** It keeps failing or receives nothing, although it is not waiting for its turn. */
  isStalled: optional(bool),
});
export type CopyReport = Of<typeof copyReport>;

/** What a server reports about one replica it stores. */
const reportStruct = struct({
  partition: u53,
  ballot: u53,
  status: replicaStatus,
  committed: u53,
  lastPrepared: u53,
  maxPrepared: u53,
  durable: u53,
  applied: u53,
  /** Approximate bytes of the engine. */
  bytes: u53,
  /** Tag of its data directory; "" = not known. */
  disk: withDefault(str, ""),
  /** Largest ballot of a mutation it ever logged; unlike `ballot` it is not known from hearsay. */
  mutationBallot: withDefault(u53, 0),
  /** Its process has started again, and no primary has confirmed since that the replica lacks nothing. */
  restarted: withDefault(bool, false),
  /** It still holds rows of the other half, from before its partition became two. */
  foreignRows: withDefault(bool, false),
  /** The partition's own count, if it has heard one (replication.md, §18). */
  count: withDefault(u32, 0),
  /**
   * Why its primary gave up to split the partition last; "" = it did not, or has done it since; absent = its server is of
   * a version that knows no splits.
   */
  splitProblem: optional(str),
  /** From a member: a replica that has applied everything before this decree can catch up from it without a snapshot. */
  logStart: optional(u53),
  /** From a learner whose transfer has begun. */
  copy: optional(copyReport),
  /** From the learner of a move: the member that it replaces. */
  replaces: optional(str),
  /** From a primary: for how long its partition has lacked a member. */
  shortMs: optional(u53),
});
type RoleFields = Pick<Of<typeof reportStruct>, "logStart" | "copy" | "replaces" | "shortMs">;
export type ReplicaReport = Omit<Of<typeof reportStruct>, keyof RoleFields> & Partial<RoleFields>;
export const replicaReport = reportStruct as Field<ReplicaReport>;

/** How a configuration changes; names follow the original's CT_*. */
export const configChange = choice(
  "ASSIGN_PRIMARY",
  "UPGRADE_TO_PRIMARY",
  "PRIMARY_FORCE_UPDATE_BALLOT",
  "ADD_SECONDARY",
  "ADD_SECONDARY_FOR_LB",
  "UPGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_INACTIVE",
  "REMOVE",
  "DROP_PARTITION",
  "SPLIT",
);
export type ConfigChange = Of<typeof configChange>;

/** Filter on a hash key or sort key. An empty pattern matches everything, "exact" only what is empty. */
export const filter = struct({
  type: choice("none", "anywhere", "prefix", "postfix", "exact"),
  pattern: bytes,
});
export type Filter = Of<typeof filter>;

/** A server process, told apart from its earlier incarnations by its start. */
export const incarnation = u53;

/** A data directory of a server. */
const diskInfo = struct({
  tag: str,
  path: str,
  /** "low": too little room for new replicas. "bad": not used. */
  state: choice("good", "low", "bad"),
  /** Of the disk it is on; 0 = not known. */
  totalBytes: u53,
  freeBytes: u53,
  replicas: u32,
  primaries: u32,
  /** Why it is not used; "" if it is. */
  reason: str,
  /** Directories of replicas that are kept because they hold more than their partitions have now. */
  ahead: withDefault(list(str, 10_000), []),
  /** Directories of replicas that were quarantined as unusable. Absent if there are none. */
  quarantined: optional(list(str, 10_000)),
  /** True if it refuses writes, and absent otherwise. Its state is then "low". */
  isFull: optional(bool),
});
export type DiskInfo = Of<typeof diskInfo>;

export const nodeStats = struct({
  replicas: u32,
  primaries: u32,
  diskTotalBytes: i53,
  diskFreeBytes: i53,
  draining: bool,
  disks: withDefault(list(diskInfo, 1000), []),
  /** The directory of the shared logs, unless that is a data directory. */
  logDisk: optional(diskInfo),
});
export type NodeStats = Of<typeof nodeStats>;

/** How far meta's store had come: the reign that wrote last, and how many groups of changes there had been. */
export const storeMark = struct({ reign: str, revision: u53 });
export type StoreMark = Of<typeof storeMark>;
/** Says nothing. */
export const NO_MARK: StoreMark = { reign: "", revision: 0 };
