// Steps of transactions that wait for locks instead of failing. Invariants: a waiting step keeps younger transactions from locking
// its hash keys, so the oldest one proceeds; it waits for an older one only briefly, so no deadlock lasts. Waiting affects no
// outcome: the step is evaluated afterwards like any other. docs/internals/transactions.md, "Conflicts".

import type { LockWait } from "../../../../src/schema/messages/transaction_records.ts";
import type { Blocker, KeySet, Locks } from "../../../../storage/rows/locks.ts";
import type { Replica } from "../../replica.ts";

/** The longest wait, whatever a client asks for, ms. */
const WAIT_MS_MAX = 5000;
/** The share of its wait that a step grants an older transaction, which may be waiting for this one elsewhere. */
const YIELD_SHARE = 1 / 4;

/** A step that may wait. */
export interface WaitingStep extends LockWait {
  readonly keys: KeySet;
  /** Identifies its transaction. */
  readonly mark: number;
}

/**
 * Claims the hash keys of a step, and calls `proceed` when they are free or the wait is over.
 *
 * @param proceed Receives the function that withdraws the claim, which it calls when the step has been evaluated.
 */
export function waitForLocks(
  replica: Replica,
  locks: Locks,
  { keys, mark, since, waitMs }: WaitingStep,
  proceed: (withdraw: () => void) => void,
): void {
  const withdraw = locks.claim({ keys, mark, since, endedUs: Infinity });
  const findBlockers = (): Blocker[] => [
    ...locks.locksOn(keys, mark, replica.appliedUs),
    ...locks.claimsBefore(keys, mark, since),
  ];
  let blockers = findBlockers();
  if (blockers.length === 0) return proceed(withdraw);

  let isOver = false;
  let yieldsNow = false;
  const end = () => {
    if (isOver) return;
    isOver = true;
    unsubscribe();
    timers.forEach(clearTimeout);
    proceed(withdraw);
  };
  const check = () => {
    if (isOver) return;
    blockers = blockers.filter(({ endedUs }) => endedUs > replica.appliedUs);
    if (blockers.length === 0) blockers = findBlockers();
    const mustYield = yieldsNow && blockers.some((one) => (one.since ?? Infinity) <= since);
    if (blockers.length === 0 || mustYield || !replica.core.readable) end();
  };
  // Reads and writes that wait for the same locks continue in the first microtask, so transactions cannot starve them.
  const unsubscribe = replica.onApplied(() => queueMicrotask(() => queueMicrotask(check)));
  const ms = Math.min(waitMs, WAIT_MS_MAX);
  const timers = [
    setTimeout(end, ms),
    setTimeout(() => {
      yieldsNow = true;
      check();
    }, ms * YIELD_SHARE),
  ];
}
