// The state of one replica, shared by the parts of its state machine (primary.ts, secondary.ts, learner.ts,
// teacher.ts, membership.ts, execution.ts), and the few helpers all of them use. Only replica.ts creates it.
//
// Always: durable <= applied <= committed <= maxPrepared (docs/internals/replication.md, "Terms").

import type { Now } from "../base/clock.ts";
import type { Ballot, Decree, NodeId, PartitionId } from "../base/ids.ts";
import { minMembers as minMembersOf } from "../schema/partition_config.ts";
import type { ConfigChange, PartitionConfig, ReplicaStatus } from "../schema/types.ts";
import type { LogHold } from "../schema/log_hold.ts";
import type { LearnMessage, PeerMessage } from "../schema/messages/replica_rpc.ts";
import type {
  AppendRecord,
  LeaseTerms,
  NoteName,
  ReplicaEffect,
  ReplicaSettings,
  Timing,
  WriteRequest,
  WriteTranslator,
  WriteWait,
} from "./io.ts";
import type { SessionExpiry } from "./window/session_expiry.ts";
import type { ResultRetention } from "./writes/result_retention.ts";
import type { PendingReply, PrepareList } from "./window/prepare_list.ts";
import type { WriteWindow } from "../base/write_window.ts";
import type { LagLimit } from "./window/lag_limit.ts";
import type { SessionWindow } from "./window/session_window.ts";
import type { CopyOrder } from "../schema/copy_priority.ts";

/** "No reconcile end known": a ballot record with it truncates nothing. */
export const NO_RECONCILE_END = Number.MAX_SAFE_INTEGER;

/** Transfers extend a timeout to at most this multiple, because they may all belong to other partitions (§5.8). */
export const TRANSFER_TIMEOUTS = 20;

/** What the primary knows of one receiver of its prepares. */
export interface Receiver {
  readonly node: NodeId;
  /** Everything up to here is logged by the receiver under the current ballot. */
  acked: Decree;
  /** Everything up to here has been sent under the current ballot. */
  sent: Decree;
  /** When the newest prepare, or the question what is missing, left; monotonic ms. */
  sentAt: number;
  /** Start of this relation, monotonic ms: timeouts never count time before it. */
  readonly since: number;
  /** When `acked` last grew, monotonic ms. A member that makes progress is slow, not failed. */
  advancedAt: number;
  /** When a long transfer to or from its server last made progress, monotonic ms. */
  transferAt: number;
  /** Last sign of life, monotonic ms. */
  heardAt: number;
  /** Checksum of the holds in its manifest, as it said last; 0 = it has not said (kept_holds.ts). */
  holdsSaved: number;
}

/** A learner as its primary sees it (§11). */
export interface Learner extends Receiver {
  readonly signature: number;
  /** From this decree on the learner gets prepares and counts; 0 = not yet. */
  prepareStart: Decree;
  /** Answers in a row that did not bring it to the end of what is committed. */
  rounds: number;
  /** The first mutation that it may still fetch from the log (§11.11). */
  needsFrom: Decree;
  /** The learner says it holds everything. */
  completed: boolean;
  /** When it was first asked to respond because another server wants its place, monotonic ms. */
  probedAt: number;
  /** Set while it only fetches committed mutations. Its `prepareStart` is then 0, so it is never promoted (§11.10). */
  trail: Trail | undefined;
  order?: CopyOrder | undefined;
}

/** What a primary keeps for a trailing learner. */
interface Trail {
  readonly limit: LagLimit;
  /** Its request, while there is nothing new to respond with. */
  request: LearnMessage | undefined;
  /** It was last told to fetch an image, and will need the log from that image on. */
  needsImage: boolean;
}

/** The learners that are on their way to becoming members. */
export function joiningLearners({ learners }: ReplicaState): Learner[] {
  return [...learners.values()].filter(({ trail }) => trail === undefined);
}

/** So many rounds are enough for any learner that is faster than the writes. */
const ROUNDS_MAX = 8;

/** Whether a learner does not catch up: it is helped with memory then. */
export function isLagging({ rounds }: Learner): boolean {
  return rounds >= ROUNDS_MAX;
}

