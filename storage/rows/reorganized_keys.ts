// Building a rank index or storing a string in chunks rewrites the head of a Redis key, and so changes its version but not its
// value. The primary remembers the version before, so that WATCH ignores the change. If it forgets one, EXEC fails, which is safe.
// docs/internals/redis-format.md, "Background reorganization".

import { equalBytes } from "../../src/base/bytes.ts";
import { timestampUsOf } from "../../src/schema/value_format.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

const KEYS_MAX = 64;

interface Reorganization {
  readonly head: Uint8Array;
  readonly before: number;
  readonly after: number;
}

/** The last reorganizations of one partition. */
export class ReorganizedKeys {
  /** Oldest first. */
  #recent: Reorganization[] = [];

  /** Forgets all keys, because their mutations may never be committed. */
  reset(): void {
    this.#recent = [];
  }

  /** Records a step, after {@link written} has seen it. The values are those of the head row. */
  add(head: Uint8Array, oldValue: Uint8Array | undefined, newValue: Uint8Array | undefined): void {
    if (oldValue === undefined || newValue === undefined) return;
    const [before, after] = [timestampUsOf(oldValue), timestampUsOf(newValue)];
    if (before === after) return;
    if (this.#recent.push({ head: head.slice(), before, after }) > KEYS_MAX) this.#recent.shift();
  }

  /** Forgets the keys that a write changes without giving them a new version. @param first Index of its first operation */
  written(batch: WriteBatch, first: number, timestampUs: number): void {
    // The writes of one mutation share their timestamp.
    if ((this.#recent.at(-1)?.after ?? 0) < timestampUs) return;
    for (let i = first; i < batch.count; i++) {
      const key = batch.at(i).key();
      this.#recent = this.#recent.filter(({ head }) => !equalBytes(head, key));
    }
  }

  /** The earlier version at which a key had the same value as at `version`; `undefined` if none is known. */
  formerVersion(key: Uint8Array, version: number): number | undefined {
    if ((this.#recent.at(-1)?.after ?? 0) < version) return undefined;
    return this.#recent.find(({ head, after }) => after === version && equalBytes(head, key))
      ?.before;
  }
}
