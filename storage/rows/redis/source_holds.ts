// The holds that a primary keeps in memory for the sources of large Redis commands. They also cover plain strings and absent keys,
// whose heads cannot store one. They affect only progress, because the command validates such a source by its version.
// docs/internals/redis-large-writes.md, "Holds".

import { EMPTY, latin } from "../../../src/base/bytes.ts";
import { isLeaseRow } from "../../../src/redis/evaluator/formats/leases.ts";
import { HOLD_MS } from "../../../src/redis/evaluator/formats/marks.ts";
import { splitName } from "../../../src/redis/evaluator/values/databases.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import type { TransactionPart } from "../../../src/schema/messages/transaction_records.ts";
import type { WriteContext } from "../write_context.ts";
import type { StructureOp } from "../write_op.ts";

/** Steps that a large command may be waiting for, its own or those of an edit. */
const EXEMPT = /^(draft \w+|edit step|edit grow)$/;

function isHeld(key: Uint8Array, { state, nowMs }: WriteContext): boolean {
  const ends = state.sourceHolds.get(latin(key))?.values() ?? [];
  // A hold from before a step back of the clock does not count.
  return [...ends].some((endMs) => nowMs < endMs && endMs <= nowMs + 2 * HOLD_MS);
}

/**
 * Takes or ends the hold that a request asks for.
 *
 * @returns Whether the request has to wait if it changes a row, by its raw key; `undefined` if it never has to.
 */
export function applySourceHolds(
  { keys, commands }: StructureOp,
  context: WriteContext,
): ((key: Uint8Array) => boolean) | undefined {
  const holds = context.state.sourceHolds;
  const { name = "", args = [] } = commands[0] ?? {};
  if (holds.size === 0 && !name.startsWith("draft ")) return undefined;
  const { nowMs } = context;
  const step = commands.length === 1 ? splitName(name)?.name ?? name : "";
  // The holds of a gateway that has failed are removed here. The oldest renewal comes first.
  for (const [key, ends] of holds) {
    if (Math.max(...ends.values()) > nowMs) break;
    holds.delete(key);
  }
  if (step === "draft renew" || step === "draft release") {
    const [key, id] = [latin(keys[0]!), latin(args[1] ?? EMPTY)];
    const ends = holds.get(key) ?? new Map<string, number>();
    if (step === "draft renew") ends.set(id, nowMs + HOLD_MS);
    else ends.delete(id);
    holds.delete(key);
    if (ends.size > 0) holds.set(key, ends);
  }
  return holds.size === 0 || EXEMPT.test(step) ? undefined : (key) => isHeld(key, context);
}

/** Whether a part of a transaction changes a held key. The commit of a draft, which checks its lease row, does not wait (H3). */
export function waitsForHold(
  { hashKey, checks, changes }: TransactionPart,
  context: WriteContext,
): boolean {
  return context.state.sourceHolds.size > 0 && isHeld(encodeKey(hashKey, EMPTY), context) &&
    changes.some(({ sortKey }) => sortKey.length === 0) &&
    !checks.some(({ sortKey }) => isLeaseRow(sortKey));
}
