// What clusters say to each other about a table that lives in both, and what meta asks its own servers about it. Codes
// 440-449. To another cluster every server is an ordinary user with the right `duplicate` on that table.
// docs/internals/duplication.md, "Messages".

import {
  bool,
  bytes,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  u8,
  withDefault,
} from "../codec/field.ts";
import { dupOrigin } from "../dup_records.ts";
import { EXPIRE_TS_MAX } from "../value_format.ts";
import { defineRpc } from "./rpc.ts";

/** Names a mutation of a partition for ever. 0, 0 stands before the first. */
export const dupPosition = struct({ decree: u53, timestampUs: u53 });
export type DupPosition = Of<typeof dupPosition>;

/** The partition of another cluster that something comes from. */
export const dupSource = struct({
  /** Id of the cluster. */
  cluster: u8,
  table: u32,
  index: u32,
  /** Partitions of that table. */
  count: u32,
});
export type DupSource = Of<typeof dupSource>;

/** Everything that a cluster originated up to a time has been here. */
export const seenUntil = struct({ cluster: u8, us: u53 });
export type SeenUntil = Of<typeof seenUntil>;

/** What every message for a target partition says first. */
const toTarget = {
  partition: u53,
  source: dupSource,
  /** Id of the cluster that is meant. */
  to: u8,
};

/**
 * And last: the target's own count (docs/internals/replication.md, "Split") as the source takes it, which chooses rows by it. A target with
 * another one refuses: what was left out would count as heard.
 */
const ofTarget = { ownCount: withDefault(u32, 0) };

/** What a target partition says about one source, after whatever it was asked to do. */
const targetState = {
  /** The last mutation of the source that it holds. */
  position: dupPosition,
  /** False: it never heard of the source. */
  isKnown: bool,
  /** Rows of the source are being compared: the number of the comparison, and the key up to which they are. */
  isComparing: bool,
  walk: u32,
  compared: bytes,
  /** Nothing that was written in its cluster is still on its way to the source, or will be before a switch. */
  isQuiet: bool,
  /** It keeps deletes until the source says that nothing older will come: an empty batch will do. */
  wantsTime: withDefault(bool, false),
  /** When its partition got a role first, microseconds. */
  sinceUs: withDefault(u53, 0),
  /** It is waiting for its initial copy from this source, which must therefore send the rows of every origin. */
  wantsAll: withDefault(bool, false),
  /** The timestamp of the last position that the source has declared lost; 0 = none. */
  keepsUs: withDefault(u53, 0),
};
const targetRecord = struct(targetState);
export type TargetRecord = Of<typeof targetRecord>;

/** Where does the target stand? Or: it shall begin anew behind a position. */
export const DupAsk = defineRpc({
  code: 440,
  name: "dup_ask",
  access: "duplicate",
  request: {
    ...toTarget,
    /** `log`: it holds what was written before. `rows`: they are compared from now on. */
    begin: choice("no", "log", "rows"),
    at: dupPosition,
    /** The source has another history than the position that the target told. */
    isLost: bool,
    /** When the source's partition got a role first: a target that heard it before then heard another one. */
    sinceUs: u53,
    ...ofTarget,
  },
  response: { target: targetRecord },
});

/** Committed mutations of the source, in order and without a gap: what they left of the target's rows. */
export const DupShip = defineRpc({
  code: 441,
  name: "dup_ship",
  access: "duplicate",
  request: {
    ...toTarget,
    /** Where the batch begins: anything but the target's own position is answered with that one, and nothing is done. */
    after: dupPosition,
    upTo: dupPosition,
    packing: choice("none", "zstd"),
    /** Of `rows`, unpacked. */
    size: u32,
    /** Body of a mutation (mutation_body.ts) without sessions: puts only, with the versions they have at the source. */
    rows: bytes,
    ...ofTarget,
  },
  response: {
    /** `elsewhere`: go on from its position. `changed`: that is of a history which the source does not have. */
    state: choice("taken", "elsewhere", "changed"),
    /** Rows that were older than what was there. */
    lost: u32,
    target: targetRecord,
  },
});

/** Number of a comparison that changes nothing: no other one ever has it, so that older targets write nothing, too. */
export const LOOK = 0xffff_ffff;
/** More rows of a range are not told. */
export const OTHERS_MAX = 1000;

/** A row as the target of a look has it. */
export const otherRow = struct({
  key: bytes,
  /** Time of its version. */
  us: u53,
  isLiving: bool,
  /** CRC-32 of what users see of it. */
  sum: u32,
  /** Where it was written; 0 = before clusters had ids. */
  cluster: withDefault(u8, 0),
  /** When it ends, seconds since 2016, 0 = never; the largest number = not known. */
  expireTs: withDefault(u32, EXPIRE_TS_MAX),
});
export type OtherRow = Of<typeof otherRow>;

