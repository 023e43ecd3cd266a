// A growing byte buffer for what leaves on a socket: written at its end, handed over as a whole, and used again.
// Invariant: bytes below `end` are whole messages whenever a writer returns.

import { BLOCK_BYTES, blocks, grown } from "./block_pool.ts";
import { EMPTY } from "./bytes.ts";

/** See the file comment. */
export class OutBuffer {
  /** Room for what is written; another array after each {@link reserve}. */
  bytes: Uint8Array = EMPTY;
  /** Bytes collected since the last {@link take}. */
  end = 0;
  #spare: Uint8Array | undefined;
  /** The whole of what was handed over last: another view of it costs 100 ns. */
  #taken: Uint8Array = EMPTY;
  readonly #startBytes: number;

  /** @param startBytes First size of the buffer; it doubles as needed. */
  constructor(startBytes = 4096) {
    this.#startBytes = startBytes;
  }

  /** Makes room for `count` bytes behind the end. */
  reserve(count: number): void {
    const need = this.end + count;
    if (need <= this.bytes.length) return;
    const size = Math.max(need, this.bytes.length * 2, this.#startBytes);
    this.bytes = grown(this.bytes, this.end, size);
  }

  /** Hands over everything collected. Give it back with {@link recycle} when it is not read any more. */
  take(): Uint8Array {
    const taken = this.bytes.subarray(0, this.end);
    this.#taken = this.bytes;
    this.bytes = this.#spare ?? EMPTY;
    this.#spare = undefined;
    this.end = 0;
    return taken;
  }

  /** Frees the buffers that are kept for reuse, if nothing is collected. */
  trim(): void {
    if (this.end > 0) return;
    this.bytes = this.#taken = EMPTY;
    this.#spare = undefined;
  }

  /** Returns the buffer behind a {@link take}. */
  recycle(taken: Uint8Array): void {
    const isLast = this.#taken.buffer === taken.buffer;
    const buffer = isLast ? this.#taken : new Uint8Array(taken.buffer as ArrayBuffer);
    if (isLast) this.#taken = EMPTY;
    if (buffer.length > BLOCK_BYTES) blocks.give(buffer);
    else this.#spare = buffer;
  }
}
