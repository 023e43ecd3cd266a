// Group checks: a primary tells its members and learners how far it is and asks how they stand; they answer. Rules:
// docs/internals/replication.md, "Commit propagation" (§7).

import { OWN_VERSION } from "../schema/cluster_version.ts";
import type { NodeId } from "../base/ids.ts";
import { archivedIn } from "../schema/log_hold.ts";
import { head, joiningLearners, type Receiver, type ReplicaState, send } from "./state.ts";

/** Tells one member or learner, or all of them, what it is and what is committed (§7). */
export function groupCheck(s: ReplicaState, only?: NodeId): void {
  const check = (to: Receiver, role: "secondary" | "learner", signature: number) =>
    send(s, to.node, {
      kind: "groupCheck",
      body: {
        ...head(s),
        role,
        signature,
        reconcileEnd: s.reconcileEnd,
        committed: s.list.committed,
        sent: to.sent,
        count: s.count,
        archived: archivedIn(s.holds),
        holds: s.holds.map((hold) => ({ ...PLAIN_HOLD, ...hold })),
        serial: ++s.checkCounter,
        order: s.learners.get(to.node)?.order,
        ...cutOf(s, role),
      },
    });
  for (const member of s.primary!.secondaries.values()) {
    if (only === undefined || only === member.node) check(member, "secondary", 0);
  }
  for (const learner of s.learners.values()) {
    if (only === undefined || only === learner.node) {
      check(learner, "learner", learner.signature);
    }
  }
  if (only === undefined) {
    s.primary!.groupCheckAt = s.now;
    s.primary!.committedTold = s.list.committed;
    s.primary!.toldAt = s.now;
  }
}

const PLAIN_HOLD = { timestampUs: undefined, id: undefined, owner: undefined };
const NO_CUT = { cut: 0, cutCount: 0, cutDecree: 0 };

/** The cut that members are asked for (§18). */
function cutOf({ primary }: ReplicaState, role: "secondary" | "learner") {
  const split = role === "secondary" ? primary!.split : undefined;
  if (split === undefined) return NO_CUT;
  return { cut: split.cut, cutCount: split.count, cutDecree: split.decree };
}

/** The checksum of the holds in the manifest, or 0 while a checkpoint is replacing them with others. */
export function durableHoldsMark(s: ReplicaState): number {
  return s.checkpointing !== 0 && s.holdsSaving !== s.holdsSaved ? 0 : s.holdsSaved;
}

/** Tells a primary how this replica stands. */
export function answerCheck(s: ReplicaState, to: NodeId, signature: number): void {
  // Also above that of a replica which was here before in the same process.
  s.answerCounter = Math.max(s.answerCounter + 1, Math.floor(1000 * s.now));
  send(s, to, {
    kind: "groupCheckReply",
    body: {
      ...head(s),
      signature,
      // Damaged, it asks to be removed (§13).
      status: s.damage === undefined ? s.status : "error",
      committed: s.list.committed,
      lastPrepared: s.list.lastPrepared,
      learned: s.learner?.phase === "learned",
      diskFull: s.diskFull,
      ...s.diskReserve,
      cutReady: s.cut?.isReady === true ? s.cut.name : 0,
      cutProblem: s.cut?.problem ?? "",
      partReady: s.part,
      holdsSaved: durableHoldsMark(s),
      serial: s.answerCounter,
      knowsLocks: true,
      knowsVotes: true,
      version: OWN_VERSION,
      isLogging: s.damage === undefined ? undefined : s.status === "secondary" && !s.readOnly,
    },
  });
}

/**
 * Members and learners that this primary has asked and hears nothing of. A slow disk is no reason: its server answers
 * the question what it lacks.
 *
 * @param removed The member that is to be taken out.
 */
export function silentMembers(s: ReplicaState, removed: NodeId): NodeId[] {
  const members = [...s.primary?.secondaries.values() ?? []];
  // A member that hears this primary is asked every `prepareResendMs`, and answers at once.
  const silentMs = (s.settings.prepareResendMs + s.settings.prepareTimeoutMs) / 2;
  // One that had acknowledged everything when this server was cut off is asked only with all others.
  const askedAt = s.primary?.groupCheckAt ?? Infinity;
  const owesAnswer = ({ heardAt }: Receiver) =>
    heardAt < askedAt && s.now - askedAt > s.settings.prepareResendMs;
  const isSilent = (member: Receiver) =>
    s.primary!.refused.has(member.node) ||
    (waiting(s, member) || owesAnswer(member)) && s.now - member.heardAt > silentMs;
  // All fall silent together when this server is cut off, but of the first to be taken out the last word may be newer.
  const rest = members.filter(({ node }) => node !== removed);
  const isAlone = rest.length > 0 && rest.every(isSilent);
  const isLost = (member: Receiver) => isAlone && waiting(s, member) || isSilent(member);
  // One that was taken out for another reason, and shall learn again, may be out of reach as well.
  const learners = joiningLearners(s).filter(({ heardAt }) => s.now - heardAt > silentMs);
  return [...members.filter(isLost), ...learners].map(({ node }) => node);
}

export function waiting(s: ReplicaState, receiver: Receiver): boolean {
  return receiver.acked < s.list.maxPrepared;
}
