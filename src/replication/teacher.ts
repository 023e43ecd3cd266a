// The primary's side of learning, and its group checks: who learns from it, from which source, from which decree
// on a learner gets prepares, and when it is promoted. Rules: docs/internals/replication.md, "Learning" (§11), "Commit
// propagation" (§7).

import { Err } from "../base/errors.ts";
import type { Decree, NodeId } from "../base/ids.ts";
import type {
  GroupCheckReplyMessage,
  LearnCompletionMessage,
  LearnMessage,
  LearnReplyMessage,
} from "../schema/messages/replica_rpc.ts";
import { withSecondary } from "./config_steps.ts";
import { onMemberDisk } from "./full_members.ts";
import { groupCheck } from "./group_check.ts";
import { hearPart, isTakingIn } from "./ingest.ts";
import { hasSavedHolds, onMemberHolds, saveHolds } from "./log_holds/kept_holds.ts";
import { reconfigure } from "./standing.ts";
import { onCutReply } from "./split.ts";
import {
  formMutations,
  newReceiver,
  receiverFailed,
  removeRefused,
  resend,
  tryCommit,
} from "./primary.ts";
import {
  head,
  isLagging,
  joiningLearners,
  type Learner,
  minMembers,
  needsEveryMember,
  note,
  reachesMeta,
  type ReplicaState,
  send,
} from "./state.ts";
import { LagLimit } from "./window/lag_limit.ts";
import type { CopyOrder } from "../schema/copy_priority.ts";

/** Learners of one ballot get signatures above ballot * this; bounds: fewer learners than this per reign. */
const SIGNATURES_PER_BALLOT = 1 << 20;
/** A learner silent for so many group checks is forgotten. */
const SILENT_GROUP_CHECKS = 4;
/**
 * One learn reply brings this part of what the cache may hold, because both ends handle it in one go; all of it to a
 * learner that lags.
 */
const REPLY_SHARE = 1 / 16;
/** Most bytes of cached mutations in any learn reply. */
const REPLY_BYTES_MAX = 4 * 1024 * 1024;

/** Meta wants `node` to become a secondary (§11.1). A known learner keeps its signature. */
export function addLearner(
  s: ReplicaState,
  node: NodeId,
  forBalance: boolean,
  order?: CopyOrder,
): void {
  if (s.status !== "primary" || node === s.self || s.primary!.secondaries.has(node)) return;
  const known = s.learners.get(node);
  if (known === undefined || known.trail !== undefined) {
    const others = s.primary!.secondaries.size + joiningLearners(s).length;
    const room = s.config.maxReplicaCount - 1 + (forBalance ? 1 : 0);
    if (others >= room) return probeLearners(s);
  }
  const learner = known ?? newLearner(s, node);
  const request = learner.trail?.request;
  learner.trail = undefined;
  learner.order = order;
  groupCheck(s, node);
  if (request !== undefined) onLearn(s, request);
}

/** Meta no longer wants a learner. It is notified, because a copy that waits for its turn would not notice. */
export function dismissLearner(s: ReplicaState, learner: Learner): void {
  reply(s, { from: learner.node, signature: learner.signature }, { error: Err.OBJECT_NOT_FOUND });
  receiverFailed(s, learner, "dismissed by the meta server");
}

/** Frees the place of a learner that does not respond, long before the periodic group checks would. Meta repeats its proposal. */
function probeLearners(s: ReplicaState): void {
  for (const learner of joiningLearners(s)) {
    if (Math.max(learner.heardAt, learner.transferAt) >= learner.probedAt) learner.probedAt = s.now;
    if (s.now - learner.probedAt < s.settings.prepareTimeoutMs) groupCheck(s, learner.node);
    else receiverFailed(s, learner, "silent");
  }
}

/** Meta wants an excluded server to stay close behind without delaying commits (§11.10). */
export function addTrailingLearner(s: ReplicaState, node: NodeId): void {
  if (s.status !== "primary" || node === s.self || s.primary!.secondaries.has(node)) return;
  if (s.primary!.secondaries.size + 1 < minMembers(s)) return;
  const known = s.learners.get(node);
  // One that receives prepares asks for nothing more, so it has to start again under a new signature.
  const learner = known?.prepareStart === 0 ? known : newLearner(s, node);
  if (learner.trail !== undefined) return;
  const { excludedLagMaxMs = 0, inflightBytesMax } = s.settings;
  const limit = new LagLimit(s.list.committed, excludedLagMaxMs, inflightBytesMax);
  learner.trail = { limit, request: undefined, needsImage: true };
  note(s, "learn", { learner: node, trails: true });
  groupCheck(s, node);
  tryCommit(s);
}

