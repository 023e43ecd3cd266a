// Decodes a value in Redis's RDB format part by part, so that a large one need not fit into memory. RESTORE joins the parts
// (payload.ts), and `pegasus migrate` sends them one after another.

import { latin } from "../../../../base/bytes.ts";
import { Refusal } from "../../values/reply.ts";
import type { DumpReader, Substring } from "./dump_reader.ts";
import { readIntegers, readListpack, readZiplist, readZipmap, scoreIn } from "./packed_lists.ts";
import {
  readStream,
  STREAM_VERSIONS,
  type StreamEntries,
  type StreamTail,
} from "./stream_payload.ts";

interface ScoredMember {
  readonly member: Uint8Array;
  readonly score: number;
}

/** A string, or some elements of a collection. */
export type PlainPart =
  | { readonly type: "string"; readonly value: Uint8Array }
  | { readonly type: "set" | "list"; readonly items: readonly Uint8Array[] }
  | { readonly type: "zset"; readonly items: readonly ScoredMember[] }
  | {
    readonly type: "hash";
    /** Fields and values alternate. */
    readonly items: readonly Uint8Array[];
    /** For each field, Unix ms; 0 = never. */
    readonly expiries?: readonly number[];
  };

export type ValuePart = PlainPart | Substring | StreamEntries | StreamTail;

/** Valkey 9 numbers its RDB versions from here, and gives new type bytes other meanings than Redis does. */
export const VALKEY_VERSION_MIN = 80;

export const MODULE_TYPE = 7;
const VALKEY_HASH_TYPE = 22;
/** The container type of a list node that holds one large element. */
const PLAIN_NODE = 1;

/** A part ends when it has reached either size. */
const PART_ELEMENTS = 1000;
const PART_BYTES = 128 * 1024;

type Parts = Iterable<ValuePart>;

/** Reads a count and that many elements, in batches. `next` appends one element and returns its size. */
function* batches<T>(reader: DumpReader, next: (batch: T[]) => number): Generator<T[]> {
  for (let left = reader.few(reader.count()); left > 0;) {
    const batch: T[] = [];
    const end = Math.max(0, left - PART_ELEMENTS);
    for (let bytes = 0; left > end && bytes < PART_BYTES; left--) bytes += next(batch);
    yield batch;
  }
}

function* strings(reader: DumpReader, type: "set" | "list"): Parts {
  const next = (batch: Uint8Array[]) => batch[batch.push(reader.string()) - 1]!.length;
  for (const items of batches(reader, next)) yield { type, items };
}

/** A hash table. One of the functions reads the expiry time that stands before or after each field. */
function* fields(reader: DumpReader, before?: () => number, after?: () => number): Parts {
  let expiries: number[] = [];
  const next = (batch: Uint8Array[]): number => {
    if (before !== undefined) expiries.push(before());
    const [field, value] = [reader.string(), reader.string()];
    if (after !== undefined) expiries.push(after());
    batch.push(field, value);
    return field.length + value.length;
  };
  for (const items of batches(reader, next)) {
    yield expiries.length === 0 ? { type: "hash", items } : { type: "hash", items, expiries };
    expiries = [];
  }
}

function fieldsWithTtls(reader: DumpReader): Parts {
  const firstMs = Number(reader.int(8));
  return fields(reader, () => {
    const distance = reader.count();
    return distance === 0 ? 0 : checkedTime(reader, firstMs + distance - 1);
  });
}

function valkeyFields(reader: DumpReader): Parts {
  return fields(reader, undefined, () => {
    const ms = Number(reader.int(8));
    return ms === -1 ? 0 : checkedTime(reader, ms);
  });
}

function checkedTime(reader: DumpReader, ms: number): number {
  return ms >= 0 ? Math.min(ms, Number.MAX_SAFE_INTEGER) : reader.fail();
}

function packedFields(reader: DumpReader, decode: typeof readListpack): Parts {
  const items = reader.packed(decode);
  return items.length % 2 === 0 ? [{ type: "hash", items }] : reader.fail();
}