/** A configuration change asked of meta and not yet answered. At most one (§9.1). */
export interface Reconfiguration {
  readonly attempt: number;
  readonly change: ConfigChange;
  readonly node: NodeId;
  readonly config: PartitionConfig;
  /** Members and learners that this primary hears nothing of. */
  readonly silent: readonly NodeId[];
  /** The silent member whose removal this requests has responded since. */
  withdrawn?: true;
  /** From this decree on reads go on meanwhile (§9.1); Infinity if it does not lead before and after. */
  readonly readableFrom: Decree;
  /** No other can have led since it asked: only then they do. */
  reads: boolean;
  /** Meta takes no member out at its present level, perhaps for hours: no write shall wait for that. */
  putOff: boolean;
  /** How many of its transmissions may have reached meta. */
  inDoubt: number;
  sentAt: number;
}

/** What only a primary has. */
export interface PrimaryState {
  readonly secondaries: Map<NodeId, Receiver>;
  /** Reads and new writes wait until this decree is applied (§8, §10.3). */
  readonly readableFrom: Decree;
  groupCheckAt: number;
  /** Commit point last told to the members, and when. */
  committedTold: Decree;
  toldAt: number;
  /** Since when it has been giving the partition away: no new mutation is formed. */
  handOverSince: number | undefined;
  /** It leaves the group as well. */
  leaves: boolean;
  /** Members whose disks have no room for writes. */
  readonly fullMembers: Map<NodeId, DiskReserve>;
  /** Members whose addresses refuse connections. */
  readonly refused: Set<NodeId>;
  /** The split that is under way (split.ts). */
  split: Split | undefined;
  /** What members have said last. */
  readonly parts: Map<NodeId, MemberWord>;
  /** Until this decree is applied no mutation is formed: tables are taken in there; 0 = nothing waits. */
  ingest: Decree;
  /** Until then the group counts as draining, because an ingestion waits for the translator to settle; monotonic ms. */
  drainsUntil: number;
  readonly window: WriteWindow;
  /** Writes wait in the queue because the window is full. */
  isBackedUp: boolean;
  readonly results: ResultRetention;
  /** The mutation in flight that ends sessions (§16.8). */
  endingSessions: { readonly decree: Decree; readonly ids: ReadonlySet<number> } | undefined;
}

/** What a member says with each answer to a group check, of one life of its process. */
interface MemberWord {
  /** Tables from outside that it has (ingest.ts). */
  readonly load: number;
  readonly incarnation: number;
}

/** How far a primary is with splitting its partition. */
export interface Split {
  /** The own count that parent and child will have. */
  readonly count: number;
  /** Name of the present cut. */
  cut: number;
  /**
   * `preparing`: writes go on. `holding`: what is in flight ends, and nothing new begins. `cutting`: all members make the
   * child as of `decree`.
   */
  phase: "preparing" | "holding" | "cutting";
  decree: Decree;
  /** Other members that are through with the present cut. */
  readonly ready: Set<NodeId>;
  /** When it began, then since when writes are held, monotonic ms. */
  since: number;
  askedAt: number;
  /** Since when it has waited for locks that it would divide, monotonic ms. */
  drainsSince?: number;
}

/** A primary forms no mutation until this is over (hold.ts). */
export interface Hold {
  readonly cut: number;
  /** Monotonic ms. */
  readonly until: number;
  readonly ballot: Ballot;
  /** Until then at least, and until the translator is settled, writes go on; 0 = they do not. */
  drainsUntil: number;
  /** Everything that was formed, once it is committed; 0 = not yet. */
  decree: Decree;
  /** Who is told then. */
  readonly token: unknown;
}

/** What a member was asked to cut last. */
export interface Cut {
  readonly name: number;
  readonly count: number;
  /** 0 = to make ready what can be made ready. */
  readonly decree: Decree;
  /** The driver is at it. */
  isAsked: boolean;
  isReady: boolean;
  problem: string;
}

/**
 * Where a learner stands: `starting` waits for a running apply; `asking` has sent LEARN or waits to send it again;
 * `fetching` copies an image or log; `catching` has the cache and takes prepares; `learned` waits to be promoted.
 */
export type LearnPhase = "starting" | "asking" | "fetching" | "catching" | "learned";

