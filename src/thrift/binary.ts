// Thrift's binary protocol as Apache Pegasus uses it: values by hand, no general library. Integers are big-endian.
// Five types of the original are declared as structs and are none on the wire (docs/internals/clients.md, "Types"): blob,
// error_code, rpc_address, gpid and host_port; a reader that does not know such a field cannot skip it.

import { getI32BE, putU32BE } from "../base/integers.ts";
import type { OutBuffer } from "../base/out_buffer.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";

/** Types of fields and elements. */
export const Type = {
  STOP: 0,
  BOOL: 2,
  I8: 3,
  I16: 6,
  I32: 8,
  I64: 10,
  STRING: 11,
  STRUCT: 12,
  MAP: 13,
  SET: 14,
  LIST: 15,
} as const;

/** The bytes are not what the protocol says. */
export class ThriftError extends Error {
  override readonly name = "ThriftError";
}

/** Structs within structs; no message of the original has half as many. */
const DEPTH_MAX = 16;
/** Bytes of a value by its type; 0 = its length is in it. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 2: 1, 3: 1, 6: 2, 8: 4, 10: 8 };

/** Reads values one after the other. What it returns as bytes are views of what it reads. */
export class ThriftReader {
  bytes: Uint8Array;
  at: number;
  end: number;
  /** Type of the field that {@link field} found. */
  type = 0;

  constructor(bytes: Uint8Array, at = 0, end = bytes.length) {
    this.bytes = bytes;
    this.at = at;
    this.end = end;
  }

  u8(): number {
    this.#need(1);
    return this.bytes[this.at++]!;
  }

  bool(): boolean {
    return this.u8() !== 0;
  }

  i16(): number {
    this.#need(2);
    const value = (this.bytes[this.at]! << 8) | this.bytes[this.at + 1]!;
    this.at += 2;
    return (value << 16) >> 16;
  }

  i32(): number {
    this.#need(4);
    this.at += 4;
    return getI32BE(this.bytes, this.at - 4);
  }

  i64(): bigint {
    const high = this.i32();
    return (BigInt(high) << 32n) | BigInt(this.i32() >>> 0);
  }

  /** A signed 64-bit integer that has to be a safe number. @throws {ThriftError} */
  i53(): number {
    const value = this.i32() * 2 ** 32 + (this.i32() >>> 0);
    if (!Number.isSafeInteger(value)) throw new ThriftError(`${value} is out of range`);
    return value;
  }

  /** A string or blob. */
  blob(): Uint8Array {
    const length = this.i32();
    if (length < 0 || length > this.end - this.at) {
      throw new ThriftError(`A value of ${length} bytes, ${this.end - this.at} are left`);
    }
    const value = this.bytes.subarray(this.at, this.at + length);
    this.at += length;
    return value;
  }

  text(): string {
    return fromUtf8(this.blob());
  }

  /** Goes to the next field of a struct. @returns Its id, with its type in {@link type}; -1 at the struct's end. */
  field(): number {
    this.type = this.u8();
    return this.type === Type.STOP ? -1 : this.i16() & 0xffff;
  }

  /** Whether the field has the type `expected`; otherwise it was skipped, as every reader of Thrift does. */
  is(expected: number): boolean {
    if (this.type === expected) return true;
    this.skip(this.type);
    return false;
  }

  /** Begins a list or set of `type`. @returns Its length. @throws {ThriftError} If its elements have another type. */
  list(type: number): number {
    const found = this.u8();
    const count = this.i32();
    if (count < 0 || count > this.end - this.at) {
      throw new ThriftError(`A list of ${count} elements, ${this.end - this.at} bytes are left`);
    }
    if (count > 0 && found !== type) {
      throw new ThriftError(`A list of type ${found}, expected ${type}`);
    }
    return count;
  }

