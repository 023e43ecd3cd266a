// One client write on its way into a mutation, before it has a decree: answered from the exactly-once window, joined
// with its first attempt, translated, or refused as not done. Rules: docs/internals/replication.md, "Write path" (§5), "Exactly
// once" (§16).

import { Err, type ErrorCode, StoreError } from "../../base/errors.ts";
import {
  ExplainedRefusal,
  type GroupView,
  RowsMissing,
  type Translation,
  type WriteRequest,
} from "../io.ts";
import type { PendingWrites } from "./pending_writes.ts";
import type { PendingReply } from "../window/prepare_list.ts";
import { mayContinue } from "../../schema/access.ts";
import { isInRow, resultKey } from "../../schema/result_rows.ts";
import { note, type ReplicaState } from "../state.ts";
import type { WriteBatch } from "../../schema/write_batch.ts";

/** See {@link GroupView}. */
class Group implements GroupView {
  constructor(readonly s: ReplicaState, readonly reserve: WriteRequest["reserve"]) {}

  get isDraining(): boolean {
    return this.s.hold !== undefined || this.s.now < this.s.primary!.drainsUntil;
  }

  get isDiskFull(): boolean {
    return this.s.diskFull || this.s.primary!.fullMembers.size > 0;
  }
}

/** Says that a write was certainly not done. */
export function refusal(request: WriteRequest, error: ErrorCode) {
  return { kind: "reply" as const, token: request.token, error, decree: 0, result: undefined };
}

/**
 * What a write does to the rows. A row that cannot be read fails this write alone, as it fails a read: what follows
 * from damage is decided where all of it is known, and the last copy goes on (§13).
 *
 * @returns Undefined if the write has been refused.
 */
export function translated(
  s: ReplicaState,
  request: WriteRequest,
  timestampUs: number,
  pending: PendingWrites,
  batch: WriteBatch,
): Translation | undefined {
  const group = new Group(s, request.reserve);
  const checked = s.translator.traits.precheck(request.op, group);
  if (typeof checked === "number") return void s.out.push(refusal(request, checked));
  if (checked !== undefined) return checked;
  const before = batch.count;
  try {
    const translation = s.translator.translate(request.op, timestampUs, pending, batch, group);
    const { error } = translation;
    const isRefused = error === Err.WRONG_CLUSTER || error === Err.TRY_AGAIN ||
      error === Err.DISK_INSUFFICIENT;
    if (!isRefused) return translation;
    // Not an outcome: the same request may be sent again, when this cluster takes writes.
    s.out.push(refusal(request, error));
    return undefined;
  } catch (cause) {
    batch.rollBack(before);
    if (cause instanceof RowsMissing) {
      s.out.push(refusal(request, Err.TRY_AGAIN));
      return undefined;
    }
    if (cause instanceof StoreError) {
      const reply = refusal(request, cause.code as ErrorCode);
      s.out.push(cause instanceof ExplainedRefusal ? { ...reply, detail: cause.detail } : reply);
      return undefined;
    }
    note(s, "unreadable", { op: request.op.kind, error: String(cause) });
    s.out.push(refusal(request, Err.INVALID_STATE));
    return undefined;
  }
}

/**
 * Answers a repeated exactly-once write, or lets it wait with its first attempt. Who names the session of another user,
 * or a sequence that was another operation's, gets the answer for an unknown session. A write that has
 * overtaken the one it follows is refused (§16.7).
 *
 * @param fingerprint Of the operation.
 */
export function answeredFromWindow(
  s: ReplicaState,
  request: WriteRequest,
  fingerprint: number,
): boolean {
  const { user = "" } = request;
  const first = s.pendingSessions.get(request.session)?.get(request.sequence);
  if (first !== undefined) {
    if (first.fingerprint !== fingerprint || !mayContinue(first.user, user)) {
      s.out.push(refusal(request, Err.SESSION_EXPIRED));
      return true;
    }
    first.tokens.push(request.token);
    note(s, "duplicate", { in: "flight" });
    return true;
  }
  const known = s.sessions.find(request.session, request.sequence, user, fingerprint);
  // Its outcome would not be remembered. The session has not expired yet either, because its end may never commit.
  if (known.kind === "new" && s.primary!.endingSessions?.ids.has(request.session) === true) {
    s.out.push(refusal(request, Err.TRY_AGAIN));
    return true;
  }
  if (known.kind === "new" && !isEarly(s, request)) return false;
  if (known.kind === "new") {
    s.out.push(refusal(request, Err.OUT_OF_ORDER));
    return true;
  }
  if (known.kind === "expired") {
    s.out.push(refusal(request, Err.SESSION_EXPIRED));
    return true;
  }
  const { decree } = known.outcome;
  let { error, result } = known.outcome;
  if (isInRow(known.outcome)) {
    const row = s.primary!.results.load(s.now, () => s.translator.storedResult(resultKey(request)));
    if (typeof row === "number") {
      s.out.push(refusal(request, row));
      return true;
    }
    [error, result] = [Err.OK, row];
  }
  note(s, "duplicate", { in: "window" });
  s.out.push({
    kind: "reply",
    token: request.token,
    error: error as typeof Err.OK,
    decree,
    result,
  });
  return true;
}

/** Whether nothing is known here of the write before it, of the same session and hash key. */
function isEarly({ sessions, pendingSessions }: ReplicaState, request: WriteRequest): boolean {
  const { session, follows = 0 } = request;
  return follows !== 0 && pendingSessions.get(session)?.has(follows) !== true &&
    !sessions.has(session, follows);
}

/** Lets repetitions of an exactly-once write in flight find it. */
export function remember(s: ReplicaState, reply: PendingReply): void {
  let bySequence = s.pendingSessions.get(reply.session);
  if (bySequence === undefined) {
    s.pendingSessions.set(reply.session, bySequence = new Map());
  }
  bySequence.set(reply.sequence, reply);
}
