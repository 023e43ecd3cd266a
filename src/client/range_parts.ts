// Reads of one hash key that take several requests, so that other requests have their turn between, and so that one that
// is lost is repeated alone: a range of which a server found no row in what it looks at for one request, because all of
// that has expired or does not pass the filter, and the count of any number of rows. Invariant: a range that was read has
// a row to go on after, or is complete. See docs/reference/data-operations.md, "multi_get", "sortkey_count".

import { EMPTY } from "../base/bytes.ts";
import { Err, StoreError } from "../base/errors.ts";
import type { MultiGetRange, MultiGetResult } from "./options.ts";

/** One answer. */
export interface RangePart extends MultiGetResult {
  /** The sort key looked at last, if there is neither a row nor the end of the range. */
  readonly stoppedAt: Uint8Array | undefined;
}

/** One answer to a count. */
export interface CountPart {
  readonly count: number;
  readonly rest: Uint8Array | undefined;
}

/**
 * Counts the rows of a hash key.
 *
 * @param timeoutMs Time for all requests together.
 * @param read Counts from a sort key on.
 */
export async function countParts(
  timeoutMs: number,
  clock: { now(): number },
  read: (from: Uint8Array, timeoutMs: number) => Promise<CountPart>,
): Promise<number> {
  const deadline = clock.now() + timeoutMs;
  let total = 0;
  let leftMs = timeoutMs;
  for (let from = EMPTY; leftMs > 0; leftMs = deadline - clock.now()) {
    const { count, rest } = await read(from, leftMs);
    total += count;
    if (rest === undefined) return total;
    from = rest;
  }
  const text = `${total} rows were counted within ${timeoutMs} ms, and there are more`;
  throw new StoreError(Err.TIMEOUT, text, { retryable: true });
}

/**
 * Reads a range until there are rows, or nothing is left.
 *
 * @param timeoutMs Time for all requests together.
 * @param read Sends one request. What it throws at once for a wrong argument is thrown at once.
 */
export function readParts(
  range: MultiGetRange,
  timeoutMs: number,
  clock: { now(): number },
  read: (range: MultiGetRange, timeoutMs: number) => Promise<RangePart>,
): Promise<MultiGetResult> {
  const deadline = clock.now() + timeoutMs;
  const goOn = async (first: Promise<RangePart>): Promise<MultiGetResult> => {
    for (let part = await first;;) {
      const { rows, complete, stoppedAt } = part;
      if (stoppedAt === undefined) return { rows, complete };
      const leftMs = deadline - clock.now();
      if (leftMs <= 0) {
        const text = `No row was found within ${timeoutMs} ms, and the range has more to scan`;
        throw new StoreError(Err.TIMEOUT, text, { retryable: true });
      }
      const rest = range.reverse === true
        ? { stop: stoppedAt, stopInclusive: false }
        : { start: stoppedAt, startInclusive: false };
      part = await read({ ...range, ...rest }, leftMs);
    }
  };
  return goOn(read(range, timeoutMs));
}
