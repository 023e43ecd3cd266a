// One replica of one partition: the state machine of docs/internals/replication.md, as a plain object. `step` takes one event and
// pushes effects; it never waits, reads a clock or throws because of what a peer did. The work is in the files
// next to this one, by concern; this one owns the state and says who hears what.

import { Err } from "../base/errors.ts";
import { machineWall, type Now, uptime } from "../base/clock.ts";
import { type Ballot, type Decree, NO_NODE, type NodeId, type PartitionId } from "../base/ids.ts";
import type { Ingested } from "../schema/ingest_body.ts";
import { holdsMark, type LogHold } from "../schema/log_hold.ts";
import type { PeerMessage } from "../schema/messages/replica_rpc.ts";
import { emptyConfig } from "../schema/partition_config.ts";
import type { PartitionConfig, ReplicaReport, ReplicaStatus } from "../schema/types.ts";
import {
  checkpointPhase,
  condemn,
  failQueue,
  followCommit,
  maybeCheckpoint,
  onApplied,
  onCheckpointed,
  onEngineFailed,
} from "./execution.ts";
import type {
  Core,
  LeaseTerms,
  RecoveredState,
  ReplicaEffect,
  ReplicaEvent,
  ReplicaObstacle,
  ReplicaSettings,
  ReplicaView,
  Timing,
  WriteTranslator,
} from "./io.ts";
import { onDisk } from "./full_members.ts";
import { freshAt, NEVER_FRESH } from "./freshness.ts";
import {
  checkGroupLease,
  holdsGroupLease,
  initialOutage,
  onLeaseGrant,
  onLeaseRequest,
  onOutage,
  outageProblem,
  requestLease,
} from "./group_lease.ts";
import { writeObstacle } from "./write_obstacle.ts";
import { continueHold, onCut } from "./hold.ts";
import { isTakingIn, onIngest, onPartReady } from "./ingest.ts";
import { areHoldsKept, onHoldLog } from "./log_holds/kept_holds.ts";
import {
  deferRetry,
  onFetchFailed,
  onImageInstalled,
  onLearnReply,
  onLogFetched,
  tickLearner,
} from "./learner.ts";
import {
  onConfig,
  onConfigReply,
  onDamaged,
  onMetaContact,
  onProposal,
  onReadFailed,
  onRemoveReplica,
  tickMembership,
  withdrawRemoval,
} from "./membership.ts";
import { continueHandOver } from "./standing.ts";
import { encodedOf, PrepareList } from "./window/prepare_list.ts";
import {
  formMutations,
  onPeerDown,
  onPeerTransfer,
  onPrepareAck,
  onWrite,
  resend,
  tickPrepares,
  tickResults,
  tickSessions,
  tryCommit,
} from "./primary.ts";
import { onRejoin, onRejoinReply } from "./rejoin.ts";
import { advanceAck, flushAck, flushDelayedAck, onGroupCheck, onPrepare } from "./secondary.ts";
import { PendingWrites } from "./writes/pending_writes.ts";
import { noteLogged } from "./writes/write_times.ts";
import { SessionExpiry } from "./window/session_expiry.ts";
import { SessionWindow } from "./window/session_window.ts";
import { head, NO_RECONCILE_END, type ReplicaState, send } from "./state.ts";
import { continueSplit, onChildCut, startCut, tickSplit } from "./split.ts";
import { onTailQuery, onTailReport, tickTailCheck } from "./tail_check.ts";
import {
  isQuiet,
  logStart,
  onGroupCheckReply,
  onLearn,
  onLearnCompletion,
  onRestartOf,
  tickTeacher,
  timestampOf,
} from "./teacher.ts";
import { CopyPriority } from "../schema/copy_priority.ts";

/** What a replica is made from. */
export interface ReplicaOptions {
  readonly partition: PartitionId;
  readonly self: NodeId;
  /** Start of this process; larger than any earlier one of the same node. */
  readonly incarnation: number;
  readonly settings: ReplicaSettings;
  readonly translator: WriteTranslator;
  readonly recovered: RecoveredState;
  readonly maxReplicaCount: number;
  /** Decree from which on the private log certainly holds everything. @default Infinity */
  readonly logFirstDecree?: () => Decree;
  /** This replica's part of the memory for applied mutations; it does not apply while a learner lags. @default no limit */
  readonly cacheShareBytes?: () => number;
  /** This replica's part of the memory for sessions and their results. @default no limit */
  readonly resultShareBytes?: () => number;
  /** @default no group lease is ever valid */
  readonly lease?: LeaseTerms | undefined;
  /** @default not noted */
  readonly timing?: Timing;
}

