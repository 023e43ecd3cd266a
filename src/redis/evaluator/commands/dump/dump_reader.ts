// Reads the parts of what Redis dumps: lengths, numbers, strings. Whatever is not as it should be ends it with one error,
// and what compressed strings become is bounded.

import { EMPTY, utf8 } from "../../../../base/bytes.ts";
import { Refusal } from "../../values/reply.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../../schema/messages/write_size.ts";
import type { Segment } from "../../formats/chunks.ts";
import { expandLzf } from "./lzf.ts";

const BAD_FORMAT = "ERR Bad data format";
/** What all strings of a dump may have together: more cannot be written at once. */
const EXPANDED_BYTES_MAX = 24 * 1024 * 1024;
/** Elements that a write has room for: each takes 14 bytes at least. Those of a small payload may be millions. */
const ELEMENTS_MAX = 300_000;

/** @returns The same number. @throws {Refusal} If so many elements cannot be written at once */
export function fewElements(count: number): number {
  if (count <= ELEMENTS_MAX) return count;
  throw new Refusal(`ERR the value has more than ${ELEMENTS_MAX} elements`);
}

/** In the first two bits of a length: it is none, but says how a string is stored. */
const SPECIAL = 3;
const INTEGER_BYTES = [1, 2, 4];
const LZF = 3;
/** The first byte of a compressed string. */
export const COMPRESSED: number = SPECIAL << 6 | LZF;

/** A multiple of the chunk size. */
export const SUBSTRING_BYTES: number = 256 * 1024;

/** A piece of a string that is too long for one write. Every piece but the last has {@link SUBSTRING_BYTES}. */
export interface Substring extends Segment {
  readonly type: "substring";
  /** The length of the whole string. */
  readonly length: number;
}

/** See the file comment. */
export class DumpReader {
  at = 0;
  #bytes: Uint8Array;
  #view: DataView;
  #expanded = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** For subclasses that read a file: continues at the start of other bytes. */
  protected refill(bytes: Uint8Array): void {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.at = 0;
  }

  /** Checks the number of elements of a value. @returns The same number @throws {Refusal} */
  few(count: number): number {
    return fewElements(count);
  }

  /** Decodes the next string, which holds packed elements. */
  packed(decode: (packed: Uint8Array) => Uint8Array[]): Uint8Array[] {
    return decode(this.string());
  }

  get left(): number {
    return this.#bytes.length - this.at;
  }

  fail(): never {
    throw new Refusal(BAD_FORMAT);
  }

  /** @returns Where the skipped part begins. */
  skip(count: number): number {
    if (count > this.left) this.fail();
    this.at += count;
    return this.at - count;
  }

  /** A view. */
  bytes(count: number): Uint8Array {
    const from = this.skip(count);
    return this.#bytes.subarray(from, from + count);
  }

  byte(): number {
    const at = this.skip(1);
    return this.#bytes[at]!;
  }

  /** Without a sign, the last byte first. @param size Bytes, at most 6 */
  uint(size: number): number {
    let value = 0;
    const from = this.skip(size);
    for (let i = size - 1; i >= 0; i--) value = value * 0x100 + this.#bytes[from + i]!;
    return value;
  }

  bigEndian(size: number): number {
    let value = 0;
    for (let i = 0; i < size; i++) value = value * 0x100 + this.byte();
    return value;
  }

  /** With a sign, the last byte first. */
  int(size: number): number | bigint {
    if (size === 8) {
      const at = this.skip(8);
      return this.#view.getBigInt64(at, true);
    }
    const value = this.uint(size);
    const span = 2 ** (8 * size);
    return value < span / 2 ? value : value - span;
  }

  double(): number {
    const at = this.skip(8);
    return this.#view.getFloat64(at, true);
  }

  /** How many elements follow. */
  count(): number {
    const first = this.byte();
    if (first >> 6 === SPECIAL) this.fail();
    return this.#length(first);
  }

  /** A length that may have all 64 bits. */
  bigCount(): bigint {
    const first = this.byte();
    if (first !== 0x81) return BigInt(this.#length(first));
    const at = this.skip(8);
    return this.#view.getBigUint64(at);
  }

  #length(first: number): number {
    if (first < 0x40) return first;
    if (first < 0x80) return ((first & 0x3f) << 8) | this.byte();
    if (first === 0x80) return this.bigEndian(4);
    if (first !== 0x81) this.fail();
    const length = this.bigEndian(8);
    return Number.isSafeInteger(length) ? length : this.fail();
  }

  /** The value of a string key, in pieces if it is long. */
  *stringParts(): Generator<Substring | { readonly type: "string"; readonly value: Uint8Array }> {
    const first = this.byte();
    const packed = first === COMPRESSED ? this.count() : undefined;
    if (first >> 6 === SPECIAL && packed === undefined) {
      return yield { type: "string", value: this.#string(first) };
    }
    const length = packed === undefined ? this.#length(first) : this.count();
    if (length <= REDIS_VALUE_BYTES_MAX) {
      const value = packed === undefined ? this.plain(length) : this.compressed(packed, length);
      return yield { type: "string", value };
    }
    const pieces = packed === undefined
      ? this.#pieces(length)
      : expandLzf(this, packed, length, SUBSTRING_BYTES);
    let at = 0;
    for (const bytes of pieces) {
      yield { type: "substring", at, bytes, length };
      at += bytes.length;
    }
  }

  *#pieces(length: number): Generator<Uint8Array> {
    for (; length > 0; length -= SUBSTRING_BYTES) {
      yield this.bytes(Math.min(length, SUBSTRING_BYTES));
    }
  }

  string(): Uint8Array {
    return this.#string(this.byte());
  }

  #string(first: number): Uint8Array {
    if (first >> 6 !== SPECIAL) return this.plain(this.#length(first));
    const how = first & 0x3f;
    if (how !== LZF) {
      const size = INTEGER_BYTES[how];
      return size === undefined ? this.fail() : utf8(String(this.int(size)));
    }
    return this.compressed(this.count(), this.count());
  }

  protected plain(length: number): Uint8Array {
    return this.bytes(length);
  }

  protected compressed(packed: number, length: number): Uint8Array {
    this.#expanded += length;
    if (this.#expanded > EXPANDED_BYTES_MAX) {
      throw new Refusal(`ERR the value has more than ${EXPANDED_BYTES_MAX} bytes`);
    }
    return this.expand(packed, length);
  }

  protected expand(packed: number, length: number): Uint8Array {
    return [...expandLzf(this, packed, length, length)][0] ?? EMPTY;
  }
}
