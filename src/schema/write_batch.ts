// An indexed list of puts and deletes, held as bytes in the encoding of a mutation body. It is the form of a write from its
// evaluation until LevelDB has it. docs/ARCHITECTURE.md, "Write batches and read views".

import { assert } from "../base/assert.ts";
import { BLOCK_BYTES, blocks } from "../base/block_pool.ts";
import { type ByteSlab, SHARE_MAX, slab } from "../base/byte_slab.ts";
import { EMPTY, hashBytes, successor } from "../base/bytes.ts";
import { HashIndex } from "../base/hash_index.ts";
import { putVarint, varintSize } from "../base/varint.ts";
import { type BodyOp, OpCursor } from "./body_ops.ts";
import { hashOfGroup, isWithinHashKey } from "./key_format.ts";

/** Visits the newest change of each row in key order. It is a snapshot: operations that are added later do not appear. */
export interface ChangeCursor {
  /** `undefined` at the end. */
  readonly key: Uint8Array | undefined;
  /** `undefined` if the row is deleted. */
  readonly value: Uint8Array | undefined;
  /** An upper bound of the changes that are left, including the current one. */
  readonly remaining: number;
  next(): void;
  /** Moves to the first change that does not precede a key in the direction of the cursor. */
  seek(key: Uint8Array): void;
}

/** The positions of the newest operations on some keys, in key order, as of the first `count` operations of a batch. */
interface KeyOrder {
  positions: number[];
  count: number;
}

/** Blocks start small, because a server has a nearly empty batch for each of hundreds of partitions. */
const POOLED_BYTES_MIN = BLOCK_BYTES / 4;
/** Up to this many new operations are inserted into an order one by one. More are sorted together with it. */
const INSERTS_MAX = 256;
/** A batch with at most this many operations is searched without an index. */
const SCAN_MAX = 8;

/**
 * Operations have positions, counted from 0 in the order of their addition, and the newest one on a key decides. Indexes are built
 * by the reads that need them, so a batch that is only written has none.
 *
 * The batch owns its bytes until `release`. Results of `at`, `newest` and iteration are borrowed, and valid until then. Results of
 * `get` and cursors stay valid afterwards: small values are copied, and otherwise the blocks are not returned to the pool.
 */
export class WriteBatch {
  /** By position, the values that the rows had before the mutation, if the table logs them. */
  readonly oldValues: (Uint8Array | undefined)[] = [];
  /** By position, the array that holds an operation, and its offset there. */
  readonly #arrays: Uint8Array[] = [];
  readonly #offsets: number[] = [];
  readonly #cursor = new OpCursor(EMPTY, 0);
  readonly seed: number;
  readonly #buffer: Uint8Array;
  readonly #headroom: number;
  #byKey: HashIndex | undefined;
  #byHashKey: HashIndex | undefined;
  /** By the hash of a hash key, or `undefined` for all keys. A read of one hash key thus never sorts a large write to another. */
  #orders: Map<number | undefined, KeyOrder> | undefined;
  #bytes = 0;
  /** The memory that it holds, including unused and shared parts. */
  allocatedBytes: number;
  /** The block that is being filled. */
  #block: Uint8Array;
  #blockUsed: number;
  /** The blocks that `release` returns to the pool. Those that a reader may still refer to are left to the garbage collector. */
  #reusable: Uint8Array[] | undefined;
  #isReleased = false;
  /** A cursor may call `at` after `release`. */
  #hasCursors = false;

  /**
   * @param seed Of the key hashes. If it is secret, clients cannot choose keys that collide.
   * @param buffer Takes the operations from offset `headroom` on, as long as they fit. See {@link withHeader}.
   */
  constructor(seed = 0, buffer: Uint8Array = EMPTY, headroom = 0) {
    this.seed = seed;
    this.#block = this.#buffer = buffer;
    this.#blockUsed = this.#headroom = headroom;
    this.allocatedBytes = buffer.length;
  }

  /** Copies decoded operations. One without a value is a delete. */
  static from(ops: Iterable<BodyOp>): WriteBatch {
    const batch = new WriteBatch();
    for (const { key, value } of ops) batch.#encode(key, value);
    return batch;
  }

  /** The number of operations, which also serves as a savepoint for {@link rollBack}. */
  get count(): number {
    return this.#offsets.length;
  }

