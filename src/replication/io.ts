// What goes into a replica's state machine and what comes out of it. The core (replica.ts) takes one event
// at a time and pushes effects; it never waits, reads a clock or touches a disk. A driver performs the effects
// in order and feeds results back as events: roles/replica/driver/replica_driver.ts on real machines,
// tests/sim/ under the simulator. The rules are in docs/internals/replication.md; §n names its paragraphs.

import type { ObstacleCause } from "../schema/messages/write_obstacles.ts";
import { type ErrorCode, StoreError } from "../base/errors.ts";
import type { Ballot, Decree, NodeId, PartitionId } from "../base/ids.ts";
import type { Now } from "../base/clock.ts";
import type {
  ConfigChange,
  PartitionConfig,
  ReplicaReport,
  ReplicaStatus,
} from "../schema/types.ts";
import type { Ingest, Ingested } from "../schema/ingest_body.ts";
import type { LogHold } from "../schema/log_hold.ts";
import type { Mutation } from "../schema/mutation.ts";
import type { PeerMessage } from "../schema/messages/replica_rpc.ts";
import type { WriteBatch } from "../schema/write_batch.ts";
import type { CopyOrder } from "../schema/copy_priority.ts";

/** What identifies a request to the driver; the core only hands it back. */
export type Token = unknown;

/** How another member took a mutation. */
export interface MemberAnswer {
  readonly node: NodeId;
  /** From the moment the mutation was formed until the answer was here, ms. */
  readonly ms: number;
  /** Of that, until the member's log had it; and of that, what its disk took. 0 = it does not tell. */
  readonly logMs: number;
  readonly diskMs: number;
}

/** Why writes waited before they became a mutation. */
export interface WriteWait {
  /**
   * `window`: for earlier writes, whose times are `behind`; `cut`: for a backup or split; `ingest`: for tables from outside;
   * `lead`: until the replica was ready to lead, or had given the partition away.
   */
  readonly reason: "window" | "cut" | "ingest" | "lead";
  readonly behind: MutationTimes | undefined;
}

/** What a mutation waited for on its way (docs/operate/tracing.md). What only a trace needs is there while {@link Timing} is on. */
export interface MutationTimes {
  /** When it was formed, monotonic ms. */
  readonly preparedAt: number;
  /** Until the own log had it, and of that what the disk took, microseconds. */
  readonly loggedUs: number;
  readonly diskUs: number;
  readonly answers: readonly MemberAnswer[] | undefined;
  readonly wait: WriteWait | undefined;
  /** A member that did not answer, and was given up because of that; "" = none. */
  readonly missed: NodeId;
  /** The same under the ballot in which it was first formed. */
  readonly earlier: MutationTimes | undefined;
}

/** Whether anybody wants to know what writes wait for. Changes while the replica runs. */
export interface Timing {
  readonly isOn: boolean;
}

/** What a write asks for. The core passes it to the {@link WriteTranslator}, and uses its kind only in log messages. */
export interface Operation {
  readonly kind: string;
}

/** One client write, decoded and checked by the driver. */
export interface WriteRequest<Op extends Operation = Operation> {
  readonly token: Token;
  readonly op: Op;
  /** 0: no exactly-once. */
  readonly session: number;
  readonly sequence: number;
  readonly answeredBelow: number;
  /** Name of the caller; "" or absent = without one. */
  readonly user?: string;
  /** The sequence that must be decided before this one; absent or 0 = none. */
  readonly follows?: number;
  /** The revision of the table that the client resolved; absent or 0 = any. Only admission reads it. */
  readonly revision?: number | undefined;
  /** Approximate bytes, for bounding queues and mutations. */
  readonly bytes: number;
  /** Set when a client's write is admitted. The server's own writes have none, and are never dropped. */
  times?: QueueTimes | undefined;
  /** Also set at admission. Reserves memory for what the write has added to its batch, or returns false if there is none. */
  reserve?: ((bytes: number) => boolean) | undefined;
}

/** When a write was queued and how long it may stay there, in monotonic ms. */
export interface QueueTimes {
  readonly queuedAt: number;
  /** It is refused with BUSY from then on if the queue is backed up, because it would probably finish too late. */
  readonly startBy: number;
  /** It is refused with BUSY from then on in any case. */
  readonly deadline: number;
}

