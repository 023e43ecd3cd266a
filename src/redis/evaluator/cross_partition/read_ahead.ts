// Read-ahead for commands that a client evaluates (fetched_rows.ts). They start again after each round of reads, so a script that
// pops one member at a time would take quadratic time. Instead, each round doubles the rows that such a script has.

import { getBigU64BE } from "../../../base/integers.ts";
import { equalBytes } from "../../../base/bytes.ts";
import { ROWS_READ_MAX } from "../command.ts";
import { generationOf, memberKey, positionBytes, restOf } from "../heads.ts";

/** The most rows that are read ahead of one missing row or range. */
const AHEAD_MAX = 4096;
const POSITION_BYTES = 8;

/**
 * The sort keys to read with a missing row. If it continues a run of list elements that were read, these are as many further
 * elements in the same direction.
 */
export function elementsAhead(
  sortKey: Uint8Array,
  wasRead: (sortKey: Uint8Array) => boolean,
): readonly Uint8Array[] {
  const generation = generationOf(sortKey);
  const rest = restOf(sortKey);
  if (generation === undefined || rest.length !== POSITION_BYTES) return [];
  const position = getBigU64BE(rest, 0);
  const elementAt = (offset: number): Uint8Array =>
    memberKey(generation, "element", positionBytes(position + BigInt(offset)));
  if (!equalBytes(elementAt(0), sortKey)) return [];
  const direction = wasRead(elementAt(-1)) ? 1 : -1;
  const ahead: Uint8Array[] = [];
  for (let i = 1; i <= AHEAD_MAX && wasRead(elementAt(-direction * i)); i++) {
    ahead.push(elementAt(direction * i));
  }
  return ahead;
}

/** How many rows of a range to read if `needed` are needed and `known` were read before. */
export function rangeCountAhead(needed: number, known: number): number {
  return Math.max(needed, Math.min(2 * known, known + AHEAD_MAX, ROWS_READ_MAX));
}
