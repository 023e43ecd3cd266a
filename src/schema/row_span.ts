// Parts of a key range whose rows are all in memory. A synchronous evaluation reads from spans what it cannot read from the engine at
// once: ranges that are being written, that are long, or that were on disk. docs/ARCHITECTURE.md, "Write batches and read views".

import { compareBytes, equalBytes, successor } from "../base/bytes.ts";
import type { KeyRange } from "../base/key_ranges.ts";
import { hashOfGroup } from "./key_format.ts";
import type { ChangeCursor, WriteBatch } from "./write_batch.ts";

/** A raw key and its stored value. They may be Node.js buffers, whose `slice` does not copy. */
export type Entry = readonly [key: Uint8Array, value: Uint8Array];

/** The first `count` rows between two raw keys of one hash key, or the last ones in descending order. */
export interface RowRange extends KeyRange {
  readonly reverse: boolean;
  readonly count: number;
}

/** The rows of a range that are in memory. */
export interface KnownRows {
  /** In the order of the range, without a gap. */
  readonly rows: readonly Entry[];
  /** If rows are missing, the bound at which the range continues (see {@link restOfRange}). */
  readonly edge: Uint8Array | undefined;
}

/** From this many changes on, one pass over the rows costs less than moving them for each change. */
const ONE_PASS_MIN = 16;

/** All rows from `from` up to but excluding `to`, in key order. */
export class RowSpan {
  constructor(public from: Uint8Array, public to: Uint8Array, public rows: Entry[] = []) {}

  /** The part of a range that a read has covered. */
  static of({ from, to, reverse, count }: RowRange, { rows, edge }: KnownRows): RowSpan {
    if (rows.length >= count) edge ??= edgeAfter(rows, reverse);
    return reverse
      ? new RowSpan(edge ?? from, to, rows.toReversed())
      : new RowSpan(from, edge ?? to, rows.slice());
  }

  hasStartOf({ from, to, reverse }: RowRange): boolean {
    return reverse
      ? compareBytes(this.from, to) < 0 && compareBytes(to, this.to) <= 0
      : compareBytes(this.from, from) <= 0 && compareBytes(from, this.to) < 0;
  }

  /** Reads a range that starts in this span. */
  read({ from, to, reverse, count }: RowRange): KnownRows {
    const [low, high] = [compareBytes(from, this.from), compareBytes(to, this.to)];
    const start = low <= 0 ? 0 : positionOf(this.rows, from);
    const end = high >= 0 ? this.rows.length : positionOf(this.rows, to);
    const rows = reverse
      ? this.rows.slice(Math.max(start, end - count), end).reverse()
      : this.rows.slice(start, Math.min(end, start + count));
    const isComplete = rows.length === count || (low >= 0 && high <= 0);
    return { rows, edge: isComplete ? undefined : reverse ? this.from : this.to };
  }

  /** All rows of a range, or `undefined` if the span lacks any. */
  readAll(range: RowRange): readonly Entry[] | undefined {
    if (!this.hasStartOf(range)) return undefined;
    const { rows, edge } = this.read(range);
    return edge === undefined ? rows : undefined;
  }

  /**
   * Applies ascending changes that are all within the span.
   *
   * @param replace Takes the new and the old row, either of which may be absent, and returns the row to store, if any.
   */
  merge(changes: ChangeCursor, replace: (row?: Entry, old?: Entry) => Entry | undefined): void {
    const { rows } = this;
    const merged = changes.remaining < ONE_PASS_MIN
      ? undefined
      : Array<Entry>(rows.length + changes.remaining);
    let [copied, length] = [0, 0];
    for (; changes.key !== undefined; changes.next()) {
      const { key, value } = changes;
      const isNext = copied < rows.length && equalBytes(rows[copied]![0], key);
      const at = isNext ? copied : positionOf(rows, key, copied);
      const exists = isNext || (at < rows.length && equalBytes(rows[at]![0], key));
      const row = replace(value && [key, value], exists ? rows[at] : undefined);
      if (merged === undefined) {
        rows.splice(at, exists ? 1 : 0, ...(row === undefined ? [] : [row]));
        continue;
      }
      while (copied < at) merged[length++] = rows[copied++]!;
      if (exists) copied++;
      if (row !== undefined) merged[length++] = row;
    }
    if (merged === undefined) return;
    while (copied < rows.length) merged[length++] = rows[copied++]!;
    merged.length = length;
    this.rows = merged;
  }
}

/** Spans by their hash keys. They may overlap. */
export class SpanIndex<Span extends RowSpan> {
  readonly #groups = new Map<number, readonly Span[]>();

  get all(): Span[] {
    return [...this.#groups.values()].flat();
  }

  /** The spans that may have the hash key of a raw key, oldest first. */
  near(key: Uint8Array): readonly Span[] {
    return this.#groups.get(hashOfGroup(key)) ?? [];
  }

  add(span: Span): void {
    this.#groups.set(hashOfGroup(span.from), [...this.near(span.from), span]);
  }

  delete(span: Span): void {
    const others = this.near(span.from).filter((other) => other !== span);
    if (others.length > 0) this.#groups.set(hashOfGroup(span.from), others);
    else this.#groups.delete(hashOfGroup(span.from));
  }

  /** The spans that a batch changes from position `first` on, each with the positions of those operations. */
  changedBy(batch: WriteBatch, first: number): Iterable<[Span, number[]]> {
    let changed: Map<Span, number[]> | undefined;
    for (let i = first; i < batch.count && this.#groups.size > 0; i++) {
      const op = batch.at(i);
      const spans = this.#groups.get(hashOfGroup(op.bytes, op.keyAt, op.keyLength));
      if (spans === undefined) continue;
      for (const span of spans) {
        if (op.compareKey(span.from) < 0 || op.compareKey(span.to) >= 0) continue;
        const positions = (changed ??= new Map()).get(span);
        if (positions === undefined) changed.set(span, [i]);
        else positions.push(i);
      }
    }
    return changed ?? [];
  }
}

/** The bound at which a range continues after some of its rows. */
export function edgeAfter(rows: readonly Entry[], reverse: boolean): Uint8Array {
  return reverse ? rows.at(-1)![0] : successor(rows.at(-1)![0]);
}

/** The next `count` rows of a range, beyond an edge. */
export function restOfRange(range: RowRange, edge: Uint8Array, count: number): RowRange {
  const { from, to, reverse } = range;
  return { from: reverse ? from : edge, to: reverse ? edge : to, reverse, count };
}

/** The number of rows before a key, which is at least `low`. */
export function positionOf(rows: readonly Entry[], key: Uint8Array, low = 0): number {
  for (let high = rows.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (compareBytes(rows[middle]![0], key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