export type ReplicaEvent<Op extends Operation = Operation> =
  /** A client write. Queued; `flush` turns the queue into mutations. */
  | { readonly kind: "write"; readonly request: WriteRequest<Op> }
  /** End of a batch of input: form mutations from queued writes, send merged acks. */
  | { readonly kind: "flush" }
  | { readonly kind: "message"; readonly message: PeerMessage }
  /** Every append effect with a token <= this one is durable. `diskUs`: the disk took so long for the newest. */
  | { readonly kind: "appended"; readonly token: number; readonly diskUs?: number }
  /** The log is poisoned: this replica is lost (§13). */
  | { readonly kind: "appendFailed"; readonly reason: string }
  /** Every mutation up to `decree` is in the engine. */
  | { readonly kind: "applied"; readonly decree: Decree }
  /** The engine takes nothing any more. Repeated as long as the replica goes on. */
  | { readonly kind: "applyFailed"; readonly reason: string }
  /** Answer to the checkpoint effect: the state up to `decree` survives power loss; 0 = nothing came of it. */
  | { readonly kind: "checkpointed"; readonly attempt: number; readonly decree: Decree }
  | { readonly kind: "checkpointFailed"; readonly reason: string }
  /** Something that is stored here is not what was written. Repeated as long as the replica goes on. */
  | { readonly kind: "damaged"; readonly reason: string }
  /** A read of the engine has met an I/O error, which may pass. */
  | { readonly kind: "readFailed" }
  /** The image asked for by fetchImage is installed, durable, and has replaced engine and log generation. */
  | {
    readonly kind: "imageInstalled";
    readonly signature: number;
    readonly decree: Decree;
    readonly sessions: Uint8Array;
    /** Timestamp of the mutation `decree`, microseconds; 0 = not known. */
    readonly timestampUs: number;
  }
  /** A chunk of the log asked for by fetchLog. `done` with the last one. */
  | {
    readonly kind: "logFetched";
    readonly signature: number;
    readonly mutations: readonly Mutation[];
    readonly done: boolean;
  }
  /** fetchImage or fetchLog failed. `local`: by this server's own disk or engine. */
  | {
    readonly kind: "fetchFailed";
    readonly signature: number;
    readonly local: boolean;
    /** The connection failed, which says nothing about the primary's log or files. @default false */
    readonly isInterrupted?: boolean;
    readonly reason: string;
  }
  /** What meta says now (config sync). The newest persisted configuration; self may be no member. */
  | { readonly kind: "config"; readonly config: PartitionConfig }
  /** Answer to the updateConfig effect of the same attempt. */
  | {
    readonly kind: "configReply";
    readonly attempt: number;
    readonly error: number;
    readonly config: PartitionConfig | undefined;
  }
  | {
    readonly kind: "proposal";
    readonly change: ConfigChange;
    readonly node: NodeId;
    readonly config: PartitionConfig;
    /** With SPLIT: the own count that the partition shall have. */
    readonly count?: number;
    /** With DOWNGRADE_TO_INACTIVE of a non-member: it should be a trailing learner (§11.10). */
    readonly trails?: boolean | undefined;
    readonly order?: CopyOrder | undefined;
  }
  /** Contact with meta (the lease) is lost or regained. */
  | { readonly kind: "metaContact"; readonly connected: boolean }
  /** The server has gained or lost its outage lease (§21). */
  | { readonly kind: "outage"; readonly active: boolean }
  /** Connecting to a peer was refused or failed for good: it may live, but nothing reaches it. */
  | { readonly kind: "peerDown"; readonly node: NodeId }
  /** The connection to a peer broke and is back: messages in flight may be lost. */
  | { readonly kind: "peerReconnected"; readonly node: NodeId }
  /** A long transfer to or from a peer is making progress, and other messages are waiting behind it. */
  | { readonly kind: "peerTransfer"; readonly node: NodeId }
  /** Answer to the cutChild effect of the same name; `problem` "" = the child holds what it shall hold, durably. */
  | { readonly kind: "childCut"; readonly cut: number; readonly problem: string }
  /** Form no mutation until `release`, or for so long (hold.ts). Answered by `held` with the same token. */
  | {
    readonly kind: "hold";
    readonly cut: number;
    readonly holdMs: number;
    readonly token: Token;
  }
  /** The end of a hold that was answered under a ballot. `leased`: the lease is valid now. Answered by `released`. */
  | {
    readonly kind: "release";
    readonly cut: number;
    readonly ballot: Ballot;
    readonly leased: boolean;
    readonly token: Token;
  }
  /** A part from outside waits here, whole and durable, that has this load's number; 0 = none (§20). */
  | { readonly kind: "partReady"; readonly load: number }
  /** All members shall take it in. Repeated until it has happened. */
  | { readonly kind: "ingest"; readonly ingest: Ingest }
  /** Who needs the log from where on, under this name; undefined = not any more. Members hear it with group checks. */
  | { readonly kind: "holdLog"; readonly name: string; readonly hold: LogHold | undefined }
  /** The disk has no room for writes any more, or has it again. */
  | {
    readonly kind: "disk";
    readonly full: boolean;
    /** Although it is full, it has space for writes that free space. @default false */
    readonly takesDeletes?: boolean;
    /** That space is kept for deletes, so TTL changes are refused. @default false */
    readonly refusesTtls?: boolean;
  }
  /** An operator wants what is applied now to survive power loss soon: the next checkpoint is due. */
  | { readonly kind: "checkpointDue" }
  /** A client will not use its session again (§16.8). */
  | { readonly kind: "sessionClosed"; readonly session: number; readonly user: string }
  /** Time passes. Every 20-100 ms. */
  | { readonly kind: "tick" }
  /** The server is stopping, and has given away what it led as far as it could: refuse new writes. */
  | { readonly kind: "close" };

