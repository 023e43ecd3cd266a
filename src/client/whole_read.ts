// A multiGet without a limit whose rows exceed one response. Separate requests would see different states of the hash key, so the
// rows are read again by a scan. Invariant: the result is from one snapshot.

import { compareBytes, latin } from "../base/bytes.ts";
import { Err, StoreError } from "../base/errors.ts";
import type { SortKeyRange, SortKeyRow } from "./options.ts";
import type { Scan } from "./scanner.ts";

/** All rows are held in memory, also by a proxy or a meta server that reads them for a caller. */
const WHOLE_BYTES_MAX = 64 * 1024 * 1024;
/** The memory of a row besides its key and value. */
const ROW_BYTES = 100;

/**
 * @param which Sort keys, whose rows are returned in that order, or a range.
 * @param open Opens a scan of the hash key.
 * @throws {StoreError} TIMEOUT if the deadline passes first, and INVALID_DATA if the rows are too large
 */
export async function readWhole(
  which: Uint8Array[] | SortKeyRange,
  deadline: number,
  clock: { now(): number },
  open: (range: SortKeyRange, timeoutMs: number) => Scan,
): Promise<SortKeyRow[]> {
  const leftMs = (): number => {
    const ms = Math.ceil(deadline - clock.now());
    if (ms > 0) return ms;
    const text = "The rows were not read in time: raise timeoutMs, or use scan, list or batchGet";
    throw new StoreError(Err.TIMEOUT, text, { retryable: true });
  };
  const read = async (range: SortKeyRange, names?: ReadonlySet<string>): Promise<SortKeyRow[]> => {
    for (;;) {
      const scan = open(range, leftMs());
      const rows: SortKeyRow[] = [];
      let bytes = 0;
      for await (const batch of scan.batches()) {
        leftMs();
        if (scan.hasResumed) break;
        for (const { sortKey, value, expiresAt } of batch) {
          if (names?.has(latin(sortKey)) === false) continue;
          if ((bytes += ROW_BYTES + sortKey.length + value.length) > WHOLE_BYTES_MAX) {
            const text = "The rows take more than 64 MiB: use a limit, list, or a scan";
            throw new StoreError(Err.INVALID_DATA, text);
          }
          rows.push(expiresAt === undefined ? { sortKey, value } : { sortKey, value, expiresAt });
        }
      }
      if (!scan.hasResumed) return rows;
    }
  };
  if (!Array.isArray(which)) return await read(which);
  const sorted = which.toSorted(compareBytes);
  const range = { start: sorted[0]!, stop: sorted.at(-1)!, stopInclusive: true };
  const rows = await read(range, new Set(which.map((key) => latin(key))));
  const byName = new Map(rows.map((row) => [latin(row.sortKey), row]));
  return which.flatMap((key) => byName.get(latin(key)) ?? []);
}
