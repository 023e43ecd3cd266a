// Long work for a caller, and the throttle of transfers. The slices come from src/runtime/scheduler.ts. Invariant: no work
// continues for a caller that has left. docs/ARCHITECTURE.md, "Long work".

import { type Scheduler, threadScheduler } from "../../../src/runtime/scheduler.ts";

/** A caller that waits for the result. An incoming call is one. */
export interface Caller {
  /** Monotonic ms. */
  readonly deadline: number;
  /** Its connection has ended. */
  readonly isGone?: boolean;
}

/** Ends a work whose caller does not wait any more. */
export class CallerLeft extends Error {
  override readonly name = "CallerLeft";
}

/**
 * Waits for the next background slice.
 *
 * @returns When the slice ends, by the clock `now`.
 * @throws {CallerLeft}
 */
export async function nextSlice(
  { now, caller, scheduler = threadScheduler }: {
    readonly now: () => number;
    readonly caller?: Caller | undefined;
    readonly scheduler?: Scheduler | undefined;
  },
): Promise<number> {
  checkCaller(now, caller);
  await scheduler.yield();
  checkCaller(now, caller);
  return now() + scheduler.leftMs("background");
}

/** A rest ends after so long, ms: a step may have waited for other things than cores and disk. */
const REST_MS_MAX = 50;

/**
 * How long a work rests that would keep cores and disks busy by itself, step after step, as a copy for a learner does. Beside short
 * requests it takes half of the time at most.
 *
 * @param stepMs What its last step took.
 * @param isShared Whether short requests come lately.
 */
export function restMs(stepMs: number, isShared: boolean): number {
  return isShared ? Math.min(stepMs, REST_MS_MAX) : 0;
}

function checkCaller(now: () => number, caller: Caller | undefined): void {
  if (caller !== undefined && hasLeft(caller, now())) throw new CallerLeft();
}

/** Whether the answer is not heard. @param now Monotonic ms */
export function hasLeft({ isGone, deadline }: Caller, now: number): boolean {
  return isGone === true || now > deadline;
}
