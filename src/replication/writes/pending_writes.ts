// What a conditional write must see beside the engine: the newest version of a row among the mutations that are not
// applied yet. Rules: docs/internals/replication.md, "Write path" (§5.2).

import { compareBytes, successor } from "../../base/bytes.ts";
import type { PendingView } from "../io.ts";
import type { ReplicaState } from "../state.ts";
import { newestIn, visitHashKey } from "./body_index.ts";

/** The writes in flight as seen by an operation that must know a row's newest value. */
export class PendingWrites implements PendingView {
  constructor(readonly s: ReplicaState) {}

  get appliedUs(): number {
    return this.s.appliedUs;
  }

  get wallMs(): number {
    return this.s.wall;
  }

  lookup(key: Uint8Array): Uint8Array | null | undefined {
    const { list, applied } = this.s;
    for (let decree = list.maxPrepared; decree > applied; decree--) {
      const { body } = list.get(decree)!.mutation;
      const found = newestIn(body, key);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** Whether an unapplied mutation stores a value under the key, even if a later one deletes it. */
  hasPut(key: Uint8Array): boolean {
    let found = false;
    this.within(key, successor(key), (_, value) => found ||= value !== null);
    return found;
  }

  within(
    from: Uint8Array,
    to: Uint8Array,
    take: (key: Uint8Array, value: Uint8Array | null) => void,
  ): void {
    const { list, applied } = this.s;
    for (let decree = list.maxPrepared; decree > applied; decree--) {
      const { body } = list.get(decree)!.mutation;
      const found: [Uint8Array, Uint8Array | null][] = [];
      visitHashKey(body, from, (op) => {
        const key = op.key();
        if (compareBytes(key, from) < 0 || compareBytes(key, to) >= 0) return;
        found.push([key, op.value() ?? null]);
      });
      for (const [key, value] of found.reverse()) take(key, value);
    }
  }
}