/** What only a learner has. */
export interface LearnerState {
  readonly primary: NodeId;
  readonly signature: number;
  phase: LearnPhase;
  order: CopyOrder | undefined;
  prepareStart: Decree;
  /** Copies an image where the primary offers its log. Changes with every copy that the primary cannot serve. */
  avoidsLog: boolean;
  /** When to ask again, monotonic ms. */
  retryAt: number;
  /** When it sent the request that has no response yet, monotonic ms; -Infinity if there is none. */
  askedAt: number;
  rounds: number;
  /** What it had applied before is the primary's history too. */
  isCompared: boolean;
  /** Last group check of the primary with this signature, monotonic ms. */
  heardAt: number;
}

/** A question to the other members that runs. */
export interface TailCheck {
  /** Which comparison of this process it is: an answer to an earlier one does not count. */
  readonly number: number;
  readonly members: readonly NodeId[];
  /** Members that hold no more, although they were restarted as well. */
  readonly equal: Set<NodeId>;
  /** Monotonic ms. */
  readonly since: number;
  sentAt: number;
}

/** What a replica keeps for meta outages (group_lease.ts). */
export interface OutageState extends LeaseTerms {
  /** The server holds an outage lease. */
  isActive: boolean;
  /** The replica is a primary or secondary although its server has lost contact, and no config sync has confirmed that. */
  isUnconfirmed: boolean;
  /** The machine's wall clock at the current step. */
  wall: number;
  /** Its uptime at that step, in ms. The `mono` of rounds and grants is on this clock. */
  uptime: number;
  /** The ballot under which it was a secondary when it last lost contact; -1 = none. */
  followedAt: Ballot;
  /** Its newest promise not to ask for the lead, and when that expires (monotonic ms). */
  promise: { readonly ballot: Ballot; readonly round: number; readonly until: number } | undefined;
  /** When the promises expire that it may have made before it was loaded from disk, monotonic ms. */
  forgottenUntil: number;
  /** As primary: the ballot (-1 = none) and time of the last request, and when the recent ones were sent. */
  askedUnder: Ballot;
  askedAt: number;
  roundCount: number;
  readonly rounds: Map<number, Now>;
  /** When each secondary's grant expires, and the earliest of them. */
  readonly grants: Map<NodeId, Now>;
  until: Now;
}

/** See the file comment. */
export interface ReplicaState {
  readonly partition: PartitionId;
  readonly self: NodeId;
  readonly incarnation: number;
  readonly settings: ReplicaSettings;
  readonly translator: WriteTranslator;
  /** Decree from which on the own log certainly holds everything; asked when a learner comes. */
  readonly logFirstDecree: () => Decree;
  /** This replica's part of the memory for applied mutations. */
  readonly cacheShareBytes: () => number;
  /** This replica's part of the memory for the results of writes. */
  readonly resultShareBytes: () => number;
  readonly timing: Timing;