/** Record to append to both logs; `ballot` records carry the adopted ballot and the reconcile end. */
export type AppendRecord =
  | { readonly kind: "mutation"; readonly decree: Decree; readonly payload: Uint8Array }
  | { readonly kind: "ballot"; readonly ballot: Ballot; readonly reconcileEnd: Decree };

export type ReplicaEffect =
  /** Append to the shared and private log, in order; report `appended` with the token when durable. */
  | { readonly kind: "append"; readonly token: number; readonly record: AppendRecord }
  | { readonly kind: "send"; readonly to: NodeId; readonly message: PeerMessage }
  /**
   * Apply these consecutive mutations to the engine, one batch; report `applied`. At most one is outstanding. `more`:
   * others are committed already, and are handed out after that report.
   */
  | { readonly kind: "apply"; readonly mutations: readonly Mutation[]; readonly more?: boolean }
  /**
   * Instead of `apply`, for one mutation: replace the engine by one that also has the part of this load, durably, with
   * `sessions` as of the decree; report `applied`.
   */
  | {
    readonly kind: "takeIn";
    readonly load: number;
    readonly replace: boolean;
    readonly decree: Decree;
    readonly timestampUs: number;
    readonly sessions: Uint8Array;
  }
  /** Answer a client. `error` 0 carries the decree and, for operations that return something, `result`. */
  | {
    readonly kind: "reply";
    readonly token: Token;
    readonly error: ErrorCode;
    readonly decree: Decree;
    readonly result: Uint8Array | undefined;
    /** The cause of an {@link ExplainedRefusal}. */
    readonly detail?: string;
    /** Of its mutation, if it came to one. */
    readonly times?: MutationTimes;
  }
  /** Everything up to `decree` is committed, and nothing above it is formed; or, with a problem, that is not so. */
  | {
    readonly kind: "held";
    readonly token: Token;
    /** "" = there is none. */
    readonly problem: string;
    readonly decree: Decree;
    /** Of that mutation, microseconds. */
    readonly timestampUs: number;
    readonly ballot: Ballot;
    /** The partition's own count; 0 = that of its table. */
    readonly count: number;
    /** The highest cut that this replica has taken. It refuses that one and all lower ones. */
    readonly lastCut: number;
  }
  /** Whether the hold has lasted from its answer until now. */
  | { readonly kind: "released"; readonly token: Token; readonly lasted: boolean }
  /** Make the state at `decree` durable: write `sessions` under its key, flush the engine, write the manifest. */
  | {
    readonly kind: "checkpoint";
    readonly attempt: number;
    readonly decree: Decree;
    readonly ballot: Ballot;
    /** Nothing that was acknowledged is missing (§12.5). */
    readonly whole: boolean;
    readonly sessions: Uint8Array;
    /** Who needs the log from where on. */
    readonly holds: readonly LogHold[];
  }
  /** Replace engine content by an image of the primary's; then imageInstalled or fetchFailed. */
  | {
    readonly kind: "fetchImage";
    readonly from: NodeId;
    readonly signature: number;
    readonly ballot: Ballot;
  }
  /** Fetch logged mutations from..to of the primary; then logFetched (several) or fetchFailed. */
  | {
    readonly kind: "fetchLog";
    readonly from: NodeId;
    readonly signature: number;
    readonly first: Decree;
    readonly last: Decree;
  }
  /**
   * Make the child of this partition out of its own files (docs/internals/replication.md, "Split"); report `childCut`. With `decree`
   * 0 only what can be made ready while writes go on. Otherwise exactly that is applied, and `sessions` is the window as
   * of it.
   */
  | {
    readonly kind: "cutChild";
    readonly cut: number;
    /** Own count of the child. */
    readonly count: number;
    readonly decree: Decree;
    readonly ballot: Ballot;
    readonly sessions: Uint8Array;
  }
  /** The child that was cut, or is being cut, is not wanted. */
  | { readonly kind: "dropChild" }
  /** The partition has another own count from now on: what was cut is born. */
  | {
    readonly kind: "count";
    readonly count: number;
    /** This replica holds rows of the other half from now on. */
    readonly isSplit: boolean;
  }
  /** Ignore further results of fetches with another signature, and stop them. */
  | { readonly kind: "cancelFetch" }
  /** Ask meta for the next configuration. Resent by the core, with the same attempt, until answered. */
  | {
    readonly kind: "updateConfig";
    readonly attempt: number;
    readonly change: ConfigChange;
    readonly node: NodeId;
    readonly config: PartitionConfig;
    /** Members and learners that this primary hears nothing of. */
    readonly silent: readonly NodeId[];
    readonly withdrawn?: true | undefined;
  }
  /** Others have heard of a later start of this server: the next one must have a larger number (§12.2). */
  | { readonly kind: "outlived"; readonly incarnation: number }
  /** Meta should hear from this server soon (its view and ours differ). */
  | { readonly kind: "requestConfigSync" }
  /**
   * The replica is finished: close it and move it aside. `ahead`: it is whole and holds committed writes that its
   * partition has lost, so it is kept until an operator decides (§10.5).
   */
  | { readonly kind: "close"; readonly reason: string; readonly ahead: boolean }
  /** For logs and the simulator's coverage counters. */
  | {
    readonly kind: "note";
    readonly event: NoteName;
    readonly details: Readonly<Record<string, unknown>>;
  };

