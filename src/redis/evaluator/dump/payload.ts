// What DUMP gives and RESTORE takes: a value as Redis has it in its files, the version of that format, a checksum. Read are
// all forms of Redis 2.6 to 8.8 and Valkey 9.1 for the types that are served here (value_parts.ts); written are those that every
// Redis since 4.0 reads, for streams that of Redis 7.0, and for hashes with field TTLs that of Redis 7.4.

import { concatBytes } from "../../../base/bytes.ts";
import { redisCrc64 } from "../../../base/crc.ts";
import { Refusal } from "../command.ts";
import { DumpReader } from "./dump_reader.ts";
import { int64Bytes, lengthBytes } from "./dump_writer.ts";
import { type StreamContent, streamParts } from "./stream_payload.ts";
import { type PlainPart, readValue, type ValuePart } from "./value_parts.ts";

/** A key's value without its end. */
export type Content = StreamContent | PlainPart;

const VERSION = 8;
/** Streams are written as Redis 7.0 does it. */
const STREAM_VERSION = 10;
const FIELD_TTL_VERSION = 12;
export const FOOTER_BYTES = 10;

/** The byte in front of a value, for those that are written. */
const WRITTEN = { string: 0, list: 1, set: 2, hash: 4, zset: 5, stream: 19 } as const;
const HASH_WITH_TTLS = 24;

/** What stands in front of the version and the checksum. @throws {Refusal} If that is another one */
function bodyOf(payload: Uint8Array, Reader = DumpReader): DumpReader {
  const end = payload.length - FOOTER_BYTES;
  const isWhole = end > 0 && payload.length >= FOOTER_BYTES &&
    new DataView(payload.buffer, payload.byteOffset).getBigUint64(end + 2, true) ===
      redisCrc64(payload.subarray(0, end + 2));
  if (!isWhole) throw new Refusal("ERR DUMP payload version or checksum are wrong");
  return new Reader(payload.subarray(0, end));
}

/** @throws {Refusal} With the words of Redis, if it is none, or of a type that is not served */
export function decodePayload(payload: Uint8Array): Content {
  const reader = bodyOf(payload);
  const version = payload[payload.length - FOOTER_BYTES]!;
  const content = joined(reader, readValue(reader, reader.byte(), version));
  if (reader.left > 0 || ("items" in content && content.items.length === 0)) reader.fail();
  return content;
}

class UnlimitedReader extends DumpReader {
  override few(count: number): number {
    return count;
  }
}

/** As {@link decodePayload}, in pieces of bounded size and without a limit on the elements. Each piece extends the value. */
export function* payloadPieces(payload: Uint8Array): Generator<Content, void> {
  const reader = bodyOf(payload, UnlimitedReader);
  let [entries, isEmpty] = [0, true];
  for (const part of readValue(reader, reader.byte(), payload[payload.length - FOOTER_BYTES]!)) {
    isEmpty &&= "items" in part && part.items.length === 0;
    if (part.type === "entries") {
      entries += part.entries.length;
      yield { ...part, type: "stream", last: 0n, deleted: 0n, added: 0n, groups: [] };
    } else if (part.type !== "stream") yield part;
    else yield part.length === entries ? { ...part, entries: [] } : reader.fail();
  }
  if (reader.left > 0 || isEmpty) reader.fail();
}

/** All parts of a value as one. */
function joined(reader: DumpReader, parts: Iterable<ValuePart>): Content {
  const all: unknown[] = [];
  const expiries: number[] = [];
  let type: Content["type"] | undefined;
  for (const part of parts) {
    if (part.type === "string") return part;
    if (part.type === "stream") {
      if (part.length !== all.length) reader.fail();
      return { ...part, entries: all as StreamContent["entries"] };
    }
    for (const item of part.type === "entries" ? part.entries : part.items) all.push(item);
    reader.few(all.length);
    if (part.type === "hash") { for (const ms of part.expiries ?? []) expiries.push(ms); }
    if (part.type !== "entries") type = part.type;
  }
  return {
    type: type ?? reader.fail(),
    items: all,
    ...expiries.length > 0 && { expiries },
  } as Content;
}

/** A hash with field TTLs: the earliest expiry time, and before each field its distance from that plus 1, or 0 for none. */
function encodeHash(items: readonly Uint8Array[], expiries: readonly number[]): Uint8Array {
  const first = expiries.reduce((first, ms) => Math.min(first, ms || first), Infinity);
  const fields = expiries.flatMap((ms, i) => [
    lengthBytes(ms === 0 ? 0 : ms - first + 1),
    ...items.slice(2 * i, 2 * i + 2).flatMap((text) => [lengthBytes(text.length), text]),
  ]);
  const head = [Uint8Array.of(HASH_WITH_TTLS), int64Bytes(first), lengthBytes(expiries.length)];
  return closed(head.concat(fields), FIELD_TTL_VERSION);
}

export function encodePayload(content: Content): Uint8Array {
  if (content.type === "hash" && content.expiries?.some((ms) => ms !== 0)) {
    return encodeHash(content.items, content.expiries);
  }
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
