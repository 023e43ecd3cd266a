// A small part of msgpack written by hand, for frequent and large messages (hand_codec.ts, generator.ts): positional
// arrays of numbers, byte strings, short texts, booleans and nil, straight between fields and bytes. What it writes is
// what the library writes, byte for byte; what it cannot read it leaves to the library, which knows the whole format
// and words the error. Encode / decode by hand against the library (tests/bench/codec_bench.ts, busy machine): prepare
// 0.47 / 0.57 us against 1.8 / 2.4, its answer 0.18 / 0.18 against 0.67 / 0.67, get 0.15 / 0.14 against 0.81 / 0.45,
// multi_put of 100 rows 10 / 19 us against 91 / 29.

import { grown } from "../../base/block_pool.ts";
import { EMPTY } from "../../base/bytes.ts";
import { getU32BE } from "../../base/integers.ts";

const START_BYTES = 4096;
/** A buffer that one message grew beyond this is given back. */
const KEPT_BYTES_MAX = 1024 * 1024;

/** Texts below this have their length in their first byte. */
const SHORT = 32;
/** Names that a reader remembers: those of servers, disks and operations come again and again. */
const KNOWN_NAMES = 256;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Converts a value straight to bytes and back, without the plain form that the library needs. */
export interface DirectCodec<T> {
  write(out: Packer, value: T): void;
  /** The result is meaningless once the reader has failed. */
  read(from: Unpacker): T;
}

/** Writes one message after the other into the same buffer. */
export class Packer {
  #bytes: Uint8Array = new Uint8Array(START_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #at = 0;
  /** The last text and its bytes: most are the sender's name. */
  #text = "";
  #textBytes: Uint8Array = EMPTY;

  /** Starts a message. */
  begin(): void {
    this.#at = 0;
    if (this.#bytes.length > KEPT_BYTES_MAX) this.#resize(START_BYTES);
  }

  /** The message, a view that holds until the next `begin`. */
  end(): Uint8Array {
    return this.#bytes.subarray(0, this.#at);
  }

  /** Head of an array. */
  array(length: number): void {
    this.#reserve(5);
    if (length < 16) this.#bytes[this.#at++] = 0x90 | length;
    else if (length <= 0xffff) this.#put16(0xdc, length);
    else this.#put32(0xdd, length);
  }

  /** A safe integer, 0 or above. */
  uint(value: number): void {
    this.#reserve(9);
    if (value < 0x80) this.#bytes[this.#at++] = value;
    else if (value < 0x100) this.#put8(0xcc, value);
    else if (value < 0x10000) this.#put16(0xcd, value);
    else if (value < 0x1_0000_0000) this.#put32(0xce, value);
    else this.#putFloat(value);
  }

  /** A signed 64-bit integer, which always takes nine bytes. */
  int64(value: bigint): void {
    this.#reserve(9);
    this.#bytes[this.#at] = 0xd3;
    this.#view.setBigInt64(this.#at + 1, value);
    this.#at += 9;
  }

  bool(value: boolean): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = value ? 0xc3 : 0xc2;
  }

  /** A byte string, or nil. */
  bin(value: Uint8Array | undefined): void {
    if (value === undefined) return this.nil();
    const at = this.#skipBin(value.length);
    this.#bytes.set(value, at);
  }

  /** A byte string of so many bytes, for the caller to fill before anything else is written. */
  space(length: number): Uint8Array {
    const from = this.#skipBin(length);
    return this.#bytes.subarray(from, this.#at);
  }

  /** Writes the head of a byte string and skips its bytes. @returns Where they start. */
  #skipBin(length: number): number {
    this.#reserve(5 + length);
    if (length < 0x100) this.#put8(0xc4, length);
    else if (length < 0x10000) this.#put16(0xc5, length);
    else this.#put32(0xc6, length);
    return (this.#at += length) - length;
  }

  /** A text of 7-bit characters, at most 31 of them. */
  choice(value: string): void {
    this.#reserve(1 + value.length);
    this.#bytes[this.#at++] = 0xa0 | value.length;
    for (let i = 0; i < value.length; i++) this.#bytes[this.#at++] = value.charCodeAt(i);
  }

