// What a replica is now, below what its roles do: ballots and ends of reconciliation it adopts, the step from one status
// to another, and the question to meta for the next configuration. Rules: docs/internals/replication.md, "Status machine" (§3),
// "Ballots" (§4), "Reconfiguration" (§9).

import { type Ballot, type Decree, NO_NODE, type NodeId } from "../base/ids.ts";
import type { ConfigChange, PartitionConfig } from "../schema/types.ts";
import { withoutMember, withPrimary, withSecondary } from "./config_steps.ts";
import { condemn, failUnknown, failWaiting } from "./execution.ts";
import { silentMembers } from "./group_check.ts";
import {
  append,
  NO_RECONCILE_END,
  note,
  reachesMeta,
  type ReplicaState,
  vouched,
} from "./state.ts";

/** Promises never to act on a smaller ballot again (I6). The promise is in the log before any ack that follows it. */
export function adoptBallot(s: ReplicaState, ballot: Ballot): void {
  if (ballot <= s.ballot) return;
  note(s, "ballot", { from: s.ballot, to: ballot });
  pauseReads(s);
  s.ballot = ballot;
  s.reconcileEnd = NO_RECONCILE_END;
  s.adoptedCommitted = s.list.committed;
  s.primaryNode = NO_NODE;
  s.ackEnd = s.list.committed;
  s.ackDue = false;
  s.gapAsked = 0;
  s.rejoinAt = 0;
  s.tailCheck = undefined;
  append(s, { kind: "ballot", ballot, reconcileEnd: NO_RECONCILE_END });
}

/**
 * Learns E(ballot) from the primary and drops the ghost tail above it (§10).
 *
 * @returns False if this replica has committed more than the primary ever held, which ends it.
 */
export function adoptReconcileEnd(s: ReplicaState, end: Decree): boolean {
  if (s.reconcileEnd !== NO_RECONCILE_END) return true;
  // What was committed before this ballot must have been known to its primary (I8).
  if (s.status !== "learner" && s.adoptedCommitted > end) {
    const held = `the primary of ballot ${s.ballot} held only ${end}`;
    condemn(s, `Committed ${s.adoptedCommitted}, but ${held}`, true);
    return false;
  }
  s.reconcileEnd = end;
  const dropped = s.list.truncate(end, s.ballot);
  append(s, { kind: "ballot", ballot: s.ballot, reconcileEnd: end });
  for (const entry of dropped) for (const reply of entry.replies) failUnknown(s, reply);
  if (dropped.length > 0) note(s, "truncate", { end, dropped: dropped.length });
  return true;
}

/** Between two configurations: no prepares, no reads, no commits, until meta's word (It). */
export function becomeTransient(s: ReplicaState): void {
  s.status = "inactive";
  s.transient = true;
  s.primary = undefined;
  leaveLearning(s);
}

function leaveLearning(s: ReplicaState): void {
  if (s.learner !== undefined) s.abandonedSignature = s.learner.signature;
  s.learner = undefined;
}

/** No member and no learner (In). The data stays: meta may want it again. */
export function becomeInactive(s: ReplicaState, reason: string): void {
  if (s.status !== "inactive" || s.transient) note(s, "status", { to: "inactive", reason });
  failWaiting(s);
  s.status = "inactive";
  s.transient = false;
  s.reigning = false;
  s.primary = undefined;
  leaveLearning(s);
  s.reconfiguration = undefined;
  s.tailCheck = undefined;
  s.learners.clear();
  s.out.push({ kind: "cancelFetch" });
}

export function becomeSecondary(s: ReplicaState): void {
  failWaiting(s);
  note(s, "status", { to: "secondary", ballot: s.ballot });
  // A learner is made a member when it holds everything that was committed (§11.6), whatever its disk lost before.
  if (!s.restarted && (s.status === "learner" || s.hasLearned)) {
    vouched(s);
    s.outage.forgottenUntil = -Infinity;
  }
  s.status = "secondary";
  s.transient = false;
  s.hasLearned = false;
  s.hasLed = false;
  s.reigning = false;
  s.primary = undefined;
  s.learner = undefined;
  s.learners.clear();
  s.primaryNode = s.config.ballot === s.ballot ? s.config.primary : s.primaryNode;
  s.ackEnd = Math.max(s.ackEnd, s.list.committed);
}

/** A follower of `primary` at the current ballot, known from the primary itself instead of from meta. */
export function followAsSecondary(s: ReplicaState, primary: NodeId): void {
  s.primaryNode = primary;
  // This primary holds no grant of an earlier process, and no earlier primary still has a lease (§21.7).
  s.outage.forgottenUntil = -Infinity;
  becomeSecondary(s);
}