  /** Goes over a value of a standard type. */
  skip(type: number, depth = 0): void {
    const fixed = FIXED_BYTES[type];
    if (fixed !== undefined) {
      this.#need(fixed);
      this.at += fixed;
      return;
    }
    if (depth > DEPTH_MAX) throw new ThriftError("Structs are nested too deep");
    if (type === Type.STRING) this.blob();
    else if (type === Type.STRUCT) this.#skipStruct(depth + 1);
    else if (type === Type.LIST || type === Type.SET) {
      this.#skipElements(this.u8(), undefined, depth + 1);
    } else if (type === Type.MAP) {
      const key = this.u8();
      this.#skipElements(key, this.u8(), depth + 1);
    } else throw new ThriftError(`Unknown type ${type}`);
  }

  #skipStruct(depth: number): void {
    for (let type = this.u8(); type !== Type.STOP; type = this.u8()) {
      this.i16();
      this.skip(type, depth);
    }
  }

  #skipElements(type: number, valueType: number | undefined, depth: number): void {
    const count = this.i32();
    if (count < 0 || count > this.end - this.at) {
      throw new ThriftError(`${count} elements, ${this.end - this.at} bytes are left`);
    }
    for (let i = 0; i < count; i++) {
      this.skip(type, depth);
      if (valueType !== undefined) this.skip(valueType, depth);
    }
  }

  #need(count: number): void {
    if (this.at + count > this.end) throw new ThriftError("The message is truncated");
  }
}

/** Writes values behind each other into what leaves on a socket. */
export class ThriftWriter {
  readonly out: OutBuffer;

  constructor(out: OutBuffer) {
    this.out = out;
  }

  u8(value: number): void {
    const { out } = this;
    out.reserve(1);
    out.bytes[out.end++] = value;
  }

  i16(value: number): void {
    const { out } = this;
    out.reserve(2);
    out.bytes[out.end++] = value >>> 8;
    out.bytes[out.end++] = value;
  }

  i32(value: number): void {
    const { out } = this;
    out.reserve(4);
    this.patch(out.end, value);
    out.end += 4;
  }

  /** Overwrites an integer at a place that was written. */
  patch(at: number, value: number): void {
    putU32BE(this.out.bytes, at, value);
  }

  /** A signed 64-bit integer; a number must be a safe integer. */
  i64(value: number | bigint): void {
    if (typeof value === "bigint") {
      this.i32(Number(BigInt.asIntN(32, value >> 32n)));
      this.i32(Number(BigInt.asIntN(32, value)));
      return;
    }
    this.i32(Math.floor(value / 2 ** 32));
    this.i32(value | 0);
  }

  blob(value: Uint8Array): void {
    this.i32(value.length);
    this.raw(value);
  }

  text(value: string): void {
    this.blob(utf8(value));
  }

  /** Bytes as they are: prepared parts of messages. */
  raw(value: Uint8Array): void {
    const { out } = this;
    out.reserve(value.length);
    out.bytes.set(value, out.end);
    out.end += value.length;
  }

  /** Head of a field. */
  field(type: number, id: number): void {
    const { out } = this;
    out.reserve(3);
    out.bytes[out.end++] = type;
    out.bytes[out.end++] = id >>> 8;
    out.bytes[out.end++] = id;
  }

  /** Head of a list. */
  list(type: number, count: number): void {
    this.u8(type);
    this.i32(count);
  }

  /** End of a struct. */
  stop(): void {
    this.u8(Type.STOP);
  }

  boolField(id: number, value: boolean): void {
    this.field(Type.BOOL, id);
    this.u8(value ? 1 : 0);
  }

  i32Field(id: number, value: number): void {
    this.field(Type.I32, id);
    this.i32(value);
  }

  i64Field(id: number, value: number | bigint): void {
    this.field(Type.I64, id);
    this.i64(value);
  }

  textField(id: number, value: string): void {
    this.field(Type.STRING, id);
    this.text(value);
  }

  /** A blob is declared as a struct. */
  blobField(id: number, value: Uint8Array): void {
    this.field(Type.STRUCT, id);
    this.blob(value);
  }
}