/** Forgets a learner. A trailing one starts again, at intervals, if no meta leader is there to propose that. */
function learnerStopped(s: ReplicaState, learner: Learner, reason: string): void {
  const restarts = learner.trail !== undefined && !reachesMeta(s);
  if (restarts && s.now - learner.since < s.settings.learnerPrepareTimeoutMs) return;
  receiverFailed(s, learner, reason);
  if (restarts) addTrailingLearner(s, learner.node);
}

function newLearner(s: ReplicaState, node: NodeId): Learner {
  s.signatureCounter = Math.max(s.signatureCounter, s.ballot * SIGNATURES_PER_BALLOT) + 1;
  const learner: Learner = {
    ...newReceiver(s, node, s.list.committed),
    signature: s.signatureCounter,
    prepareStart: 0,
    rounds: 0,
    needsFrom: 1,
    completed: false,
    probedAt: -Infinity,
    trail: undefined,
  };
  s.learners.set(node, learner);
  note(s, "learn", { learner: node, signature: learner.signature });
  return learner;
}

/** Whether a later answer of the same process has come already: what this one says may not be so any more. */
function isOvertaken(
  { answersHeard }: ReplicaState,
  { from, serial }: GroupCheckReplyMessage,
): boolean {
  if (serial < (answersHeard.get(from) ?? 0)) return true;
  answersHeard.set(from, serial);
  return false;
}

/** Answer to a group check. */
export function onGroupCheckReply(s: ReplicaState, reply: GroupCheckReplyMessage): void {
  if (s.status !== "primary" || reply.ballot !== s.ballot || isOvertaken(s, reply)) return;
  const learner = s.learners.get(reply.from);
  if (learner !== undefined && learner.signature === reply.signature) {
    learner.heardAt = s.now;
    // A learner that gave up a signature does not take it again: meta proposes it anew.
    const hasGivenUp = reply.status === "error" || reply.status === "inactive";
    if (hasGivenUp) learnerStopped(s, learner, `says it is ${reply.status}`);
    else {
      learner.trail?.limit.reached(Math.min(reply.committed, s.list.committed), s.now);
      onMemberHolds(learner, reply.holdsSaved);
      if (learner.completed) promote(s, learner);
    }
    return;
  }
  const member = s.primary!.secondaries.get(reply.from);
  if (member === undefined) return;
  onMemberDisk(s, reply);
  member.heardAt = s.now;
  onMemberHolds(member, reply.holdsSaved);
  hearPart(s, reply);
  // A corrupt member with a working log keeps the group writable until it is replaced (§13).
  const isKept = reply.isLogging === true && s.damage === undefined && needsEveryMember(s);
  // A member that says it is no member cannot acknowledge anything: remove it, meta finds another.
  if ((reply.status === "error" && !isKept) || reply.status === "learner") {
    receiverFailed(s, member, `says it is ${reply.status}`);
  } else removeRefused(s, member.node);
  onCutReply(s, reply);
}

