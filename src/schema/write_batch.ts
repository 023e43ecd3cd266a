// An indexed list of puts and deletes, held as bytes in the encoding of a mutation body. It is the form of a write from its
// evaluation until LevelDB has it. docs/ARCHITECTURE.md, "Write batches and read views".

import { BLOCK_BYTES, blocks } from "../base/block_pool.ts";
import { ByteSlab, SHARE_MAX } from "../base/byte_slab.ts";
import { EMPTY, hashBytes } from "../base/bytes.ts";
import { HashIndex } from "../base/hash_index.ts";
import { putVarint, varintSize } from "../base/varint.ts";
import { OpCursor } from "./body_ops.ts";
import { hashOfGroup, isWithinHashKey } from "./key_format.ts";

/** A decoded operation, as a database takes it. */
export type BatchOp =
  | { readonly type: "put"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: "del"; readonly key: Uint8Array };

/** A raw key and its new value, which is `null` if the row is deleted. */
export type Change = readonly [key: Uint8Array, value: Uint8Array | null];

/** A batch with at most this many operations is searched without an index. */
const SCAN_MAX = 8;

const slab = new ByteSlab();

/**
 * Operations have positions, counted from 0 in the order of their addition, and the newest one on a key decides. Indexes are built
 * by the reads that need them, so a batch that is only written has none.
 *
 * The results of `get` and `changes` stay valid. Those of `at` and of iteration are borrowed, and valid until `release`.
 */
export class WriteBatch implements Iterable<BatchOp> {
  /** By position, the values that the rows had before the mutation, if the table logs them. */
  readonly oldValues: (Uint8Array | undefined)[] = [];
  /** By position, the array that holds an operation, and its offset there. */
  readonly #arrays: Uint8Array[] = [];
  readonly #offsets: number[] = [];
  readonly #cursor = new OpCursor(EMPTY, 0);
  readonly #seed: number;
  #byKey: HashIndex | undefined;
  #byHashKey: HashIndex | undefined;
  #bytes = 0;
  /** The pooled block that is being filled. */
  #block: Uint8Array = EMPTY;
  #blockUsed = 0;
  /** The blocks that `release` returns to the pool. Those that a reader may still refer to are left to the garbage collector. */
  #reusable: Uint8Array[] | undefined;

  /** @param seed Of the key hashes. If it is secret, clients cannot choose keys that collide. */
  constructor(seed = 0) {
    this.#seed = seed;
  }

  /** Copies decoded operations. One without a value is a delete. */
  static from(ops: Iterable<{ key: Uint8Array; value?: Uint8Array | undefined }>): WriteBatch {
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
    for (let i = savepoint; i < this.count; i++) this.#bytes -= this.#sizeAt(i);
    this.#arrays.length = this.#offsets.length = savepoint;
    this.oldValues.splice(savepoint);
    this.#byKey?.truncate(savepoint);
    this.#byHashKey?.truncate(savepoint);
    // Otherwise repeated attempts would accumulate blocks.
    this.#reusable = undefined;
  }

  /** Adds encoded operations without copying them, so they must never change. @returns False if they are corrupt. */
  addEncoded(ops: OpCursor): boolean {
    for (let start = ops.at; ops.next(); start = ops.at) {
      this.#push(ops.bytes, start, ops.at - start);
    }
    return ops.isComplete;
  }

