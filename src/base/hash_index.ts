// A chained hash index over the positions of a list that grows and shrinks only at its end. It stores numbers instead of objects,
// so that the garbage collector has nothing to move, and it leaves the comparison of keys to its caller.

/** Maps a 32-bit hash to the positions that were added with it, newest first. -1 stands for no position. */
export class HashIndex {
  readonly #hashes: number[] = [];
  /** For each position, the previous one in its bucket. */
  readonly #previous: number[] = [];
  /** The newest position in each bucket. The length is a power of two. */
  #buckets = new Int32Array(16).fill(-1);

  get length(): number {
    return this.#hashes.length;
  }

  /** Adds the next position. */
  push(hash: number): void {
    this.#link(this.#hashes.push(hash) - 1);
    if (this.length <= this.#buckets.length) return;
    this.#buckets = new Int32Array(4 * this.#buckets.length).fill(-1);
    for (let position = 0; position < this.length; position++) this.#link(position);
  }

  /** Removes the positions from `length` on. */
  truncate(length: number): void {
    while (this.length > length) {
      this.#buckets[this.#bucketOf(this.#hashes.pop()!)] = this.#previous.pop()!;
    }
  }

  hashAt(position: number): number {
    return this.#hashes[position]!;
  }

  /** The newest position with a hash. @param before An earlier result for this hash, to continue the search from. */
  find(hash: number, before?: number): number {
    let at = before === undefined ? this.#buckets[this.#bucketOf(hash)]! : this.#previous[before]!;
    while (at >= 0 && this.#hashes[at] !== hash) at = this.#previous[at]!;
    return at;
  }

  #link(position: number): void {
    const bucket = this.#bucketOf(this.#hashes[position]!);
    this.#previous[position] = this.#buckets[bucket]!;
    this.#buckets[bucket] = position;
  }

  #bucketOf(hash: number): number {
    return hash & (this.#buckets.length - 1);
  }
}
