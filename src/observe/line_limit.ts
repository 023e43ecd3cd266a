// Limits how often the same line is logged, so that a repeating fault neither fills the disk nor hides other lines. Each
// line has a budget that is refilled once per window. Suppressed lines are counted, and the next line that passes carries the count.

/** Messages are constant texts, so a program has far fewer. */
const LINES_MAX = 10_000;

/** Limits repeated lines. The caller passes the time. */
export class LineLimit {
  readonly #burst: number;
  readonly #windowMs: number;
  readonly #refill: number;
  readonly #lines = new Map<string, { since: number; left: number; held: number }>();

  /**
   * @param burst The lines that pass after a quiet period.
   * @param refill The lines that pass in each further window.
   */
  constructor(burst: number, windowMs: number, refill: number = burst) {
    this.#burst = burst;
    this.#windowMs = windowMs;
    this.#refill = refill;
  }

  /**
   * Asks whether a line may go out.
   *
   * @param now Monotonic ms.
   * @returns -1 to hold it back; otherwise how many equal lines were held back before it.
   */
  admit(line: string, now: number): number {
    let state = this.#lines.get(line);
    if (state === undefined) {
      if (this.#lines.size >= LINES_MAX) this.#lines.clear();
      state = { since: now, left: this.#burst, held: 0 };
      this.#lines.set(line, state);
    }
    const windows = Math.floor((now - state.since) / this.#windowMs);
    if (windows > 0) {
      state.since = now;
      state.left = Math.min(this.#burst, state.left + windows * this.#refill);
    }
    if (state.left === 0) {
      state.held++;
      return -1;
    }
    state.left--;
    const held = state.held;
    state.held = 0;
    return held;
  }
}
