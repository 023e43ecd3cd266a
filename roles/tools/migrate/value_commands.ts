// The commands that write a value, part by part. Each is small enough for one write, so a key of any size can be written.

import type { ValuePart } from "../../../src/redis/evaluator/commands/dump/value_parts.ts";
import type { GroupContent } from "../../../src/redis/evaluator/commands/dump/stream_payload.ts";
import { doubleText } from "../../../src/redis/evaluator/values/reply.ts";
import { nameText } from "../../../src/redis/evaluator/types/stream_entries.ts";
import type { Request, Word } from "./resp.ts";
import { trimZeros } from "../../../src/redis/evaluator/formats/chunks.ts";

/** Of the rows that one command writes. Each row repeats the key, and an element has up to three rows. */
const COMMAND_BYTES = 256 * 1024;
const ROW_BYTES = 32;

/** A key's expiry time as the target gets it. As a `number`, the latest ones of Redis round up to 2^63, which is out of range. */
export function keyExpiry(ms: number): number {
  return Math.min(ms, 2 ** 63 - 1024);
}

/** The same for a hash field. Valkey accepts later times than the year 4199, where Redis and the gateway stop. */
export function fieldExpiry(ms: number): number {
  return Math.min(ms, 2 ** 46 - 1);
}

export function bytesOf(words: readonly Word[]): number {
  let bytes = 0;
  for (const word of words) bytes += typeof word === "object" ? word.length : 8;
  return bytes;
}

/** Splits the elements of a collection, each of `width` words, into the arguments of several commands. */
function* chunks(key: Uint8Array, words: readonly Word[], width: number): Generator<Word[]> {
  let [from, bytes] = [0, 0];
  for (let at = 0; at < words.length; at += width) {
    const size = key.length + ROW_BYTES + bytesOf(words.slice(at, at + width));
    if (at > from && bytes + size > COMMAND_BYTES) {
      yield words.slice(from, at);
      [from, bytes] = [at, 0];
    }
    bytes += size;
  }
  if (from < words.length) yield words.slice(from);
}

function* hashCommands(
  key: Uint8Array,
  { items, expiries }: Extract<ValuePart, { type: "hash" }>,
): Generator<Request> {
  const lasting = expiries === undefined ? items : items.filter((_, i) => expiries[i >> 1] === 0);
  for (const chunk of chunks(key, lasting, 2)) yield ["HSET", key, ...chunk];
  for (const [i, expireMs] of expiries?.entries() ?? []) {
    if (expireMs === 0) continue;
    yield [
      "HSETEX",
      key,
      "PXAT",
      fieldExpiry(expireMs),
      "FIELDS",
      1,
      items[2 * i]!,
      items[2 * i + 1]!,
    ];
  }
}

function* groupCommands(key: Uint8Array, group: GroupContent): Generator<Request> {
  const { name, last, read, consumers, pending } = group;
  yield ["XGROUP", "CREATE", key, name, nameText(last), "ENTRIESREAD", read];
  for (const consumer of consumers) yield ["XGROUP", "CREATECONSUMER", key, name, consumer.name];
  for (const [id, { consumer, atMs, times }] of pending) {
    const options = ["TIME", atMs, "RETRYCOUNT", times, "FORCE", "JUSTID", "KEEPREF"];
    yield ["XCLAIM", key, name, consumer, 0, nameText(id), ...options];
  }
}

/** The commands that add a part to a collection or a long string. */
export function* commandsFor(
  key: Uint8Array,
  part: Exclude<ValuePart, { type: "string" }>,
): Generator<Request> {
  switch (part.type) {
    case "substring": {
      // This sets the length, and fails at once if the table does not allow it.
      if (part.at === 0) yield ["SETRANGE", key, part.length - 1, "\0"];
      const { at, bytes } = trimZeros(part);
      if (bytes.length > 0) yield ["SETRANGE", key, at, bytes];
      return;
    }
    case "hash":
      return yield* hashCommands(key, part);
    case "set":
    case "list":
      for (const chunk of chunks(key, part.items, 1)) {
        yield [part.type === "set" ? "SADD" : "RPUSH", key, ...chunk];
      }
      return;
    case "zset": {
      const words = part.items.flatMap(({ member, score }) => [doubleText(score), member]);
      for (const chunk of chunks(key, words, 2)) yield ["ZADD", key, ...chunk];
      return;
    }
    case "entries":
      for (const { name, fields } of part.entries) yield ["XADD", key, nameText(name), ...fields];
      return;
    case "stream": {
      // This is how an empty stream is created.
      if (part.length === 0) yield ["XADD", key, "MAXLEN", 0, "0-1", "", ""];
      const counters = ["ENTRIESADDED", String(part.added), "MAXDELETEDID", nameText(part.deleted)];
      yield ["XSETID", key, nameText(part.last), ...counters];
      for (const group of part.groups) yield* groupCommands(key, group);
    }
  }
}

/** The approximate number of bytes that a part has in the target. */
export function weightOf(part: ValuePart): number {
  switch (part.type) {
    case "string":
      return part.value.length;
    case "substring":
      return part.bytes.length;
    case "zset":
      return part.items.reduce((sum, { member }) => sum + 2 * (ROW_BYTES + member.length), 0);
    case "entries":
      return part.entries.reduce((sum, { fields }) => sum + ROW_BYTES + bytesOf(fields), 0);
    case "stream":
      return part.groups.reduce(
        (sum, { pending }) => sum + 2 * ROW_BYTES * (1 + pending.length),
        0,
      );
    default:
      return ROW_BYTES * part.items.length + bytesOf(part.items);
  }
}
