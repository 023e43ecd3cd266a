// Limits the bytes in flight to what completed in the last interval (Little's law). Work that is in flight cannot be
// taken back, so a fixed window that is right for a fast cluster becomes seconds of work on a starved one: requests and
// members then miss their timeouts, and other tables wait behind the same connections. With this limit the excess stays
// in a queue, where it can still be refused. The window grows as long as a round trip is shorter than the interval.

/** See the file comment. */
export class WriteWindow {
  readonly #intervalMs: number;
  readonly #bytesMin: number;
  #interval = 0;
  #currentBytes = 0;
  #previousBytes = 0;

  /** @param bytesMin The window after an idle period. */
  constructor(intervalMs: number, bytesMin: number) {
    this.#intervalMs = intervalMs;
    this.#bytesMin = bytesMin;
  }

  /** @param now Monotonic ms. */
  completed(bytes: number, now: number): void {
    this.#advance(now);
    this.#currentBytes += bytes;
  }

  /** @param now Monotonic ms. */
  bytes(now: number): number {
    this.#advance(now);
    return Math.max(this.#bytesMin, this.#currentBytes, this.#previousBytes);
  }

  #advance(now: number): void {
    const interval = Math.floor(now / this.#intervalMs);
    if (interval <= this.#interval) return;
    this.#previousBytes = interval === this.#interval + 1 ? this.#currentBytes : 0;
    this.#currentBytes = 0;
    this.#interval = interval;
  }
}
