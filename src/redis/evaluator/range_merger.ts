// Reads ranges for one evaluation, by merging the committed rows of its source with the uncommitted changes.

import { compareBytes, latin } from "../../base/bytes.ts";
import { VALUE_HEADER_BYTES } from "../../schema/value_format.ts";
import { BYTES_PER_STEP, Refusal, ROWS_READ_MAX, STEPS_PER_ROW } from "./command.ts";
import { behind } from "./heads.ts";
import { RangeCache, type RawRow, type RowRange } from "./range_cache.ts";
import type { Change } from "../../schema/write_batch.ts";
import type { RowSource } from "./row_source.ts";

/** What each earlier change of the request adds to the cost of a key listing, or of a range that contains it. */
export const STEPS_PER_CHANGE = 3;
/** Repeated LREM commands move the same elements, and every version is logged and applied. */
const STEPS_PER_REWRITE = 50;
const UNCACHED_RANGES = 2;
/** A range with fewer uncommitted changes is cheap to merge again. */
const KEPT_CHANGES_MIN = 8;

const NO_ROWS: RowSource["ranges"] = { find: () => ({ rows: [], edge: undefined }) };

/** The evaluation that a merger works for, and charges. */
export interface MergeHost {
  readonly steps: number;
  readonly changes: number;
  pay(steps: number): void;
  pace(steps: number): void;
  isNew(sortKey: Uint8Array): boolean;
  isExpired(stored: Uint8Array): boolean;
}

/** It caches merged ranges, so the evaluation must report every write and every undo. */
export class RangeMerger {
  readonly #source: RowSource;
  readonly #host: MergeHost;
  #rangeReads = 0;
  /** Uncommitted changes that were merged into ranges, including those of other requests. */
  mergedChanges = 0;
  /** By the raw key of the head. */
  #caches: Map<string, RangeCache> | undefined;

  constructor(source: RowSource, host: MergeHost) {
    this.#source = source;
    this.#host = host;
  }

  wrote(key: Uint8Array, sortKey: Uint8Array): void {
    this.#caches?.get(latin(headKeyOf(key, sortKey)))?.wrote(key);
  }

  undone(): void {
    this.#caches = undefined;
  }

  /** Implements `RawRows.readRange`. @returns `undefined` if the source has been asked to load rows first. */
  read(
    range: RowRange,
    sortKey: Uint8Array,
    having?: Uint8Array,
    isRanked = false,
  ): readonly RawRow[] | undefined {
    const { reverse, count } = range;
    let { from, to } = range;
    if (compareBytes(from, to) >= 0) return [];
    const ranges = this.#host.isNew(sortKey) ? NO_ROWS : this.#source.ranges;
    if (ranges === undefined) throw new Refusal("ERR this server cannot read ranges");
    const changeCache = this.#cacheOf(from, sortKey);
    const cache = having === undefined ? changeCache : undefined;
    const cached = cache?.find(range);
    if (cached !== undefined) return cached;
    if (cache?.isMissing(range) === true) return undefined;
    const changed = changeCache?.search(from, to) ?? this.#searchChanges(from, to);
    if (reverse) changed.reverse();
    // The changes of other requests take time too, but must not make this one exceed its limit.
    this.#host.pay(Math.min(changed.length, this.#host.changes) * STEPS_PER_CHANGE);
    this.mergedChanges += changed.length;
    let [skipped, skippedBytes] = [0, 0];
    const found = new MergedRows(changed, reverse, (stored) => {
      if (having === undefined || hasValue(stored, having)) return this.#host.isExpired(stored);
      skipped++;
      skippedBytes += stored.length - VALUE_HEADER_BYTES;
      return true;
    });
    const isKept = cache !== undefined && (isRanked || changed.length >= KEPT_CHANGES_MIN);
    const ahead = isKept ? Math.min(changed.length, cache.demand - count) : 0;
    // Each change may delete a row. If rows are left out for other reasons, the pages double.
    for (let size = count + changed.length + ahead;; size *= 2) {
      const page = Math.min(size, ROWS_READ_MAX);
      const { rows, edge } = ranges.find({ from, to, reverse, count: page });
      this.#host.pace(this.#host.steps + rows.length * STEPS_PER_ROW);
      if (isRanked) this.#host.pay(rows.length);
      found.add(rows, isKept ? Infinity : count);
      const last = edge ?? (rows.length === page ? rows.at(-1)![0] : undefined);
      found.addChanged(last);
      // From here on, `from` and `to` enclose the part that is not merged.
      if (reverse) to = last ?? from;
      else from = edge ?? (last === undefined ? to : behind(last));
      if (found.rows.length >= count || last === undefined) {
        this.#host.pay(skipped + skippedBytes / BYTES_PER_STEP);
        if (!isKept) return found.rows.length > count ? found.rows.slice(0, count) : found.rows;
        const result = found.rows.slice(0, count);
        if (reverse) cache.keep({ from: to, to: range.to, rows: found.rows.reverse() });
        else cache.keep({ from: range.from, to: from, rows: found.rows });
        return result;
      }
      if (edge === undefined) continue;
      this.#source.want({ from, to, reverse, count: count - found.rows.length + changed.length });
      if (cache !== undefined) cache.missing = range;
      return undefined;
    }
  }

