// What replica servers say to each other about one partition. Codes 200-249. All but the bulk fetch are
// one-way messages: loss, delay, duplication and reordering are the state machine's business (docs/internals/replication.md).
// Every message names the sender and its incarnation, so that a restart is never invisible.

import {
  bool,
  bytes,
  choice,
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
import * as hand from "../codec/hand_codec.ts";
import { defineMessage, defineRpc } from "./rpc.ts";
import { logHold } from "../log_hold.ts";
import { replicaStatus } from "../types.ts";
import { copyOrder } from "../copy_priority.ts";

const head = { partition: u53, from: str, incarnation: u53, ballot: u53 };

/** Primary to member or learner: log this mutation. */
export const Prepare = defineMessage({
  code: 200,
  name: "prepare",
  access: "server",
  body: {
    ...head,
    /** What the receiver is in the sender's configuration. */
    role: choice("secondary", "learner"),
    /** The learner's signature; 0 for a secondary. */
    signature: u53,
    /** E(ballot): the highest decree the primary held when it entered this ballot. */
    reconcileEnd: u53,
    /** Encoded mutation (mutation.ts); its ballot equals the message's. */
    mutation: bytes,
    /** The primary's commit point when it sent this; the mutation may have been formed long before. */
    committed: withDefault(u53, 0),
  },
  direct: hand.prepare,
});

/** Answer to a prepare, or to several with one message: everything up to `decree` is logged. */
export const PrepareAck = defineMessage({
  code: 201,
  name: "prepare_ack",
  access: "server",
  body: {
    ...head,
    signature: u53,
    /** The decree answered. With error GAP: the first decree that is missing. */
    decree: u53,
    error: u16,
    lastPrepared: u53,
    committed: u53,
    /** How long the sender's log took for what is newly acknowledged, at most, and its disk of that, microseconds. */
    loggedUs: withDefault(u53, 0),
    diskUs: withDefault(u53, 0),
  },
  direct: hand.prepareAck,
});

/** Primary to every member and learner, from time to time: who you are and what is committed. */
export const GroupCheck = defineMessage({
  code: 202,
  name: "group_check",
  access: "server",
  body: {
    ...head,
    role: choice("secondary", "learner"),
    signature: u53,
    reconcileEnd: u53,
    committed: u53,
    /** Highest decree sent to the receiver, which asks for what it lacks of them. */
    sent: withDefault(u53, 0),
    /** The partition's own count. */
    count: withDefault(u32, 0),
    /** Name of the cut for a split that is under way; 0 = there is none. */
    cut: withDefault(u53, 0),
    /** Own count of the child. */
    cutCount: withDefault(u32, 0),
    /** What the child shall hold, exactly; 0 = make ready what can be made ready while writes go on. */
    cutDecree: withDefault(u53, 0),
    /** Up to here the store of the archive has everything; 0 = not known. For members that know no `holds`. */
    archived: withDefault(u53, 0),
    /** Who needs the log from where on. */
    holds: optional(list(logHold, 10_000)),
    /** Grows with each check of a reign: `holds` of an earlier one are void. */
    serial: optional(u53),
    /** For a learner. */
    order: optional(copyOrder),
  },
});

export const GroupCheckReply = defineMessage({
  code: 203,
  name: "group_check_reply",
  access: "server",
  body: {
    ...head,
    signature: u53,
    status: replicaStatus,
    committed: u53,
    lastPrepared: u53,
    /** True when a learner has caught up and waits to be promoted. */
    learned: bool,
    /** No room for writes: the group should take none. */
    diskFull: withDefault(bool, false),
    /** The cut that the sender is through with; 0 = none. */
    cutReady: withDefault(u53, 0),
    /** Why it cannot make the cut that it was asked for; "" = it can, or was not asked. */
    cutProblem: withDefault(str, ""),
    /** The load whose part the sender has, whole and durable; 0 = none, or it does not know INGEST (§20). */
    partReady: withDefault(u53, 0),
    /** Checksum of the holds that its manifest has (log_hold.ts). */
    holdsSaved: optional(u53),
    /** Grows with each answer of the sender's process: one that was overtaken is void. */
    serial: withDefault(u53, 0),
    /** Always true. Primaries that speak only protocol 1 require it. */
    knowsLocks: withDefault(bool, false),
    /** Always true. */
    knowsVotes: withDefault(bool, false),
    /** The sender's version (cluster_version.ts). */
    version: withDefault(u53, 0),
    /** With `diskFull`: there is still space for writes that free space. */
    takesDeletes: withDefault(bool, false),
    /** With `takesDeletes`: the remaining space is kept for deletes, so TTL changes are refused. */
    refusesTtls: withDefault(bool, false),
    /** With the status `error`: its rows are corrupt, but it still logs and applies writes (§13). */
    isLogging: optional(bool),
  },
});

/** Restarted member to primary: may I count as a member again? (§12.2) */
export const Rejoin = defineMessage({
  code: 204,
  name: "rejoin",
  access: "server",
  body: {
    ...head,
    lastPrepared: u53,
    committed: u53,
    /** Its log may lack its end (§12.5, §12.6). */
    mayLack: withDefault(bool, false),
    /** Largest ballot of a mutation it holds. */
    mutationBallot: withDefault(u53, 0),
  },
});

/** Primary to restarted member. Accepted only if the member holds everything committed. */
export const RejoinReply = defineMessage({
  code: 205,
  name: "rejoin_reply",
  access: "server",
  body: {
    ...head,
    accepted: bool,
    reconcileEnd: u53,
    committed: u53,
    /** The process that asked: what an earlier one held may be gone. */
    asker: withDefault(u53, 0),
  },
});

/** Learner to primary: where do I get what I lack? */
export const Learn = defineMessage({
  code: 206,
  name: "learn",
  access: "server",
  body: {
    ...head,
    signature: u53,
    applied: u53,
    committed: u53,
    /** Timestamp of the mutation `applied`, microseconds; 0 = not known, or compared before. */
    appliedUs: withDefault(u53, 0),
  },
});

export const LearnReply = defineMessage({
  code: 207,
  name: "learn_reply",
  access: "server",
  body: {
    ...head,
    signature: u53,
    error: u16,
    /** `cache`: everything is in `mutations`. `log`, `image`: fetch it with LearnFetch. */
    source: choice("cache", "log", "image"),
    /** Discard local state first: it belongs to a lost history. */
    fromScratch: bool,
    /** From this decree on the learner gets prepares; only with `cache`. */
    prepareStart: u53,
    committed: u53,
    reconcileEnd: u53,
    mutations: list(bytes, 100_000),
  },
});

/** Learner to primary: I have everything, promote me. Repeated until it happens. */
export const LearnCompletion = defineMessage({
  code: 208,
  name: "learn_completion",
  access: "server",
  body: { ...head, signature: u53, lastPrepared: u53, committed: u53 },
});

/** Primary to a removed member. */
export const RemoveReplica = defineMessage({
  code: 209,
  name: "remove_replica",
  access: "server",
  body: { ...head },
});

/** Restarted member that is to lead, to the others: how far does your log go? (§12.6) */
export const TailQuery = defineMessage({
  code: 210,
  name: "tail_query",
  access: "server",
  body: {
    ...head,
    /** Number of the comparison within the sender's process. */
    check: withDefault(u53, 0),
  },
});

/** Answer: highest decree held, and the largest ballot of a mutation. */
export const TailReport = defineMessage({
  code: 211,
  name: "tail_report",
  access: "server",
  body: {
    ...head,
    maxPrepared: u53,
    mutationBallot: u53,
    /** Its own process has started again, and no primary has confirmed it since. */
    restarted: withDefault(bool, false),
    /** It may lack what it acknowledged, and leads nothing because of that (§12.5). */
    mayLack: withDefault(bool, false),
    /** The process that asked, and its comparison. */
    asker: withDefault(u53, 0),
    check: withDefault(u53, 0),
  },
});

/** To a peer that numbers its starts too low: another server has heard of a later one (§12.2). */
export const Outlived = defineMessage({
  code: 212,
  name: "outlived",
  access: "server",
  body: { ...head, newest: u53 },
});

/** Primary to secondary, during a meta outage: promise not to ask for the lead (§21.5). */
export const LeaseRequest = defineMessage({
  code: 213,
  name: "lease_request",
  access: "server",
  body: {
    ...head,
    /** Increases with each request under one ballot. */
    round: u53,
    /** Duration of the promise; 0 = the primary has discarded all earlier grants. */
    leaseMs: u53,
  },
});

/** The promise, which may be shorter than requested. */
export const LeaseGrant = defineMessage({
  code: 214,
  name: "lease_grant",
  access: "server",
  body: { ...head, round: u53, leaseMs: u53 },
});

/** One chunk of an image (rows) or of the log (mutations), pulled by the learner's driver. */
export const LearnFetch = defineRpc({
  code: 220,
  name: "learn_fetch",
  access: "server",
  request: {
    partition: u53,
    from: str,
    signature: u53,
    source: choice("log", "image"),
    /** Log: first decree wanted. Image: number of the chunk, from 0 on; asking again for the same one is allowed. */
    position: u53,
    /** Name of the image; 0 opens a new one. */
    image: u53,
    /** The learner accepts result rows in an image. */
    takesResults: optional(bool),
    /** It accepts the row with the time of a restore. */
    takesRestoreTime: optional(bool),
  },
  response: {
    /** Alternating key and value of image rows. */
    rows: list(bytes),
    /** Encoded mutations of a log chunk, by decree. */
    mutations: list(bytes),
    image: u53,
    /** Decree the image stands for. */
    decree: u53,
    /** True with the last chunk. */
    done: bool,
    /** CRC-32 over all rows of this chunk. */
    checksum: u32,
    /** Image: timestamp of the mutation `decree`, microseconds; 0 = not known. */
    timestampUs: withDefault(u53, 0),
  },
  direct: { response: "generated" },
});

const snapshotFile = struct({
  name: str,
  bytes: u53,
  /** An SST file, which never changes and has block checksums. */
  isTable: bool,
});
export type SnapshotFile = Of<typeof snapshotFile>;

const fileSnapshot = struct({
  /** Snapshots of one server with the same value have the same content under the name of an SST file. */
  database: str,
  files: list(snapshotFile, 1_000_000),
  /** The files contain all mutations up to `flushed`, and none after `decree`. */
  flushed: u53,
  decree: u53,
  /** The exactly-once window as of `decree`. */
  sessions: bytes,
  /** The files may contain rows that a split has moved to another partition. */
  hasForeignRows: bool,
});
export type FileSnapshot = Of<typeof fileSnapshot>;

/** The learner chooses `attempt`, which names the snapshot. */
const snapshotHead = { partition: u53, from: str, signature: u53, attempt: u53 };

/** Opens a file snapshot for a learner. Without one in the response, the learner copies rows with LearnFetch. */
export const SnapshotOpen = defineRpc({
  code: 222,
  name: "learn_open_files",
  access: "server",
  request: snapshotHead,
  response: { snapshot: optional(fileSnapshot) },
});

/** Reads up to `length` bytes of a file of that snapshot. */
export const SnapshotRead = defineRpc({
  code: 223,
  name: "learn_read_file",
  access: "server",
  request: {
    ...snapshotHead,
    /** An index into the snapshot's files. */
    file: u32,
    offset: u53,
    length: u32,
    /** The learner no longer needs the files before this index. */
    received: u32,
  },
  response: {
    data: bytes,
    /** CRC-32 of `data`. */
    checksum: u32,
    /** The pause that the primary's rate limit requires. The learner waits, so that no request times out because of it. */
    pauseMs: u53,
  },
  direct: { response: "generated" },
});

/** Deletes that snapshot. `corrupt` names a file that failed the learner's verification, or is empty. */
export const SnapshotClose = defineRpc({
  code: 224,
  name: "learn_close_files",
  access: "server",
  request: { ...snapshotHead, corrupt: str },
  response: {},
});

/** A member that learned from an image, to another one: log from before it (replication.md, §11.9). */
export const LearnOlder = defineRpc({
  code: 221,
  name: "learn_older",
  access: "server",
  request: {
    partition: u53,
    /** What follows this mutation is wanted. */
    after: u53,
  },
  response: {
    /** Where the answer begins: behind `after`, or behind the first place from which the log here goes on. */
    after: u53,
    /** Of that mutation, microseconds. */
    timestampUs: u53,
    /** Nothing was before it, but for what the parent of the partition had before they became two. */
    isFirst: bool,
    /** Encoded mutations, by decree; none behind another place than the one that was asked for. */
    mutations: list(bytes),
  },
});

export type PrepareMessage = Of<typeof Prepare.request>;
export type PrepareAckMessage = Of<typeof PrepareAck.request>;
export type GroupCheckMessage = Of<typeof GroupCheck.request>;
export type GroupCheckReplyMessage = Of<typeof GroupCheckReply.request>;
export type RejoinMessage = Of<typeof Rejoin.request>;
export type RejoinReplyMessage = Of<typeof RejoinReply.request>;
export type LearnMessage = Of<typeof Learn.request>;
export type LearnReplyMessage = Of<typeof LearnReply.request>;
export type LearnCompletionMessage = Of<typeof LearnCompletion.request>;
export type RemoveReplicaMessage = Of<typeof RemoveReplica.request>;
export type TailQueryMessage = Of<typeof TailQuery.request>;
export type TailReportMessage = Of<typeof TailReport.request>;
export type LeaseRequestMessage = Of<typeof LeaseRequest.request>;
export type LeaseGrantMessage = Of<typeof LeaseGrant.request>;
export type OutlivedMessage = Of<typeof Outlived.request>;

/** Every one-way message between the replicas of a partition, tagged for the core. */
export type PeerMessage =
  | { readonly kind: "prepare"; readonly body: PrepareMessage }
  | { readonly kind: "prepareAck"; readonly body: PrepareAckMessage }
  | { readonly kind: "groupCheck"; readonly body: GroupCheckMessage }
  | { readonly kind: "groupCheckReply"; readonly body: GroupCheckReplyMessage }
  | { readonly kind: "rejoin"; readonly body: RejoinMessage }
  | { readonly kind: "rejoinReply"; readonly body: RejoinReplyMessage }
  | { readonly kind: "learn"; readonly body: LearnMessage }
  | { readonly kind: "learnReply"; readonly body: LearnReplyMessage }
  | { readonly kind: "learnCompletion"; readonly body: LearnCompletionMessage }
  | { readonly kind: "removeReplica"; readonly body: RemoveReplicaMessage }
  | { readonly kind: "tailQuery"; readonly body: TailQueryMessage }
  | { readonly kind: "tailReport"; readonly body: TailReportMessage }
  | { readonly kind: "leaseRequest"; readonly body: LeaseRequestMessage }
  | { readonly kind: "leaseGrant"; readonly body: LeaseGrantMessage }
  | { readonly kind: "outlived"; readonly body: OutlivedMessage };

/** The declaration behind each kind of {@link PeerMessage}. */
export const PEER_RPC = {
  prepare: Prepare,
  prepareAck: PrepareAck,
  groupCheck: GroupCheck,
  groupCheckReply: GroupCheckReply,
  rejoin: Rejoin,
  rejoinReply: RejoinReply,
  learn: Learn,
  learnReply: LearnReply,
  learnCompletion: LearnCompletion,
  removeReplica: RemoveReplica,
  tailQuery: TailQuery,
  tailReport: TailReport,
  leaseRequest: LeaseRequest,
  leaseGrant: LeaseGrant,
  outlived: Outlived,
} as const;
