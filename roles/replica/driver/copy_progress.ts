// How far a learner has come with its snapshot and log, over all attempts until it has caught up.

import type { CopyReport } from "../../../src/schema/types.ts";

/** The rate is an average over at least this time. */
const RATE_WINDOW_MS = 5000;
/** A copy is stalled after this many failed attempts in a row that got no further than an earlier one. */
const FAILURES_MAX = 5;
/** It is also stalled if an attempt receives nothing for this long, which exceeds the timeout of any request. */
const SILENCE_MS = 120_000;

interface Mark {
  readonly at: number;
  readonly bytesDone: number;
}

/** Tracks the progress of a learner's copy. */
export class CopyProgress {
  readonly #now: () => number;
  readonly #onRestart: (discardedBytes: number) => void;
  #phase: CopyReport["phase"] | undefined;
  #bytesDone = 0;
  #bytesAll = 0;
  #snapshotBytes = 0;
  #marks: [older: Mark, newer: Mark] | undefined;
  #signature = 0;
  #failures = 0;
  /** The fewest bytes that a failed attempt has left to do. */
  #leastLeft = Infinity;
  /** When the running attempt last advanced or waited for its turn; Infinity between attempts. */
  #activeAt = Infinity;

  /** @param now Monotonic ms. */
  constructor(now: () => number, onRestart: (discardedBytes: number) => void) {
    this.#now = now;
    this.#onRestart = onRestart;
  }

  /** An attempt begins. With another signature, it belongs to a new copy. */
  attempt(signature: number, phase: "snapshot" | "log"): void {
    if (signature !== this.#signature) [this.#failures, this.#leastLeft] = [0, Infinity];
    this.#signature = signature;
    this.#phase = phase;
    this.keepAlive();
  }

  /** The attempt has received everything. */
  succeed(): void {
    this.#failures = 0;
    this.#leastLeft = this.#activeAt = Infinity;
  }

  /** The attempt has failed. */
  fail(): void {
    const left = this.#bytesAll - this.#bytesDone;
    this.#failures = left < this.#leastLeft ? 1 : this.#failures + 1;
    this.#leastLeft = Math.min(this.#leastLeft, left);
    this.#activeAt = Infinity;
  }

  /** The attempt is no longer wanted. */
  cancel(): void {
    if (this.isStalled) this.#failures = FAILURES_MAX;
    this.#activeAt = Infinity;
  }

  /** The attempt is waiting for another copy. */
  queue(): void {
    this.#phase = "queued";
    this.keepAlive();
  }

  /** The attempt is not stuck, although it may be waiting for a rate limit. */
  keepAlive(): void {
    this.#activeAt = this.#now();
  }

  get isStalled(): boolean {
    return this.#failures >= FAILURES_MAX || this.#now() - this.#activeAt > SILENCE_MS;
  }

  /**
   * The primary has opened a snapshot.
   *
   * @param bytesAll 0 if its size is unknown.
   * @param bytesKept What an earlier attempt has received of it.
   */
  begin(bytesAll: number, bytesKept: number): void {
    if (this.#snapshotBytes > 0 && bytesKept === 0) this.#onRestart(this.#snapshotBytes);
    this.#phase = "snapshot";
    this.#bytesAll = bytesAll;
    this.#bytesDone = this.#snapshotBytes = bytesKept;
    this.#marks = undefined;
    this.#advance(0);
  }

  /** A chunk of the snapshot has arrived. */
  add(bytes: number): void {
    this.#phase = "snapshot";
    this.keepAlive();
    this.#snapshotBytes += bytes;
    this.#advance(bytes);
  }

  /** A chunk of the log has arrived, and about `bytesLeft` will follow. */
  addLog(bytes: number, bytesLeft: number): void {
    this.#phase = "log";
    this.keepAlive();
    this.#advance(bytes);
    this.#bytesAll = this.#bytesDone + Math.round(bytesLeft);
  }

  /** The learner has caught up. */
  end(): void {
    this.#phase = this.#marks = undefined;
    this.#bytesDone = this.#bytesAll = this.#snapshotBytes = 0;
    this.succeed();
  }

  /** `undefined` if no transfer has begun. */
  get report(): CopyReport | undefined {
    if (this.#phase === undefined) return undefined;
    const [{ at, bytesDone }] = this.#advance(0);
    const bytesPerSecond = Math.round(
      (this.#bytesDone - bytesDone) * 1000 / Math.max(1, this.#now() - at),
    );
    return {
      phase: this.#phase,
      bytesDone: this.#bytesDone,
      bytesAll: this.#bytesAll,
      bytesPerSecond,
      isStalled: this.isStalled || undefined,
    };
  }

  #advance(bytes: number): [Mark, Mark] {
    const mark = { at: this.#now(), bytesDone: this.#bytesDone += bytes };
    const [older, newer] = this.#marks ?? [mark, mark];
    return this.#marks = mark.at - newer.at >= RATE_WINDOW_MS ? [newer, mark] : [older, newer];
  }
}