/** A range of the source's rows, to find what differs (src/duplication/walk.ts). */
export const DupCompare = defineRpc({
  code: 442,
  name: "dup_compare",
  access: "duplicate",
  request: {
    ...toTarget,
    walk: u32,
    /** The range: above `after`, up to `until`; empty = from the first, to the last. */
    after: bytes,
    until: bytes,
    /** `sum`: are these your rows? `versions`: which of these do you lack? `rows`: take them. `ahead`: take them, but record no progress. */
    step: choice("sum", "versions", "rows", "ahead"),
    /** Seconds since 2016: what had ended by then does not count. */
    nowSeconds: u32,
    /** What the source had seen, itself included, when it read the range. */
    seen: list(seenUntil, 127),
    count: u32,
    /** 8 bytes. */
    sum: bytes,
    /** 8 bytes for each row, in order. */
    versions: bytes,
    packing: choice("none", "zstd"),
    size: u32,
    rows: bytes,
    /** `rows` has all of the range. */
    isComplete: bool,
    /** Only rows that were written in the source's cluster count. */
    isOwn: withDefault(bool, false),
    ...ofTarget,
  },
  response: {
    isEqual: bool,
    /** It has no row in the range. */
    hasNone: bool,
    /** Places in the list of the rows that are wanted. */
    wanted: list(u32, 1_000_000),
    /** Rows that only the target had. */
    dropped: u32,
    target: targetRecord,
    /** With `versions` of a comparison that is a {@link LOOK}: rows of the target that the source has not like that. */
    others: withDefault(list(otherRow, OTHERS_MAX), []),
    /** The target knows the step `ahead`. */
    takesAhead: optional(bool),
  },
});

/** A table as one of its clusters has it. */
export const tableCopy = struct({ cluster: u8, /** Its name there. */ table: str });
export type TableCopy = Of<typeof tableCopy>;

/**
 * Meta's leader to that of another cluster: who may write a table. `tell` answers what is known there and takes over a
 * larger term; `lead` asks the other cluster to take writes under this term.
 */
export const DupLead = defineRpc({
  code: 443,
  name: "dup_lead",
  access: "user",
  touches: ({ table }) => [{ table, right: "duplicate" }],
  audited: true,
  changes: ({ step }) => step === "lead",
  request: {
    /** Name of the table there. */
    table: str,
    /** Id of the asking cluster. */
    cluster: u8,
    step: choice("tell", "lead"),
    term: u53,
    masters: list(u8, 127),
    /** From the only one that takes writes: all clusters in which the table lives. */
    copies: withDefault(list(tableCopy, 127), []),
    /** The table that they are copies of. */
    origin: optional(dupOrigin),
    /** Named subscriptions to the changes of the table, now and then: their places stay in the asking cluster. */
    subscriptions: withDefault(list(str, 10_000), []),
    /** From a copy that is new, until it is among the `targets`: the name of its table. */
    newcomer: withDefault(str, ""),
    /** Of the asking cluster's table: of two lists of `copies` under one term the larger is newer. 0 = not told. */
    revision: withDefault(u53, 0),
  },
  response: {
    term: u53,
    masters: list(u8, 127),
    /** Its partitions have it in their logs. */ isStored: bool,
    /** Clusters that it ships to. */
    targets: withDefault(list(u8, 127), []),
    /** Those of them whose meta servers do not answer. */
    unreached: withDefault(list(u8, 127), []),
    /** Its cluster version; absent while that is unknown. */
    version: withDefault(optional(u32), 0),
    /** The setting `default_ttl` of its table, which each cluster has for itself. */
    defaultTtl: optional(str),
  },
});

/**
 * Meta's leader to a shard: have this role in the logs of these partitions. Answered when it is committed in all of them,
 * or after `waitMs`. Primaries also take it from the table's variables, later.
 */
export const TakeRole = defineRpc({
  code: 444,
  name: "take_role",
  access: "server",
  request: {
    partitions: list(u53, 1_000_000),
    /** JSON of a DupRole (dup_records.ts). */ role: str,
    waitMs: u32,
  },
  response: {
    taken: list(
      struct({
        partition: u53,
        /** Of the role it has now; 0 = none. */
        term: u53,
        /** Of the mutation that made it so. */
        decree: u53,
        problem: str,
        /** The partition's own count. */
        count: withDefault(u32, 0),
      }),
      1_000_000,
    ),
  },
});