/** LEARN: decide where the learner gets what it lacks (§11.3). */
export function onLearn(s: ReplicaState, message: LearnMessage): void {
  if (message.ballot > s.ballot) return;
  if (s.status !== "primary") {
    const error = s.transient ? Err.INACTIVE_STATE : Err.INVALID_STATE;
    return reply(s, message, { error });
  }
  const learner = s.learners.get(message.from);
  if (learner === undefined) return reply(s, message, { error: Err.OBJECT_NOT_FOUND });
  if (learner.signature !== message.signature) {
    return reply(s, message, { error: Err.WRONG_SIGNATURE });
  }
  learner.heardAt = s.now;
  const { list } = s;
  const { trail } = learner;
  if (trail !== undefined) trail.request = undefined;
  // State the primary never had belongs to a lost history: start from nothing.
  if (message.applied > list.maxPrepared) {
    stopPreparing(learner);
    return reply(s, message, { source: "image", fromScratch: true });
  }
  // Not yet committed here again after a takeover. Never force it: other members may lack it.
  if (message.applied > list.committed) {
    return reply(s, message, { error: Err.INCONSISTENT_STATE });
  }
  // Neither cache nor log leads over tables that are being taken in, and no image has them yet (§20).
  if (isTakingIn(s)) return reply(s, message, { error: Err.INCONSISTENT_STATE });
  const heldUs = timestampOf(s, message.applied);
  const isDoubtful = message.appliedUs !== 0 && heldUs !== message.appliedUs;
  if (isDoubtful && heldUs !== undefined) {
    stopPreparing(learner);
    return reply(s, message, { source: "image", fromScratch: true });
  }
  if (trail !== undefined) {
    trail.limit.reached(message.applied, s.now);
    trail.needsImage = false;
    // It is not meant to catch up, so it does not get the larger cache of a lagging learner.
    learner.rounds = 0;
    if (message.applied === list.committed) return void (trail.request = message);
  }
  const start = message.applied + 1;
  learner.needsFrom = start;
  const isBehindIngest = start > s.sessions.ingested.decree;
  // Earlier mutations have rows of the other half, also where they have been removed (§18.5).
  const isOwn = start > s.splitDecree;
  if (!isDoubtful && isBehindIngest && isOwn && teachFromCache(s, learner, message, start)) return;
  stopPreparing(learner);
  // A learner in doubt compares the mutation it has applied with the one in the log.
  const first = isDoubtful ? message.applied : start;
  const isLogged = first > s.durable || first >= s.logFirstDecree();
  const logged = isBehindIngest && isLogged && first > s.splitDecree;
  learner.rounds = logged ? learner.rounds + 1 : 0;
  if (trail !== undefined) trail.needsImage = !logged;
  if (!logged) learner.needsFrom = s.applied + 1;
  tryCommit(s);
  reply(s, message, { source: logged ? "log" : "image" });
}

/** The first decree from which {@link onLearn} offers the log to a learner that has everything before it. */
export function logStart(s: ReplicaState): Decree {
  const logged = Math.min(s.logFirstDecree(), s.durable + 1);
  // The learner compares its last mutation with the one in the log, unless it lacks nothing.
  const first = Math.max(logged, s.splitDecree + 1, s.sessions.ingested.decree) + 1;
  return Math.min(first, s.applied + 1);
}

/** The process of a server has started again: what it said as a learner is void (§12.2), and its disk may hold less. */
export function onRestartOf(s: ReplicaState, node: NodeId): void {
  const learner = s.learners.get(node);
  if (learner !== undefined) learner.holdsSaved = 0;
  if (learner?.trail !== undefined) learner.trail.request = undefined;
  // One that has said nothing yet may have been another process when it was a member.
  if (learner === undefined || learner.prepareStart === 0) return;
  stopPreparing(learner);
  tryCommit(s);
}

/** Timestamp of a committed mutation, microseconds; undefined = only the log knows. */
export function timestampOf(s: ReplicaState, decree: Decree): number | undefined {
  if (decree === s.applied && s.appliedUs !== 0) return s.appliedUs;
  return decree === s.beforeCache?.decree ? s.beforeCache.timestampUs : s.list.timestampOf(decree);
}

/**
 * The learner starts another round: it gets no prepares, is not waited for, and whatever it said of an
 * earlier round does not make it a member.
 */
function stopPreparing(learner: Learner): void {
  learner.prepareStart = 0;
  learner.completed = false;
}

/** @returns False if the cache does not reach back to `start`. */
function teachFromCache(
  s: ReplicaState,
  learner: Learner,
  message: LearnMessage,
  start: number,
): boolean {
  const { list } = s;
  // Also for a learner that asks again: what it acknowledged before belongs to the round it has given up.
  const prepareStart = list.committed + 1;
  if (!list.covers(start, prepareStart - 1)) return false;
  const trails = learner.trail !== undefined;
  const share = trails || isLagging(learner) ? 1 : REPLY_SHARE;
  const mutations = cached(s, start, Math.min(REPLY_BYTES_MAX, share * s.settings.cacheBytesMax));
  if (trails || start + mutations.length < prepareStart) {
    // It asks for the rest when it has these.
    stopPreparing(learner);
    learner.rounds++;
    reply(s, message, { source: "cache", mutations });
    return true;
  }
  learner.rounds = 0;
  learner.prepareStart = prepareStart;
  learner.acked = prepareStart - 1;
  learner.completed = false;
  reply(s, message, { source: "cache", prepareStart, mutations });
  // After the reply, so that on one connection the learner is ready for them; TRY_AGAIN covers the rest.
  resend(s, learner);
  return true;
}

