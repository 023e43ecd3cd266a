// Consecutive rows of a range as the storage engine has read them: their bytes in one block, and no object for each row.

import { viewOf } from "../base/bytes.ts";
import { getU32BE } from "../base/integers.ts";
import type { Entry } from "./row_span.ts";

/** The numbers of one row in {@link RowPage.offsets}. */
export const OFFSETS_PER_ROW = 4;

/** Consecutive rows by their position. Keys and stored values are views that are created on demand. */
export interface Rows {
  readonly length: number;
  /** The bytes of all keys and values. */
  readonly dataBytes: number;
  /** A row's raw key without its first `skipped` bytes. */
  key(row: number, skipped?: number): Uint8Array;
  /** A row's stored value without its first `skipped` bytes. */
  value(row: number, skipped?: number): Uint8Array;
  expireTs(row: number): number;
  sortKeyLength(row: number): number;
}

/** Rows that are objects already, such as the result of a merge. */
export class EntryRows implements Rows {
  constructor(readonly entries: readonly Entry[]) {}

  get length(): number {
    return this.entries.length;
  }

  get dataBytes(): number {
    return this.entries.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  }

  key(row: number, skipped = 0): Uint8Array {
    return skipped === 0 ? this.entries[row]![0] : this.entries[row]![0].subarray(skipped);
  }

  value(row: number, skipped = 0): Uint8Array {
    return skipped === 0 ? this.entries[row]![1] : this.entries[row]![1].subarray(skipped);
  }

  expireTs(row: number): number {
    return getU32BE(this.entries[row]![1], 0);
  }

  sortKeyLength(row: number): number {
    const key = this.entries[row]![0];
    return key.length - 2 - (key[0]! << 8 | key[1]!);
  }
}

/** The first `count` rows as objects. */
export function entriesOf(rows: Rows, count: number = rows.length): Entry[] {
  const entries: Entry[] = [];
  for (let row = 0; row < count; row++) entries.push([rows.key(row), rows.value(row)]);
  return entries;
}

/** See the file comment. Keys and values may be in the same array. */
export class RowPage implements Rows {
  #keyView: DataView | undefined;
  #valueView: DataView | undefined;
  /** @param offsets For each row, the start and the end of its key in `keys`, and those of its value in `values`. */
  constructor(readonly keys: Uint8Array, readonly values: Uint8Array, readonly offsets: number[]) {}

  /** Copies rows into a page. */
  static of(rows: readonly Entry[]): RowPage {
    const size = rows.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
    const bytes = new Uint8Array(size);
    const offsets: number[] = [];
    let at = 0;
    for (const row of rows) {
      for (const part of row) {
        bytes.set(part, at);
        offsets.push(at, at += part.length);
      }
    }
    return new RowPage(bytes, bytes, offsets);
  }

  get keyView(): DataView {
    return this.#keyView ??= viewOf(this.keys);
  }

  get valueView(): DataView {
    return this.#valueView ??= this.values === this.keys ? this.keyView : viewOf(this.values);
  }

  get length(): number {
    return this.offsets.length / OFFSETS_PER_ROW;
  }

  get dataBytes(): number {
    const { offsets } = this;
    let bytes = 0;
    for (let at = 0; at < offsets.length; at += 2) bytes += offsets[at + 1]! - offsets[at]!;
    return bytes;
  }

  key(row: number, skipped = 0): Uint8Array {
    const at = OFFSETS_PER_ROW * row;
    return this.keys.subarray(this.offsets[at]! + skipped, this.offsets[at + 1]);
  }

  keyLength(row: number): number {
    return this.offsets[OFFSETS_PER_ROW * row + 1]! - this.offsets[OFFSETS_PER_ROW * row]!;
  }

  sortKeyLength(row: number): number {
    const at = this.offsets[OFFSETS_PER_ROW * row]!;
    return this.keyLength(row) - 2 - (this.keys[at]! << 8 | this.keys[at + 1]!);
  }

  value(row: number, skipped = 0): Uint8Array {
    const at = OFFSETS_PER_ROW * row;
    return this.values.subarray(this.offsets[at + 2]! + skipped, this.offsets[at + 3]);
  }

  expireTs(row: number): number {
    return getU32BE(this.values, this.offsets[OFFSETS_PER_ROW * row + 2]!);
  }

  valueLength(row: number): number {
    return this.offsets[OFFSETS_PER_ROW * row + 3]! - this.offsets[OFFSETS_PER_ROW * row + 2]!;
  }
}

export const EMPTY_PAGE: RowPage = RowPage.of([]);