/** Things worth knowing that happened inside the core. */
export type NoteName =
  | "status"
  | "ballot"
  | "truncate"
  | "reconcile"
  | "learn"
  | "learned"
  | "learnerForgotten"
  /** A learner has discarded a snapshot, or a part of one, and copies another. */
  | "copyRestarted"
  | "reconfigure"
  | "rejoin"
  | "tail"
  /** A primary has lost or regained its group lease during a meta outage. */
  | "groupLease"
  /** A split that begins, ends, or is given up for now. */
  | "split"
  /** Tables from outside are being taken in, or were. */
  | "ingest"
  | "gap"
  | "duplicate"
  /** A write was refused because a row that it depends on cannot be read. */
  | "unreadable"
  /** The own disk, or that of a member, is full or has room again. */
  | "disk"
  /** The engine of the last copy has failed: it takes no writes any more. */
  | "readOnly"
  | "condemned"
  /** A whole copy ends because its partition went on with less than it holds. */
  | "ahead";

/** State a replica starts from: nothing for a new one, otherwise what its manifest, engine and logs hold. */
export interface RecoveredState {
  readonly ballot: Ballot;
  /** Everything up to here is in the engine. */
  readonly applied: Decree;
  /** Timestamp of the mutation `applied`, microseconds. @default 0: unknown */
  readonly appliedUs?: number;
  readonly durable: Decree;
  /** Highest committed decree the log headers prove; >= applied. */
  readonly committed: Decree;
  /** Largest ballot of a logged mutation, also of those that were applied. @default 0: unknown */
  readonly mutationBallot?: Ballot;
  /** Logged mutations above `applied`, one per decree, ascending; holes are allowed. */
  readonly tail: readonly Mutation[];
  /** Image of the exactly-once window as of `applied`. */
  readonly sessions: Uint8Array;
  /** True for a replica that existed before this process started. */
  readonly existed: boolean;
  /** Its log may lack what it has acknowledged: written without fsync, and power may have been lost (§12.5). */
  readonly mayLack?: boolean;
  /** The log ended in bytes that are no records: torn, or damaged after they were confirmed (§12.6). */
  readonly tornTail?: boolean;
  /** Own count of the partition. @default 0: as many as the table has */
  readonly count?: number;
  /** Up to here the log has writes to rows of the other half. @default 0: it has none */
  readonly splitDecree?: Decree;
  /** The load whose part waits to be taken in. @default 0: none */
  readonly part?: number;
  /** Who needs the log from where on. @default none */
  readonly holds?: readonly LogHold[];
  /** Cut from its parent by this process, and never open before: it has said nothing to anybody (§18). */
  readonly newborn?: boolean;
}

