// LevelDB compacts a table into which 100 to 250 reads have looked in vain, with about ten tables below it. In memory that makes
// lookups quicker and removes deleted rows that ranges pass. Beyond memory a filter answers such a look, and random gets after
// a few writes would have the whole database rewritten again and again, on the disk that they wait for. So seek compactions
// pause while a thread fetches cold rows. docs/internals/storage_layout.md, "Reads beyond memory".

/** Seek compactions go on after so long without a fetch, ms. */
const CALM_MS = 60_000;

/** Tells LevelDB whether reads count towards compactions. */
export type SeekSwitch = (isOn: boolean) => void;

/** See the file comment. One for each thread. */
export class SeekCompactions {
  readonly #count: SeekSwitch | undefined;
  #hasFetched = false;
  /** The end of the pause, monotonic ms. */
  #pausedUntil: number | undefined;

  constructor(count: SeekSwitch | undefined) {
    this.#count = count;
  }

  /** The thread fetches cold rows. */
  pause(): void {
    this.#hasFetched = true;
    this.#count?.(false);
  }

  /** @param now Monotonic ms. */
  tick(now: number): void {
    if (this.#hasFetched) this.#pausedUntil = now + CALM_MS;
    this.#hasFetched = false;
    if (this.#pausedUntil === undefined || now < this.#pausedUntil) return;
    this.#pausedUntil = undefined;
    this.#count?.(true);
  }
}