/** A primary gives up its group lease, and ignores grants that are still in transit. */
export function discardGrants({ outage }: ReplicaState): void {
  outage.rounds.clear();
  outage.grants.clear();
  outage.askedAt = -Infinity;
  outage.until = { mono: -Infinity, wall: -Infinity };
}

/** Whether another primary may still serve because of a promise of this replica (§21.6). */
function isBound({ outage, config, now, self }: ReplicaState): boolean {
  if (config.primary === self) return false;
  if (now < (outage.promise?.until ?? -Infinity)) return true;
  // A removed primary is listed as lost or, if meta has taken it back, as a secondary.
  const hadOthers = [...config.lastDrops, ...config.secondaries].some((node) => node !== self);
  return hadOthers && now < outage.forgottenUntil;
}

/** Another replica may lead: a primary that waits for meta's answer reads no more, until meta says that none did. */
export function pauseReads({ reconfiguration }: ReplicaState): void {
  if (reconfiguration !== undefined) reconfiguration.reads = false;
}

/** Another server holds a larger ballot than this primary: its configuration is history. */
export function outdated(s: ReplicaState, ballot: Ballot): void {
  pauseReads(s);
  if (s.status === "primary") {
    note(s, "status", { to: "transient", reason: "outdated", ballot });
    becomeTransient(s);
  }
  s.out.push({ kind: "requestConfigSync" });
}

/** Asks meta for the next configuration; nothing is committed until the answer (§9.1). */
export function reconfigure(
  s: ReplicaState,
  change: ConfigChange,
  node: NodeId,
  config: PartitionConfig,
): void {
  if (s.reconfiguration !== undefined || !s.connected) return;
  if (s.status === "primary" && !reachesMeta(s)) return;
  // Meta repeats its proposal.
  if (config.primary === s.self && isBound(s)) return;
  const attempt = ++s.attemptCounter;
  // A replica that gives way may have lost mutations. It must not erase the evidence that they were committed.
  const recorded = config.primary === s.self ? 0 : s.config.committedHint;
  const hinted = { ...config, committedHint: Math.max(recorded, s.list.committed) };
  const readableFrom = config.primary === s.self ? s.primary?.readableFrom ?? Infinity : Infinity;
  const request = { attempt, change, node, config: hinted, silent: silentMembers(s, node) };
  s.reconfiguration = {
    ...request,
    readableFrom,
    reads: true,
    putOff: false,
    inDoubt: 1,
    sentAt: s.now,
  };
  note(s, "reconfigure", { change, node, ballot: config.ballot });
  becomeTransient(s);
  s.out.push({ kind: "updateConfig", ...request });
}

/** A new ballot for the same members, to lead again after a restart (§4.4). */
export function forceBallot(s: ReplicaState): void {
  const next = { ...s.config, ballot: s.config.ballot + 1 };
  reconfigure(s, "PRIMARY_FORCE_UPDATE_BALLOT", s.self, next);
}

/** A member that meta chose asks for itself as primary (§10.1). */
export function takeOver(s: ReplicaState): void {
  reconfigure(s, "UPGRADE_TO_PRIMARY", s.self, withPrimary(s.config, s.self));
}

/** A primary that stays a member lets another one lead. */
export function leadNoMore(s: ReplicaState): void {
  reconfigure(s, "DOWNGRADE_TO_SECONDARY", s.self, withSecondary(s.config, s.self));
}

/** What this replica lacks the others hold: one of them leads, and this one learns from it (§12.5). */
export function stepAside(s: ReplicaState): void {
  reconfigure(s, "DOWNGRADE_TO_INACTIVE", s.self, withoutMember(s.config, s.self));
}

/**
 * A primary that gives the partition away first brings to an end what it has begun, so that its clients get their
 * answers; new writes wait, and are refused when it is a secondary. One that leaves the group goes when the others have
 * acknowledged everything, for it could not be asked any more what they lack (§12.3).
 */
export function continueHandOver(s: ReplicaState): void {
  if (s.primary?.handOverSince === undefined) return;
  const { handOverSince, leaves } = s.primary;
  const isDone = s.applied === s.list.maxPrepared;
  if (!isDone && (leaves || s.now - handOverSince < s.settings.prepareResendMs)) return;
  if (leaves && s.config.secondaries.length > 0) return stepAside(s);
  leadNoMore(s);
}
