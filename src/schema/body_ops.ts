// The operations in the body of a mutation, in their encoded form (mutation_body.ts has the layout). One command may write 200,000
// rows, and typed array views of their keys and values would cost more time, mostly in the garbage collector, than all other work.

import { concatBytes, EMPTY } from "../base/bytes.ts";
import { putVarint, tryVarint, varintSize } from "../base/varint.ts";

/** The value length of an operation that deletes its key. */
export const REMOVED = -1;

/** Iterates over encoded operations without allocating. Its fields are offsets into `bytes` and describe the current one. */
export class OpCursor {
  readonly bytes: Uint8Array;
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

/** A put that is already encoded, between two offsets of a chunk. */
export class EncodedPut {
  constructor(
    readonly chunk: Uint8Array,
    readonly start: number,
    readonly keyLength: number,
    readonly valueLength: number,
    readonly end: number,
  ) {}

  get key(): Uint8Array {
    const at = this.start + varintSize(2 * this.keyLength);
    return this.chunk.subarray(at, at + this.keyLength);
  }

  get value(): Uint8Array {
    return this.chunk.subarray(this.end - this.valueLength, this.end);
  }
}

/** A put of a large value, whose two parts are copied only into the body unless it is read before. They must not change until then. */
export class SplitPut {
  constructor(readonly key: Uint8Array, public header: Uint8Array, public data: Uint8Array) {}

  get value(): Uint8Array {
    if (this.header !== EMPTY) this.data = concatBytes([this.header, this.data]);
    this.header = EMPTY;
    return this.data;
  }
}

/** The length of an operation's value, or {@link REMOVED}. It does not join the parts of a {@link SplitPut}. */
export function valueLengthOf(op: { readonly value: Uint8Array | undefined }): number {
  return op instanceof SplitPut ? op.header.length + op.data.length : op.value?.length ?? REMOVED;
}

/** Copies bytes, and returns the offset after them. Up to 16 bytes, a loop is faster than `set()`. */
export function putShort(target: Uint8Array, at: number, bytes: Uint8Array): number {
  const { length } = bytes;
  if (length > 16) target.set(bytes, at);
  else for (let i = 0; i < length; i++) target[at + i] = bytes[i]!;
  return at + length;
}

const CHUNK_BYTES = 64 * 1024;

/** Encodes puts one after the other into chunks. */
export class PutEncoder {
  #chunk: Uint8Array = EMPTY;
  #used = 0;

  /** Appends a put whose key has three parts. The caller writes its value, which is the last `valueLength` bytes. */
  add(prefix: Uint8Array, index: Uint8Array, name: Uint8Array, valueLength: number): EncodedPut {
    const keyLength = prefix.length + index.length + name.length;
    const head = 2 * keyLength + 1;
    const size = varintSize(head) + keyLength + varintSize(valueLength) + valueLength;
    if (this.#used + size > this.#chunk.length) {
      this.#chunk = new Uint8Array(Math.max(CHUNK_BYTES, size));
      this.#used = 0;
    }
    const chunk = this.#chunk;
    const start = this.#used;
    const keyAt = putVarint(chunk, start, head);
    const nameAt = putShort(chunk, putShort(chunk, keyAt, prefix), index);
    putVarint(chunk, putShort(chunk, nameAt, name), valueLength);
    return new EncodedPut(chunk, start, keyLength, valueLength, this.#used += size);
  }
}
