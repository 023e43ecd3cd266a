// Moments of a LevelDB, with no native snapshot that is older than its newest write. While there is one LevelDB 1.20
// keeps overwritten versions of rows, may cut between two versions of one row into tables of the same level, and then
// compact the newer one alone out of the way: reads find the older one again, and a deleted row stays for ever (its
// issue 320). So iterators get a snapshot only to be made: they hold the tables and the moment themselves then, though
// the addon would keep it for as long as they are open. Reads by key of one moment hold writes up instead. Invariant: no
// snapshot is held when a write begins, nor after one that was under way when it was taken.

/** What is used of a database. */
interface Snapshots<S> {
  snapshot(): S;
  detachResource(snapshot: S): void;
}

/** See the file comment. */
export class LevelMoment<S> {
  readonly #db: Snapshots<S>;
  /** Iterators between two writes share it: its objects cost as much as a short range. */
  #snapshot: S | undefined;
  #isWriting = false;
  #holds = 0;
  /** Lets the next write go. */
  #resume: (() => void) | undefined;

  constructor(db: Snapshots<S>) {
    this.#db = db;
  }

  /** Makes an iterator of the rows as they are now. */
  read<T>(make: (snapshot: S) => T): T {
    this.#snapshot ??= this.#db.snapshot();
    try {
      return make(this.#snapshot);
    } finally {
      if (this.#isWriting) this.#letGo();
    }
  }

  /** Runs a write, one at a time, as soon as writes are not held up. */
  async write(run: () => Promise<void>): Promise<void> {
    while (this.#holds > 0) {
      await new Promise<void>((resume) => this.#resume = resume);
    }
    this.#letGo();
    this.#isWriting = true;
    try {
      await run();
    } finally {
      this.#isWriting = false;
    }
  }

  /** No write begins until the function that this returns is called. */
  hold(): () => void {
    let isHeld = true;
    this.#holds++;
    return () => {
      if (isHeld && --this.#holds === 0) this.#resume?.();
      isHeld = false;
    };
  }

  /** Only the native snapshot: the object around it stays as it is for the iterators that refer to it. */
  #letGo(): void {
    if (this.#snapshot === undefined) return;
    (this.#snapshot as { _close(): void })._close();
    this.#db.detachResource(this.#snapshot);
    this.#snapshot = undefined;
  }
}
