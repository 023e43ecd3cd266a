// BSON, the documents of MongoDB, as far as its commands and answers need it. Our own, because it is MongoDB that is to be
// measured, not a driver. https://bsonspec.org/spec.html

import { EMPTY } from "../../../../src/base/bytes.ts";

/** A value of a document. A number without a fraction is sent as 32 bits if it fits, as MongoDB's shell does. */
export type BsonValue =
  | string
  | number
  | bigint
  | boolean
  | null
  | Uint8Array
  | Uuid
  | readonly BsonValue[]
  | Document;

/** Fields in their order: the first one of a command is its name. */
export interface Document {
  readonly [field: string]: BsonValue;
}

/** Names a session of a client. */
export class Uuid {
  /** 16 bytes. */
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array = crypto.getRandomValues(new Uint8Array(16))) {
    this.bytes = bytes;
  }
}

const DOUBLE = 1, STRING = 2, DOCUMENT = 3, ARRAY = 4, BINARY = 5, OBJECT_ID = 7, BOOLEAN = 8;
const DATE = 9, NULL = 10, INT32 = 16, TIMESTAMP = 17, INT64 = 18;
const UUID_KIND = 4;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Bytes that grow. */
export class BsonWriter {
  #bytes = new Uint8Array(4096);
  #view = new DataView(this.#bytes.buffer);
  #end = 0;

  /** Everything written; it is forgotten here. */
  finish(): Uint8Array {
    const whole = this.#bytes.slice(0, this.#end);
    this.#end = 0;
    return whole;
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#end++] = value;
  }

  int32(value: number): void {
    this.#reserve(4);
    this.#view.setInt32(this.#end, value, true);
    this.#end += 4;
  }

  document(fields: Document | readonly BsonValue[]): void {
    const start = this.#end;
    this.int32(0);
    // The fields of an array are its indexes.
    for (const name in fields) this.#field(name, (fields as Document)[name]!);
    this.byte(0);
    this.#view.setInt32(start, this.#end - start, true);
  }

  #field(name: string, value: BsonValue): void {
    const kindAt = this.#end;
    this.byte(0);
    this.#text(name);
    const kind = this.#value(value);
    // Only now: the bytes may have moved.
    this.#bytes[kindAt] = kind;
  }

  /** @returns Its kind. */
  #value(value: BsonValue): number {
    if (typeof value === "string") {
      const lengthAt = this.#end;
      this.int32(0);
      this.#text(value);
      this.#view.setInt32(lengthAt, this.#end - lengthAt - 4, true);
      return STRING;
    }
    if (typeof value === "number") {
      if ((value | 0) === value) {
        this.int32(value);
        return INT32;
      }
      this.#reserve(8);
      this.#view.setFloat64(this.#end, value, true);
      this.#end += 8;
      return DOUBLE;
    }
    if (typeof value === "bigint") {
      this.#reserve(8);
      this.#view.setBigInt64(this.#end, value, true);
      this.#end += 8;
      return INT64;
    }
    if (typeof value === "boolean") {
      this.byte(value ? 1 : 0);
      return BOOLEAN;
    }
    if (value === null) return NULL;
    if (value instanceof Uint8Array || value instanceof Uuid) return this.#binary(value);
    this.document(value as Document);
    return Array.isArray(value) ? ARRAY : DOCUMENT;
  }

  #binary(value: Uint8Array | Uuid): number {
    const isUuid = value instanceof Uuid;
    const bytes = isUuid ? value.bytes : value;
    this.int32(bytes.length);
    this.byte(isUuid ? UUID_KIND : 0);
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.#end);
    this.#end += bytes.length;
    return BINARY;
  }

  /** Ends with a zero. */
  #text(text: string): void {
    this.#reserve(text.length * 3 + 1);
    this.#end += encoder.encodeInto(text, this.#bytes.subarray(this.#end)).written;
    this.#bytes[this.#end++] = 0;
  }

  #reserve(bytes: number): void {
    if (this.#end + bytes <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(this.#bytes.length * 2, this.#end + bytes));
    grown.set(this.#bytes.subarray(0, this.#end));
    this.#bytes = grown;
    this.#view = new DataView(grown.buffer);
  }
}

/** The document at a place. Integers of 64 bits, dates and timestamps are bigints. @throws {Error} If it has another kind */
export function readDocument(bytes: Uint8Array, at = 0): Document {
  return new BsonReader(bytes, at).document();
}

class BsonReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at: number;

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#at = at;
  }

  document(): Document {
    const fields: Record<string, BsonValue> = {};
    this.#at += 4;
    for (let kind = this.#bytes[this.#at++]!; kind !== 0; kind = this.#bytes[this.#at++]!) {
      const end = this.#bytes.indexOf(0, this.#at);
      const name = decoder.decode(this.#bytes.subarray(this.#at, end));
      this.#at = end + 1;
      fields[name] = this.#value(kind, name);
    }
    return fields;
  }

  #value(kind: number, name: string): BsonValue {
    switch (kind) {
      case DOUBLE:
        return this.#view.getFloat64(this.#skip(8), true);
      case STRING: {
        const length = this.#int32();
        return decoder.decode(this.#take(length).subarray(0, -1));
      }
      case DOCUMENT:
        return this.document();
      case ARRAY:
        return Object.values(this.document());
      case BINARY: {
        const length = this.#int32();
        const isUuid = this.#bytes[this.#skip(1)] === UUID_KIND;
        const bytes = new Uint8Array(this.#take(length));
        return isUuid ? new Uuid(bytes) : bytes;
      }
      case OBJECT_ID:
        return new Uint8Array(this.#take(12));
      case BOOLEAN:
        return this.#bytes[this.#skip(1)] === 1;
      case NULL:
        return null;
      case INT32:
        return this.#int32();
      case DATE:
      case TIMESTAMP:
      case INT64:
        return this.#view.getBigInt64(this.#skip(8), true);
      default:
        throw new Error(`MongoDB's response has a field "${name}" of unknown type ${kind}`);
    }
  }

  #int32(): number {
    return this.#view.getInt32(this.#skip(4), true);
  }

  #take(length: number): Uint8Array {
    const from = this.#skip(length);
    return length === 0 ? EMPTY : this.#bytes.subarray(from, from + length);
  }

  /** @returns Where it was. */
  #skip(bytes: number): number {
    const from = this.#at;
    this.#at += bytes;
    return from;
  }
}
