// Changes that pass one filter, on their way to who follows them. Invariant: they are encoded once, for all followers.

import { EMPTY } from "../../../../src/base/bytes.ts";
import { encode } from "../../../../src/schema/codec/codec.ts";
import type { LogPosition } from "../../../../src/schema/log_position.ts";
import {
  type ChangedRows,
  changedRowsList,
  type FeedFilter,
} from "../../../../src/schema/messages/changes_rpc.ts";
import { type FeedChange, type FeedMutation, passes } from "./feed_mutation.ts";

/** See the file comment. */
export class Found {
  readonly #rows: ChangedRows[] = [];
  #bytes = 0;
  /** Encoded once for all who get them, without and with the values before. */
  readonly #encoded: (Uint8Array | undefined)[] = [undefined, undefined];

  /** Bytes of keys and values, about. */
  get bytes(): number {
    return this.#bytes;
  }

  get count(): number {
    return this.#rows.reduce((sum, { changes }) => sum + changes.length, 0);
  }

  add({ decree, timestampUs }: LogPosition, changes: FeedChange[]): void {
    this.#rows.push({ decree, timestampUs, changes });
    for (const { key, value, old } of changes) {
      this.#bytes += 16 + key.length + (value?.length ?? 0) + (old?.length ?? 0);
    }
  }

  /** One more change, of the last mutation or of a later one. */
  addOne(mutation: FeedMutation, change: FeedChange): void {
    const last = this.#rows.at(-1);
    if (last?.decree !== mutation.decree) return this.add(mutation, [change]);
    last.changes.push(change);
    this.#bytes += 16 + change.key.length + (change.value?.length ?? 0);
  }

  encoded(wantsOld: boolean): Uint8Array {
    if (this.#rows.length === 0) return EMPTY;
    return this.#encoded[wantsOld ? 1 : 0] ??= encode(
      changedRowsList,
      wantsOld ? this.#rows : this.#rows.map((rows) => {
        return { ...rows, changes: rows.changes.map((one) => ({ ...one, old: undefined })) };
      }),
    );
  }
}

/**
 * Looks through mutations until it has found enough.
 *
 * @param taken So many operations of the first mutation were taken already.
 * @returns With the number of mutations that were looked at.
 */
export function search(
  mutations: readonly FeedMutation[],
  filter: FeedFilter,
  taken: number,
  bytesMax: number,
): { readonly found: Found; readonly looked: number } {
  const found = new Found();
  let looked = 0;
  while (looked < mutations.length && (looked === 0 || found.bytes < bytesMax)) {
    const mutation = mutations[looked]!;
    const from = looked === 0 ? taken : 0;
    const changes = mutation.changes.filter(({ at, hashKey }) =>
      at >= from && passes(filter, hashKey)
    );
    if (changes.length > 0) found.add(mutation, changes);
    looked++;
  }
  return { found, looked };
}
