// Byte strings one after the other in one array, which is used again. What the published addon returns is an array of its
// own per key and value, each with memory that V8 does not see: thousands that live as long as a chunk waits for its
// learner outlive young collections, and a server grew by up to 60 MB while another one learned from it.

import { BLOCK_BYTES, grown } from "../../src/base/block_pool.ts";
import { crc32 } from "../../src/base/crc.ts";

/** See the file comment. */
export class BytePack {
  #bytes: Uint8Array = new Uint8Array(BLOCK_BYTES);
  #used = 0;
  /** Where each string ends. */
  readonly #ends: number[] = [];

  /** Copies a string. */
  add(part: Uint8Array): void {
    const end = this.#used + part.length;
    if (end > this.#bytes.length) {
      this.#bytes = grown(this.#bytes, this.#used, Math.max(end, 2 * this.#bytes.length));
    }
    this.#bytes.set(part, this.#used);
    this.#used = end;
    this.#ends.push(end);
  }

  /** CRC-32 over all of them. */
  get checksum(): number {
    return crc32(this.#bytes.subarray(0, this.#used));
  }

  /** Views of all of them, which hold until the next {@link clear}. */
  list(): Uint8Array[] {
    const bytes = this.#bytes;
    let from = 0;
    return this.#ends.map((end) => {
      const part = bytes.subarray(from, end);
      from = end;
      return part;
    });
  }

  /** Forgets them. */
  clear(): void {
    this.#used = 0;
    this.#ends.length = 0;
  }
}