/** What a new replica starts from. */
export const NEW_REPLICA: RecoveredState = {
  ballot: 0,
  applied: 0,
  durable: 0,
  committed: 0,
  tail: [],
  sessions: new Uint8Array(0),
  existed: false,
};

/** The settings `lease` and `lease-safety`, which also apply to group leases (§21). */
export interface LeaseTerms {
  readonly leaseMs: number;
  /** How long a promise from before the replica was opened may still last. @default `leaseMs` */
  readonly formerLeaseMs?: number;
  readonly safetyMs: number;
}

/** Limits and intervals of the core; src/config/settings.ts declares their defaults and bounds. */
export interface ReplicaSettings {
  /** Mutations between assignment and commit. */
  readonly inflightMutationsMax: number;
  /** While so many bytes of mutations are not applied, none is formed, but for a single one. */
  readonly inflightBytesMax: number;
  /** Bytes of one mutation's body that close a batch. */
  readonly mutationBytesMax: number;
  /** Queued client writes per partition; more answer BUSY. */
  readonly queuedWritesMax: number;
  /** Committed mutations kept in memory for learners: count and bytes. */
  readonly cacheMutationsMax: number;
  readonly cacheBytesMax: number;
  /** A member that has not acknowledged for so long is removed. */
  readonly prepareTimeoutMs: number;
  readonly learnerPrepareTimeoutMs: number;
  /** The time in which a trailing learner should be able to catch up. @default 0: writes never wait for it */
  readonly excludedLagMaxMs?: number;
  /** A receiver that is silent for so long is asked what it lacks. */
  readonly prepareResendMs: number;
  readonly groupCheckIntervalMs: number;
  /** Uncommitted knowledge on secondaries is pushed after so long without traffic. */
  readonly idleCommitMs: number;
  readonly reconfigureResendMs: number;
  readonly learnRetryMs: number;
  /** The rate limit of a server for replica copies. @default 0: unlimited */
  readonly copyBytesPerSecond?: number;
  /** A checkpoint is taken after so long, or so many decrees, if anything was applied. */
  readonly checkpointIntervalMs: number;
  readonly checkpointDecrees: number;
  /** For so long at most a split holds writes back. */
  readonly splitPauseMs: number;
  /** Fewest live members to accept a write; 0 = from max_replica_count (§5.1). */
  readonly minReplicaCount: number;
  /** Bounds of the exactly-once window (docs/internals/replication.md, "Exactly once"). */
  readonly sessionsMax: number;
  readonly sessionResultsMax: number;
  /** Stores results of every size in rows, so that the small writes of a simulation use them. @default false */
  readonly storesAllResults?: boolean;
  /** Replaces the idle time and the memory share of sessions, so that they expire during a simulation. */
  readonly sessionExpiry?: { readonly idleMs: number; readonly shareBytes: number } | undefined;
}

