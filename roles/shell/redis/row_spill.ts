// Moves the rows of large keys to temporary files, so that the memory of a command does not depend on the size of a key.

import type { RowBuffer } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { Spool } from "../../process/spool.ts";

const HELD_BYTES_MAX = 4 * 1024 * 1024;

/** Owns one file for each buffer that has outgrown its memory. */
export class RowSpill implements Disposable {
  readonly #files = new Map<RowBuffer, Spool>();

  /** Call it after each row that is added. @throws {Error} If the file cannot be written */
  limit(rows: RowBuffer): void {
    if (rows.heldBytes < HELD_BYTES_MAX) return;
    const file = this.#files.get(rows) ?? new Spool();
    this.#files.set(rows, file);
    rows.spill((block) => {
      const [position, length] = [file.size, block.length];
      file.append(block);
      return () => file.read(position, length);
    });
  }

  /** Deletes the file of a buffer that is no longer read. */
  release(rows: RowBuffer): void {
    this.#files.get(rows)?.[Symbol.dispose]();
    this.#files.delete(rows);
  }

  [Symbol.dispose](): void {
    for (const rows of this.#files.keys()) this.release(rows);
  }
}
