// The interface between the evaluator and its rows, which are those of a replica, or those that a client has fetched for a
// cross-partition transaction.

import type { WrittenKey } from "./context.ts";
import type { ReadView } from "../../../schema/read_view.ts";
import type { RowPage } from "../../../schema/row_page.ts";
import type { RowRange } from "../../../schema/row_span.ts";

/** Where a context reads and writes. Keys are raw keys, and values that are read have their header. */
export interface RowSource {
  /** Whether a row has to be loaded first. If so, the source records that. */
  mustLoad(key: Uint8Array): boolean;
  /** Reads a row from the view, and records that the request depends on it. */
  get(key: Uint8Array): Uint8Array | undefined;
  /** The rows of this evaluation. Its writes go to the first batch. */
  readonly view: ReadView;
  /** Reads a whole range straight from the engine, if that is possible at once. Only a source without writes has it. */
  pages?(range: RowRange): readonly RowPage[] | undefined;
  /** Records a range that the base of the view lacks. */
  want(range: RowRange): void;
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
