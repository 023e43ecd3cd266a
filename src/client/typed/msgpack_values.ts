// The "msgpack" codec: standard MessagePack, whose only extension type is the timestamp. The library writes values, but
// does not read them: its reader drops a leading byte order mark, renames the key "__proto__", replaces invalid UTF-8
// and runs its private extensions, and none of that can be turned off.

import { newValuePacker } from "../../schema/codec/codec.ts";
import { typeName } from "../failures.ts";
import { toStorable, VALUE_DEPTH_MAX, type ValueFormat } from "./storable.ts";

const MSGPACK_FORMAT: ValueFormat = {
  name: "MessagePack",
  isScalar(value: unknown): boolean {
    if (typeof value === "string") return value.isWellFormed();
    if (typeof value === "bigint") return value >= -(2n ** 63n) && value < 2n ** 64n;
    if (typeof value === "number" || value instanceof Uint8Array) return true;
    return value instanceof Date && !Number.isNaN(value.getTime());
  },
  acceptsMap: true,
  // The library would interpret the fields "constructor" and "toJSON" of an object.
  toObject: (fields) => new Map(fields),
};

let packer: ReturnType<typeof newValuePacker> | undefined;

/** @throws {TypeError} If MessagePack cannot represent the value. */
export function packValue(value: unknown): Uint8Array {
  // The library returns a view of a buffer that also holds other values and uninitialized memory.
  return new Uint8Array((packer ??= newValuePacker()).pack(toStorable(value, MSGPACK_FORMAT)));
}

/**
 * Reads one MessagePack value. The result shares no memory with `bytes`.
 *
 * @param decodeText Converts UTF-8, and throws if it is invalid.
 * @throws {Error} If the bytes are not exactly one value, or JavaScript cannot represent it.
 */
export function unpackValue(bytes: Uint8Array, decodeText: (bytes: Uint8Array) => string): unknown {
  return new ValueReader(bytes, decodeText).whole();
}

const TIMESTAMP_EXTENSION = -1;
/** Earlier builds of this client stored `undefined` as this extension type. */
const UNDEFINED_EXTENSION = 0;

class ValueReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #decodeText: (bytes: Uint8Array) => string;
  #offset = 0;

  constructor(bytes: Uint8Array, decodeText: (bytes: Uint8Array) => string) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#decodeText = decodeText;
  }

  whole(): unknown {
    const value = this.#value(0);
    const rest = this.#bytes.length - this.#offset;
    if (rest > 0) throw new RangeError(`${rest} bytes follow the value`);
    return value;
  }

  /** The cases follow the table "Formats" of the MessagePack specification. */
  #value(depth: number): unknown {
    if (depth > VALUE_DEPTH_MAX) throw new RangeError(`it is over ${VALUE_DEPTH_MAX} levels deep`);
    const view = this.#view;
    const head = this.#unsigned(1);
    if (head < 0x80) return head;
    if (head < 0x90) return this.#map(head - 0x80, depth);
    if (head < 0xa0) return this.#array(head - 0x90, depth);
    if (head < 0xc0) return this.#decodeText(this.#take(head - 0xa0));
    if (head === 0xc0) return null;
    if (head === 0xc1) throw new RangeError("the byte 0xc1 is not a MessagePack type");
    if (head <= 0xc3) return head === 0xc3;
    if (head <= 0xc6) return new Uint8Array(this.#take(this.#unsigned(1 << (head - 0xc4))));
    if (head <= 0xc9) return this.#extension(this.#unsigned(1 << (head - 0xc7)));
    if (head === 0xca) return view.getFloat32(this.#advance(4));
    if (head === 0xcb) return view.getFloat64(this.#advance(8));
    if (head <= 0xce) return this.#unsigned(1 << (head - 0xcc));
    if (head === 0xcf) return view.getBigUint64(this.#advance(8));
    if (head === 0xd0) return view.getInt8(this.#advance(1));
    if (head === 0xd1) return view.getInt16(this.#advance(2));
    if (head === 0xd2) return view.getInt32(this.#advance(4));
    if (head === 0xd3) return view.getBigInt64(this.#advance(8));
    if (head <= 0xd8) return this.#extension(1 << (head - 0xd4));
    if (head <= 0xdb) return this.#decodeText(this.#take(this.#unsigned(1 << (head - 0xd9))));
    if (head <= 0xdd) return this.#array(this.#unsigned(2 << (head - 0xdc)), depth);
    if (head <= 0xdf) return this.#map(this.#unsigned(2 << (head - 0xde)), depth);
    return head - 0x100;
  }

  #array(length: number, depth: number): unknown[] {
    const array: unknown[] = [];
    while (array.length < length) array.push(this.#value(depth + 1));
    return array;
  }

  /** Other languages also write numbers, booleans and `null` as keys. They become strings, as in any JavaScript object. */
  #map(size: number, depth: number): object {
    const fields = new Map<string, unknown>();
    for (let i = 0; i < size; i++) {
      const key = this.#value(depth + 1);
      if (typeof key === "object" && key !== null) {
        throw new TypeError(`a map has a key of type ${typeName(key)}`);
      }
      const name = String(key);
      if (fields.has(name)) throw new TypeError(`a map has the key "${name.slice(0, 40)}" twice`);
      const value = this.#value(depth + 1);
      if (value !== undefined) fields.set(name, value);
    }
    return Object.fromEntries(fields);
  }

  #extension(length: number): Date | undefined {
    const view = this.#view;
    const type = view.getInt8(this.#advance(1));
    const start = this.#advance(length);
    if (type === UNDEFINED_EXTENSION && length === 1) return undefined;
    if (type !== TIMESTAMP_EXTENSION) throw new TypeError(`it has the extension type ${type}`);
    if (length === 4) return toDate(view.getUint32(start), 0);
    if (length === 12) return toDate(Number(view.getBigInt64(start + 4)), view.getUint32(start));
    // Earlier builds of this client stored an invalid date as a timestamp of one byte.
    if (length === 1) return new Date(NaN);
    if (length !== 8) throw new RangeError(`it has a timestamp of ${length} bytes`);
    const high = view.getUint32(start);
    return toDate((high & 3) * 2 ** 32 + view.getUint32(start + 4), high >>> 2);
  }

  #unsigned(size: number): number {
    let value = 0;
    for (let at = this.#advance(size); at < this.#offset; at++) {
      value = value * 0x100 + this.#bytes[at]!;
    }
    return value;
  }

  #take(length: number): Uint8Array {
    return this.#bytes.subarray(this.#advance(length), this.#offset);
  }

  /** Consumes bytes and returns the offset of the first. */
  #advance(length: number): number {
    const start = this.#offset;
    if (length > this.#bytes.length - start) throw new RangeError("it is truncated");
    this.#offset += length;
    return start;
  }
}

function toDate(seconds: number, nanoseconds: number): Date {
  const date = new Date(seconds * 1000 + Math.floor(nanoseconds / 1e6));
  if (Number.isNaN(date.getTime())) throw new RangeError("a timestamp is out of range for a Date");
  return date;
}
