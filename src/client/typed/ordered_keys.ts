// An order-preserving encoding of sort keys. Invariants: encoded keys compare bytewise as the keys do, and the encoding of
// a tuple is a prefix of exactly the encodings of the tuples that begin with its parts. Applications store these bytes, so
// the format never changes. It is specified in docs/develop/client-typescript.md, "Ordered sort keys".

import { concatBytes, equalBytes, toHex } from "../../base/bytes.ts";
import { invalidArgument, typeName } from "../failures.ts";
import { bytesOf } from "../options.ts";
import { decodeText } from "./codecs.ts";

/** A part of an ordered sort key. Parts of different types sort in the order of this list. */
export type KeyPart = Uint8Array | string | number | bigint | boolean | Date;

/** A sort key of a table with `keys: "ordered"`: one part, or a tuple that sorts by its first part, then by its second. */
export type OrderedKey = KeyPart | readonly KeyPart[];

const BYTES = 0x01;
const STRING = 0x02;
const NUMBER = 0x03;
const NEGATIVE_BIGINT = 0x04;
const BIGINT = 0x05;
const FALSE = 0x06;
const TRUE = 0x07;
const DATE = 0x08;
const TUPLE = 0x10;

/** Inside a tuple, a zero byte of a string is followed by one of these. */
const TERMINATOR = 0x01;
const ESCAPED_ZERO = 0xff;

const BIGINT_BYTES_MAX = 255;

/**
 * Encodes a sort key as tables with `keys: "ordered"` do.
 *
 * @throws {StoreError} INVALID_ARGUMENT for NaN, an invalid date, a nested tuple or another type.
 */
export function encodeOrderedKey(key: OrderedKey): Uint8Array {
  return orderedBytesOf("key", key);
}

/** {@link encodeOrderedKey} of the named argument. */
export function orderedBytesOf(argument: string, key: OrderedKey): Uint8Array {
  if (!Array.isArray(key)) return encodePart(argument, key as KeyPart, false);
  // Array.from visits the holes of a sparse array.
  const parts = Array.from(key, (part) => encodePart(argument, part, true));
  return concatBytes([Uint8Array.of(TUPLE), ...parts]);
}

function encodePart(argument: string, part: KeyPart, isInTuple: boolean): Uint8Array {
  if (typeof part === "string" || part instanceof Uint8Array) {
    const tag = typeof part === "string" ? STRING : BYTES;
    const bytes = bytesOf(argument, part);
    return concatBytes([Uint8Array.of(tag), isInTuple ? terminated(bytes) : bytes]);
  }
  if (typeof part === "boolean") return Uint8Array.of(part ? TRUE : FALSE);
  if (typeof part === "bigint") return encodeBigInt(argument, part);
  if (typeof part === "number") return encodeFloat(argument, NUMBER, part);
  // Fake timers replace the Date class, so instanceof would reject real dates.
  if (typeName(part) === "Date") return encodeFloat(argument, DATE, part.getTime());
  throw invalidArgument(
    argument,
    `must consist of strings, numbers, bigints, booleans, dates or Uint8Arrays, got ${
      typeName(part)
    }`,
  );
}

function terminated(bytes: Uint8Array): Uint8Array {
  const out = new Uint8Array(2 * bytes.length + 2);
  let at = 0;
  for (const byte of bytes) {
    out[at++] = byte;
    if (byte === 0) out[at++] = ESCAPED_ZERO;
  }
  out[at + 1] = TERMINATOR;
  return out.subarray(0, at + 2);
}

function invert(bytes: Uint8Array): Uint8Array {
  return bytes.map((byte) => ~byte);
}

/** IEEE 754 sorts by magnitude, so negative numbers are inverted and the others get their sign bit set. */
function encodeFloat(argument: string, tag: number, value: number): Uint8Array {
  if (Number.isNaN(value)) {
    throw invalidArgument(
      argument,
      `has ${tag === DATE ? "an invalid date" : "NaN"}, which has no order`,
    );
  }
  const bits = new Uint8Array(8);
  // Adding zero turns -0 into 0.
  new DataView(bits.buffer).setFloat64(0, value + 0);
  if (value >= 0) bits[0]! |= 0x80;
  return concatBytes([Uint8Array.of(tag), value < 0 ? invert(bits) : bits]);
}

function encodeBigInt(argument: string, value: bigint): Uint8Array {
  const digits: number[] = [];
  for (let rest = value < 0n ? -value : value; rest > 0n; rest >>= 8n) {
    if (digits.unshift(Number(rest & 0xffn)) > BIGINT_BYTES_MAX) {
      throw invalidArgument(argument, `has a bigint of more than ${BIGINT_BYTES_MAX} bytes`);
    }
  }
  const body = Uint8Array.of(digits.length, ...digits);
  return value < 0n
    ? Uint8Array.of(NEGATIVE_BIGINT, ...invert(body))
    : Uint8Array.of(BIGINT, ...body);
}

/**
 * Decodes the bytes that `encodeOrderedKey` returned.
 *
 * @throws {StoreError} INVALID_ARGUMENT if they are not such bytes.
 */
export function decodeOrderedKey(bytes: Uint8Array): OrderedKey {
  let cause: unknown;
  try {
    const key = new KeyReader(bytes).key();
    // Rejects trailing bytes, cut-off parts and second spellings of a key, which could not be addressed again.
    if (equalBytes(encodeOrderedKey(key), bytes)) return key;
  } catch (error) {
    cause = error;
  }
  throw invalidArgument("bytes", "are not an ordered key", cause);
}

class KeyReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  key(): OrderedKey {
    if (this.#bytes[0] !== TUPLE) return this.#part(false);
    const parts: KeyPart[] = [];
    for (this.#at = 1; this.#at < this.#bytes.length;) parts.push(this.#part(true));
    return parts;
  }

  #part(isInTuple: boolean): KeyPart {
    const tag = this.#bytes[this.#at++];
    switch (tag) {
      case BYTES:
      case STRING: {
        const bytes = isInTuple ? this.#terminated() : this.#take(this.#bytes.length);
        return tag === STRING ? decodeText(bytes) : bytes;
      }
      case NUMBER:
        return this.#float();
      case DATE:
        return new Date(this.#float());
      case BIGINT:
        return BigInt(`0x0${toHex(this.#take(this.#take(1)[0]!))}`);
      case NEGATIVE_BIGINT:
        return -BigInt(`0x0${toHex(invert(this.#take(invert(this.#take(1))[0]!)))}`);
      case FALSE:
      case TRUE:
        return tag === TRUE;
      default:
        throw new RangeError(`Unknown type tag ${tag}`);
    }
  }

  /** A copy of the next bytes, or of as many as are left. */
  #take(count: number): Uint8Array {
    return new Uint8Array(this.#bytes.subarray(this.#at, this.#at += count));
  }

  #float(): number {
    const stored = this.#take(8);
    const isNegative = stored[0]! < 0x80;
    if (!isNegative) stored[0]! &= 0x7f;
    return new DataView((isNegative ? invert(stored) : stored).buffer).getFloat64(0);
  }

  #terminated(): Uint8Array {
    const bytes: number[] = [];
    while (this.#at < this.#bytes.length) {
      const byte = this.#bytes[this.#at++]!;
      if (byte === 0 && this.#bytes[this.#at++] === TERMINATOR) break;
      bytes.push(byte);
    }
    return Uint8Array.from(bytes);
  }
}
