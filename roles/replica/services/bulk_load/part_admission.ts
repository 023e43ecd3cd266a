// Admits the threads that read parts from a repository, for all shards of a server together. Invariants: one part may always run,
// and further ones only if the free memory covers all of them. docs/reference/memory.md, "Memory outside the budget".

import { sleep } from "../../../../src/base/async.ts";
import { hasMemoryFor } from "../../../process/free_memory.ts";

const POLL_MS = 100;

/** There is one per shard. */
export class PartAdmission {
  readonly #running: Int32Array;
  readonly #freeBytes: () => number;

  /**
   * @param freeBytes The distance of the resident size from the memory limit.
   * @param counter The number of running parts, which all shards share.
   */
  constructor(
    freeBytes: () => number,
    counter: SharedArrayBuffer = new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT),
  ) {
    this.#freeBytes = freeBytes;
    this.#running = new Int32Array(counter);
  }

  /** Whether an idle thread may stay, because another shard can still start one. */
  get hasSpareMemory(): boolean {
    return this.#hasMemoryFor(1);
  }

  /**
   * Runs `work` when there is memory for it. An abort frees its place at once, because a thread that hangs never returns.
   *
   * @param onWait Is called repeatedly during the wait.
   */
  async run<T>(signal: AbortSignal, onWait: () => void, work: () => Promise<T>): Promise<T> {
    // A shard that has just finished a part lets the waiting ones go first.
    if (!this.#hasMemoryFor(2)) await sleep(2 * POLL_MS);
    for (signal.throwIfAborted(); !this.#tryEnter(); signal.throwIfAborted()) {
      onWait();
      await sleep(POLL_MS);
    }
    let hasLeft = false;
    const leave = (): void => {
      if (!hasLeft) Atomics.sub(this.#running, 0, 1);
      hasLeft = true;
    };
    signal.addEventListener("abort", leave);
    try {
      return await work();
    } finally {
      signal.removeEventListener("abort", leave);
      leave();
    }
  }

  /** Running threads count in full, because those that have just started are not resident yet. */
  #tryEnter(): boolean {
    const running = Atomics.load(this.#running, 0);
    return (running === 0 || this.#hasMemoryFor(running + 1)) &&
      Atomics.compareExchange(this.#running, 0, running, running + 1) === running;
  }

  #hasMemoryFor(threads: number): boolean {
    return hasMemoryFor(threads, this.#freeBytes());
  }
}
