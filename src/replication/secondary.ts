// Taking prepares and group checks from a primary, as a secondary or as a learner that has caught up.
// Rules: docs/internals/replication.md, "Prepare" (§6); the list there is the order of the checks here.

import { Err } from "../base/errors.ts";
import type { Decree } from "../base/ids.ts";
import { decodeMutation, type Mutation } from "../schema/mutation.ts";
import type { GroupCheckMessage, PrepareMessage } from "../schema/messages/replica_rpc.ts";
import { answerCheck } from "./group_check.ts";
import { condemn, followCommit } from "./execution.ts";
import { hearCommit } from "./freshness.ts";
import { mayLog } from "./ingest.ts";
import { hearHolds } from "./log_holds/kept_holds.ts";
import { onLearnerCheck } from "./learner.ts";
import {
  adoptBallot,
  adoptReconcileEnd,
  becomeInactive,
  becomeTransient,
  followAsSecondary,
} from "./standing.ts";
import { askToRejoin } from "./rejoin.ts";
import { followCut, learnCount, passCut } from "./split.ts";
import { append, head, isFollower, note, type ReplicaState, send, vouched } from "./state.ts";

/** Mutations held above the commit point before a primary is refused: far above any primary's own window. */
const UNCOMMITTED_MAX = 4096;
/** Bounds of the unapplied bytes from which a secondary slows its primary down; between them, its share of memory decides. */
const BEHIND_BYTES_MIN = 512 * 1024;
const BEHIND_BYTES_MAX = 8 * 1024 * 1024;

/** A prepare (§6). */
export function onPrepare(s: ReplicaState, message: PrepareMessage): void {
  const error = admit(s, message);
  if (error !== Err.OK) return refuse(s, message, error);
  const mutation = decodeMutation(message.mutation);
  if (mutation === undefined || mutation.ballot !== message.ballot) {
    return refuse(s, message, Err.INVALID_DATA);
  }
  if (!adoptReconcileEnd(s, message.reconcileEnd)) return;
  s.timestampUs = Math.max(s.timestampUs, mutation.timestampUs);
  s.commitTarget = Math.max(s.commitTarget, mutation.lastCommitted);
  hearCommit(s, message.committed, message.reconcileEnd);
  accept(s, message, mutation);
  if (!followCommit(s)) condemn(s, `Committed mutation ${s.list.committed + 1} is missing`);
}

/** Ballot, role and signature; adopts what the message proves. */
function admit(s: ReplicaState, message: PrepareMessage | GroupCheckMessage): number {
  if (s.status === "error") return Err.INVALID_STATE;
  if (message.ballot < s.ballot) return Err.VERSION_OUTDATED;
  const larger = message.ballot > s.ballot;
  if (!larger && s.status === "primary") return Err.INVALID_STATE;
  if (message.role === "learner") return admitLearner(s, message, larger);
  if (s.status === "inactive" && !s.transient && !s.hasLearned) return refuseMember(s, message);
  if (!larger && s.status === "learner") return Err.INVALID_STATE;
  if (!s.connected && !s.outage.isActive) return Err.INACTIVE_STATE;
  if (larger) {
    if (s.status === "learner" && !isFollower(s)) {
      becomeInactive(s, "promoted before it had learned");
      return refuseMember(s, message);
    }
    const restarted = s.restarted;
    s.reconfiguration = undefined;
    adoptBallot(s, message.ballot);
    s.primaryNode = message.from;
    if (restarted) {
      becomeTransient(s);
      askToRejoin(s);
      return Err.INACTIVE_STATE;
    }
    followAsSecondary(s, message.from);
    s.outage.isUnconfirmed ||= !s.connected;
  } else if (s.status === "inactive") {
    // Same ballot, between configurations: only meta or a rejoin ends that.
    return Err.INACTIVE_STATE;
  }
  s.primaryNode = message.from;
  return Err.OK;
}

/** Under the primary's own ballot: a refusal under a smaller one is void, and the primary would count on it. */
function refuseMember(s: ReplicaState, message: PrepareMessage | GroupCheckMessage): number {
  adoptBallot(s, message.ballot);
  return Err.INVALID_STATE;
}

