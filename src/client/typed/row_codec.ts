// Converts the keys, values and ranges of one typed table. Invariant: whatever a codec throws becomes a StoreError that
// names the argument or the row.

import { isDeepStrictEqual } from "node:util";
import { equalBytes } from "../../base/bytes.ts";
import { invalidArgument, typeName } from "../failures.ts";
import { bytesOf, type Data, type KeyFilter, type SortKeyRow, type TableRow } from "../options.ts";
import { type Codec, type CodecName, decodeText, toCodec } from "./codecs.ts";
import { DecodeError, type RowLocation } from "./decode_error.ts";
import { decodeOrderedKey, orderedBytesOf, type OrderedKey } from "./ordered_keys.ts";
import type { Entry, TypedRow } from "./types.ts";

/** How the keys of a typed table are encoded and returned. */
export type KeyFormat = "text" | "bytes" | "ordered";

const KEY_FORMATS: readonly KeyFormat[] = ["text", "bytes", "ordered"];

function messageOf(error: unknown): string {
  return String((error as Error | undefined)?.message ?? error);
}

/** See the file comment. */
export class RowCodec<Value, Sort, Hash> {
  readonly #table: string;
  readonly #name: CodecName | undefined;
  readonly #codec: Codec<Value>;
  readonly #keys: KeyFormat;

  /** @throws {StoreError} INVALID_ARGUMENT if there is no such codec or key format */
  constructor(table: string, codec: CodecName | Codec<Value>, keys: KeyFormat) {
    if (!KEY_FORMATS.includes(keys)) {
      throw invalidArgument("keys", `is "${keys}", expected "text", "bytes" or "ordered"`);
    }
    this.#table = table;
    this.#name = typeof codec === "string" ? codec : undefined;
    this.#codec = toCodec(codec) as Codec<Value>;
    this.#keys = keys;
  }

  /** @throws {StoreError} INVALID_ARGUMENT */
  encodeValue(value: Value, argument = "value"): Data {
    // Reads return undefined for a missing row.
    if (value === undefined) throw invalidArgument(argument, "is undefined; del() removes a row");
    let encoded: Data;
    try {
      encoded = this.#codec.encode(value);
    } catch (cause) {
      throw invalidArgument(argument, `cannot be encoded: ${messageOf(cause)}`, cause);
    }
    if (typeof encoded === "string" || this.#name !== undefined) return encoded;
    // A custom codec may reuse its buffer before the value is sent.
    if (encoded instanceof Uint8Array) return new Uint8Array(encoded);
    throw invalidArgument(
      "codec",
      `must encode to a Uint8Array or a string, got ${typeName(encoded)}`,
    );
  }

  /** @throws {DecodeError} */
  decodeValue(stored: Uint8Array, row: RowLocation): Value {
    try {
      return this.#codec.decode(stored);
    } catch (cause) {
      const format = this.#name === undefined ? "" : ` as ${this.#name}`;
      const problem = `The value cannot be decoded${format}: ${messageOf(cause)}`;
      throw new DecodeError(this.#table, row, problem, cause);
    }
  }

  /** Whether a decoded value equals an encoded one, although its stored bytes differ, as with another order of JSON fields. */
  isSameValue(value: Value, encoded: Data): boolean {
    const bytes = bytesOf("expected", encoded);
    if (this.#name !== undefined && isDeepStrictEqual(value, this.#codec.decode(bytes))) {
      return true;
    }
    // A custom codec may return objects with private fields, which all look equal, and -0 is stored as 0.
    try {
      return equalBytes(bytesOf("value", this.encodeValue(value)), bytes);
    } catch (error) {
      // A stored value that a built-in codec refuses differs from every value that it accepts.
      if (this.#name === undefined) throw error;
      return false;
    }
  }

  /** Servers count in decimal text. @throws {StoreError} INVALID_ARGUMENT if the codec cannot read that */
  needDecimalText(call: string): void {
    if (this.#name !== "msgpack") return;
    throw invalidArgument("codec", `is "msgpack", but ${call} works on numbers stored as text`);
  }

  /** A sort key, a prefix or a bound. The untyped table refuses what is neither text nor bytes. */
  encodeSortKey(key: unknown, argument = "sortKey"): Data {
    return this.#keys === "ordered" ? orderedBytesOf(argument, key as OrderedKey) : key as Data;
  }

  /** @throws {DecodeError} */
  decodeSortKey(stored: Uint8Array, row: RowLocation): Sort {
    return this.#decodeKey(stored, this.#keys, "sort key", row) as Sort;
  }

  /** @throws {DecodeError} */
  decodeHashKey(stored: Uint8Array, row: RowLocation): Hash {
    return this.#decodeKey(
      stored,
      this.#keys === "bytes" ? "bytes" : "text",
      "hash key",
      row,
    ) as Hash;
  }

  #decodeKey(stored: Uint8Array, format: KeyFormat, what: string, row: RowLocation): unknown {
    try {
      if (format === "bytes") return stored;
      return format === "text" ? decodeText(stored) : decodeOrderedKey(stored);
    } catch (cause) {
      const expected = format === "text" ? "UTF-8 text" : "an ordered key";
      const problem = `The ${what} is not ${expected}; keys: "bytes" reads any key`;
      throw new DecodeError(this.#table, row, problem, cause);
    }
  }

  /** A copy of some options in which the sort keys are encoded. What is not a plain object is left for the table to refuse. */
  encodeRange<Encoded>(options: object): Encoded {
    if (this.#keys !== "ordered" || typeName(options) !== "object") return options as Encoded;
    const encoded: Record<string, unknown> = { ...options };
    for (const name of ["start", "stop", "end", "prefix"]) {
      if (encoded[name] !== undefined) encoded[name] = this.encodeSortKey(encoded[name], name);
    }
    for (const name of ["filter", "sortKeyFilter"]) {
      const filter = encoded[name] as KeyFilter | undefined;
      if (filter === undefined) continue;
      if (filter?.type !== "prefix" && filter?.type !== "exact") {
        throw invalidArgument(name, 'must have the type "prefix" or "exact" for ordered sort keys');
      }
      encoded[name] = { ...filter, pattern: this.encodeSortKey(filter.pattern, "pattern") };
    }
    return encoded as Encoded;
  }

  /** @throws {DecodeError} */
  decodeEntry(hashKey: Data, stored: SortKeyRow): Entry<Value, Sort> {
    const row = { hashKey, sortKey: stored.sortKey };
    const sortKey = this.decodeSortKey(stored.sortKey, row);
    const value = this.decodeValue(stored.value, row);
    const { expiresAt } = stored;
    return expiresAt === undefined ? { sortKey, value } : { sortKey, value, expiresAt };
  }

  /** @throws {DecodeError} */
  decodeRow(stored: TableRow): TypedRow<Value, Sort, Hash> {
    const hashKey = this.decodeHashKey(stored.hashKey, stored);
    return { hashKey, ...this.decodeEntry(stored.hashKey, stored) };
  }
}
