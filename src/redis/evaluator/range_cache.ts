// What one evaluation has learned about the ranges of one hash key. Without it, each of a thousand pops would search and sort all
// uncommitted changes, and step over the members that the earlier pops deleted. Invariant: every write to the hash key is reported
// with `wrote`, and the cache is discarded when a write is undone.

import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { hashKeyOf, nextHashKey } from "../../schema/key_format.ts";
import { newestChanges } from "../../schema/read_view.ts";
import type { Change } from "../../schema/write_batch.ts";

/** A raw key and its stored value. */
export type RawRow = readonly [Uint8Array, Uint8Array];

/** The first `count` rows of one hash key between two raw keys. `to` is exclusive. */
export interface RowRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly reverse: boolean;
  readonly count: number;
}

/** The uncommitted changes, as the evaluation sees them. */
export interface ChangeSource {
  /** The newest change of each row in a range, in key order. */
  search(from: Uint8Array, to: Uint8Array): Change[];
  /** The value of a row that the evaluation has written; `null` if it is deleted or has expired. */
  written(key: Uint8Array): Uint8Array | null;
  /** Charges the evaluation for a merge of `changes` rows, of which `rewrites` had been changed before. */
  merged(changes: number, rewrites: number): void;
}

/** All live rows between two keys, in key order. */
interface Window {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly rows: RawRow[];
}

/** After this many searches, all changes of the hash key are sorted once. */
const SEARCHES_MAX = 3;
/** After more writes between two reads, one merge costs less than inserting each row. */
const WRITES_MAX = 256;
/** A command may alternate between both ends of a collection, and between its indexes. */
const WINDOWS_MAX = 4;

/** The sorted changes of a hash key, and its most recently merged ranges. */
export class RangeCache {
  /** The rows that reads have asked for so far, which is how far the next merge should read ahead. */
  demand = 0;
  /** The last range whose committed rows were not loaded. */
  missing: RowRange | undefined;
  readonly #headKey: Uint8Array;
  readonly #source: ChangeSource;
  readonly #written: Uint8Array[] = [];
  readonly #windows: Window[] = [];
  #changes: Change[] | undefined;
  #searches = 0;

  constructor(headKey: Uint8Array, source: ChangeSource) {
    this.#headKey = headKey;
    this.#source = source;
  }

  wrote(key: Uint8Array): void {
    if (this.#changes === undefined && this.#windows.length === 0) return;
    if (this.#written.push(key) > WRITES_MAX) this.#windows.length = 0;
  }

  /** The rows of a range, if an earlier merge covers them. */
  find({ from, to, reverse, count }: RowRange): RawRow[] | undefined {
    this.#catchUp();
    this.demand += count;
    for (const window of this.#windows) {
      const coversStart = compareBytes(window.from, from) <= 0;
      const coversEnd = compareBytes(to, window.to) <= 0;
      if (!(reverse ? coversEnd : coversStart)) continue;
      const { rows } = window;
      const start = positionOf(rows, coversStart ? from : window.from);
      const end = positionOf(rows, coversEnd ? to : window.to);
      if (end - start < count && !(coversStart && coversEnd)) continue;
      return reverse
        ? rows.slice(Math.max(start, end - count), end).reverse()
        : rows.slice(start, Math.min(end, start + count));
    }
    return undefined;
  }

  /** Whether the evaluation has already asked for the rows of this range to be loaded. */
  isMissing({ from, to, reverse, count }: RowRange): boolean {
    const { missing } = this;
    return missing?.reverse === reverse && missing.count >= count &&
      equalBytes(missing.from, from) && equalBytes(missing.to, to);
  }

  /** As {@link ChangeSource.search}. */
  search(from: Uint8Array, to: Uint8Array): Change[] {
    this.#catchUp();
    if (++this.#searches <= SEARCHES_MAX) return this.#source.search(from, to);
    const head = this.#headKey;
    const changes = this.#changes ??= this.#source.search(head, nextHashKey(hashKeyOf(head)!));
    return changes.slice(positionOf(changes, from), positionOf(changes, to));
  }

  /** Takes ownership of the result of a merge. */
  keep(window: Window): void {
    if (this.#windows.unshift(window) > WINDOWS_MAX) this.#windows.pop();
  }

  #catchUp(): void {
    if (this.#written.length > WRITES_MAX && this.#changes !== undefined) {
      const all = this.#written.splice(0).map((key): Change => [key, this.#source.written(key)])
        .concat(this.#changes);
      this.#changes = newestChanges(all);
      this.#source.merged(all.length, all.length - this.#changes.length);
    }
    for (const key of this.#written) {
      const value = this.#source.written(key);
      if (this.#changes !== undefined) replace(this.#changes, key, [key, value]);
      for (const { from, to, rows } of this.#windows) {
        if (compareBytes(key, from) < 0 || compareBytes(key, to) >= 0) continue;
        replace(rows, key, value === null ? undefined : [key, value]);
      }
    }
    this.#written.length = 0;
  }
}

/** The number of rows before a key. */
export function positionOf(rows: readonly Change[], key: Uint8Array): number {
  let [low, high] = [0, rows.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareBytes(rows[middle]![0], key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function replace<Row extends Change>(rows: Row[], key: Uint8Array, row: Row | undefined): void {
  const at = positionOf(rows, key);
  const existing = at < rows.length && equalBytes(rows[at]![0], key) ? 1 : 0;
  if (row === undefined) rows.splice(at, existing);
  else rows.splice(at, existing, row);
}