  status: ReplicaStatus;
  /** Inactive, but only between two configurations (It); a former P or S. */
  transient: boolean;
  /**
   * The process has started again, and it was not shown since that the replica lacks nothing: it has not been confirmed
   * in the role the configuration gives it, or not yet logged all that its primary took over (§12.2, §12.3).
   */
  restarted: boolean;
  /** Restarted with a log that may lack what was acknowledged; no primary has vouched for it since (§12.5). */
  mayLack: boolean;
  /** A checkpoint is due that says something new: that a primary has vouched for it, or that its log is needed. */
  vouchDue: boolean;
  /** The log ended in bytes that are no records, and it was not shown since that it lacks nothing (§12.6). */
  tailTorn: boolean;
  /** The question to other members that runs because of that. */
  tailCheck: TailCheck | undefined;
  /** Comparisons begun since the process started. */
  tailChecks: number;
  /** What is wrong with the rows here: the copy gives way to the others (§13). */
  damage: string | undefined;
  /** It has given up the primary role because of that damage, to remain a member (§13). */
  hasYielded?: boolean;
  /** Since when its configuration has lacked a member, monotonic ms. */
  shortSince?: number | undefined;
  /** The last copy, whose engine takes nothing any more: it serves reads (§13). */
  readOnly: boolean;
  connected: boolean;
  readonly outage: OutageState;
  closing: boolean;
  ballot: Ballot;
  /** The newest configuration known in full; its ballot may be below `ballot`. */
  config: PartitionConfig;
  /** The partition's own count; 0 = that of its table. */
  count: number;
  /** Up to here the log has writes to rows that are another partition's since the last split. */
  splitDecree: Decree;
  /** The ballot under which that was heard last: one whose own count is not known says nothing of fresh rows (§18.4). */
  countBallot: Ballot;
  cut: Cut | undefined;
  hold: Hold | undefined;
  /** Who needs the log from where on. A primary is told by its server, the others by their primary. */
  holds: readonly LogHold[];
  /** Checksums of those that the manifest has, and that the last checkpoint took along. */
  holdsSaved: number;
  holdsSaving: number;
  /** Group checks that this primary has sent, and the newest one that was heard of another. */
  checkCounter: number;
  checkHeard: { readonly ballot: Ballot; readonly serial: number };
  /** The same of answers to group checks: the own ones, and the newest one of each peer's process. */
  answerCounter: number;
  readonly answersHeard: Map<NodeId, number>;
  /** The newest cut that it has held for. */
  lastCut: number;
  cutCounter: number;
  /** The load whose part waits here, whole and durable; 0 = none (ingest.ts). */
  part: number;
  /** Not before then is the partition split, monotonic ms; and the last pause. */
  splitRetryAt: number;
  splitRetryMs: number;
  /** Why it was given up last; "" = it was not. */
  splitProblem: string;
  /** Who leads at `ballot`; "" if unknown. */
  primaryNode: NodeId;
  /** E(ballot), or NO_RECONCILE_END while unknown. */
  reconcileEnd: Decree;
  /** Commit point at the moment `ballot` was adopted; 0 = not known since a restart. */
  adoptedCommitted: Decree;
  /** No other can have led since this replica last did: it is, or may become again, the same reign. */
  reigning: boolean;

  list: PrepareList;
  sessions: SessionWindow;
  readonly sessionExpiry: SessionExpiry;
  /** Highest decree known to be committed by a primary; the own commit point follows as far as the log goes. */
  commitTarget: Decree;
  applied: Decree;
  /** As a follower: when the rows were complete last, and what is still to be applied for the next time (freshness.ts). */
  freshAt: number;
  heard: { readonly decree: Decree; readonly at: number } | undefined;
  /** Last decree of the apply that is running; 0 = none. */
  applying: Decree;
  /** Bytes committed since the last apply began. */
  unappliedBytes: number;
  durable: Decree;
  /** The checkpoint that runs; 0 = none. An image ends it: what it still answers is of other rows. */
  checkpointing: number;
  checkpointCounter: number;
  checkpointAt: number;
  /** Where in the interval between checkpoints those of this replica fall, 0 to 1. */
  readonly checkpointPhase: number;
  /** No room for writes on the own disk. */
  diskFull: boolean;
  /** Applies while its disk is full. */
  diskReserve: DiskReserve;
  /** Newest timestamp seen in any mutation, microseconds. */
  timestampUs: number;
  /** Timestamp of the mutation `applied`, which names it whatever ballot carries it; 0 = not known. */
  appliedUs: number;
  /**
   * The last mutation that was applied but not cached when its successor was applied, as after a restart or a snapshot. A member of
   * an idle partition returns with this mutation, which the log may no longer have.
   */
  beforeCache: { readonly decree: Decree; readonly timestampUs: number } | undefined;

  /** Appends that are not durable yet, oldest first: which entry each makes logged (decree 0 = none). */
  readonly appends: { token: number; decree: Decree }[];
  appendToken: number;

  /** As secondary or learner: everything up to here is logged under the current ballot. */
  ackEnd: Decree;
  ackDue: boolean;
  /** Since when the ack waits for the engine, monotonic ms. */
  ackDelayedSince: number | undefined;
  /** Of what the next acknowledgement covers: how long the log took at most, and the disk for it, microseconds. */
  ackLoggedUs: number;
  ackDiskUs: number;
  /** The missing decree that was asked for in this batch of input; 0 = none. */
  gapAsked: Decree;