function admitLearner(
  s: ReplicaState,
  message: PrepareMessage | GroupCheckMessage,
  larger: boolean,
): number {
  if (s.status !== "learner" || s.learner === undefined) return Err.INVALID_STATE;
  if (s.learner.signature !== message.signature) {
    if (message.signature > s.learner.signature) becomeInactive(s, "another signature");
    return Err.INVALID_STATE;
  }
  if (larger) {
    adoptBallot(s, message.ballot);
    s.ackEnd = Math.max(s.list.committed, s.learner.prepareStart - 1);
  }
  s.primaryNode = message.from;
  return isFollower(s) ? Err.OK : Err.TRY_AGAIN;
}

function accept(s: ReplicaState, message: PrepareMessage, mutation: Mutation): void {
  const { list } = s;
  const { decree } = mutation;
  if (decree <= list.committed) {
    s.ackDue = true;
    return;
  }
  const held = list.get(decree);
  if (held?.mutation.ballot === mutation.ballot) {
    // Known: acknowledged again if it is logged, with its append otherwise.
    if (held.logged) s.ackDue = true;
    return;
  }
  if (held === undefined && decree > list.contiguousEnd + 1) {
    // Never acknowledge across a gap.
    return askFor(s, message, list.contiguousEnd + 1);
  }
  const stale = firstStaleBefore(s, message, decree);
  if (stale < decree) return askFor(s, message, stale);
  if (decree > list.committed + UNCOMMITTED_MAX) {
    return answer(s, message, Err.CAPACITY_EXCEEDED, decree);
  }
  if (!mayLog(s, mutation, held?.mutation)) {
    return answer(s, message, Err.OBJECT_NOT_FOUND, decree);
  }
  // Also when it replaces one of a smaller ballot: log order never contradicts ballot order.
  const token = append(s, { kind: "mutation", decree, payload: message.mutation });
  passCut(s, decree);
  list.put(mutation, message.mutation, token, s.now);
}

/**
 * The first of the entries directly before `decree` that this primary has yet to replace; `decree` if there is none. They are
 * replaced in order, so that a log that loses its end cannot expose a ghost below a committed entry (§12.5).
 */
function firstStaleBefore(s: ReplicaState, message: PrepareMessage, decree: Decree): Decree {
  const settled = Math.max(s.list.committed, s.ackEnd, s.commitTarget, message.committed);
  let first = decree;
  while (first - 1 > settled && (s.list.get(first - 1)?.mutation.ballot ?? Infinity) < s.ballot) {
    first--;
  }
  return first;
}

/** Asks for what is missing from a decree on. Each answer brings all of it again, so one is enough for a batch. */
function askFor(s: ReplicaState, from: PrepareMessage | GroupCheckMessage, missing: Decree): void {
  if (s.gapAsked === missing) return;
  s.gapAsked = missing;
  answer(s, from, Err.GAP, missing);
}

function refuse(s: ReplicaState, message: PrepareMessage, error: number): void {
  answer(s, message, error, decodeMutation(message.mutation)?.decree ?? 0);
}

function answer(
  s: ReplicaState,
  to: PrepareMessage | GroupCheckMessage,
  error: number,
  decree: number,
): void {
  if (error === Err.GAP) note(s, "gap", { expected: decree });
  send(s, to.from, {
    kind: "prepareAck",
    body: {
      ...head(s),
      signature: to.signature,
      decree,
      error,
      lastPrepared: s.list.lastPrepared,
      committed: s.list.committed,
      loggedUs: 0,
      diskUs: 0,
    },
  });
}

/** Appends became durable: everything contiguous under the current ballot can be acknowledged. */
export function advanceAck(s: ReplicaState): void {
  if (!isFollower(s)) return;
  let end = Math.max(s.ackEnd, s.list.committed);
  for (;;) {
    const next = s.list.get(end + 1);
    if (next === undefined || !next.logged || next.mutation.ballot !== s.ballot) break;
    if (next.loggedUs > s.ackLoggedUs) {
      s.ackLoggedUs = next.loggedUs;
      s.ackDiskUs = next.diskUs;
    }
    end++;
  }
  if (end > s.ackEnd) {
    s.ackEnd = end;
    s.ackDue = true;
  }
  if (s.restarted || s.mayLack || s.tailTorn) vouchForEnd(s);
}

