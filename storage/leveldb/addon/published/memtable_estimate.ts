// Estimates the memtables of the published addon for the memory budget. The result is an upper bound, because LevelDB does not
// report when it flushes a full memtable by itself.

import type { EngineLease } from "../../../engine/engine_memory.ts";

/** What a row takes in a memtable besides its key and value: a skip list node, lengths, a sequence number and a checksum. */
const ROW_BYTES = 40;

/** Reports the estimate of one database to its lease, if it has one. */
export class MemtableEstimate {
  readonly #lease: EngineLease | undefined;
  #bytes = 0;
  #activeBytes = 0;
  #flushingBytes = 0;

  constructor(lease: EngineLease | undefined) {
    this.#lease = lease;
  }

  wrote(rows: number, rowBytes: number): void {
    const fullBytes = this.#lease?.writeBufferBytes ?? 0;
    const bytes = rowBytes + rows * ROW_BYTES;
    if (this.#activeBytes > fullBytes) this.#rotate();
    this.#activeBytes += bytes;
    // LevelDB holds at most the active memtable and the one that is being flushed.
    this.#resize(Math.min(this.#bytes + bytes, Math.max(2 * fullBytes, bytes)));
  }

  /** After a failed flush the bytes are written off too, because the database refuses writes until it is reopened. */
  async flushing(flush: () => Promise<void>): Promise<void> {
    const bytes = Math.max(0, this.#bytes - this.#flushingBytes);
    this.#rotate();
    this.#flushingBytes += bytes;
    try {
      await flush();
    } finally {
      this.#flushingBytes -= bytes;
      this.#resize(Math.max(0, this.#bytes - bytes));
    }
  }

  #rotate(): void {
    this.#lease?.rotate(this.#activeBytes);
    this.#activeBytes = 0;
  }

  #resize(bytes: number): void {
    this.#bytes = bytes;
    this.#lease?.resize(bytes, this.#flushingBytes);
  }
}