  primary: PrimaryState | undefined;
  readonly learners: Map<NodeId, Learner>;
  /** Newest incarnation heard of each peer; what older ones say is void (§12.2). */
  readonly incarnations: Map<NodeId, number>;
  signatureCounter: number;
  learner: LearnerState | undefined;
  /**
   * This replica has told its primary that it holds everything, perhaps before its process ended, and has dropped
   * nothing since. It may have been made a member meanwhile, whatever it has become: if a configuration says so, it
   * is one.
   */
  hasLearned: boolean;
  /** It has led, and has neither followed nor dropped anything since: meta may take it back to lead again (§12.4). */
  hasLed: boolean;
  /** Newest signature under which this process learned and gave up. */
  abandonedSignature: number;
  reconfiguration: Reconfiguration | undefined;
  attemptCounter: number;
  /** The committed decree when a removal was last withdrawn. */
  withdrawnAt?: Decree;
  rejoinAt: number;

  queue: WriteRequest[];
  queueHead: number;
  /** Why the writes in the queue were not taken when they came; undefined = they were, or it is not noted. */
  queueWait: WriteWait | undefined;
  /** Exactly-once writes in flight: session -> sequence -> who waits. */
  readonly pendingSessions: Map<number, Map<number, PendingReply>>;

  /** Set at the start of every step. */
  now: number;
  wall: number;
  out: ReplicaEffect[];
}

/** Pushes an append effect; the entry of `decree` becomes logged when it is durable. */
export function append(s: ReplicaState, record: AppendRecord): number {
  const token = ++s.appendToken;
  s.appends.push({ token, decree: record.kind === "mutation" ? record.decree : 0 });
  s.out.push({ kind: "append", token, record });
  return token;
}

/** Pushes a send effect. */
export function send(s: ReplicaState, to: NodeId, message: PeerMessage): void {
  s.out.push({ kind: "send", to, message });
}

/** The head every peer message carries. */
export function head(
  s: ReplicaState,
): { partition: PartitionId; from: NodeId; incarnation: number; ballot: Ballot } {
  return { partition: s.partition, from: s.self, incarnation: s.incarnation, ballot: s.ballot };
}

/** Pushes a note. */
export function note(s: ReplicaState, event: NoteName, details: Record<string, unknown>): void {
  s.out.push({ kind: "note", event, details });
}

/** Fewest live members to accept a write (§5.1). */
export function minMembers(s: ReplicaState): number {
  if (s.settings.minReplicaCount > 0) return s.settings.minReplicaCount;
  return minMembersOf(s.config.maxReplicaCount);
}

/** Whether the group awaits another member, and until then would accept no writes without one of those that it has. */
export function needsEveryMember(s: ReplicaState): boolean {
  const members = s.config.secondaries.length + 1;
  return members === minMembers(s) && members < s.config.maxReplicaCount;
}

/** Nothing it ever acknowledged is missing (§12.5): written down with the next checkpoint, which is due now. */
export function vouched(s: ReplicaState): void {
  // Meta counts on it again.
  if (s.restarted) s.out.push({ kind: "requestConfigSync" });
  s.restarted = false;
  s.vouchDue ||= s.mayLack;
  s.mayLack = false;
  s.tailTorn = false;
  s.tailCheck = undefined;
}

/** Whether new writes wait: for the cut of a split or of a backup, or for rows that are being taken in. */
export function holdsWrites({ primary, hold, applied }: ReplicaState): boolean {
  // A backup that lets open transactions end does not lift the other reasons.
  if (hold?.drainsUntil === 0) return true;
  if (primary === undefined) return false;
  const { split, ingest } = primary;
  return applied < ingest || (split !== undefined && split.phase !== "preparing");
}

/** Whether a primary may start a reconfiguration. During an outage it would stop until meta returns (§21.8). */
export function reachesMeta({ connected, outage }: ReplicaState): boolean {
  return connected && !outage.isActive;
}

/** Whether the replica takes prepares from the current primary. */
export function isFollower(s: ReplicaState): boolean {
  return s.status === "secondary" ||
    (s.status === "learner" && (s.learner?.phase === "catching" || s.learner?.phase === "learned"));
}

/** What a full disk still accepts. */
export interface DiskReserve {
  readonly takesDeletes: boolean;
  readonly refusesTtls: boolean;
}