  /** Adds the operations of another batch. Large runs are shared; small ones are copied, so that they retain no network buffer. */
  append(other: WriteBatch): void {
    other.#forEachRun((run) => {
      if (run.length > BLOCK_BYTES) other.#reusable = undefined;
      const base = run.length > BLOCK_BYTES ? 0 : this.#allocate(run.length);
      const array = run.length > BLOCK_BYTES ? run : this.#block;
      if (array !== run) array.set(run, base);
      const op = new OpCursor(run, 0);
      for (let start = 0; op.next(); start = op.at) this.#push(array, base + start, op.at - start);
    });
  }

  /** Writes the {@link bytes} of the encoding to an offset of `target`. */
  copyTo(target: Uint8Array, offset: number): void {
    this.#forEachRun((run) => {
      target.set(run, offset);
      offset += run.length;
    });
  }

  /** Returns its memory to the pool. The batch must not be used afterwards. */
  release(): void {
    this.#reusable?.splice(0).forEach((block) => blocks.give(block));
  }

  /** Decodes an operation without allocating. The next call of any method moves the returned cursor. */
  at(position: number): OpCursor {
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

  /** All operations on keys from `from` up to but excluding `to`, newest first. */
  changes(from: Uint8Array, to: Uint8Array | undefined): Change[] {
    const changes: Change[] = [];
    for (const position of this.candidates(from, to)) {
      const op = this.at(position);
      if (op.compareKey(from) < 0 || (to !== undefined && op.compareKey(to) >= 0)) continue;
      changes.push([op.key(), op.value() ?? null]);
      this.#reusable = undefined;
    }
    return changes;
  }

  /** The positions that a range has to examine, newest first: those of its hash key, or all if it spans several. */
  candidates(from: Uint8Array, to: Uint8Array | undefined, limit = Infinity): number[] {
    const found: number[] = [];
    if (to === undefined || !isWithinHashKey(from, to)) {
      for (let i = this.count - 1; i >= 0 && found.length < limit; i--) found.push(i);
      return found;
    }
    const index = this.#byHashKey ??= new HashIndex();
    while (index.length < this.count) {
      const op = this.at(index.length);
      index.push(hashOfGroup(op.bytes, op.keyAt, op.keyLength));
    }
    const hash = hashOfGroup(from);
    for (let i = index.find(hash); i >= 0 && found.length < limit; i = index.find(hash, i)) {
      found.push(i);
    }
    return found;
  }

  /** The position of the newest operation on each key, ascending. */
  newest(): number[] {
    const index = this.#keyIndex();
    const positions: number[] = [];
    for (let i = 0; i < this.count; i++) {
      if (index.find(index.hashAt(i)) === i || this.#find(this.at(i).key()) === i) {
        positions.push(i);
      }
    }
    return positions;
  }

  /** Decodes an operation into an object. */
  opAt(position: number): BatchOp {
    const op = this.at(position);
    const key = op.key();
    const value = op.value();
    return value === undefined ? { type: "del", key } : { type: "put", key, value };
  }

  *[Symbol.iterator](): Iterator<BatchOp> {
    for (let i = 0; i < this.count; i++) yield this.opAt(i);
  }

  #encode(key: Uint8Array, value: Uint8Array | undefined, header: Uint8Array = EMPTY): void {
    const tag = 2 * key.length + (value === undefined ? 0 : 1);
    const length = header.length + (value?.length ?? 0);
    const size = varintSize(tag) + key.length +
      (value === undefined ? 0 : varintSize(length) + length);
    const start = size <= SHARE_MAX ? slab.allocate(size) : this.#allocate(size);
    const array = size <= SHARE_MAX ? slab.bytes : this.#block;
    this.#push(array, start, size);
    const keyAt = putVarint(array, start, tag);
    array.set(key, keyAt);
    if (value === undefined) return;
    const valueAt = putVarint(array, keyAt + key.length, length);
    array.set(header, valueAt);
    array.set(value, valueAt + header.length);
  }

  /** @returns The offset of `size` free bytes in `#block`, which it may replace. */
  #allocate(size: number): number {
    if (this.#blockUsed + size > this.#block.length) {
      (this.#reusable ??= []).push(this.#block = blocks.take(size));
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
  #forEachRun(visit: (run: Uint8Array) => void): void {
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
    if (this.count <= SCAN_MAX) {
      let i = this.count - 1;
      while (i >= 0 && !this.at(i).hasKey(key)) i--;
      return i;
    }
    const index = this.#keyIndex();
    const hash = hashBytes(key, 0, key.length, this.#seed);
    let i = index.find(hash);
    while (i >= 0 && !this.at(i).hasKey(key)) i = index.find(hash, i);
    return i;
  }

  #keyIndex(): HashIndex {
    const index = this.#byKey ??= new HashIndex();
    while (index.length < this.count) {
      const op = this.at(index.length);
      index.push(hashBytes(op.bytes, op.keyAt, op.keyLength, this.#seed));
    }
    return index;
  }
}