  /** The newest uncommitted change of each row in a range, in key order. */
  #searchChanges(from: Uint8Array, to: Uint8Array): Change[] {
    return this.#source.changesIn(from, to, (steps) => this.#host.pay(steps));
  }

  /** The cache of a row's hash key. The first ranges of an evaluation get none, because most requests read no more. */
  #cacheOf(key: Uint8Array, sortKey: Uint8Array): RangeCache | undefined {
    if (++this.#rangeReads <= UNCACHED_RANGES) return undefined;
    const headKey = headKeyOf(key, sortKey);
    const name = latin(headKey);
    const cache = (this.#caches ??= new Map()).get(name) ?? new RangeCache(headKey, {
      search: (from, to) => this.#searchChanges(from, to),
      written: (key) => {
        const stored = this.#source.getNew(key);
        return stored === undefined || this.#host.isExpired(stored) ? null : stored;
      },
      merged: (changes, rewrites) => this.#host.pay(changes + rewrites * STEPS_PER_REWRITE),
    });
    this.#caches.set(name, cache);
    return cache;
  }
}

/** Whether a stored row has this value. Values of a list mostly differ at their ends, as numbers that count do. */
function hasValue(stored: Uint8Array, value: Uint8Array): boolean {
  if (stored.length !== VALUE_HEADER_BYTES + value.length) return false;
  for (let i = value.length - 1; i >= 0; i--) {
    if (value[i] !== stored[VALUE_HEADER_BYTES + i]) return false;
  }
  return true;
}

function headKeyOf(key: Uint8Array, sortKey: Uint8Array): Uint8Array {
  return key.subarray(0, key.length - sortKey.length);
}

/** Rows of the database in their order, with those in their places that are newer. */
class MergedRows {
  readonly rows: RawRow[] = [];
  readonly #changed: readonly Change[];
  readonly #reverse: boolean;
  readonly #isLeftOut: (stored: Uint8Array) => boolean;
  /** So many changes are merged. */
  #merged = 0;

  /** @param changed One for each row, in the order of the rows. */
  constructor(
    changed: readonly Change[],
    reverse: boolean,
    isLeftOut: (stored: Uint8Array) => boolean,
  ) {
    this.#changed = changed;
    this.#reverse = reverse;
    this.#isLeftOut = isLeftOut;
  }

  /** Adds rows until there are so many. */
  add(rows: readonly RawRow[], count: number): void {
    for (let at = 0; at < rows.length && this.rows.length < count;) {
      // Up to the next change nothing is compared.
      const next = this.#changed[this.#merged];
      const end = next === undefined ? rows.length : this.#placeOf(rows, next[0], at);
      for (; at < end && this.rows.length < count; at++) {
        if (!this.#isLeftOut(rows[at]![1])) this.rows.push(rows[at]!);
      }
      if (at < rows.length && this.rows.length < count && this.addChanged(rows[at]![0])) at++;
    }
  }

  /** The first row from a place on that is not before a key. */
  #placeOf(
    rows: readonly RawRow[],
    key: Uint8Array,
    from: number,
  ): number {
    let [low, high] = [from, rows.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order = compareBytes(rows[middle]![0], key);
      if (this.#reverse ? order > 0 : order < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Adds what was changed up to a key, or to the end. @returns Whether the row of that key was */
  addChanged(until: Uint8Array | undefined): boolean {
    const changed = this.#changed;
    while (this.#merged < changed.length) {
      const [key, value] = changed[this.#merged]!;
      const order = until === undefined ? -1 : compareBytes(key, until) * (this.#reverse ? -1 : 1);
      if (order > 0) return false;
      this.#merged++;
      if (value !== null && !this.#isLeftOut(value)) this.rows.push([key, value]);
      if (order === 0) return true;
    }
    return false;
  }
}
