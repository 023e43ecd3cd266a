// Short pauses of the writes to some keys, for a reader that keeps conflicting with them and has no permission to lock them.
// Holds affect only progress, because the reader still validates what it has read. docs/internals/transactions.md, "Read holds".

import type { PartitionId } from "../../../src/base/ids.ts";
import { hashOfGroup } from "../../../src/schema/key_format.ts";
import { specOf } from "../../../storage/rows/ops.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import type { WriteOp } from "../../../storage/rows/write_op.ts";

const HOLD_MS_MAX = 250;
const KEYS_MAX = 100_000;
/** The memory of one hold. */
const KEY_BYTES = 56;
const memory = threadMemory.caches.readHolds;

/** The holds of one shard. Times are monotonic ms. */
export class ReadHolds {
  /** When each hold ends, by a hash of its partition and hash key. */
  readonly #until = new Map<number, number>();
  #latest = -Infinity;

  add(partition: PartitionId, keys: readonly Uint8Array[], ms: number, now: number): void {
    if (this.#until.size + keys.length > KEYS_MAX) this.#until.clear();
    const until = now + Math.min(ms, HOLD_MS_MAX);
    for (const key of keys) this.#until.set(hashOfGroup(key) ^ partition, until);
    this.#latest = Math.max(this.#latest, until);
    memory.report(KEY_BYTES * this.#until.size);
  }

  /** How long a write has to wait, in ms. */
  delayOf(partition: PartitionId, op: WriteOp, now: number): number {
    if (this.#until.size === 0) return 0;
    if (now >= this.#latest) {
      this.#until.clear();
      memory.report(0);
    }
    // The reader may be waiting for the locks that this commit ends.
    if (op.kind === "transaction" && op.step.kind === "commit" && op.step.parties.length > 0) {
      return 0;
    }
    let until = now;
    for (const key of specOf(op).keys(op)) {
      until = Math.max(until, this.#until.get(hashOfGroup(key) ^ partition) ?? now);
    }
    return until - now;
  }
}
