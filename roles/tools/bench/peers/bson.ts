// BSON, the documents of MongoDB, as far as its commands and answers need it. Our own, because it is MongoDB that is to be
// measured, not a driver. https://bsonspec.org/spec.html

import { putU32LE } from "../../../../src/base/integers.ts";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";

/** A value of a document. A number without a fraction is sent as 32 bits if it fits, as MongoDB's shell does. */
export type BsonValue =
  | string
  | number
  | bigint
  | boolean
  | null
  | Uint8Array
  | readonly BsonValue[]
  | Document;

/** Fields in their order: the first one of a command is its name. */
export interface Document {
  readonly [field: string]: BsonValue;
}

/** The 16 bytes that name a session of a client. */
export class Uuid extends Uint8Array {}

const DOUBLE = 1, STRING = 2, DOCUMENT = 3, ARRAY = 4, BINARY = 5, OBJECT_ID = 7, BOOLEAN = 8;
const DATE = 9, NULL = 10, INT32 = 16, TIMESTAMP = 17, INT64 = 18;
const UUID_KIND = 4;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

const out = new OutBuffer();
/** Holds one number of 8 bytes at a time. */
const number = new DataView(new ArrayBuffer(8));
const numberBytes = new Uint8Array(number.buffer);

/** @param at So many zero bytes precede the document. */
export function encodeDocument(document: Document, at = 0): Uint8Array {
  out.end = 0;
  putBytes(new Uint8Array(at));
  putDocument(document);
  return out.bytes.slice(0, out.end);
}

function putBytes(bytes: ArrayLike<number>): void {
  out.reserve(bytes.length);
  out.bytes.set(bytes, out.end);
  out.end += bytes.length;
}

/** @returns Where it is, so that a length can be filled in later. */
function putInt32(value: number): number {
  out.reserve(4);
  putU32LE(out.bytes, out.end, value >>> 0);
  return (out.end += 4) - 4;
}

/** Ends with a zero. */
function putText(text: string): void {
  out.reserve(text.length * 3 + 1);
  out.end += encoder.encodeInto(text, out.bytes.subarray(out.end)).written;
  out.bytes[out.end++] = 0;
}

function putDocument(fields: Document): void {
  const start = putInt32(0);
  // The fields of an array are its indexes.
  for (const name in fields) {
    const kindAt = out.end;
    putBytes([0]);
    putText(name);
    const kind = putValue(fields[name]!);
    // Only now: the bytes may have moved.
    out.bytes[kindAt] = kind;
  }
  putBytes([0]);
  putU32LE(out.bytes, start, out.end - start);
}

/** @returns Its kind. */
function putValue(value: BsonValue): number {
  if (value === null) return NULL;
  if (typeof value === "string") {
    const lengthAt = putInt32(0);
    putText(value);
    putU32LE(out.bytes, lengthAt, out.end - lengthAt - 4);
    return STRING;
  }
  if (typeof value === "number" && (value | 0) === value) {
    putInt32(value);
    return INT32;
  }
  if (typeof value === "number" || typeof value === "bigint") {
    if (typeof value === "number") number.setFloat64(0, value, true);
    else number.setBigInt64(0, value, true);
    putBytes(numberBytes);
    return typeof value === "number" ? DOUBLE : INT64;
  }
  if (typeof value === "boolean") {
    putBytes([value ? 1 : 0]);
    return BOOLEAN;
  }
  if (value instanceof Uint8Array) {
    putInt32(value.length);
    putBytes([value instanceof Uuid ? UUID_KIND : 0]);
    putBytes(value);
    return BINARY;
  }
  putDocument(value as Document);
  return Array.isArray(value) ? ARRAY : DOCUMENT;
}

/** The document at a place. Integers of 64 bits, dates and timestamps are bigints. @throws {Error} If it has another kind */
export function readDocument(bytes: Uint8Array, at = 0): Document {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  /** @returns Where the skipped part begins. */
  const skip = (count: number) => (at += count) - count;
  const take = (count: number) => bytes.subarray(skip(count), at);
  const int32 = () => view.getInt32(skip(4), true);
  const document = (): Document => {
    const fields: Record<string, BsonValue> = {};
    skip(4);
    for (let kind = bytes[at++]!; kind !== 0; kind = bytes[at++]!) {
      const name = decoder.decode(take(bytes.indexOf(0, at) - at));
      skip(1);
      fields[name] = value(kind, name);
    }
    return fields;
  };
  const value = (kind: number, name: string): BsonValue => {
    if (kind === DOUBLE) return view.getFloat64(skip(8), true);
    if (kind === STRING) return decoder.decode(take(int32()).subarray(0, -1));
    if (kind === DOCUMENT) return document();
    if (kind === ARRAY) return Object.values(document());
    if (kind === OBJECT_ID) return new Uint8Array(take(12));
    if (kind === BOOLEAN) return bytes[at++] === 1;
    if (kind === NULL) return null;
    if (kind === INT32) return int32();
    if (kind === DATE || kind === TIMESTAMP || kind === INT64) {
      return view.getBigInt64(skip(8), true);
    }
    if (kind === BINARY) {
      const length = int32();
      return bytes[at++] === UUID_KIND ? new Uuid(take(length)) : new Uint8Array(take(length));
    }
    throw new Error(`MongoDB's response has a field "${name}" of unknown type ${kind}`);
  };
  return document();
}