function packedFieldsWithTtls(reader: DumpReader): Parts {
  // The earliest expiry time.
  reader.skip(8);
  const triples = reader.packed(readListpack);
  if (triples.length % 3 !== 0) reader.fail();
  const expiries = triples.filter((_, i) => i % 3 === 2)
    .map((text) => /^\d{1,16}$/.test(latin(text)) ? Number(latin(text)) : reader.fail());
  return [{ type: "hash", items: triples.filter((_, i) => i % 3 !== 2), expiries }];
}

function* listNodes(reader: DumpReader, next: () => readonly Uint8Array[]): Parts {
  for (let left = reader.count(); left > 0; left--) yield { type: "list", items: next() };
}

function listNode(reader: DumpReader): readonly Uint8Array[] {
  return reader.count() === PLAIN_NODE ? [reader.string()] : reader.packed(readListpack);
}

function* scoredMembers(reader: DumpReader, readScore: () => number): Parts {
  const next = (batch: ScoredMember[]): number => {
    const [member, score] = [reader.string(), readScore()];
    batch.push(Number.isNaN(score) ? reader.fail() : { member, score });
    return member.length;
  };
  for (const items of batches(reader, next)) yield { type: "zset", items };
}

/** Scores before Redis 4.0. */
function textScore(reader: DumpReader): number {
  const length = reader.byte();
  if (length >= 0xfd) return [NaN, Infinity, -Infinity][length - 0xfd]!;
  return scoreIn(reader, reader.bytes(length));
}

function packedScores(reader: DumpReader, decode: typeof readListpack): Parts {
  const flat = reader.packed(decode);
  if (flat.length % 2 !== 0) reader.fail();
  const items = flat.filter((_, i) => i % 2 === 0)
    .map((member, i) => ({ member, score: scoreIn(reader, flat[2 * i + 1]!) }));
  return [{ type: "zset", items }];
}

/** The decoders of all types but streams, by type byte. */
const DECODERS: Readonly<Record<number, (reader: DumpReader) => Parts>> = {
  0: (reader) => reader.stringParts(),
  1: (reader) => strings(reader, "list"),
  2: (reader) => strings(reader, "set"),
  3: (reader) => scoredMembers(reader, () => textScore(reader)),
  4: (reader) => fields(reader),
  5: (reader) => scoredMembers(reader, () => reader.double()),
  9: (reader) => packedFields(reader, readZipmap),
  10: (reader) => [{ type: "list", items: reader.packed(readZiplist) }],
  11: (reader) => [{ type: "set", items: reader.packed(readIntegers) }],
  12: (reader) => packedScores(reader, readZiplist),
  13: (reader) => packedFields(reader, readZiplist),
  14: (reader) => listNodes(reader, () => reader.packed(readZiplist)),
  16: (reader) => packedFields(reader, readListpack),
  17: (reader) => packedScores(reader, readListpack),
  18: (reader) => listNodes(reader, () => listNode(reader)),
  20: (reader) => [{ type: "set", items: reader.packed(readListpack) }],
  24: fieldsWithTtls,
  25: packedFieldsWithTtls,
};

/**
 * The parts of the value at the reader's position. They must be consumed before anything else is read.
 *
 * @param type The type byte.
 * @param version The RDB version of the payload or file.
 * @throws {Refusal} If the data is invalid, or the type is not supported
 */
export function readValue(reader: DumpReader, type: number, version: number): Parts {
  const isValkey = version >= VALKEY_VERSION_MIN && type >= VALKEY_HASH_TYPE;
  if (isValkey && type === VALKEY_HASH_TYPE) return valkeyFields(reader);
  const streamVersion = isValkey ? undefined : STREAM_VERSIONS.get(type);
  if (streamVersion !== undefined) return readStream(reader, streamVersion);
  const decode = isValkey ? undefined : DECODERS[type];
  if (decode !== undefined) return decode(reader);
  const isModule = type === MODULE_TYPE || type === MODULE_TYPE - 1;
  const what = isModule ? "a value of a module" : `of form ${type}`;
  throw new Refusal(`ERR the dumped value is ${what}, which is not supported`);
}