  text(value: string): void {
    if (value !== this.#text) {
      this.#text = value;
      this.#textBytes = encoder.encode(value);
    }
    const bytes = this.#textBytes;
    this.#reserve(5 + bytes.length);
    if (bytes.length < 32) this.#bytes[this.#at++] = 0xa0 | bytes.length;
    else if (bytes.length < 0x100) this.#put8(0xd9, bytes.length);
    else if (bytes.length < 0x10000) this.#put16(0xda, bytes.length);
    else this.#put32(0xdb, bytes.length);
    this.#bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** The same where every text is another one: a name of a server, most likely. */
  name(value: string): void {
    if (value.length >= SHORT) return this.text(value);
    this.#reserve(1 + value.length);
    const bytes = this.#bytes;
    let at = this.#at;
    bytes[at++] = 0xa0 | value.length;
    for (let i = 0; i < value.length; i++) {
      const code = value.charCodeAt(i);
      if (code >= 0x80) return this.text(value);
      bytes[at++] = code;
    }
    this.#at = at;
  }

  nil(): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = 0xc0;
  }

  /** A finite number. */
  number(value: number): void {
    this.#reserve(9);
    if (!Number.isInteger(value) || value < -0x8000_0000) this.#putFloat(value);
    else if (value >= 0) this.uint(value);
    else if (value >= -0x20) this.#bytes[this.#at++] = value;
    else if (value >= -0x80) this.#put8(0xd0, value);
    else if (value >= -0x8000) this.#put16(0xd1, value);
    else this.#put32(0xd2, value);
  }

  #putFloat(value: number): void {
    this.#bytes[this.#at] = 0xcb;
    this.#view.setFloat64(this.#at + 1, value);
    this.#at += 9;
  }

  #put8(head: number, value: number): void {
    this.#bytes[this.#at++] = head;
    this.#bytes[this.#at++] = value;
  }

  #put16(head: number, value: number): void {
    this.#bytes[this.#at] = head;
    this.#view.setUint16(this.#at + 1, value);
    this.#at += 3;
  }

  #put32(head: number, value: number): void {
    this.#bytes[this.#at] = head;
    this.#view.setUint32(this.#at + 1, value);
    this.#at += 5;
  }

  #reserve(bytes: number): void {
    const needed = this.#at + bytes;
    if (needed <= this.#bytes.length) return;
    // Without room for the fields that follow a large value, the first of them would copy the whole message again.
    this.#resize(Math.max(needed + START_BYTES, this.#bytes.length * 2));
  }

  #resize(length: number): void {
    this.#bytes = grown(this.#bytes, this.#at, length);
    this.#view = new DataView(this.#bytes.buffer);
  }
}

/** Reads one message after the other. Every part that is not what was asked for makes `whole` false. */
export class Unpacker {
  #bytes: Uint8Array = EMPTY;
  #at = 0;
  #ok = true;
  /** Names that came before and their bytes, each in the place that its bytes give it. */
  readonly #names: string[] = new Array(KNOWN_NAMES).fill("");
  readonly #nameBytes: Uint8Array[] = new Array(KNOWN_NAMES).fill(EMPTY);

  /** Starts a message. Byte strings will be views of it. */
  begin(bytes: Uint8Array): void {
    this.#bytes = bytes;
    this.#at = 0;
    this.#ok = true;
  }

  /** Whether everything was there as asked for, and nothing else. */
  get whole(): boolean {
    return this.#ok && this.#at === this.#bytes.length;
  }

  /** Length of an array; 0 if there is none. */
  array(): number {
    const head = this.#bytes[this.#at++];
    if (head === undefined) return this.fail();
    if (head >= 0x90 && head <= 0x9f) return head & 0x0f;
    if (head === 0xdc) return this.#take16();
    return head === 0xdd ? this.#take32() : this.fail();
  }

  /** An integer of at most 53 bits, 0 or above. */
  uint(max = Number.MAX_SAFE_INTEGER): number {
    const head = this.#bytes[this.#at++];
    if (head === undefined) return this.fail();
    if (head < 0x80 && head <= max) return head;
    const value = this.#number(head);
    return value >= 0 && value <= max && Number.isInteger(value) ? value : this.fail();
  }