  /** The encoded size of the operations. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Copies its arguments. @param header Is stored in front of `value`, which saves the caller a copy. */
  put(key: Uint8Array, value: Uint8Array, header?: Uint8Array): void {
    this.#encode(key, value, header);
  }

  delete(key: Uint8Array): void {
    this.#encode(key, undefined);
  }

  /** A put or delete that takes the position of the newest operation on its key, if any. A rollback does not restore that one. */
  overwrite(key: Uint8Array, value: Uint8Array | undefined): void {
    const position = this.#find(key);
    this.#encode(key, value);
    if (position < 0) return;
    this.#bytes -= this.#sizeAt(position);
    this.#arrays[position] = this.#arrays.pop()!;
    this.#offsets[position] = this.#offsets.pop()!;
  }

  /** Undoes the operations that were added since {@link count} had this value. */
  rollBack(savepoint: number): void {
    if (savepoint === this.count) return;
    assert(savepoint < this.count, "A write batch is rolled back to a savepoint that it has lost");
    for (let i = savepoint; i < this.count; i++) this.#bytes -= this.#sizeAt(i);
    this.#arrays.length = this.#offsets.length = savepoint;
    this.oldValues.splice(savepoint);
    this.#byKey?.truncate(savepoint);
    this.#byHashKey?.truncate(savepoint);
    this.#orders?.forEach(({ count }, hash, orders) => count > savepoint && orders.delete(hash));
    // Otherwise repeated attempts would accumulate blocks.
    this.#reusable = undefined;
  }

  /** Adds encoded operations without copying them, so they must never change. @returns False if they are corrupt. */
  addEncoded(ops: OpCursor): boolean {
    this.#assertOwned();
    for (let start = ops.at; ops.next(); start = ops.at) {
      this.#push(ops.bytes, start, ops.at - start);
    }
    return ops.isComplete;
  }

  /** Adds the operations of another batch. Large runs are shared; small ones are copied, so that they retain no network buffer. */
  append(other: WriteBatch): void {
    other.forEachRun((run) => {
      if (run.length > BLOCK_BYTES) other.#reusable = undefined;
      const base = run.length > BLOCK_BYTES ? 0 : this.#allocate(run.length);
      const array = run.length > BLOCK_BYTES ? run : this.#block;
      if (array === run) this.allocatedBytes += run.length;
      else array.set(run, base);
      const op = new OpCursor(run, 0);
      for (let start = 0; op.next(); start = op.at) this.#push(array, base + start, op.at - start);
    });
  }

