// Small byte arrays without an allocation each: they are cut out of slabs. A fresh Uint8Array above 64 bytes costs
// about 500 ns in Deno, with the garbage it leaves outside of the heap; a view of a slab costs 50 ns. Invariant: a
// region is handed out once and never reused; a slab is freed with its last view. For what lives about as long as
// its neighbours: a view that is kept holds the whole slab.

const SLAB_BYTES = 16 * 1024;
/** Larger arrays stand alone. */
export const SHARE_MAX = SLAB_BYTES / 8;

/** See the file comment. */
export class ByteSlab {
  /** The slab that is being cut. */
  bytes = new Uint8Array(0);
  /** The constructor creates a view of it in half the time that `subarray` takes. */
  #buffer = this.bytes.buffer;
  #used = 0;

  /** `length` bytes: zeros, or what was written there after {@link reserve}. */
  take(length: number): Uint8Array {
    if (length > SHARE_MAX) return new Uint8Array(length);
    const start = this.reserve(length);
    this.#used += length;
    return new Uint8Array(this.#buffer, start, length);
  }

  copy(bytes: Uint8Array): Uint8Array {
    const copy = this.take(bytes.length);
    copy.set(bytes);
    return copy;
  }

  /**
   * For who writes before the length is known: the next {@link take} begins at the returned place of {@link bytes}, if it
   * takes no more than `bound`, at most {@link SHARE_MAX}.
   */
  reserve(bound: number): number {
    if (this.#used + bound > this.bytes.length) {
      this.bytes = new Uint8Array(SLAB_BYTES);
      this.#buffer = this.bytes.buffer;
      this.#used = 0;
    }
    return this.#used;
  }
}

/** Allocates arrays that are dropped with their request. Use only `take` and `copy`, which behave like `new Uint8Array`. */
export const slab: ByteSlab = new ByteSlab();
