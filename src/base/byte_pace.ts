// A rate limiter that serves its callers in the order in which they ask, and saves up a tenth of a second. Limiters of several
// threads share one rate if they are given the same memory, so that a single busy thread can use all of it.

const SAVED_NS = 100_000_000n;
/** Threads read the clock at slightly different times. A larger step backward is a change of the clock. */
const CLOCK_STEP_NS = 1_000_000_000n;
/** When the bytes that were taken so far are paid for. */
const FREE_AT = 0;
/** The time of the last call. */
const TAKEN_AT = 1;

/** The state of one rate limit for several threads. */
export function paceMemory(): SharedArrayBuffer {
  const memory = new SharedArrayBuffer(16);
  new BigInt64Array(memory).fill(-(2n ** 62n));
  return memory;
}

/** See the file comment. */
export class BytePace {
  /** 0 means unlimited. It may be changed at any time. */
  bytesPerSecond: number;
  readonly #state: BigInt64Array;

  constructor(bytesPerSecond: number, memory: SharedArrayBuffer = paceMemory()) {
    this.bytesPerSecond = bytesPerSecond;
    this.#state = new BigInt64Array(memory);
  }

  /**
   * @param nowMs The machine's wall clock if the memory is shared, because each thread has its own monotonic clock.
   * @returns For how long the caller waits before it moves so many bytes, ms.
   */
  take(bytes: number, nowMs: number): number {
    if (this.bytesPerSecond === 0 || this.bytesPerSecond === Infinity) return 0;
    const state = this.#state;
    const now = BigInt(Math.round(nowMs * 1000)) * 1000n;
    const cost = BigInt(Math.round(bytes * 1e9 / this.bytesPerSecond));
    const step = Atomics.exchange(state, TAKEN_AT, now) - now;
    if (step > CLOCK_STEP_NS) Atomics.sub(state, FREE_AT, step);
    for (;;) {
      const freeAt = Atomics.load(state, FREE_AT);
      const from = freeAt > now - SAVED_NS ? freeAt : now - SAVED_NS;
      if (Atomics.compareExchange(state, FREE_AT, freeAt, from + cost) !== freeAt) continue;
      return Math.max(0, Number(from - now) / 1e6);
    }
  }
}
