// A primary forms no mutation for a while, so that one moment can be found in many partitions at once. Invariants: it
// says that it holds only when everything it has formed is committed; it says that the hold has lasted only if it formed
// nothing since, led under the same ballot all the time, and may serve a read now: then no other has answered a write
// meanwhile. A hold ends by itself, and one cut holds once. Rules: docs/internals/backup-format.md, "The cut".

import type { Decree } from "../base/ids.ts";
import type { ReplicaEvent } from "./io.ts";
import { formMutations } from "./primary.ts";
import type { ReplicaState } from "./state.ts";

/** Work that spans several writes gets this long to finish before writes are held, ms. */
const DRAIN_MS = 20;

type HoldEvent = Extract<ReplicaEvent, { kind: "hold" }>;
type ReleaseEvent = Extract<ReplicaEvent, { kind: "release" }>;

/** A backup takes a cut. */
export function onCut(s: ReplicaState, event: HoldEvent | ReleaseEvent): void {
  if (event.kind === "hold") onHold(s, event);
  else onRelease(s, event);
}

function onHold(s: ReplicaState, { cut, holdMs, token }: HoldEvent): void {
  if (!leads(s)) return tell(s, token, "This server is not the partition's primary");
  // A question may come twice, or late.
  if (cut <= s.lastCut) return tell(s, token, "This cut or a later one has already been taken");
  endHold(s, "Another cut begins");
  s.lastCut = cut;
  const until = s.now + holdMs;
  const isQuiet = s.translator.isSettled !== false && s.translator.needsDrain !== true;
  const drainsUntil = isQuiet ? 0 : s.now + DRAIN_MS;
  s.hold = { cut, until, ballot: s.ballot, drainsUntil, decree: 0, token };
}

/** After every event: answers when everything formed is committed, and ends a hold whose time is over. */
export function continueHold(s: ReplicaState): void {
  const { hold } = s;
  if (hold === undefined) return;
  if (s.now >= hold.until || !isSame(s)) {
    endHold(s, "Writes in flight were not committed in time");
    return formMutations(s);
  }
  if (hold.drainsUntil > 0) {
    if (s.now < hold.drainsUntil || s.translator.isSettled === false) return;
    hold.drainsUntil = 0;
  }
  const { committed, maxPrepared } = s.list;
  if (hold.decree !== 0 || committed < maxPrepared) return;
  hold.decree = committed;
  tell(s, hold.token, "", committed);
}

/** The cut is over: writes go on. */
function onRelease(s: ReplicaState, { cut, ballot, leased, token }: ReleaseEvent): void {
  const { hold } = s;
  const isHeld = hold?.cut === cut && hold.ballot === ballot && isSame(s) && s.now < hold.until;
  const lasted = isHeld && leased && hold.decree !== 0 && hold.decree === s.list.maxPrepared;
  s.out.push({ kind: "released", token, lasted });
  if (hold?.cut !== cut) return;
  endHold(s, "It was released");
  formMutations(s);
}

/** It leads, and reconciliation is over: what it holds is all there is (§8). */
function leads({ status, primary, applied, closing }: ReplicaState): boolean {
  return status === "primary" && !closing && applied >= primary!.readableFrom;
}

function isSame(s: ReplicaState): boolean {
  return leads(s) && s.hold!.ballot === s.ballot;
}

/** @param reason For callers that still wait to hear that it holds. */
function endHold(s: ReplicaState, reason: string): void {
  const { hold } = s;
  s.hold = undefined;
  if (hold?.decree === 0) tell(s, hold.token, reason);
}

function tell(s: ReplicaState, token: unknown, problem: string, decree: Decree = 0): void {
  const timestampUs = decree === s.applied
    ? s.appliedUs
    : s.list.get(decree)?.mutation.timestampUs ?? 0;
  const { ballot, count, lastCut } = s;
  s.out.push({ kind: "held", token, problem, decree, timestampUs, ballot, count, lastCut });
}