  /**
   * The encoded operations, after `headerBytes` for the caller to fill. This is the memory that they were written to, unless they
   * have outgrown it, have gaps, or would leave most of it unused. In those cases they are copied once.
   */
  withHeader(headerBytes: number, source: ByteSlab = slab): Uint8Array {
    this.#assertOwned();
    const [buffer, start, end] = [this.#buffer, this.#headroom, this.#blockUsed];
    const isContiguous = this.#block === buffer && end - start === this.#bytes &&
      this.#arrays.every((array) => array === buffer);
    if (isContiguous && headerBytes <= start && buffer.length <= Math.max(SHARE_MAX, 2 * end)) {
      return buffer.subarray(start - headerBytes, end);
    }
    const bytes = source.take(headerBytes + this.#bytes);
    let at = headerBytes;
    this.forEachRun((run) => {
      bytes.set(run, at);
      at += run.length;
    });
    return bytes;
  }

  /** Returns its memory to the pool. Afterwards only its sizes and its open cursors may be used. */
  release(): void {
    this.#assertOwned();
    this.#isReleased = true;
    this.#reusable?.splice(0).forEach((block) => blocks.give(block));
  }

  /** Decodes an operation without allocating. The next call of any method moves the returned cursor. */
  at(position: number): OpCursor {
    if (!this.#hasCursors) this.#assertOwned();
    return this.#cursor.seek(this.#arrays[position]!, this.#offsets[position]!);
  }

  /** Whether the batch puts or deletes a key. */
  has(key: Uint8Array): boolean {
    return this.#find(key) >= 0;
  }

  /** The newest value of a key: `null` if the batch deletes it, and `undefined` if the batch does not change it. */
  get(key: Uint8Array): Uint8Array | null | undefined {
    const position = this.#find(key);
    if (position < 0) return undefined;
    const value = this.at(position).value();
    if (value === undefined) return null;
    if (value.length <= SHARE_MAX) return slab.copy(value);
    this.#reusable = undefined;
    return value;
  }

  /** A cursor over the keys from `from` up to but excluding `to`. */
  cursor(from: Uint8Array, to: Uint8Array | undefined, reverse = false): ChangeCursor {
    if (this.count === 0) return NO_CHANGES;
    const all = this.#ordered(to && isWithinHashKey(from, to) ? hashOfGroup(from) : undefined);
    const positions = all.slice(rankOf(this, all, from), to && rankOf(this, all, to));
    return this.#open(positions, reverse);
  }

  /** An ascending cursor over some operations. It takes ownership of their positions. */
  cursorOver(positions: number[]): ChangeCursor {
    return this.#open(this.#sort(positions));
  }

  /** The positions from `first` on whose hash keys have this `hashOfGroup`, ascending. */
  positionsOf(hash: number, first = 0): number[] {
    const index = this.#byHashKey ??= new HashIndex();
    while (index.length < this.count) {
      const op = this.at(index.length);
      index.push(hashOfGroup(op.bytes, op.keyAt, op.keyLength));
    }
    const positions: number[] = [];
    for (let i = index.find(hash); i >= first; i = index.find(hash, i)) positions.push(i);
    return positions.reverse();
  }

  /** The newest operation on each key, from position `first` on. The result borrows the bytes of this batch. */
  newest(first = 0): WriteBatch {
    this.#assertOwned();
    const index = this.#keyIndex();
    const newest = new WriteBatch(this.seed);
    for (let i = first; i < this.count; i++) {
      if (index.find(index.hashAt(i)) === i || this.#find(this.at(i).key()) === i) {
        newest.#push(this.#arrays[i]!, this.#offsets[i]!, this.#sizeAt(i));
      }
    }
    return newest;
  }

  *[Symbol.iterator](): Iterator<BodyOp> {
    for (let i = 0; i < this.count; i++) {
      const op = this.at(i);
      yield { key: op.key(), value: op.value() };
    }
  }

  /** After `release`, another batch may have overwritten the bytes. */
  #assertOwned(): void {
    assert(!this.#isReleased, "A write batch is used after its release");
  }

  #encode(key: Uint8Array, value: Uint8Array | undefined, header: Uint8Array = EMPTY): void {
    const tag = 2 * key.length + (value === undefined ? 0 : 1);
    const length = header.length + (value?.length ?? 0);
    const size = varintSize(tag) + key.length +
      (value === undefined ? 0 : varintSize(length) + length);
    const start = this.#allocate(size);
    const array = this.#block;
    this.#push(array, start, size);
    const keyAt = putVarint(array, start, tag);
    array.set(key, keyAt);
    if (value === undefined) return;
    const valueAt = putVarint(array, keyAt + key.length, length);
    for (let i = 0; i < header.length; i++) array[valueAt + i] = header[i]!;
    array.set(value, valueAt + header.length);
  }

  /** @returns The offset of `size` free bytes in `#block`, which it may replace. */
  #allocate(size: number): number {
    this.#assertOwned();
    if (this.#blockUsed + size > this.#block.length) {
      const wanted = Math.max(size, 4 * this.allocatedBytes);
      if (wanted < POOLED_BYTES_MIN) this.#block = new Uint8Array(wanted);
      else (this.#reusable ??= []).push(this.#block = blocks.take(size));
      this.allocatedBytes += this.#block.length;
      this.#blockUsed = 0;
    }
    return (this.#blockUsed += size) - size;
  }

  #push(array: Uint8Array, offset: number, size: number): void {
    this.#arrays.push(array);
    this.#offsets.push(offset);
    this.#bytes += size;
  }

  #sizeAt(position: number): number {
    return this.at(position).at - this.#offsets[position]!;
  }

  /** Visits the encoding in order, as runs of operations that are adjacent in memory. */
  forEachRun(visit: (run: Uint8Array) => void): void {
    this.#assertOwned();
    for (let i = 0; i < this.count;) {
      const array = this.#arrays[i]!;
      const start = this.#offsets[i]!;
      let end = start;
      while (i < this.count && this.#arrays[i] === array && this.#offsets[i] === end) {
        end = this.at(i++).at;
      }
      visit(array.subarray(start, end));
    }
  }

  /** The position of the newest operation on a key, or -1. */
  #find(key: Uint8Array): number {
    this.#assertOwned();
    if (this.count <= SCAN_MAX) {
      let i = this.count - 1;
      while (i >= 0 && !this.at(i).hasKey(key)) i--;
      return i;
    }
    const index = this.#keyIndex();
    const hash = hashBytes(key, 0, key.length, this.seed);
    let i = index.find(hash);
    while (i >= 0 && !this.at(i).hasKey(key)) i = index.find(hash, i);
    return i;
  }

