// Reads rows through write batches that their base does not contain yet. docs/ARCHITECTURE.md, "Write batches and read views".

import { compareBytes } from "../base/bytes.ts";
import {
  type Entry,
  type KnownRows,
  restOfRange,
  type RowRange,
  RowSpan,
  SpanIndex,
} from "./row_span.ts";
import { type ChangeCursor, NO_CHANGES, type WriteBatch } from "./write_batch.ts";

/** The rows below the batches of a view. */
interface Base {
  get(key: Uint8Array): Uint8Array | undefined;
  /** The ranges that are in memory. A base without it serves only single rows. */
  readonly kept?: {
    find(range: RowRange): KnownRows;
    /** Reports a new collection: the base has no row with this prefix. */
    begin?(prefix: Uint8Array): void;
  } | undefined;
}

/** How {@link ReadView.range} reads. */
export interface RangeRead {
  /** Whether a row is left out. It must give the same results for all reads of a view. */
  isExpired(stored: Uint8Array): boolean;
  /** Reports the size of a merge, and may throw to abort the read. */
  onMerge(rows: number, changes: number): void;
  /** The same for the new operations that have changed the results of earlier merges. */
  onUpdate(changes: number): void;
  /** The base has no rows in the range, so it is not asked. */
  readonly isNew: boolean;
  /** The merged rows are kept for later reads, even if few of them have changed. */
  readonly isRepeated: boolean;
}

/** A range with fewer changes is cheap to merge again. */
const KEPT_CHANGES_MIN = 8;
/** A command may alternate between both ends of a collection, and between its indexes. */
const SPANS_PER_KEY = 4;
const NO_ROWS: KnownRows = { rows: [], edge: undefined };

/** A view is not a snapshot: it also shows what is added to its first batch later. */
export class ReadView {
  /** Earlier results of {@link range}. Without them, each of a thousand pops would step over all the deletes before it. */
  #merged: SpanIndex<RowSpan> | undefined;
  /** The operations of the first batch that `#merged` includes. */
  #mergedOps = 0;
  /** The rows that were requested since then, which is how far a merge reads ahead. */
  #demand = 0;

  /** @param batches Newest first. */
  constructor(readonly batches: readonly WriteBatch[], readonly base: Base) {}

  /** The newest stored value of a row, even if it has expired. */
  get(key: Uint8Array): Uint8Array | undefined {
    for (let i = 0; i < this.batches.length; i++) {
      const value = this.batches[i]!.get(key);
      if (value !== undefined) return value ?? undefined;
    }
    return this.base.get(key);
  }

  /** Whether a batch decides the row, so that `get` does not ask the base. */
  isChanged(key: Uint8Array): boolean {
    return this.batches.some((batch) => batch.has(key));
  }

  /** Like {@link WriteBatch.cursor}, over all batches. */
  cursor(from: Uint8Array, to: Uint8Array | undefined, reverse = false): ChangeCursor {
    let all = NO_CHANGES;
    for (const batch of this.batches) {
      const older = batch.cursor(from, to, reverse);
      if (older.key === undefined) continue;
      all = all === NO_CHANGES ? older : new MergingCursor(all, older, reverse);
    }
    return all;
  }

  /**
   * Reads a range synchronously. The base must not change between two calls.
   *
   * @returns Its first rows, and, if they are not all, the range that the base has to load.
   */
  range(range: RowRange, read: RangeRead): { rows: readonly Entry[]; missing?: RowRange } {
    if (range.count <= 0 || compareBytes(range.from, range.to) >= 0) return { rows: [] };
    const live = (row?: Entry): Entry | undefined =>
      row && !read.isExpired(row[1]) ? row : undefined;
    const known = this.#readMerged(range, read, live);
    if (known !== undefined) return { rows: known };
    // Each change may delete a row. If expired rows leave too few, the count doubles.
    const spare = this.cursor(range.from, range.to).remaining;
    for (let count = range.count + spare + Math.min(spare, this.#demand);; count *= 2) {
      const page = { from: range.from, to: range.to, reverse: range.reverse, count };
      const stored = read.isNew ? NO_ROWS : this.base.kept!.find(page);
      const span = RowSpan.of(page, stored);
      const changes = spare === 0 ? NO_CHANGES : this.cursor(span.from, span.to);
      read.onMerge(span.rows.length, changes.remaining);
      if (!span.rows.every(live)) span.rows = span.rows.filter(live);
      span.merge(changes, live);
      const { rows, edge } = span.read(range);
      if (edge === undefined) {
        if (read.isRepeated || spare >= KEPT_CHANGES_MIN) this.#keep(span);
        return { rows };
      }
      if (stored.edge === undefined) continue;
      return { rows, missing: restOfRange(range, edge, range.count - rows.length + spare) };
    }
  }

  /** Rolls the first batch back. */
  rollBack(savepoint: number): void {
    this.batches[0]!.rollBack(savepoint);
    if (savepoint < this.#mergedOps) this.#merged = undefined;
  }

  #readMerged(
    range: RowRange,
    read: RangeRead,
    live: (row?: Entry) => Entry | undefined,
  ): readonly Entry[] | undefined {
    const [batch, first] = [this.batches[0], this.#mergedOps];
    this.#mergedOps = batch?.count ?? 0;
    if (this.#merged === undefined) return undefined;
    this.#demand += range.count;
    let changes = 0;
    for (const [span, positions] of batch ? this.#merged.changedBy(batch, first) : []) {
      changes += positions.length;
      span.merge(batch!.cursorOver(positions), live);
    }
    read.onUpdate(Math.min(changes, this.#mergedOps - first));
    for (const span of this.#merged.near(range.from)) {
      const rows = span.readAll(range);
      if (rows !== undefined) return rows;
    }
    return undefined;
  }

  #keep(span: RowSpan): void {
    const others = (this.#merged ??= new SpanIndex()).near(span.from);
    if (others.length === SPANS_PER_KEY) this.#merged.delete(others[0]!);
    this.#merged.add(span);
  }
}

/** Two cursors as one. If both change a row, the newer one decides. */
class MergingCursor implements ChangeCursor {
  key: Uint8Array | undefined;
  value: Uint8Array | undefined;
  remaining = 0;

  constructor(
    readonly newer: ChangeCursor,
    readonly older: ChangeCursor,
    readonly reverse: boolean,
  ) {
    this.next();
  }

  seek(key: Uint8Array): void {
    this.newer.seek(key);
    this.older.seek(key);
    this.next();
  }

  next(): void {
    const { newer, older } = this;
    const order = compareHeads(newer.key, older.key, this.reverse);
    ({ key: this.key, value: this.value } = order <= 0 ? newer : older);
    this.remaining = newer.remaining + older.remaining;
    if (order <= 0) newer.next();
    if (order >= 0) older.next();
  }
}

/** Compares the next keys of two sequences in their direction. One that has ended comes last. */
export function compareHeads(
  a: Uint8Array | undefined,
  b: Uint8Array | undefined,
  reverse: boolean,
): number {
  if (a === undefined || b === undefined) return a === undefined ? 1 : -1;
  return reverse ? compareBytes(b, a) : compareBytes(a, b);
}