const NO_LEASE: LeaseTerms = { leaseMs: 0, safetyMs: 0 };
const NOBODY_ASKS: Timing = { isOn: false };

/** Intervals below this are kept more exactly than to a second, ms. */
const SHORT_INTERVAL_MS = 2000;

/** See the file comment. */
export class ReplicaCore implements Core<ReplicaEvent, ReplicaEffect>, ReplicaView {
  readonly #s: ReplicaState;

  constructor(options: ReplicaOptions, now: Now) {
    this.#s = initialState(options, now);
    const { recovered } = options;
    this.#s.sessions.load(recovered.sessions, recovered.applied);
    for (const mutation of recovered.tail) {
      // Recovered from the own log: durable, under the ballot it was logged with.
      this.#s.list.put(mutation, encodedOf(mutation), 0, now.mono).logged = true;
      this.#s.timestampUs = Math.max(this.#s.timestampUs, mutation.timestampUs);
    }
    this.#s.commitTarget = recovered.committed;
  }

  get partition(): PartitionId {
    return this.#s.partition;
  }
  get status(): ReplicaStatus {
    return this.#s.status;
  }
  /** What is wrong with the rows here; undefined = nothing that is known (§13). */
  get damage(): string | undefined {
    return this.#s.damage;
  }
  get ballot(): Ballot {
    return this.#s.ballot;
  }
  get committed(): Decree {
    return this.#s.list.committed;
  }
  get applied(): Decree {
    return this.#s.applied;
  }
  get queuedSince(): number {
    const { primary, queue, queueHead } = this.#s;
    return primary?.isBackedUp === true ? queue[queueHead]?.times?.queuedAt ?? Infinity : Infinity;
  }
  get preparedSince(): number {
    const { status, list, applied } = this.#s;
    return status === "primary" ? list.get(applied + 1)?.preparedAt ?? Infinity : Infinity;
  }
  get isReplicatingLarge(): boolean {
    const { list, settings: { inflightBytesMax } } = this.#s;
    if (list.entryBytes <= inflightBytesMax) return false;
    for (let decree = list.maxPrepared; decree > list.committed; decree--) {
      if ((list.get(decree)?.encoded.length ?? 0) > inflightBytesMax) return true;
    }
    return false;
  }
  /** Bytes of the mutations in memory. */
  get heldBytes(): number {
    return this.#s.list.heldBytes;
  }
  get sessionBytes(): number {
    return this.#s.sessions.heldBytes;
  }
  get durable(): Decree {
    return this.#s.durable;
  }
  /** Who needs the log from where on, as far as is known here. */
  get holds(): readonly LogHold[] {
    return this.#s.holds;
  }
  /** Whether it leads, and every member has their names on disk. */
  get areHoldsKept(): boolean {
    return areHoldsKept(this.#s);
  }
  /** Other members, as far as is known here; the primary comes last. */
  get hasLearners(): boolean {
    return this.#s.status === "primary" &&
      this.#s.learners.values().some(({ trail }) => trail?.needsImage !== false);
  }
  get learnersNeedFrom(): Decree {
    return Math.min(...this.#s.learners.values().map(({ needsFrom }) => needsFrom));
  }
  get others(): readonly NodeId[] {
    const { status, config: { primary, secondaries }, primaryNode, self } = this.#s;
    const leaders = status === "primary" ? [] : [primary, primaryNode];
    const known = new Set([...secondaries.filter((node) => !leaders.includes(node)), ...leaders]);
    return [...known].filter((node) => node !== self && node !== NO_NODE);
  }
  mutation(decree: Decree): Uint8Array | undefined {
    return decree > this.#s.list.committed ? undefined : this.#s.list.encoded(decree);
  }
  timestampOf(decree: Decree): number | undefined {
    return decree > this.#s.list.committed ? undefined : timestampOf(this.#s, decree);
  }
  hasPendingPut(key: Uint8Array): boolean {
    return new PendingWrites(this.#s).hasPut(key);
  }
  /** The partition's own count; 0 = that of its table. */
  get count(): number {
    return this.#s.count;
  }
  /** Up to here the log has writes to rows of the other half; 0 = it has none. */
  get splitDecree(): Decree {
    return this.#s.splitDecree;
  }
  /** The last load of tables from outside that was taken in. */
  get ingested(): Ingested {
    return this.#s.sessions.ingested;
  }
  /** The load whose part waits here; 0 = none. */
  get part(): number {
    return this.#s.part;
  }
  /** INGEST is in its log, and not applied yet. */
  get takesIn(): boolean {
    return isTakingIn(this.#s);
  }
  /** E(ballot) if known. */
  get reconcileEnd(): Decree | undefined {
    return this.#s.reconcileEnd === NO_RECONCILE_END ? undefined : this.#s.reconcileEnd;
  }
  /** Inactive only until meta's next word (It). */
  get transient(): boolean {
    return this.#s.transient;
  }
  /** Whether {@link onFlush} has nothing to do. */
  get isFlushed(): boolean {
    const { gapAsked, ackDue, queue, queueHead, primary } = this.#s;
    return gapAsked === 0 && !ackDue && queueHead === queue.length &&
      primary?.handOverSince === undefined;
  }
  /** Whether time brings a member nothing but group checks and checkpoints, until it hears something. */
  get settled(): boolean {
    const { status, applied, list, reconfiguration, vouchDue, settings, cut, hold } = this.#s;
    const interval = Math.min(settings.groupCheckIntervalMs, settings.checkpointIntervalMs);
    // Who is told of time once a second would be late for them.
    if (interval < SHORT_INTERVAL_MS) return false;
    if (applied !== list.maxPrepared || reconfiguration !== undefined || vouchDue) return false;
    if (cut !== undefined || hold !== undefined) return false;
    if (status === "primary" && this.#s.outage.isActive) return false;
    return status === "secondary" || (status === "primary" && isQuiet(this.#s));
  }
  /** It may lack what it acknowledged, and does not lead because of that (§12.5). */
  get mayLack(): boolean {
    return this.#s.mayLack;
  }
  /** Its log may have lost its end, and it has not compared itself yet (§12.6). */
  get tailTorn(): boolean {
    return this.#s.tailTorn;
  }
  /** Whether an apply is running: an image may only be opened when none is. */
  get applying(): boolean {
    return this.#s.applying !== 0;
  }

  /** It leads, reconciliation is finished and applied (§8, §9.1). The lease is checked by the caller, per read. */
  get readable(): boolean {
    const { primary, applied, reconfiguration } = this.#s;
    const asked = reconfiguration?.reads === true ? reconfiguration : undefined;
    return applied >= ((primary ?? asked)?.readableFrom ?? Infinity);
  }

  get config(): PartitionConfig | undefined {
    const { config, ballot, self } = this.#s;
    const isMember = config.primary === self || config.secondaries.includes(self);
    return isMember && config.ballot === ballot ? config : undefined;
  }

  get isUnconfirmed(): boolean {
    return this.#s.outage.isUnconfirmed;
  }

  holdsGroupLease(now: Now): boolean {
    return this.#s.status === "primary" && holdsGroupLease(this.#s, now);
  }

  get outageProblem(): string {
    return outageProblem(this.#s);
  }

  get freshAt(): number {
    return freshAt(this.#s);
  }

  /** The exactly-once window as of `applied`, for images. */
  get sessionsImage(): Uint8Array {
    return this.#s.sessions.image();
  }

  writeObstacle(now: number): ReplicaObstacle | undefined {
    return writeObstacle(this.#s, now);
  }

  copyPriority(learner?: NodeId): number {
    const { order } = (learner === undefined ? this.#s.learner : this.#s.learners.get(learner)) ??
      {};
    return Math.min(order?.priority ?? CopyPriority.REPAIR, CopyPriority.MOVE);
  }

  /** Signature of a learner, or 0: serving an image or log to anybody else is refused. */
  learnerSignature(node: NodeId): number {
    const { status, transient, reigning, learners } = this.#s;
    // A copy consists of committed data, so it continues while the primary changes the configuration.
    const isServed = status === "primary" || (transient && reigning);
    return isServed ? learners.get(node)?.signature ?? 0 : 0;
  }

  report(): Omit<ReplicaReport, "bytes" | "disk" | "foreignRows"> {
    const s = this.#s;
    const replaces = s.learner?.order?.replaces;
    // The meta server chooses a learner during a reconfiguration, before the next primary reports again.
    const mayLead = s.status === "primary" || s.status === "secondary" || s.transient;
    const shortMs = s.config.primary === s.self ? Math.round(s.now - (s.shortSince ?? s.now)) : 0;
    return {
      partition: s.partition,
      ballot: s.ballot,
      status: s.status,
      committed: s.list.committed,
      lastPrepared: s.list.lastPrepared,
      maxPrepared: s.list.maxPrepared,
      durable: s.durable,
      applied: s.applied,
      mutationBallot: s.list.newestBallot,
      restarted: s.restarted,
      count: s.count,
      splitProblem: s.splitProblem,
      ...(mayLead ? { logStart: logStart(s) } : undefined),
      ...(replaces ? { replaces } : undefined),
      ...(shortMs > 0 ? { shortMs } : undefined),
    };
  }

  step(event: ReplicaEvent, now: Now, out: ReplicaEffect[]): void {
    const s = this.#s;
    s.now = now.mono;
    s.wall = now.wall;
    s.outage.wall = machineWall(now);
    s.outage.uptime = uptime(now);
    s.out = out;
    if (s.status === "error" && event.kind !== "write") return;
    checkGroupLease(s);
    dispatch(s, event);
    continueHold(s);
  }
}

function dispatch(s: ReplicaState, event: ReplicaEvent): void {
  switch (event.kind) {
    case "write":
      return onWrite(s, event.request);
    case "flush":
      return onFlush(s);
    case "message":
      return onMessage(s, event.message);
    case "appended":
      return onAppended(s, event.token, event.diskUs ?? 0);
    case "appendFailed":
      return condemn(s, `Log failed: ${event.reason}`);
    case "applied":
      return afterApply(s, event.decree);
    case "applyFailed":
      return onEngineFailed(s, `Engine failed: ${event.reason}`);
    case "checkpointed":
      return onCheckpointed(s, event);
    case "checkpointFailed":
      return onEngineFailed(s, `Checkpoint failed: ${event.reason}`);
    case "readFailed":
      return onReadFailed(s);
    case "damaged":
      return onDamaged(s, event.reason);
    case "imageInstalled":
      return onImageInstalled(s, event);
    case "logFetched":
      return onLogFetched(s, event);
    case "fetchFailed":
      if (event.local) return condemn(s, `Learning failed here: ${event.reason}`);
      return onFetchFailed(s, event);
    case "config":
      return onConfig(s, event.config);
    case "configReply":
      return onConfigReply(s, event);
    case "proposal":
      return onProposal(s, event);
    case "childCut":
      return onChildCut(s, event);
    case "partReady":
      return onPartReady(s, event.load);
    case "ingest":
      return onIngest(s, event.ingest);
    case "metaContact":
      return onMetaContact(s, event.connected);
    case "outage":
      return onOutage(s, event.active);
    case "peerDown":
    case "peerReconnected":
    case "peerTransfer":
      return onConnection(s, event.kind, event.node);
    case "holdLog":
      return onHoldLog(s, event.name, event.hold);
    case "hold":
    case "release":
      return onCut(s, event);
    case "disk":
      return onDisk(s, event.full, event);
    case "checkpointDue":
      if (s.applied > s.durable || s.applying !== 0) s.checkpointAt = -Infinity;
      return maybeCheckpoint(s);
    case "sessionClosed":
      return s.sessionExpiry.close(event.session, event.user);
    case "tick":
      return onTick(s);
    case "close":
      s.closing = true;
      return failQueue(s, Err.INVALID_STATE);
  }
}

function onFlush(s: ReplicaState): void {
  s.gapAsked = 0;
  formMutations(s);
  flushAck(s);
}

function onMessage(s: ReplicaState, message: PeerMessage): void {
  const { from, incarnation } = message.body;
  const newest = s.incarnations.get(from) ?? 0;
  // What a process said before it died is void once its successor has spoken (§12.2).
  if (incarnation < newest) {
    return send(s, from, { kind: "outlived", body: { ...head(s), newest } });
  }
  if (incarnation > newest) {
    s.incarnations.set(from, incarnation);
    s.answersHeard.delete(from);
    onRestartOf(s, from);
  }
  withdrawRemoval(s, from);
  switch (message.kind) {
    case "prepare":
      return onPrepare(s, message.body);
    case "prepareAck":
      return onPrepareAck(s, message.body);
    case "groupCheck":
      return onGroupCheck(s, message.body);
    case "groupCheckReply":
      return onGroupCheckReply(s, message.body);
    case "rejoin":
      return onRejoin(s, message.body);
    case "rejoinReply":
      return onRejoinReply(s, message.body);
    case "learn":
      return onLearn(s, message.body);
    case "learnReply":
      return onLearnReply(s, message.body);
    case "learnCompletion":
      return onLearnCompletion(s, message.body);
    case "removeReplica":
      return onRemoveReplica(s, message.body);
    case "tailQuery":
      return onTailQuery(s, message.body);
    case "tailReport":
      return onTailReport(s, message.body);
    case "leaseRequest":
      return onLeaseRequest(s, message.body);
    case "leaseGrant":
      return onLeaseGrant(s, message.body);
    case "outlived": {
      const { newest } = message.body;
      if (newest > s.incarnation) s.out.push({ kind: "outlived", incarnation: newest });
      return;
    }
  }
}

/** Appends up to `token` are durable: commit (primary) or acknowledge and follow (others). */
function onAppended(s: ReplicaState, token: number, diskUs: number): void {
  let done = 0;
  while (done < s.appends.length && s.appends[done]!.token <= token) {
    const { token: own, decree } = s.appends[done++]!;
    const entry = decree === 0 ? undefined : s.list.get(decree);
    // A version that was replaced meanwhile does not make its successor durable.
    if (entry?.token === own) noteLogged(s, entry, diskUs);
  }
  if (done === 0) return;
  s.appends.splice(0, done);
  if (s.status === "primary") return tryCommit(s);
  advanceAck(s);
  flushAck(s);
  if (!followCommit(s)) return condemn(s, `Committed mutation ${s.list.committed + 1} is missing`);
  tickLearner(s);
}

function onConnection(
  s: ReplicaState,
  kind: "peerDown" | "peerReconnected" | "peerTransfer",
  node: NodeId,
): void {
  if (kind === "peerDown") return onPeerDown(s, node);
  if (kind === "peerReconnected") return onPeerReconnected(s, node);
  onPeerTransfer(s, node);
  deferRetry(s, node);
}

function onPeerReconnected(s: ReplicaState, node: NodeId): void {
  withdrawRemoval(s, node);
  if (s.status !== "primary") return;
  const { secondaries, refused } = s.primary!;
  refused.delete(node);
  const receiver = secondaries.get(node) ?? s.learners.get(node);
  if (receiver !== undefined) resend(s, receiver);
}

function afterApply(s: ReplicaState, decree: Decree): void {
  onApplied(s, decree);
  flushDelayedAck(s);
  tickLearner(s);
  startCut(s);
  continueSplit(s);
  formMutations(s);
}

function onTick(s: ReplicaState): void {
  requestLease(s);
  flushDelayedAck(s);
  if (s.status === "primary") tickPrepares(s);
  if (s.status === "primary") tickTeacher(s);
  if (s.status === "primary") tickResults(s);
  tickSessions(s);
  tickSplit(s);
  continueHandOver(s);
  tickLearner(s);
  tickMembership(s);
  tickTailCheck(s);
  maybeCheckpoint(s);
  followCommit(s, true);
}

const NO_CUT_YET = {
  countBallot: -1,
  cut: undefined,
  hold: undefined,
  checkCounter: 0,
  answerCounter: 0,
  checkHeard: { ballot: -1, serial: 0 },
  lastCut: 0,
  cutCounter: 0,
  splitRetryAt: -Infinity,
  splitRetryMs: 0,
  splitProblem: "",
};

/** What it knows of its partition beside the configuration. */
function partitionState({ count = 0, splitDecree = 0, part = 0, holds = [] }: RecoveredState) {
  return { count, splitDecree, part, holds, holdsSaved: holdsMark(holds), holdsSaving: 0 };
}

/** What a replica had committed when it adopted its ballot, as far as its log proves that. */
function committedBefore({ ballot, committed, mutationBallot = 0 }: RecoveredState): Decree {
  // With a mutation of that ballot came the reconcile end, and it was compared then.
  return mutationBallot > 0 && mutationBallot < ballot ? committed : 0;
}

const NOTHING_TO_SAY = {
  ackDue: false,
  ackDelayedSince: undefined,
  ackLoggedUs: 0,
  ackDiskUs: 0,
  gapAsked: 0,
  queueWait: undefined,
};

function optionalInputs(options: ReplicaOptions, now: Now) {
  return {
    outage: initialOutage(options.lease ?? NO_LEASE, options.recovered, now),
    logFirstDecree: options.logFirstDecree ?? (() => Infinity),
    resultShareBytes: options.resultShareBytes ?? (() => Infinity),
    cacheShareBytes: options.cacheShareBytes ?? (() => Infinity),
    timing: options.timing ?? NOBODY_ASKS,
  };
}

function initialSessions(
  { settings }: ReplicaOptions,
): Pick<ReplicaState, "sessions" | "sessionExpiry"> {
  const sessions = new SessionWindow(settings.sessionsMax, settings.sessionResultsMax);
  return { sessions, sessionExpiry: new SessionExpiry(sessions, settings.sessionExpiry?.idleMs) };
}

function lastApplied(
  { applied, appliedUs = 0 }: RecoveredState,
): Pick<ReplicaState, "applied" | "appliedUs" | "beforeCache"> {
  return { applied, appliedUs, beforeCache: undefined };
}

function initialState(options: ReplicaOptions, now: Now): ReplicaState {
  const { recovered, settings, partition } = options;
  return {
    partition,
    self: options.self,
    incarnation: options.incarnation,
    settings,
    translator: options.translator,
    ...optionalInputs(options, now),
    status: "inactive",
    transient: recovered.existed,
    restarted: recovered.existed && recovered.newborn !== true,
    mayLack: recovered.existed && recovered.mayLack === true,
    vouchDue: false,
    tailTorn: recovered.existed && recovered.tornTail === true,
    tailCheck: undefined,
    tailChecks: 0,
    damage: undefined,
    readOnly: false,
    connected: false,
    closing: false,
    ballot: recovered.ballot,
    config: emptyConfig(partition, options.maxReplicaCount, recovered.ballot),
    ...partitionState(recovered),
    ...NO_CUT_YET,
    primaryNode: "",
    reconcileEnd: NO_RECONCILE_END,
    adoptedCommitted: committedBefore(recovered),
    reigning: false,
    list: new PrepareList(recovered.applied, recovered.mutationBallot ?? 0),
    ...initialSessions(options),
    commitTarget: recovered.applied,
    ...lastApplied(recovered),
    freshAt: NEVER_FRESH,
    heard: undefined,
    applying: 0,
    unappliedBytes: 0,
    durable: recovered.durable,
    checkpointing: 0,
    checkpointCounter: 0,
    checkpointAt: now.mono,
    checkpointPhase: checkpointPhase(partition, options.self),
    diskFull: false,
    diskReserve: { takesDeletes: false, refusesTtls: false },
    timestampUs: recovered.appliedUs ?? 0,
    appends: [],
    appendToken: 0,
    ackEnd: recovered.applied,
    ...NOTHING_TO_SAY,
    primary: undefined,
    learners: new Map(),
    incarnations: new Map(),
    answersHeard: new Map(),
    signatureCounter: 0,
    learner: undefined,
    hasLearned: recovered.existed,
    hasLed: false,
    abandonedSignature: 0,
    reconfiguration: undefined,
    attemptCounter: 0,
    rejoinAt: 0,
    queue: [],
    queueHead: 0,
    pendingSessions: new Map(),
    now: now.mono,
    wall: now.wall,
    out: [],
  };
}
