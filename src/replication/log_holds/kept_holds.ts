// Who needs the log of the partition, as its members know it: the primary tells them, each writes the names into its manifest
// and says so. Invariant: `areHoldsKept` means that every member has on disk what the primary knows, so that neither the next
// primary nor the child of a split lacks a hold, or finds one again that has ended. Rules: docs/internals/replication.md, "Log
// collection" (§14.6).

import { heardHolds, holdsMark, type LogHold, withHold } from "../../schema/log_hold.ts";
import type { GroupCheckMessage } from "../../schema/messages/replica_rpc.ts";
import { answerCheck, durableHoldsMark, groupCheck } from "../group_check.ts";
import type { Learner, ReplicaState } from "../state.ts";

/** Of a member whose version does not say what its manifest has. */
const NOT_TOLD = -1;

/** The server of this replica needs the log, or does not any more. */
export function onHoldLog(s: ReplicaState, name: string, hold: LogHold | undefined): void {
  const before = s.holds;
  s.holds = hold === undefined ? before.filter((one) => one.name !== name) : withHold(before, hold);
  if (holdsMark(s.holds) === holdsMark(before)) return;
  // Members that do not know it yet would give the log back at their next checkpoint.
  s.vouchDue = true;
  if (s.status === "primary") groupCheck(s);
}

/** What the primary says of it. */
export function hearHolds(
  s: ReplicaState,
  { holds = [], ballot, serial = 0 }: GroupCheckMessage,
): void {
  // A late message must not bring back what has ended, nor take away what has begun since.
  const { checkHeard } = s;
  const isSame = ballot === checkHeard.ballot;
  if (ballot < checkHeard.ballot || (isSame && serial < checkHeard.serial)) return;
  s.checkHeard = { ballot, serial };
  s.holds = heardHolds(s.holds, holds);
  saveHolds(s);
}

/** Takes a checkpoint soon if the manifest has other names, and none is on its way that brings them. */
export function saveHolds(s: ReplicaState): void {
  const mark = holdsMark(s.holds);
  const isComing = s.checkpointing !== 0 && s.holdsSaving === mark;
  s.vouchDue ||= s.holdsSaved !== mark && !isComing;
}

/** The manifest has what the checkpoint took along. */
export function onHoldsSaved(s: ReplicaState): void {
  if (s.holdsSaved === s.holdsSaving) return;
  s.holdsSaved = s.holdsSaving;
  // The holds may have changed again during the checkpoint.
  saveHolds(s);
  if (s.status === "secondary" && s.primaryNode !== "") answerCheck(s, s.primaryNode, 0);
  const learner = s.status === "learner" ? s.learner : undefined;
  if (learner !== undefined) answerCheck(s, learner.primary, learner.signature);
}

/** A member says what its manifest has. */
export function onMemberHolds(member: { holdsSaved: number }, mark: number | undefined): void {
  member.holdsSaved = mark ?? NOT_TOLD;
}

/** Whether a learner's manifest has the primary's holds, or its version does not report them. */
export function hasSavedHolds(s: ReplicaState, learner: Learner): boolean {
  return learner.holdsSaved === holdsMark(s.holds) || learner.holdsSaved === NOT_TOLD;
}

/** Whether every member has the present names on disk, as far as their versions say it. */
export function areHoldsKept(s: ReplicaState): boolean {
  const { primary } = s;
  const [mark, holdsSaved] = [holdsMark(s.holds), durableHoldsMark(s)];
  if (primary === undefined || holdsSaved !== mark) return false;
  // A child that is being cut may have the names of before.
  if (primary.split?.phase === "cutting") return false;
  return primary.secondaries.values().every((member) =>
    member.holdsSaved === mark || member.holdsSaved === NOT_TOLD
  );
}
