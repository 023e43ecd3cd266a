// How many blocks of rows a restore has on their way. Invariant: it takes what the servers have left: as soon as its writes
// take longer than a moment, others wait as long, and it does less at once, or pauses.

/** More are of no use, ms: also where others write, a block takes less. */
const GOOD_MS = 50;
const WIDTH_MAX = 8;
const PAUSE_MS_MAX = 1000;

/** See the file comment. */
export class WriteWindow {
  #width = 1;

  /** Blocks that may be on their way. */
  get width(): number {
    return Math.floor(this.#width);
  }

  /** A block was written. @param ms So long it took @returns How long to wait before the next one, ms */
  took(ms: number): number {
    const isAlone = this.width === 1;
    if (ms <= GOOD_MS) {
      this.#width = Math.min(WIDTH_MAX, this.#width + 1 / this.width);
      return 0;
    }
    this.#width = Math.max(1, this.#width / 2);
    return isAlone ? Math.min(ms, PAUSE_MS_MAX) : 0;
  }
}