/** Committed mutations from `start` on, one at least if there is any, and no more than `bytesMax` allows. */
function cached({ list }: ReplicaState, start: Decree, bytesMax: number): Uint8Array[] {
  const mutations: Uint8Array[] = [];
  let bytes = 0;
  for (let decree = start; decree <= list.committed; decree++) {
    const encoded = list.encoded(decree)!;
    bytes += encoded.length;
    if (bytes > bytesMax && mutations.length > 0) break;
    mutations.push(encoded);
  }
  return mutations;
}

function reply(
  s: ReplicaState,
  to: Pick<LearnMessage, "from" | "signature">,
  fields: Partial<LearnReplyMessage>,
): void {
  send(s, to.from, {
    kind: "learnReply",
    body: {
      ...head(s),
      signature: to.signature,
      error: Err.OK,
      source: "cache",
      fromScratch: false,
      prepareStart: 0,
      committed: s.list.committed,
      reconcileEnd: s.reconcileEnd,
      mutations: [],
      ...fields,
    },
  });
}

/** A learner holds everything: ask meta to make it a member (§11.6). Repeats are harmless. */
export function onLearnCompletion(s: ReplicaState, message: LearnCompletionMessage): void {
  if (s.status !== "primary" || message.ballot !== s.ballot) return;
  const learner = s.learners.get(message.from);
  if (learner === undefined || learner.signature !== message.signature) return;
  if (learner.prepareStart === 0 || message.lastPrepared < learner.prepareStart - 1) {
    // A late or repeated LEARN began a round that the learner knows nothing of: both begin anew.
    return receiverFailed(s, learner, "out of step");
  }
  learner.heardAt = s.now;
  learner.completed = true;
  // Its last report may be lost or outdated, and the next periodic group check is seconds away.
  if (!hasSavedHolds(s, learner)) groupCheck(s, learner.node);
  promote(s, learner);
}

function promote(s: ReplicaState, learner: Learner): void {
  if (s.reconfiguration !== undefined || !s.connected || s.closing) return;
  // Before reconciliation has ended, writes acknowledged in an earlier reign may be above the commit point:
  // a member that lacks them could be made primary next (I3, I8).
  if (s.list.committed < s.primary!.readableFrom) return;
  // Any member can be the next primary, whose holds replace those of the others (§14.6).
  if (!hasSavedHolds(s, learner)) return;
  const config = withSecondary(s.config, learner.node);
  reconfigure(s, "UPGRADE_TO_SECONDARY", learner.node, config);
}

/** Whether a primary has no learner to teach, nothing new to tell and nothing to give away. */
export function isQuiet({ primary, learners, list }: ReplicaState): boolean {
  const { committedTold, handOverSince, split } = primary!;
  const isChanging = handOverSince !== undefined || split !== undefined;
  return learners.size === 0 && committedTold === list.committed && !isChanging;
}

/** Group checks, silent learners, promotions that had to wait. */
export function tickTeacher(s: ReplicaState): void {
  const primary = s.primary!;
  const { groupCheckIntervalMs, idleCommitMs } = s.settings;
  for (const learner of [...s.learners.values()]) {
    if (s.now - learner.heardAt > groupCheckIntervalMs * SILENT_GROUP_CHECKS) {
      learnerStopped(s, learner, "silent");
    } else if (learner.trail !== undefined) tickTrailing(s, learner);
  }
  const idle = s.list.committed > primary.committedTold && s.now - primary.toldAt >= idleCommitMs;
  if (idle || s.now - primary.groupCheckAt >= groupCheckIntervalMs) {
    saveHolds(s);
    groupCheck(s);
  }
  for (const learner of s.learners.values()) {
    if (learner.completed && s.status === "primary") promote(s, learner);
  }
  // Writes that wait for a trailing learner have nothing in flight that would resume them.
  if (primary.isBackedUp && s.list.inflight === 0) formMutations(s);
}

/** Responds to a request that waited for new mutations, or asks a busy or silent learner for its position. */
function tickTrailing(s: ReplicaState, learner: Learner): void {
  const { request, limit } = learner.trail!;
  if (s.primary!.secondaries.size + 1 >= s.config.maxReplicaCount) {
    return receiverFailed(s, learner, "replaced");
  }
  if (request !== undefined) {
    return request.applied < s.list.committed ? onLearn(s, request) : undefined;
  }
  const pauseMs = s.settings.prepareResendMs / (limit.isExceeded(s.now) ? 4 : 1);
  if (s.now - Math.max(learner.sentAt, learner.heardAt) < pauseMs) return;
  learner.sentAt = s.now;
  groupCheck(s, learner.node);
}