  /** A signed 64-bit integer in its nine-byte form. Zero, the usual value, allocates nothing. */
  int64(): bigint {
    if (this.#bytes[this.#at++] !== 0xd3) return this.fail();
    const high = this.#take32() | 0;
    const low = this.#take32();
    return high === 0 && low === 0 ? 0n : (BigInt(high) << 32n) | BigInt(low);
  }

  bool(): boolean {
    const head = this.#bytes[this.#at++];
    if (head !== 0xc2 && head !== 0xc3) this.fail();
    return head === 0xc3;
  }

  /** A byte string. */
  bin(): Uint8Array {
    const value = this.binOrNil();
    if (value === undefined) this.fail();
    return value ?? EMPTY;
  }

  /** A byte string, or nil. */
  binOrNil(): Uint8Array | undefined {
    const head = this.#bytes[this.#at++];
    if (head === 0xc0) return undefined;
    return this.#cut(head === 0xc4 ? this.#take8() : head === 0xc5 ? this.#take16() : -1, head);
  }

  /** A string. Recent ones are cached, because the same names recur. */
  name(): string {
    const head = this.#bytes[this.#at++] ?? 0;
    const length = head >= 0xa0 && head <= 0xbf ? head & 0x1f : head === 0xd9 ? this.#take8() : -1;
    const bytes = this.#bytes;
    const start = this.#at;
    if (length < 0 || start + length > bytes.length) return (this.fail(), "");
    const place = placeOf(bytes, start, this.#at += length);
    const known = this.#nameBytes[place]!;
    let same = 0;
    while (same < known.length && known[same] === bytes[start + same]) same++;
    if (same !== length || known.length !== length) {
      this.#nameBytes[place] = bytes.slice(start, this.#at);
      this.#names[place] = decoder.decode(this.#nameBytes[place]);
    }
    return this.#names[place]!;
  }

  /** Skips a nil if one is next, and returns whether it did. */
  nil(): boolean {
    if (this.#bytes[this.#at] !== 0xc0) return false;
    this.#at++;
    return true;
  }

  /** A finite number. */
  float(): number {
    if (this.#bytes[this.#at] !== 0xcb) return this.uint();
    this.#at++;
    const value = this.#float64();
    return Number.isFinite(value) ? value : this.fail();
  }

  /** Length of an array of at most `max` values, each of which takes a byte at least; 0 if there is none. */
  count(max: number): number {
    const count = this.array();
    return count > max || count > this.#bytes.length - this.#at ? this.fail() : count;
  }

  /** Whether everything so far was as asked for. */
  get ok(): boolean {
    return this.#ok;
  }

  /** Gives up on the message. The result stands in for a value of any type, which must not be used. */
  fail<T = number>(): T {
    this.#ok = false;
    return 0 as T;
  }

  /** One of some texts of at most 31 7-bit characters. */
  choice<const T extends string>(values: readonly T[]): T {
    const length = (this.#bytes[this.#at++] ?? 0) - 0xa0;
    for (let i = 0; i < values.length; i++) {
      const value = values[i]!;
      if (value.length !== length || length >= SHORT) continue;
      let same = 0;
      while (same < length && this.#bytes[this.#at + same] === value.charCodeAt(same)) same++;
      if (same < length) continue;
      this.#at += length;
      return value;
    }
    return this.fail();
  }

  /** Length -1: a 32-bit length follows, if the head says so. */
  #cut(length: number, head: number | undefined): Uint8Array {
    const bytes = length >= 0 ? length : head === 0xc6 ? this.#take32() : this.fail();
    if (bytes === 0) return EMPTY;
    const end = this.#at + bytes;
    if (end > this.#bytes.length) this.fail();
    const part = this.#bytes.subarray(this.#at, end);
    this.#at = end;
    return part;
  }

  #number(head: number): number {
    if (head === 0xcc) return this.#take8();
    if (head === 0xcd) return this.#take16();
    if (head === 0xce) return this.#take32();
    return head === 0xcb ? this.#float64() : -1;
  }

  #float64(): number {
    if (this.#at + 8 > this.#bytes.length) return this.fail();
    const view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset + this.#at, 8);
    this.#at += 8;
    return view.getFloat64(0);
  }

  #take8(): number {
    return this.#bytes[this.#at++] ?? this.fail();
  }

  #take16(): number {
    const at = (this.#at += 2) - 2;
    return this.#at > this.#bytes.length
      ? this.fail()
      : (this.#bytes[at]! << 8) | this.#bytes[at + 1]!;
  }

  #take32(): number {
    this.#at += 4;
    return this.#at > this.#bytes.length ? this.fail() : getU32BE(this.#bytes, this.#at - 4);
  }
}

/** Names of servers differ in their last digits. */
function placeOf(bytes: Uint8Array, start: number, end: number): number {
  let place = end - start;
  for (let i = Math.max(start, end - 8); i < end; i++) place = place * 31 + bytes[i]!;
  return place % KNOWN_NAMES;
}
