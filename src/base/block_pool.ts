// Blocks of memory that are used again and again: what comes and goes with every batch would otherwise be allocated,
// zeroed and collected each time, and what is dropped and not collected yet makes the process grow. Invariant: the
// code that gives a block back does not touch it any more.

/** Size of the blocks that small demands share. */
export const BLOCK_BYTES = 64 * 1024;
/** Free ones kept: 4 MiB, what the rows of one database may take while they wait. */
const FREE_MAX = 64;
/** Larger ones have a power of two; above this they have the requested size, and are not reused. */
const LARGE_BYTES_MAX = 2 * 1024 * 1024;
/** Free larger ones kept, all together. */
const LARGE_KEPT_BYTES = 4 * 1024 * 1024;

/** See the file comment. */
export class BlockPool {
  readonly #free: Uint8Array[] = [];
  /** By size. */
  readonly #large = new Map<number, Uint8Array[]>();
  #largeBytes = 0;
  /** Large ones that are in use: nothing else is taken back. */
  readonly #lent = new WeakSet<ArrayBufferLike>();

  /** A block of at least `bytes`; what it holds is anything. */
  take(bytes: number): Uint8Array {
    if (bytes <= BLOCK_BYTES) return this.#free.pop() ?? new Uint8Array(BLOCK_BYTES);
    const size = bytes > LARGE_BYTES_MAX ? bytes : 2 ** Math.ceil(Math.log2(bytes));
    const kept = this.#large.get(size)?.pop();
    if (kept !== undefined) this.#largeBytes -= size;
    const block = kept ?? new Uint8Array(size);
    this.#lent.add(block.buffer);
    return block;
  }

  /**
   * Takes a block back, or a view of it all. An array above {@link BLOCK_BYTES} that is none, or only a part of one, is
   * left to the garbage collector; whatever has that size exactly must be the caller's own.
   */
  give(block: Uint8Array): void {
    const size = block.length;
    if (size === BLOCK_BYTES) {
      if (this.#free.length < FREE_MAX) this.#free.push(block);
      return;
    }
    // Also if it is not kept: a second return of the same block changes nothing.
    if (!this.#lent.delete(block.buffer) || size !== block.buffer.byteLength) return;
    if (size > LARGE_BYTES_MAX || this.#largeBytes + size > LARGE_KEPT_BYTES) return;
    this.#largeBytes += size;
    const kept = this.#large.get(size);
    if (kept === undefined) this.#large.set(size, [block]);
    else kept.push(block);
  }
}

/** The blocks of this thread. */
export const blocks = new BlockPool();

/**
 * A larger array in place of one that is full, with its first `used` bytes; above {@link BLOCK_BYTES} a block. Give it
 * back, or let it be collected.
 */
export function grown(full: Uint8Array, used: number, bytes: number): Uint8Array {
  const larger = bytes > BLOCK_BYTES ? blocks.take(bytes) : new Uint8Array(bytes);
  larger.set(full.subarray(0, used));
  if (full.length > BLOCK_BYTES) blocks.give(full);
  return larger;
}