/**
 * A member that was restarted, or may lack what it acknowledged for another reason, is whole again when it has logged all
 * that its primary held when it began: what was committed, and what perhaps was (§12.3, §12.5).
 */
function vouchForEnd(s: ReplicaState): void {
  if (s.status === "secondary" && s.ackEnd >= s.reconcileEnd) vouched(s);
}

/**
 * Whether a secondary whose engine has fallen behind delays its ack. Otherwise the primary would go on at the speed of the
 * log, and unapplied mutations would fill the memory. The delay ends well before the primary would remove the member.
 */
function delaysAck(s: ReplicaState): boolean {
  const isBehind = s.status === "secondary" && s.applying !== 0 &&
    s.list.entryBytes > Math.max(BEHIND_BYTES_MIN, Math.min(BEHIND_BYTES_MAX, s.cacheShareBytes()));
  s.ackDelayedSince = isBehind ? s.ackDelayedSince ?? s.now : undefined;
  if (s.now - (s.ackDelayedSince ?? -Infinity) < s.settings.prepareTimeoutMs / 4) return true;
  s.ackDelayedSince = undefined;
  return false;
}

/** Sends an ack that was delayed, if its time has come. */
export function flushDelayedAck(s: ReplicaState): void {
  if (s.ackDelayedSince !== undefined) flushAck(s);
}

/** Sends the one ack that covers everything of this batch. */
export function flushAck(s: ReplicaState): void {
  if (!s.ackDue || delaysAck(s)) return;
  s.ackDue = false;
  if (!isFollower(s) || s.primaryNode === "") return;
  advanceAck(s);
  // What a learner was taught counts as acknowledged before it is logged: it says so with that append.
  s.ackDue = s.list.get(s.ackEnd)?.logged === false;
  if (s.ackDue) return;
  send(s, s.primaryNode, {
    kind: "prepareAck",
    body: {
      ...head(s),
      signature: s.learner?.signature ?? 0,
      decree: s.ackEnd,
      error: Err.OK,
      lastPrepared: s.list.lastPrepared,
      committed: s.list.committed,
      loggedUs: s.ackLoggedUs,
      diskUs: s.ackDiskUs,
    },
  });
  s.ackLoggedUs = 0;
  s.ackDiskUs = 0;
}

/** Who am I and what is committed, from the primary (§7). */
export function onGroupCheck(s: ReplicaState, message: GroupCheckMessage): void {
  if (message.ballot >= s.ballot) hearHolds(s, message);
  if (message.role === "learner" && onLearnerCheck(s, message)) {
    return answerCheck(s, message.from, message.signature);
  }
  const error = admit(s, message);
  // A member that cannot serve says so, or an idle group would never replace it.
  if (error !== Err.OK && message.role === "secondary") return answer(s, message, error, 0);
  if (error === Err.OK) {
    if (!adoptReconcileEnd(s, message.reconcileEnd)) return;
    if (s.countBallot !== s.ballot) learnCount(s, message.count);
    s.commitTarget = Math.max(s.commitTarget, message.committed);
    hearCommit(s, message.committed, message.reconcileEnd);
    if (!followCommit(s)) {
      return condemn(s, `Committed mutation ${s.list.committed + 1} is missing`);
    }
    if (message.sent > message.committed) answerSent(s, message);
    if (message.role === "secondary") followCut(s, message);
  }
  answerCheck(s, message.from, message.signature);
}

/**
 * The primary misses an acknowledgement: a prepare was lost, or the answer, or neither and the log is slow. What it has
 * committed is not prepared again, also for members that lack it.
 */
function answerSent(s: ReplicaState, message: GroupCheckMessage): void {
  let held = Math.max(s.list.committed, message.committed);
  while (held < message.sent && s.list.get(held + 1)?.mutation.ballot === s.ballot) held++;
  if (held < message.sent) return askFor(s, message, held + 1);
  if (s.ackEnd > message.committed) s.ackDue = true;
}
