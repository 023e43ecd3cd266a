// What DUMP gives and RESTORE takes: a value as Redis has it in its files, the version of that format, a checksum. Read are
// all forms of Redis 2.6 to 7.2 for the types that are served here; written are those that every Redis since 4.0 reads,
// and for streams that of Redis 7.0.

import { concatBytes } from "../../../base/bytes.ts";
import { redisCrc64 } from "../../../base/crc.ts";
import { Refusal } from "../command.ts";
import { DumpReader, fewElements } from "./dump_reader.ts";
import { int64Bytes, lengthBytes } from "./dump_writer.ts";
import { readIntegers, readListpack, readZiplist, readZipmap, scoreIn } from "./packed_lists.ts";
import { readStream, STREAM_VERSIONS, type StreamContent, streamParts } from "./stream_payload.ts";

/** A key's value without its end. */
export type Content =
  | StreamContent
  | { readonly type: "string"; readonly value: Uint8Array }
  /** Fields and values take turns. */
  | { readonly type: "hash" | "set" | "list"; readonly items: readonly Uint8Array[] }
  | {
    readonly type: "zset";
    readonly items: readonly { readonly member: Uint8Array; readonly score: number }[];
  };

const VERSION = 8;
/** Streams are written as Redis 7.0 does it. */
const STREAM_VERSION = 10;
const FOOTER_BYTES = 10;

/** The byte in front of a value, for those that are written. */
const WRITTEN = { string: 0, list: 1, set: 2, hash: 4, zset: 5, stream: 19 } as const;
const MODULES = [6, 7];
/** How a part of a list is stored. */
const PLAIN_NODE = 1;

/** What stands in front of the version and the checksum. @throws {Refusal} If that is another one */
function bodyOf(payload: Uint8Array): DumpReader {
  const end = payload.length - FOOTER_BYTES;
  const isWhole = end > 0 && payload.length >= FOOTER_BYTES &&
    new DataView(payload.buffer, payload.byteOffset).getBigUint64(end + 2, true) ===
      redisCrc64(payload.subarray(0, end + 2));
  if (!isWhole) throw new Refusal("ERR DUMP payload version or checksum are wrong");
  return new DumpReader(payload.subarray(0, end));
}

/** @throws {Refusal} With the words of Redis, if it is none, or of a type that is not served */
export function decodePayload(payload: Uint8Array): Content {
  const reader = bodyOf(payload);
  const content = contentOf(reader, reader.byte());
  if (reader.left > 0 || ("items" in content && content.items.length === 0)) reader.fail();
  if (content.type === "hash" && content.items.length % 2 !== 0) reader.fail();
  return content;
}

/** So many strings. */
function strings(reader: DumpReader, count: number): Uint8Array[] {
  const items: Uint8Array[] = [];
  for (let i = fewElements(count); i > 0; i--) items.push(reader.string());
  return items;
}

type Form = readonly ["hash" | "set" | "list", (reader: DumpReader) => Uint8Array[]];

/** How hashes, sets and lists are read, by the byte in front of them. */
const FORMS: Readonly<Record<number, Form>> = {
  1: ["list", (reader) => strings(reader, reader.count())],
  2: ["set", (reader) => strings(reader, reader.count())],
  4: ["hash", (reader) => strings(reader, 2 * reader.count())],
  9: ["hash", (reader) => readZipmap(reader.string())],
  10: ["list", (reader) => readZiplist(reader.string())],
  11: ["set", (reader) => readIntegers(reader.string())],
  13: ["hash", (reader) => readZiplist(reader.string())],
  14: ["list", (reader) => nodes(reader, () => readZiplist(reader.string()))],
  16: ["hash", (reader) => readListpack(reader.string())],
  18: ["list", (reader) => nodes(reader, () => node(reader))],
  20: ["set", (reader) => readListpack(reader.string())],
};

