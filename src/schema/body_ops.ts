// The operations in the body of a mutation, in their encoded form (mutation_body.ts has the layout). One command may write 200,000
// rows, and typed array views of their keys and values would cost more time, mostly in the garbage collector, than all other work.

import { startsWithBytes } from "../base/bytes.ts";
import { tryVarint } from "../base/varint.ts";

/** A put, or a delete if `value` is undefined. */
export interface BodyOp {
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
  /** What was stored before the mutation, where the table keeps that in its log; absent = nothing, or it does not. */
  readonly old?: Uint8Array | undefined;
}

/** The value length of an operation that deletes its key. */
export const REMOVED = -1;

/** Iterates over encoded operations without allocating. Its fields are offsets into `bytes` and describe the current one. */
export class OpCursor {
  bytes: Uint8Array;
  /** The start of the next operation. */
  at: number;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength: number = REMOVED;

  constructor(bytes: Uint8Array, at: number) {
    this.bytes = bytes;
    this.at = at;
  }

  /** Moves to the next operation. Returns false at the end, or if the bytes are truncated or corrupt. */
  next(): boolean {
    const { length } = this.bytes;
    if (this.at >= length) return false;
    const head = this.#length();
    this.keyAt = this.at;
    this.at += this.keyLength = head >> 1;
    this.valueLength = (head & 1) === 0 ? REMOVED : this.#length();
    this.valueAt = this.at;
    if (this.valueLength > 0) this.at += this.valueLength;
    return this.at <= length;
  }

  /** Moves to the operation that starts at an offset of other bytes. */
  seek(bytes: Uint8Array, at: number): this {
    this.bytes = bytes;
    this.at = at;
    this.next();
    return this;
  }

  hasKey(key: Uint8Array): boolean {
    return this.keyLength === key.length && startsWithBytes(this.bytes, key, this.keyAt);
  }

  /** Negative, zero or positive as the current key sorts before, with or after a key, which may be a part of `other`. */
  compareKey(other: Uint8Array, at = 0, otherLength: number = other.length): number {
    const { bytes, keyAt, keyLength } = this;
    const length = Math.min(keyLength, otherLength);
    for (let i = 0; i < length; i++) {
      if (bytes[keyAt + i] !== other[at + i]) return bytes[keyAt + i]! - other[at + i]!;
    }
    return keyLength - otherLength;
  }

  /** Whether all operations have been read without an error. */
  get isComplete(): boolean {
    return this.at === this.bytes.length;
  }

  key(): Uint8Array {
    return this.bytes.subarray(this.keyAt, this.keyAt + this.keyLength);
  }

  /** Returns `undefined` for a delete. */
  value(): Uint8Array | undefined {
    return this.valueLength === REMOVED ? undefined : this.bytes.subarray(this.valueAt, this.at);
  }

  /** Reads a varint as a 32-bit integer. An invalid one moves the cursor beyond the end. */
  #length(): number {
    const { bytes, at } = this;
    if (at < bytes.length && bytes[at]! < 0x80) return bytes[this.at++]!;
    const value = tryVarint(bytes, this);
    if (value >= 0 && value < 2 ** 31) return value | 0;
    this.at = bytes.length + 1;
    return 0;
  }
}