/** The mutations that are prepared and not applied yet, which the evaluation of a write has to see. */
export interface PendingView {
  /** Timestamp of the last applied mutation, in microseconds. */
  readonly appliedUs?: number;
  /** The primary's time, in Unix ms. @default that of the mutation */
  readonly wallMs?: number;
  /** The operations of these mutations, newest first. */
  readonly batches: readonly WriteBatch[];
}

/** Refuses a request because of the rows that it has read. The client gets its detail. */
export class ExplainedRefusal extends StoreError {}

/** What a write asks for has to be read in the background first: it was not done, and its sender comes back. */
export class RowsMissing extends Error {
  override readonly name = "RowsMissing";
}

/** What translating one write gives. */
export interface Translation {
  readonly error: ErrorCode;
  /** Encoded `result` of the response, if the operation returns something. */
  readonly result: Uint8Array | undefined;
  /** Of its physical operations, if they may be more than those of the request. */
  readonly bytes?: number;
  /** It took so long that others have their turn before the next write. @default false */
  readonly isLong?: boolean;
}

/** The state of the replica group, as far as it decides whether an operation may start. */
export interface GroupView extends Pick<WriteRequest, "reserve"> {
  /** A backup cut or an ingestion waits until the translator is settled. */
  readonly isDraining: boolean;
  /** The disk of some member is full, so only writes that free space are admitted. */
  readonly isDiskFull: boolean;
}

/** What the core needs to know about operations. None of it depends on rows. */
export interface OpTraits<Op extends Operation = Operation> {
  /** Whether it opens an exactly-once session, which its decree then identifies. */
  opensSession(op: Op): boolean;
  /** A number of 32 bits, never 0, that tells a retry from another operation with the same sequence (§16). */
  fingerprint(op: Op): number;
  /** Whether it belongs to partition `index` of `count`. Queued writes are checked again after a split. */
  belongsTo(op: Op, index: number, count: number): boolean;
  /** Whether it is accepted on a full disk that still takes deletes. */
  freesSpace(op: Op, refusesTtls: boolean): boolean;
  /** An outcome that replaces the translation, an error that refuses the write as not done, or `undefined` to proceed. */
  precheck(op: Op, group: GroupView): Translation | ErrorCode | undefined;
}

/**
 * Turns a client's operation into physical puts and deletes, once, on the primary (§5 determinism). The engine
 * side lives in storage/rows/translate.ts. Must not be given time or chance but the arguments.
 */
export interface WriteTranslator<Op extends Operation = Operation> {
  readonly traits: OpTraits<Op>;
  /** Seeds the indexes of write batches. It affects no result. */
  readonly hashSeed?: number;
  /** The replica begins to lead: what the translator remembers of rows may be out of date. */
  reign?(): void;
  /** The value of a result row (§16.4), or the error for the retry that needs it. */
  storedResult(key: Uint8Array): Uint8Array | ErrorCode;
  /** No work that spans several writes is in progress. A backup cut and an ingestion wait for this. @default true */
  readonly isSettled?: boolean;
  /** There was such work in this reign, so a cut first lets it finish. @default false */
  readonly needsDrain?: boolean;
  /** No such work has keys that a split might put into different partitions. A split waits for this. @default true */
  readonly isDivisible?: boolean;
  /**
   * Appends the operation's physical effects to `batch`. With an error other than OK
   * nothing may be appended. `op` kinds that return results encode them with their schema.
   *
   * @throws {RowsMissing}
   * @throws If a row that the operation depends on cannot be read: the write is refused, as not done.
   */
  translate(
    op: Op,
    timestampUs: number,
    pending: PendingView,
    batch: WriteBatch,
    group?: GroupView,
  ): Translation;
  /** Appends the rows that are written once per mutation, after its last operation. */
  complete?(batch: WriteBatch, timestampUs: number): void;
}

/** A replica as the driver and other parts of the server see it. */
export interface ReplicaView {
  readonly partition: PartitionId;
  readonly status: ReplicaStatus;
  readonly ballot: Ballot;
  readonly committed: Decree;
  readonly applied: Decree;
  readonly durable: Decree;
  /** Whether this replica may answer linearizable reads as far as replication goes; the lease is checked apart. */
  readonly readable: boolean;
  /**
   * As a follower: monotonic ms at which it last held everything its primary had acknowledged, as far as its
   * primary said; the time that word travelled apart. -Infinity if never.
   */
  readonly freshAt: number;
  report(): Omit<ReplicaReport, "bytes" | "disk" | "foreignRows">;
}

