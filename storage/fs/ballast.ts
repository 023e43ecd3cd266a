// A file that holds disk space for the work that frees space. Another program can fill a disk to the last byte, and then
// not even a delete could be logged. Its content means nothing, and every operation is best effort: a disk that cannot
// be written has other watchers. docs/internals/storage.md, "Full disks".

import { randomBytes } from "node:crypto";
import { appendFileSync, rmSync, statSync, truncateSync } from "node:fs";

/** One step takes a few milliseconds. */
const STEP_BYTES = 2 * 1024 * 1024;
/** Deno's `appendFileSync` ignores the umask, so its default would let every user write to the file. */
const OWN_FILE = { mode: 0o600 };

/** The ballast of one disk. Several threads may shrink it, but only one grows it. */
export interface Ballast {
  readonly bytes: number;
  /** Makes it one step larger, but no larger than `bytes`. */
  growTowards(bytes: number): void;
  shrinkTo(bytes: number): void;
}

/** The file `ballast` in a data directory. */
export class BallastFile implements Ballast {
  readonly #path: string;

  constructor(dir: string) {
    this.#path = `${dir}/ballast`;
  }

  get bytes(): number {
    try {
      return statSync(this.#path).size;
    } catch {
      return 0;
    }
  }

  growTowards(bytes: number): void {
    const missing = Math.min(STEP_BYTES, Math.floor(bytes) - this.bytes);
    try {
      // A file system that compresses would store zeros in no space.
      if (missing > 0) appendFileSync(this.#path, randomBytes(missing), OWN_FILE);
    } catch {
      // The next step tries again.
    }
  }

  shrinkTo(bytes: number): void {
    if (this.bytes <= bytes) return;
    try {
      if (bytes === 0) rmSync(this.#path);
      else truncateSync(this.#path, Math.floor(bytes));
    } catch {
      // Another thread has removed it, or the disk has failed.
    }
  }
}
