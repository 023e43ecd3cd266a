// When a partition may begin to take part in a transaction over several hash keys. Invariant: it does so only when every member
// knows locks, for any of them may lead next. docs/internals/transactions.md.

import { Err } from "../base/errors.ts";
import { groupCheck } from "./group_check.ts";
import type { ReplicaState } from "./state.ts";
import type { TransactionStep } from "./writes/write_op.ts";

/** Open transactions get so long to end before writes are held for a cut, ms. */
const DRAIN_MS = 20;

/**
 * Whether a step finds the hash key locked although no transaction has it: so its client lets go what it has locked elsewhere, for
 * a backup, or tables from outside, wait for the end of all open transactions.
 */
export function isLockedOut({ hold, now, primary }: ReplicaState, step: TransactionStep): boolean {
  return step.kind === "lock" && (hold !== undefined || now < primary!.lockFreeUntil);
}

/** Why a step is refused, as not done. */
export function stepRefusal(
  s: ReplicaState,
  step: TransactionStep,
): typeof Err.TRY_AGAIN | typeof Err.OPERATION_DISABLED | undefined {
  const isStaged = step.kind === "lock" && step.voters !== undefined;
  const opens = step.kind === "lock" || (step.kind === "commit" && step.parties.length > 0);
  if (!opens) return undefined;
  const { primary, incarnations } = s;
  let isKnown = true;
  for (const node of primary!.secondaries.keys()) {
    const said = primary!.parts.get(node);
    if (said === undefined || said.incarnation !== incarnations.get(node)) {
      isKnown = false;
      groupCheck(s, node);
    } else if (!(isStaged ? said.knowsVotes : said.knowsLocks)) return Err.OPERATION_DISABLED;
  }
  return isKnown ? undefined : Err.TRY_AGAIN;
}

/** Until when a hold lets writes go on, so that transactions end, monotonic ms; 0 = there are none. */
export function drainsUntil({ translator, now }: ReplicaState): number {
  const isQuiet = translator.isSettled !== false && translator.hadTransactions !== true;
  return isQuiet ? 0 : now + DRAIN_MS;
}
