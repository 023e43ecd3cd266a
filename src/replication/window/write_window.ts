// Limits the bytes that a primary has in replication to what its group committed in the last interval. A mutation cannot
// be dropped once it has a decree, so a fixed window that is right for a fast cluster becomes seconds of work on a
// starved one: members then miss their timeouts, and other tables wait behind the same connections. With this limit the
// excess stays in the queue, where it can still be refused.

/** A window holds about this much time of work. It grows as long as a round trip is shorter. */
const INTERVAL_MS = 250;
/** The window of a partition that has been idle. */
const BYTES_MIN = 256 * 1024;

/** See the file comment. */
export class WriteWindow {
  #interval = 0;
  #currentBytes = 0;
  #previousBytes = 0;

  /** @param now Monotonic ms. */
  committed(bytes: number, now: number): void {
    this.#advance(now);
    this.#currentBytes += bytes;
  }

  /** @param now Monotonic ms. */
  bytes(now: number): number {
    this.#advance(now);
    return Math.max(BYTES_MIN, this.#currentBytes, this.#previousBytes);
  }

  #advance(now: number): void {
    const interval = Math.floor(now / INTERVAL_MS);
    if (interval === this.#interval) return;
    this.#previousBytes = interval === this.#interval + 1 ? this.#currentBytes : 0;
    this.#currentBytes = 0;
    this.#interval = interval;
  }
}
