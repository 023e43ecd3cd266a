// Turns a sequence of rows into whole Redis keys and the rows of other clients. Orphans, which are the members of deleted keys
// that the sweeper has not removed yet, belong to neither.

import { equalBytes, latin } from "../../../base/bytes.ts";
import type { RedisLayout } from "../../../schema/redis_layout.ts";
import { isMemberRow } from "./names.ts";
import { type FullRow, RowBuffer, StoredKey } from "./stored_key.ts";

/** What a tool may copy or delete on its own: a Redis key, or a row that is not a part of one. */
export type Unit = StoredKey | FullRow;

/** Groups rows that come in key order, as those of one partition do. */
export class SortedGrouper {
  readonly #layout: RedisLayout;
  readonly #keepsMembers: boolean;
  readonly #emit: (unit: Unit) => void;
  #key: StoredKey | undefined;

  constructor(layout: RedisLayout, keepsMembers: boolean, emit: (unit: Unit) => void) {
    this.#layout = layout;
    this.#keepsMembers = keepsMembers;
    this.#emit = emit;
  }

  /** @returns The key that the row belongs to, if any. */
  add(row: FullRow): StoredKey | undefined {
    if (this.#key !== undefined && !equalBytes(this.#key.hashKey, row.hashKey)) this.end();
    if (this.#key === undefined) {
      this.#key = StoredKey.of(row, this.#keepsMembers);
      if (this.#key !== undefined) return this.#key;
    } else if (this.#key.add(row)) return this.#key;
    if (!isMemberRow(this.#layout, row)) this.#emit(row);
    return undefined;
  }

  /** Emits the last key. */
  end(): void {
    const key = this.#key;
    this.#key = undefined;
    if (key !== undefined) this.#emit(key);
  }
}

/**
 * Groups rows that come in any order, as in a file that another program has rewritten. A key is held until its rows agree with
 * its head and a row of another hash key follows, so a file in key order holds one key at a time.
 */
export class UnsortedGrouper {
  readonly #layout: RedisLayout;
  readonly #emit: (unit: Unit) => void;
  /** By hash key. */
  readonly #open = new Map<string, StoredKey>();
  readonly #headless = new Map<string, RowBuffer>();
  readonly #onGrowth: (rows: RowBuffer) => void;
  #previous = "";

  /** @param onGrowth Is called after a row was added to a buffer, and may spill it. */
  constructor(
    layout: RedisLayout,
    emit: (unit: Unit) => void,
    onGrowth: (rows: RowBuffer) => void = () => {},
  ) {
    this.#onGrowth = onGrowth;
    this.#layout = layout;
    this.#emit = emit;
  }

  add(row: FullRow): void {
    const id = latin(row.hashKey);
    if (id !== this.#previous && this.#open.get(this.#previous)?.problem === undefined) {
      this.#close(this.#previous);
    }
    this.#previous = id;
    const key = StoredKey.of(row);
    if (key !== undefined) return this.#begin(id, key);
    const open = this.#open.get(id);
    if (open?.add(row)) return this.#onGrowth(open.members);
    if (!isMemberRow(this.#layout, row)) return this.#emit(row);
    if (open !== undefined) return;
    const rows = this.#headless.get(id) ?? new RowBuffer();
    this.#headless.set(id, rows);
    rows.add(row);
    this.#onGrowth(rows);
  }

  #begin(id: string, key: StoredKey): void {
    this.#close(id);
    for (const row of this.#headless.get(id) ?? []) if (key.add(row)) this.#onGrowth(key.members);
    this.#headless.delete(id);
    if (key.isSingleRow) this.#emit(key);
    else this.#open.set(id, key);
  }

  #close(id: string): void {
    const key = this.#open.get(id);
    if (this.#open.delete(id)) this.#emit(key!);
  }

  /** Emits the remaining keys, whether they are whole or not. @returns The number of member rows that had no head. */
  end(): number {
    for (const id of this.#open.keys()) this.#close(id);
    return this.#headless.values().reduce((sum, { length }) => sum + length, 0);
  }
}
