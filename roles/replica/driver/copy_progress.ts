// How far a learner has come with its snapshot, over all attempts until it has caught up.

/** See the file comment. */
export class CopyProgress {
  readonly #onRestart: (discardedBytes: number) => void;
  #bytesDone = 0;

  constructor(onRestart: (discardedBytes: number) => void) {
    this.#onRestart = onRestart;
  }

  /** The primary has opened a snapshot. */
  begin(): void {
    if (this.#bytesDone > 0) this.#onRestart(this.#bytesDone);
    this.#bytesDone = 0;
  }

  add(bytes: number): void {
    this.#bytesDone += bytes;
  }

  /** The learner has caught up. */
  end(): void {
    this.#bytesDone = 0;
  }
}
