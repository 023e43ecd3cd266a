// How far a learner has come with its snapshot and log, over all attempts until it has caught up.

import type { CopyReport } from "../../../src/schema/types.ts";

/** The rate is an average over at least this time. */
const RATE_WINDOW_MS = 5000;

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

  /** @param now Monotonic ms. */
  constructor(now: () => number, onRestart: (discardedBytes: number) => void) {
    this.#now = now;
    this.#onRestart = onRestart;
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
    this.#snapshotBytes += bytes;
    this.#advance(bytes);
  }

  /** A chunk of the log has arrived, and about `bytesLeft` will follow. */
  addLog(bytes: number, bytesLeft: number): void {
    this.#phase = "log";
    this.#advance(bytes);
    this.#bytesAll = this.#bytesDone + Math.round(bytesLeft);
  }

  /** The learner has caught up. */
  end(): void {
    this.#phase = this.#marks = undefined;
    this.#bytesDone = this.#snapshotBytes = 0;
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
    };
  }

  #advance(bytes: number): [Mark, Mark] {
    const mark = { at: this.#now(), bytesDone: this.#bytesDone += bytes };
    const [older, newer] = this.#marks ?? [mark, mark];
    return this.#marks = mark.at - newer.at >= RATE_WINDOW_MS ? [newer, mark] : [older, newer];
  }
}
