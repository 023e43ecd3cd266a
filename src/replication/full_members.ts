// A full disk in a group: writes are refused while any member's disk is full, because every member must log them;
// reads go on, and so do deletes while they fit. A member tells its primary when that changes, and with every answer to a group check. Rules:
// docs/internals/replication.md, "Failures of disk and engine" (§13).

import type { GroupCheckReplyMessage } from "../schema/messages/replica_rpc.ts";
import type { Operation } from "./io.ts";
import { failQueue } from "./execution.ts";
import { Err } from "../base/errors.ts";
import { type DiskReserve, note, type ReplicaState } from "./state.ts";
import { answerCheck } from "./group_check.ts";

/** Whether a write would only wait for room on some member's disk. */
export function isShortOfSpace(s: ReplicaState, op: Operation): boolean {
  const fullMembers = s.primary?.fullMembers;
  if (!s.diskFull && !fullMembers?.size) return false;
  const reserves = [...s.diskFull ? [s.diskReserve] : [], ...fullMembers?.values() ?? []];
  return reserves.some(({ takesDeletes, refusesTtls }) =>
    !takesDeletes || !s.translator.traits.freesSpace(op, refusesTtls)
  );
}

function isSame(a: DiskReserve | undefined, b: DiskReserve | undefined): boolean {
  return a?.takesDeletes === b?.takesDeletes && a?.refusesTtls === b?.refusesTtls;
}

/** The own disk became full, or has room again. */
export function onDisk(s: ReplicaState, full: boolean, accepts: Partial<DiskReserve>): void {
  const { takesDeletes = false, refusesTtls = false } = accepts;
  const reserve = { takesDeletes, refusesTtls };
  if (s.diskFull === full && isSame(s.diskReserve, reserve)) return;
  s.diskFull = full;
  s.diskReserve = reserve;
  note(s, "disk", { full, ...reserve });
  if (s.status === "primary" && full) refuseQueued(s);
  if (s.status === "secondary") answerCheck(s, s.primaryNode, 0);
}

/** What a member says about its disk. */
export function onMemberDisk(s: ReplicaState, reply: GroupCheckReplyMessage): void {
  const { from: node, diskFull: full, takesDeletes, refusesTtls } = reply;
  const reserve = { takesDeletes, refusesTtls };
  const { fullMembers } = s.primary!;
  if (isSame(fullMembers.get(node), full ? reserve : undefined)) return;
  note(s, "disk", { full, ...reserve, node });
  if (full) {
    fullMembers.set(node, reserve);
    refuseQueued(s);
  } else fullMembers.delete(node);
}

function refuseQueued(s: ReplicaState): void {
  failQueue(s, Err.DISK_INSUFFICIENT);
}
