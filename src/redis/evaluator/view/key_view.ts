// Presents raw rows to a command as the rows of one hash key, addressed by sort key.

import { slab } from "../../../base/byte_slab.ts";
import { EMPTY } from "../../../base/bytes.ts";
import { encodeKey } from "../../../schema/key_format.ts";
import { VALUE_HEADER_BYTES } from "../../../schema/value_format.ts";
import { BYTES_PER_STEP, checkRows, type Limits } from "../values/limits.ts";
import type { KeyView } from "./context.ts";
import type { RankedRows, Row, StoredRow } from "../formats/rows.ts";
import { edgeAfter, type Entry, restOfRange, type RowRange } from "../../../schema/row_span.ts";
import type { RowPage } from "../../../schema/row_page.ts";
import { PageRow, SpanRow } from "./found_rows.ts";
import type { ReadView } from "../../../schema/read_view.ts";

/** Counting the rows of a cached range only copies references. */
const CACHED_ROWS_PER_STEP = 32;

/** The rows of an evaluation by raw key. `sortKey` is always the sort key within `key`, or within the lower bound of `range`. */
export interface RawRows {
  readRow(key: Uint8Array, sortKey: Uint8Array): StoredRow | undefined;
  /** @param value `undefined` removes the row. */
  writeRow(
    key: Uint8Array,
    sortKey: Uint8Array,
    value: Uint8Array | undefined,
    expireTs?: number,
  ): void;
  /**
   * @param isRanked The caller does not pay for each row, so the merge is paid for, and cached.
   * @returns Its first rows, and the rest of the range if that is not loaded.
   */
  readRange(range: RowRange, sortKey: Uint8Array, isRanked: boolean): ReturnType<ReadView["range"]>;
  /** All rows of a range without any merging, if the source has them in that form. */
  readPages?(range: RowRange, isRanked: boolean): readonly RowPage[] | undefined;
  /** Requests a range. If it returns, the command continues without the rows, to find out what else it needs. */
  missRange(range: RowRange): void;
  pay(steps: number): void;
  readonly limits: Limits;
}

/** The rows of one hash key. It translates sort keys to raw keys. */
export class HashKeyView implements KeyView {
  readonly #context: RawRows;
  readonly #hashKey: Uint8Array;
  readonly #headKey: Uint8Array;
  /** Most rows that are written were just read, with the same sort key object. */
  #lastSortKey: Uint8Array | undefined;
  #lastKey: Uint8Array = EMPTY;

  constructor(context: RawRows, hashKey: Uint8Array, headKey: Uint8Array) {
    this.#context = context;
    this.#hashKey = hashKey;
    this.#headKey = headKey;
  }

  #rawKey(sortKey: Uint8Array): Uint8Array {
    if (sortKey.length === 0) return this.#headKey;
    if (sortKey === this.#lastSortKey) return this.#lastKey;
    this.#lastSortKey = sortKey;
    return this.#lastKey = encodeKey(this.#hashKey, sortKey, slab);
  }

  get(sortKey: Uint8Array): StoredRow | undefined {
    return this.#context.readRow(this.#rawKey(sortKey), sortKey);
  }

  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void {
    this.#context.writeRow(this.#rawKey(sortKey), sortKey, value, expireTs);
  }

  remove(sortKey: Uint8Array): void {
    this.#context.writeRow(this.#rawKey(sortKey), sortKey, undefined);
  }

  range(low: Uint8Array, high: Uint8Array, reverse: boolean, most: number, having?: Uint8Array) {
    const range = this.#rangeOf(low, high, reverse, most);
    const pages = having ? undefined : this.#pages(range, false);
    if (pages !== undefined) return this.#pageRows(pages, 0, Infinity);
    return this.#rowsOf(this.#read(range, low, having, false));
  }