  #open(positions: readonly number[], reverse = false): ChangeCursor {
    if (positions.length === 0) return NO_CHANGES;
    this.#assertOwned();
    this.#hasCursors = true;
    this.#reusable = undefined;
    return new BatchCursor(this, positions, reverse);
  }

  /** Brings an entry of `#orders` up to date. */
  #ordered(hash: number | undefined): readonly number[] {
    const order = this.#orders?.get(hash) ?? { positions: [], count: 0 };
    const { positions, count } = order;
    const added = hash === undefined
      ? Array.from({ length: this.count - count }, (_, i) => count + i)
      : this.positionsOf(hash, count);
    if (added.length === 0) return positions;
    (this.#orders ??= new Map()).set(hash, order);
    order.count = added.at(-1)! + 1;
    if (added.length > Math.min(positions.length, INSERTS_MAX)) {
      return order.positions = this.#sort(positions.concat(added));
    }
    for (const position of added) {
      const key = this.at(position).key();
      const rank = rankOf(this, positions, key);
      if (rank < positions.length && this.at(positions[rank]!).hasKey(key)) {
        positions[rank] = position;
      } else positions.splice(rank, 0, position);
    }
    return positions;
  }

  /** Sorts positions by key, and returns the newest one of each key. */
  #sort(positions: number[]): number[] {
    if (positions.length < 2) return positions;
    const other = new OpCursor(EMPTY, 0);
    const compare = (a: number, b: number): number => {
      other.seek(this.#arrays[b]!, this.#offsets[b]!);
      return this.at(a).compareKey(other.bytes, other.keyAt, other.keyLength);
    };
    return positions.sort((a, b) => compare(a, b) || b - a)
      .filter((position, i) => i === 0 || compare(position, positions[i - 1]!) !== 0);
  }

  #keyIndex(): HashIndex {
    const index = this.#byKey ??= new HashIndex();
    while (index.length < this.count) {
      const op = this.at(index.length);
      index.push(hashBytes(op.bytes, op.keyAt, op.keyLength, this.seed));
    }
    return index;
  }
}

/** How many of some ordered positions have a key before `key`. */
function rankOf(batch: WriteBatch, positions: readonly number[], key: Uint8Array): number {
  let low = 0;
  for (let high = positions.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (batch.at(positions[middle]!).compareKey(key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

class BatchCursor implements ChangeCursor {
  key: Uint8Array | undefined;
  value: Uint8Array | undefined;
  remaining = 0;

  /** @param positions In ascending key order. */
  constructor(
    readonly batch: WriteBatch,
    readonly positions: readonly number[],
    readonly reverse: boolean,
  ) {
    this.#move(positions.length);
  }

  next(): void {
    if (this.remaining > 0) this.#move(this.remaining - 1);
  }

  seek(key: Uint8Array): void {
    const rank = rankOf(this.batch, this.positions, this.reverse ? successor(key) : key);
    this.#move(this.reverse ? rank : this.positions.length - rank);
  }

  #move(remaining: number): void {
    const rank = this.reverse ? remaining - 1 : this.positions.length - remaining;
    const op = remaining === 0 ? undefined : this.batch.at(this.positions[rank]!);
    this.remaining = remaining;
    this.key = op?.key();
    this.value = op?.value();
  }
}

/** A cursor that is at its end. */
export const NO_CHANGES: ChangeCursor = {
  key: undefined,
  value: undefined,
  remaining: 0,
  next() {},
  seek() {},
};