function contentOf(reader: DumpReader, form: number): Content {
  const streamVersion = STREAM_VERSIONS.get(form);
  if (streamVersion !== undefined) return readStream(reader, streamVersion);
  if (form === 0) return { type: "string", value: reader.string() };
  const [type, read] = FORMS[form] ?? [];
  return type === undefined ? sortedSet(reader, form) : { type, items: read!(reader) };
}

/** The parts of a list. */
function nodes(reader: DumpReader, next: () => readonly Uint8Array[]): Uint8Array[] {
  const items: Uint8Array[] = [];
  for (let left = reader.count(); left > 0; left--) {
    for (const item of next()) items.push(item);
    fewElements(items.length);
  }
  return items;
}

function node(reader: DumpReader): readonly Uint8Array[] {
  return reader.count() === PLAIN_NODE ? [reader.string()] : readListpack(reader.string());
}

function sortedSet(reader: DumpReader, form: number): Content {
  if (form === 3 || form === 5) {
    const items = Array.from({ length: fewElements(reader.count()) }, () => {
      const member = reader.string();
      const score = form === 5 ? reader.double() : textScore(reader);
      return Number.isNaN(score) ? reader.fail() : { member, score };
    });
    return { type: "zset", items };
  }
  if (form !== 12 && form !== 17) throw notServed(form);
  const flat = form === 12 ? readZiplist(reader.string()) : readListpack(reader.string());
  if (flat.length % 2 !== 0) reader.fail();
  const items = [];
  for (let i = 0; i < flat.length; i += 2) {
    items.push({ member: flat[i]!, score: scoreIn(reader, flat[i + 1]!) });
  }
  return { type: "zset", items };
}

/** Scores before Redis 4.0. */
function textScore(reader: DumpReader): number {
  const length = reader.byte();
  if (length >= 0xfd) return [NaN, Infinity, -Infinity][length - 0xfd]!;
  return scoreIn(reader, reader.bytes(length));
}

function notServed(form: number): Refusal {
  const what = MODULES.includes(form) ? "a value of a module" : `of form ${form}`;
  return new Refusal(`ERR the dumped value is ${what}, which is not supported`);
}

export function encodePayload(content: Content): Uint8Array {
  const parts: Uint8Array[] = [Uint8Array.of(WRITTEN[content.type])];
  if (content.type === "stream") return closed(parts.concat(streamParts(content)), STREAM_VERSION);
  const push = (text: Uint8Array) => void parts.push(lengthBytes(text.length), text);
  if (content.type === "string") push(content.value);
  else {
    const { type, items } = content;
    parts.push(lengthBytes(type === "hash" ? items.length / 2 : items.length));
    if (type !== "zset") { for (const item of items) push(item); }
    else {
      for (const { member, score } of items) {
        push(member);
        const number = new DataView(new ArrayBuffer(8));
        number.setFloat64(0, score, true);
        parts.push(new Uint8Array(number.buffer));
      }
    }
  }
  return closed(parts);
}

/** In front of the text of a library of functions. */
const LIBRARY = 0xf5;

/** What FUNCTION DUMP gives: the texts of libraries. */
export function encodeLibraries(texts: readonly Uint8Array[]): Uint8Array {
  return closed(texts.flatMap((text) => [Uint8Array.of(LIBRARY), lengthBytes(text.length), text]));
}

/** @throws {Refusal} If it is something else */
export function decodeLibraries(payload: Uint8Array): Uint8Array[] {
  const reader = bodyOf(payload);
  const texts: Uint8Array[] = [];
  while (reader.left > 0) texts.push(reader.byte() === LIBRARY ? reader.string() : reader.fail());
  return texts;
}

/** With the version and the checksum. */
function closed(parts: readonly Uint8Array[], version = VERSION): Uint8Array {
  const body = concatBytes([...parts, Uint8Array.of(version, 0)]);
  return concatBytes([body, int64Bytes(redisCrc64(body))]);
}
