// Iterators over a database that lacks some applied rows. One waits until the database has them, and the other merges them in.

import { compareBytes, EMPTY } from "../../src/base/bytes.ts";
import type { EngineIterator, Entry, RangeOptions } from "./engine.ts";
import type { BatchOp, Change } from "../../src/schema/write_batch.ts";
import { newestChanges } from "../../src/schema/read_view.ts";

/**
 * A range merges at most this many operations of a buffered batch, and otherwise waits until the batch is written. Without a limit,
 * every read of a queue would step over all the rows that were deleted in the last second.
 */
export const MERGED_OPS_MAX = 64;

/** The changes for an {@link OverlaidIterator}, from operations that are given newest first. */
export function changesOf(ops: readonly BatchOp[]): Change[] {
  return newestChanges(ops.map((op) => [op.key, op.type === "put" ? op.value : null]));
}

/** A range of a database that is not yet where it was when the range was asked for. */
export class LateIterator implements EngineIterator {
  readonly #inner: Promise<EngineIterator>;

  constructor(inner: Promise<EngineIterator>) {
    this.#inner = inner;
    inner.catch(() => {
      // Reported by `next`.
    });
  }

  async next(count: number, bytesMax?: number): Promise<Entry[]> {
    return await (await this.#inner).next(count, bytesMax);
  }

  async close(): Promise<void> {
    const inner = await this.#inner.catch(() => undefined);
    await inner?.close();
  }
}

/** A range of a database and of operations in front of it, as of the moment of its creation. */
export class OverlaidIterator implements EngineIterator {
  readonly #stored: EngineIterator;
  /** In the order of the range. */
  readonly #changes: readonly Change[];
  readonly #order: (a: Uint8Array, b: Uint8Array) => number;
  readonly #hasValues: boolean;
  #block: readonly Entry[] = [];
  #hasEnded = false;
  /** What was consumed of the block, and of the changes. */
  #at = 0;
  #changesAt = 0;

  /**
   * @param stored The same range of the database.
   * @param changes One for each row, in key order. Their bytes must not change any more.
   */
  constructor(stored: EngineIterator, changes: readonly Change[], options: RangeOptions) {
    this.#stored = stored;
    this.#order = options.reverse === true ? (a, b) => compareBytes(b, a) : compareBytes;
    this.#hasValues = options.values !== false;
    const within = changes.filter(([key]) => isWithin(key, options));
    this.#changes = options.reverse === true ? within.reverse() : within;
  }

  async next(count: number, bytesMax = Infinity): Promise<Entry[]> {
    const entries: Entry[] = [];
    for (let bytes = 0; entries.length < count && bytes < bytesMax;) {
      if (this.#at === this.#block.length && !this.#hasEnded) {
        // Each remaining change may delete a stored row.
        const spare = Math.min(this.#changes.length - this.#changesAt, MERGED_OPS_MAX);
        this.#block = await this.#stored.next(count - entries.length + spare, bytesMax - bytes);
        this.#at = 0;
        this.#hasEnded = this.#block.length === 0;
      }
      const stored = this.#block[this.#at];
      const change = this.#changes[this.#changesAt];
      if (stored === undefined && change === undefined) break;
      const order = change === undefined
        ? -1
        : stored === undefined
        ? 1
        : this.#order(stored[0], change[0]);
      if (order <= 0) this.#at++;
      if (order >= 0) this.#changesAt++;
      const entry = order < 0 ? stored : this.#entryOf(change!);
      if (entry === undefined) continue;
      entries.push(entry);
      bytes += entry[0].length + entry[1].length;
    }
    return entries;
  }

  #entryOf([key, value]: Change): Entry | undefined {
    return value === null ? undefined : [key, this.#hasValues ? value : EMPTY];
  }

  close(): Promise<void> {
    return this.#stored.close();
  }
}

function isWithin(key: Uint8Array, { gte, gt, lt, lte }: RangeOptions): boolean {
  return (gte === undefined || compareBytes(key, gte) >= 0) &&
    (gt === undefined || compareBytes(key, gt) > 0) &&
    (lt === undefined || compareBytes(key, lt) < 0) &&
    (lte === undefined || compareBytes(key, lte) <= 0);
}
