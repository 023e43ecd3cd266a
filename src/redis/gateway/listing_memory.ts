// Bounds the key listings that the Redis connections of a thread hold. The estimates of reply_memory.ts miss a KEYS inside MULTI, a
// script or a pipeline, because they go by the first command and by the size of its reply.

import { Semaphore } from "../../base/async.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";

/** The objects that represent one listed key. */
const KEY_OVERHEAD_BYTES = 256;
const SMALL_BYTES = 512 * 1024;

/** A script takes its slot before the KEYS that it calls takes one, so they cannot wait for each other. */
const SLOTS = { script: new Semaphore(2), keys: new Semaphore(1) };

/** The memory of the listings of one command. Only the holder of a slot lets them grow large. */
export class ListingMemory {
  readonly #slots: Semaphore;
  #releaseSlot: (() => void) | undefined;
  #bytes = 0;

  constructor(holder: keyof typeof SLOTS) {
    this.#slots = SLOTS[holder];
  }

  get isLarge(): boolean {
    return this.#bytes > SMALL_BYTES;
  }

  /** Charges listed keys, whose names have `nameBytes` in total, to the budget. */
  charge(keys: number, nameBytes: number): void {
    const bytes = nameBytes + KEY_OVERHEAD_BYTES * keys;
    this.#bytes += bytes;
    threadMemory.accounts.redis_replies.usedBytes += bytes;
  }

  /** Waits for a slot, unless it has one. */
  async takeSlot(): Promise<void> {
    this.#releaseSlot ??= await this.#slots.acquire();
  }

  releaseSlot(): void {
    this.#releaseSlot?.();
    this.#releaseSlot = undefined;
  }

  [Symbol.dispose](): void {
    this.charge(0, -this.#bytes);
    this.releaseSlot();
  }
}