/** One stream: from a partition here, for one duplication. */
export const streamStatus = struct({
  partition: u53,
  /** Number of the duplication. */
  dup: u32,
  /** `broken`: it has stopped, because a clone of this cluster has written to the target. */
  state: choice("asking", "following", "comparing", "paused", "refused", "broken"),
  /** Why, or the last error. */
  detail: str,
  /** Everything up to it is confirmed there, and what is committed here. */
  confirmed: u53,
  committed: u53,
  /** Age of the oldest committed write that is not confirmed, ms; 0 = none is missing there. */
  lagMs: u53,
  lagBytes: u53,
  keptBytes: u53,
  roundTripMs: u32,
  retries: u53,
  /** Rows left out because the other side refused them. */
  skipped: u53,
  /** Rows that differed in the last comparison, and when it ended, Unix ms; 0 = never. */
  differing: u53,
  comparedAt: u53,
  /** Decree of the role that the partition has: a stream is through with a switch when it is confirmed. */
  roleDecree: u53,
  /** Rows that the other cluster wrote before it knew that it takes no more writes; and those of them that came too late. */
  late: withDefault(u53, 0),
  outdated: withDefault(u53, 0),
  /**
   * Rows that both clusters had changed, and of which the newer version is this one's, since a server leads the partition;
   * and when the last one came, Unix ms. The other cluster counts those of which it has the newer one.
   */
  conflicts: withDefault(u53, 0),
  conflictAt: withDefault(u53, 0),
  /** The own count of the partition whose rows are confirmed. */
  count: withDefault(u32, 0),
  /** Not every member has stored the duplication's log hold yet, so a failover could lose writes for the other cluster. */
  isHoldPending: withDefault(bool, false),
});
export type StreamStatus = Of<typeof streamStatus>;

/** How the streams of a shard stand. Meta asks as it asks for load. */
export const DupStatus = defineRpc({
  code: 445,
  name: "dup_status",
  access: "server",
  request: { /** Of this table; 0 = of all. */ table: u32 },
  response: {
    streams: list(streamStatus, 1_000_000),
    /** Partitions of that table that have all older rows of the other clusters, and those whose first copy or comparison is unfinished. */
    complete: withDefault(list(u53, 1_000_000), []),
    incomplete: withDefault(list(u53, 1_000_000), []),
  },
});

/**
 * Writes of a cluster that speaks the protocol of Apache Pegasus, which tells no position: in any order, any number of
 * times. They may belong to other partitions, and are handed on there.
 */
/** A write of a cluster of Apache Pegasus that is none here. */
const unreadWrite = struct({
  reason: str,
  /** Name of its message there, and what that said. */
  task: str,
  message: bytes,
  /** When it was written there, microseconds. */
  us: u53,
});
export type UnreadWrite = Of<typeof unreadWrite>;

export const TakeWrites = defineRpc({
  code: 447,
  name: "take_writes",
  access: "duplicate",
  request: {
    partition: u53,
    /** Id of the cluster that they were written in. */
    cluster: u8,
    /** Body of a mutation (mutation_body.ts) without sessions: puts only, with their versions. */
    rows: bytes,
    /** Rows without an end live for ever. Otherwise they get the table's `default_ttl`, from their own time on. */
    isExact: bool,
    /** The server that got them has chosen the partition: all rows are its own, or none is taken. */
    isChosen: bool,
    /** Why some of what came cannot be read: it is refused where refusals are counted and told. */
    problem: withDefault(str, ""),
    /** What cannot be read, as it came. */
    unread: withDefault(list(unreadWrite, 100_000), []),
  },
  response: {
    /** Rows that took the place of others or of nothing, and rows that were older. */ won: u32,
    lost: u32,
  },
});

/** A row that two clusters do not have alike. */
export const differingRow = struct({
  key: bytes,
  /** As the other cluster has it: not at all, otherwise, or although it is not here. */
  there: choice("missing", "other", "extra"),
  /** Time of its version there, microseconds; 0 = it has none. */
  us: u53,
  /** What is there is newer. */
  isNewer: bool,
  /** And that was written in a third cluster, which has never sent it here. */
  isUnseen: withDefault(bool, false),
});
export type DifferingRow = Of<typeof differingRow>;

const comparedPart = {
  /** Behind this key; empty = from the first row on. */
  after: bytes,
  /** Up to this key; empty = to the last row. */
  until: bytes,
};

/** What is asked about a part of the rows of a partition, for one duplication. */
export const lookFields = {
  ...comparedPart,
  /** Rows to write again as they are here, so that all clusters take them; nothing is compared then. */
  renew: list(struct({ key: bytes, /** The new version is above this one. */ us: u53 }), 1000),
};

/** How far a look has come. */
export const lookAnswer = {
  /** Up to this key; the end of what was asked for = it is over. */
  until: bytes,
  rows: u53,
  differing: list(differingRow, 1_000_000),
  /** The partition's own count: after a split another one has the other half. */
  count: withDefault(u32, 0),
};

/** Meta's leader to the primary of a partition: which rows does the other cluster not have like that? */
export const CompareRows = defineRpc({
  code: 446,
  name: "compare_rows",
  access: "server",
  request: { partition: u53, /** Number of the duplication. */ dup: u32, ...lookFields },
  response: lookAnswer,
});
