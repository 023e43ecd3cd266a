// Reads rows through write batches that their base does not contain yet. docs/ARCHITECTURE.md, "Write batches and read views".

import { compareBytes, equalBytes } from "../base/bytes.ts";
import type { Change, WriteBatch } from "./write_batch.ts";

/** The rows below the batches of a view. */
interface Base {
  get(key: Uint8Array): Uint8Array | undefined;
}

/** A view is not a snapshot: it also shows what is added to its batches later. */
export class ReadView {
  /** @param batches Newest first. */
  constructor(readonly batches: readonly WriteBatch[], readonly base: Base) {}

  /** The newest stored value of a row, even if it has expired. */
  get(key: Uint8Array): Uint8Array | undefined {
    for (const batch of this.batches) {
      const value = batch.get(key);
      if (value !== undefined) return value ?? undefined;
    }
    return this.base.get(key);
  }

  /** Whether a batch decides the row, so that `get` does not ask the base. */
  isChanged(key: Uint8Array): boolean {
    return this.batches.some((batch) => batch.has(key));
  }

  /**
   * The newest change of each row from `from` up to but excluding `to`, in key order. The caller merges them with the range of the
   * base, which may have to be read asynchronously.
   */
  changes(from: Uint8Array, to: Uint8Array | undefined): Change[] {
    const lists = this.batches.map((batch) => batch.changes(from, to));
    return newestChanges(
      lists.reduce((all, list) => list.length === 0 ? all : all.concat(list), []),
    );
  }
}

/** Sorts changes that are given newest first, and returns the newest one of each row. */
export function newestChanges(changes: Change[]): Change[] {
  return changes.sort(([a], [b]) => compareBytes(a, b))
    .filter(([key], i) => i === 0 || !equalBytes(key, changes[i - 1]![0]));
}
