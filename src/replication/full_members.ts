// A full disk in a group: writes are refused while any member's disk is full, because every member must log them;
// reads go on, and so do deletes while they fit. A member tells its primary when that changes, and with every answer to a group check. Rules:
// docs/internals/replication.md, "Failures of disk and engine" (§13).

import type { GroupCheckReplyMessage } from "../schema/messages/replica_rpc.ts";
import type { Operation } from "./io.ts";
import { failQueue } from "./execution.ts";
import { Err } from "../base/errors.ts";
import { note, type ReplicaState } from "./state.ts";
import { answerCheck } from "./group_check.ts";

/** Whether a write would only wait for room on some member's disk. */
export function isShortOfSpace(s: ReplicaState, op: Operation): boolean {
  const fullMembers = s.primary?.fullMembers;
  if (!s.diskFull && !fullMembers?.size) return false;
  const fitsHere = !s.diskFull || s.diskTakesDeletes;
  const fitsOthers = fullMembers?.values().every(({ takesDeletes }) => takesDeletes) ?? true;
  return !(fitsHere && fitsOthers && s.translator.traits.freesSpace(op));
}

/** The own disk became full, or has room again. */
export function onDisk(s: ReplicaState, full: boolean, takesDeletes: boolean): void {
  if (s.diskFull === full && s.diskTakesDeletes === takesDeletes) return;
  s.diskFull = full;
  s.diskTakesDeletes = takesDeletes;
  note(s, "disk", { full, takesDeletes });
  if (s.status === "primary" && full) refuseQueued(s);
  if (s.status === "secondary") answerCheck(s, s.primaryNode, 0);
}

/** What a member says about its disk. */
export function onMemberDisk(s: ReplicaState, reply: GroupCheckReplyMessage): void {
  const { from: node, diskFull: full, takesDeletes } = reply;
  const { fullMembers } = s.primary!;
  if (fullMembers.get(node)?.takesDeletes === (full ? takesDeletes : undefined)) return;
  note(s, "disk", { full, takesDeletes, node });
  if (full) {
    fullMembers.set(node, { takesDeletes });
    refuseQueued(s);
  } else fullMembers.delete(node);
}

function refuseQueued(s: ReplicaState): void {
  failQueue(s, Err.DISK_INSUFFICIENT);
}