/** One step of a pure core. */
export interface Core<Event, Effect> {
  /** Takes one event at `now` and pushes what the driver must do, in order. */
  step(event: Event, now: Now, out: Effect[]): void;
}

/** What a driver runs: `ReplicaCore`, or a fake of a test. */
export type ReplicaMachine =
  & Core<ReplicaEvent, ReplicaEffect>
  & ReplicaView
  & {
    /** The exactly-once window as of `applied`. */
    readonly sessionsImage: Uint8Array;
    /** The corruption that was reported to this replica (§13). @default none */
    readonly damage?: string | undefined;
    /** Bytes of the mutations in memory. @default 0 */
    readonly heldBytes?: number;
    /** Whether a mutation that alone exceeds `inflightBytesMax` is uncommitted. No write follows it until then. @default false */
    readonly isReplicatingLarge?: boolean;
    /** Bytes of the session window in memory. @default 0 */
    readonly sessionBytes?: number;
    /** Since when the oldest write has waited for room in the window, monotonic ms. @default Infinity: none does */
    readonly queuedSince?: number;
    /** When the oldest mutation that is not applied was formed, monotonic ms. @default Infinity: there is none */
    readonly preparedSince?: number;
    /** A member that has nothing to do: it is ticked rarely. @default false */
    readonly settled?: boolean;
    /** A `flush` would do nothing, as after most messages of other replicas. @default false */
    readonly isFlushed?: boolean;
    /** Inactive, but it may be a member: it waits for meta's word. @default false */
    readonly transient?: boolean;
    /** The configuration of its ballot, if it knows that and is a member of it. */
    readonly config?: PartitionConfig | undefined;
    /** It has outlasted a lease from meta, and a new one does not cover it yet (§21.9). @default false */
    readonly isUnconfirmed?: boolean;
    /** Whether it is the primary and its group lease covers `now` (§21). @default false */
    holdsGroupLease?(now: Now): boolean;
    /** Why it does not serve, if the reason is that meta is unreachable. @default "" */
    readonly outageProblem?: string;
    /** What keeps the partition from committing writes at this monotonic time. @default nothing */
    writeObstacle?(now: number): ReplicaObstacle | undefined;
    /** Who needs the log from where on. @default none */
    readonly holds?: readonly LogHold[];
    /** Whether it leads, and every member has their names on disk. @default it is not known */
    readonly areHoldsKept?: boolean;
    /** Other members, as far as is known here; the primary comes last. @default none */
    readonly others?: readonly NodeId[];
    /** Encoded bytes of a committed mutation that is still in memory, not to be written to. @default only the log knows */
    mutation?(decree: Decree): Uint8Array | undefined;
    /** Timestamp of such a one, microseconds. */
    timestampOf?(decree: Decree): number | undefined;
    /** Whether an unapplied mutation stores a value under a raw key. */
    hasPendingPut?(key: Uint8Array): boolean;
    /** The partition's own count; 0 = that of its table. @default 0 */
    readonly count?: number;
    /** What the primary took over ends there. @default not known */
    readonly reconcileEnd?: Decree | undefined;
    /** Up to here the log has writes to rows of the other half. @default 0: it has none */
    readonly splitDecree?: Decree;
    /** The last load that was taken in. @default none */
    readonly ingested?: Ingested;
    /** The load whose part waits here; 0 = none. @default 0 */
    readonly part?: number;
    /** INGEST is in its log, and not applied yet. @default false */
    readonly takesIn?: boolean;
    /** It is the primary, and another replica is catching up from it. @default false */
    readonly hasLearners?: boolean;
    /** The first mutation that one of its learners may still fetch. @default Infinity */
    readonly learnersNeedFrom?: Decree;
    /** The `CopyPriority` of one of its learners, or its own if it is a learner. */
    copyPriority(learner?: NodeId): number;
    /** Signature of a learner, or 0: images and logs are for learners only. */
    learnerSignature(node: NodeId): number;
  };

/** Why a replica commits no writes, and which server that is due to. */
export interface ReplicaObstacle {
  readonly cause: ObstacleCause;
  readonly node: NodeId;
}