  ranked(low: Uint8Array, high: Uint8Array, reverse: boolean, most: number): RankedRows {
    const range = this.#rangeOf(low, high, reverse, most);
    const pages = this.#pages(range, true);
    if (pages !== undefined) {
      const length = rowCountOf(pages);
      const place = (at: number): number => at < 0 ? length + at : at;
      return {
        length,
        slice: (start, end = length) => this.#pageRows(pages, place(start), place(end)),
      };
    }
    const found = this.#read(range, low, undefined, true);
    this.#context.pay(found.length / CACHED_ROWS_PER_STEP);
    return { length: found.length, slice: (start, end) => this.#rowsOf(found.slice(start, end)) };
  }

  #rangeOf(low: Uint8Array, high: Uint8Array, reverse: boolean, most: number): RowRange {
    const [from, to] = [encodeKey(this.#hashKey, low, slab), encodeKey(this.#hashKey, high, slab)];
    // One more row shows that the command exceeds the limit.
    return { from, to, reverse, count: Math.min(most, this.#context.limits.rows + 1) };
  }

  #pages(range: RowRange, isRanked: boolean): readonly RowPage[] | undefined {
    const pages = this.#context.readPages?.(range, isRanked);
    if (pages !== undefined) checkRows(rowCountOf(pages), this.#context.limits);
    return pages;
  }

  #pageRows(pages: readonly RowPage[], start: number, end: number): readonly Row[] {
    const rows: Row[] = [];
    let [bytes, before] = [0, 0];
    for (const page of pages) {
      const last = Math.min(page.length, end - before);
      for (let row = Math.max(0, start - before); row < last; row++) {
        bytes += page.valueLength(row) - VALUE_HEADER_BYTES;
        rows.push(new PageRow(page, row, this.#headKey.length));
      }
      before += page.length;
    }
    this.#context.pay(bytes / BYTES_PER_STEP);
    return rows;
  }

  #read(
    range: RowRange,
    low: Uint8Array,
    having: Uint8Array | undefined,
    isRanked: boolean,
  ): readonly Entry[] {
    const { reverse, count } = range;
    const { limits } = this.#context;
    let found: readonly Entry[] = [];
    // Only a search for a value takes several pages, each twice as long as the one before.
    for (let page = range;;) {
      const { rows, missing } = this.#context.readRange(page, low, isRanked);
      found = having ? found.concat(this.#matches(rows, having, count - found.length)) : rows;
      if (found.length >= count) break;
      if (missing !== undefined) {
        this.#context.missRange(missing);
        return [];
      }
      if (rows.length < page.count) break;
      page = restOfRange(page, edgeAfter(rows, reverse), Math.min(2 * page.count, limits.rows));
    }
    checkRows(found.length, limits);
    return found;
  }

  /** The first `count` rows that have a value. It pays for the others. */
  #matches(rows: readonly Entry[], value: Uint8Array, count: number): Entry[] {
    const matches: Entry[] = [];
    let steps = 0;
    for (const row of rows) {
      if (!hasValue(row[1], value)) {
        steps += 1 + (row[1].length - VALUE_HEADER_BYTES) / BYTES_PER_STEP;
      } else if (matches.push(row) === count) break;
    }
    this.#context.pay(steps);
    return matches;
  }

  #rowsOf(found: readonly Entry[]): readonly Row[] {
    let bytes = 0;
    const rows = found.map(([key, stored]): Row => {
      bytes += stored.length - VALUE_HEADER_BYTES;
      return new SpanRow(key, stored, this.#headKey.length);
    });
    this.#context.pay(bytes / BYTES_PER_STEP);
    return rows;
  }
}

function rowCountOf(pages: readonly RowPage[]): number {
  return pages.reduce((sum, page) => sum + page.length, 0);
}

/** Whether a stored row has this value. Values of a list mostly differ at their ends, as counters do. */
function hasValue(stored: Uint8Array, value: Uint8Array): boolean {
  if (stored.length !== VALUE_HEADER_BYTES + value.length) return false;
  for (let i = value.length - 1; i >= 0; i--) {
    if (value[i] !== stored[VALUE_HEADER_BYTES + i]) return false;
  }
  return true;
}
