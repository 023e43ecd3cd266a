// What a conditional write must see beside the engine: the newest version of a row among the mutations that are not
// applied yet. Rules: docs/internals/replication.md, "Write path" (§5.2).

import { hashOfGroup } from "../../schema/key_format.ts";
import type { PendingView } from "../io.ts";
import type { ReplicaState } from "../state.ts";
import { WriteBatch } from "../../schema/write_batch.ts";
import { opsOf } from "../../schema/mutation_body.ts";

/** The writes in flight as seen by an operation that must know a row's newest value. It serves one mutation. */
export class PendingWrites implements PendingView {
  #batches: WriteBatch[] | undefined;

  constructor(readonly s: ReplicaState) {}

  get appliedUs(): number {
    return this.s.appliedUs;
  }

  get wallMs(): number {
    return this.s.wall;
  }

  get batches(): readonly WriteBatch[] {
    if (this.#batches !== undefined) return this.#batches;
    const { list, applied, translator } = this.s;
    this.#batches = [];
    for (let decree = list.maxPrepared; decree > applied; decree--) {
      const entry = list.get(decree)!;
      if (entry.batch === undefined) {
        entry.batch = new WriteBatch(translator.hashSeed);
        entry.batch.addEncoded(opsOf(entry.mutation.body));
      }
      this.#batches.push(entry.batch);
    }
    return this.#batches;
  }

  /** Whether an unapplied mutation stores a value under the key, even if a later one deletes it. */
  hasPut(key: Uint8Array): boolean {
    return this.batches.some((batch) =>
      batch.positionsOf(hashOfGroup(key)).some((i) =>
        batch.at(i).hasKey(key) && batch.at(i).value() !== undefined
      )
    );
  }
}
