// The interface between the evaluator and its rows, which are those of a replica, or those that a client has fetched for a
// cross-partition transaction.

import type { WrittenKey } from "./command.ts";
import type { RawRow, RowRange } from "./range_cache.ts";
import type { Change } from "../../schema/write_batch.ts";

/** The rows of a range that are in memory. `edge` is where they end if the rest is not. */
export interface LoadedRange {
  readonly rows: readonly RawRow[];
  readonly edge: Uint8Array | undefined;
}

/** Where a context reads and writes. Keys are raw keys, and values that are read have their header. */
export interface RowSource {
  /** Whether a row has to be loaded first. If so, the source records that. */
  mustLoad(key: Uint8Array): boolean;
  /** The newest value of a row, even if it has expired. */
  get(key: Uint8Array): Uint8Array | undefined;
  /** The same for a row that this request has written, or that cannot have existed before it. */
  getNew(key: Uint8Array): Uint8Array | undefined;
  /** Committed ranges; `undefined` if the source has none. */
  readonly ranges: {
    find(range: RowRange): LoadedRange;
    /** No committed row has this prefix. */
    begin?(prefix: Uint8Array): void;
  } | undefined;
  /** Records the part of a range beyond its `edge`. */
  want(range: RowRange): void;
  /** The newest uncommitted change of each row in a range, in key order. @param pay Takes the steps that the search costs. */
  changesIn(from: Uint8Array, to: Uint8Array, pay: (steps: number) => void): Change[];
  /** @param expireTs Seconds since 2016; 0 = never */
  put(key: Uint8Array, userData: Uint8Array, expireTs: number): void;
  remove(key: Uint8Array): void;
  /** The keys with a changed head; `undefined` if their committed heads have to be loaded first, which the source records. */
  writtenKeys?(): readonly WrittenKey[] | undefined;
  /** A savepoint for {@link undo}. */
  mark(): number;
  undo(mark: number): void;
  /** The changes since `mark` will be undone only together with all those since `outer`. */
  release?(mark: number, outer: number): void;
}
