// What DUMP gives and RESTORE takes: a value as Redis has it in its files, the version of that format, a checksum. Read are
// all forms of Redis 2.6 to 8.8 and Valkey 9.1 for the types that are served here (value_parts.ts); written are those that every
// Redis since 4.0 reads, for streams that of Redis 7.0, and for hashes with field TTLs that of Redis 7.4.

import { concatBytes } from "../../../../base/bytes.ts";
import { redisCrc64 } from "../../../../base/crc.ts";
import { Refusal } from "../../values/reply.ts";
import { DumpReader, type Substring } from "./dump_reader.ts";
import { int64Bytes, lengthBytes } from "./dump_writer.ts";
import type { StreamContent } from "./stream_payload.ts";
import { type PlainPart, readValue, type ValuePart } from "./value_parts.ts";

/** A key's value without its end. */
export type Content = StreamContent | PlainPart;

export const VERSION = 8;
export const FOOTER_BYTES = 10;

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
export function* payloadPieces(payload: Uint8Array): Generator<Content | Substring, void> {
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
    if (part.type === "substring") {
      throw new Refusal(
        `ERR a string of ${part.length} bytes can be restored only outside a script or transaction, and with redis.encodings=compact`,
      );
    }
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
function closed(parts: readonly Uint8Array[]): Uint8Array {
  const body = concatBytes([...parts, Uint8Array.of(VERSION, 0)]);
  return concatBytes([body, int64Bytes(redisCrc64(body))]);
}
