// Entries of streams: their names, as text and as numbers, and their fields as bytes. A name is a number of 128 bits,
// milliseconds and a number within them, so that the order of names is the order of rows.

import { getU32BE, putU32BE } from "../../../base/integers.ts";
import { slab } from "../../../base/byte_slab.ts";
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { array, bytes, NIL_ARRAY, Refusal, type Reply } from "../values/reply.ts";
import type { Row } from "../formats/rows.ts";
import { entryNameFrom, restOf } from "../formats/heads.ts";

const BAD_NAME = "ERR Invalid stream ID specified as stream command argument";
const UINT64_MAX = 2n ** 64n - 1n;
export const NAME_MAX = 2n ** 128n - 1n;

export function nameOf(ms: bigint, sequence: bigint): bigint {
  return (ms << 64n) | sequence;
}

export function nameText(name: bigint): Uint8Array {
  return utf8(`${name >> 64n}-${BigInt.asUintN(64, name)}`);
}

function uint64(text: string): bigint {
  const value = /^\d{1,20}$/.test(text) ? BigInt(text) : UINT64_MAX + 1n;
  if (value > UINT64_MAX) throw new Refusal(BAD_NAME);
  return value;
}

/** @param sequence What stands for a second number that is not there. @throws {Refusal} If it is no name */
export function nameArg(arg: Uint8Array, sequence = 0n): bigint {
  const [ms = "", own] = fromUtf8(arg).split("-", 2) as [string, string?];
  return nameOf(uint64(ms), own === undefined ? sequence : uint64(own));
}

/** The name of a new entry: "*" is for both numbers, or for the second one. @throws {Refusal} */
export function newName(arg: Uint8Array, nowMs: number, last: bigint): bigint {
  if (last === NAME_MAX) {
    throw new Refusal(
      "ERR The stream has exhausted the last possible ID, unable to add more items",
    );
  }
  const text = fromUtf8(arg);
  if (text === "*") {
    const now = nameOf(BigInt(Math.floor(nowMs)), 0n);
    return now > last ? now : last + 1n;
  }
  let name: bigint;
  if (text.endsWith("-*")) {
    const ms = uint64(text.slice(0, -2));
    const isSame = ms === last >> 64n;
    if (isSame && BigInt.asUintN(64, last) === UINT64_MAX) throw tooSmall();
    name = isSame ? last + 1n : nameOf(ms, 0n);
  } else {
    name = nameArg(arg);
    if (name === 0n) throw new Refusal("ERR The ID specified in XADD must be greater than 0-0");
  }
  if (name <= last) throw tooSmall();
  return name;
}

function tooSmall(): Refusal {
  return new Refusal(
    "ERR The ID specified in XADD is equal or smaller than the target stream top item",
  );
}

/**
 * One end of a range: "-", "+", a name, or "(" and a name that is not in it.
 *
 * @param isStart The lower end.
 */
export function endOfRange(arg: Uint8Array, isStart: boolean): bigint {
  const text = fromUtf8(arg);
  if (text === "-") return 0n;
  if (text === "+") return NAME_MAX;
  const isOpen = text.startsWith("(");
  const name = nameArg(isOpen ? arg.subarray(1) : arg, isStart ? 0n : UINT64_MAX);
  if (!isOpen) return name;
  if (name === (isStart ? NAME_MAX : 0n)) {
    throw new Refusal(`ERR invalid ${isStart ? "start" : "end"} ID for the interval`);
  }
  return isStart ? name + 1n : name - 1n;
}

/** Fields and values, each behind its length. */
export function encodeFields(fields: readonly Uint8Array[]): Uint8Array {
  const stored = new Uint8Array(fields.reduce((sum, { length }) => sum + 4 + length, 0));
  let at = 0;
  for (const field of fields) {
    putU32BE(stored, at, field.length);
    stored.set(field, at + 4);
    at += 4 + field.length;
  }
  return stored;
}

/** What {@link encodeFields} was given. */
export function decodeFields(stored: Uint8Array): Uint8Array[] {
  const fields: Uint8Array[] = [];
  for (let at = 0; at < stored.length;) {
    const end = at + 4 + getU32BE(stored, at);
    fields.push(stored.subarray(at + 4, end));
    at = end;
  }
  return fields;
}

export function rowName({ sortKey }: Row): bigint {
  return entryNameFrom(restOf(sortKey));
}

/** An entry in an answer: its name, and its fields. */
export function entryReply(row: Row): Reply {
  return array([bytes(storedNameText(restOf(row.sortKey))), fieldsReply(row.value)]);
}

/** As {@link nameText}, for the 16 bytes of a name. It needs no `bigint` or string while both numbers are safe integers. */
function storedNameText(stored: Uint8Array): Uint8Array {
  const half = (at: number): number => getU32BE(stored, at) * 2 ** 32 + getU32BE(stored, at + 4);
  const [ms, sequence] = [half(0), half(8)];
  if (Math.max(ms, sequence) > Number.MAX_SAFE_INTEGER) return nameText(entryNameFrom(stored));
  const dashAt = digitCount(ms);
  const text = slab.take(dashAt + 1 + digitCount(sequence));
  putDigits(text, dashAt, ms);
  text[dashAt] = 0x2d;
  putDigits(text, text.length, sequence);
  return text;
}

function digitCount(value: number): number {
  let count = 1;
  for (let next = 10; next <= value; next *= 10) count++;
  return count;
}

/** Writes a safe integer in decimal so that it ends before `end`. */
function putDigits(text: Uint8Array, end: number, value: number): void {
  do {
    const rest = Math.floor(value / 10);
    text[--end] = 0x30 + (value - 10 * rest);
    value = rest;
  } while (value > 0);
}

function fieldsReply(stored: Uint8Array): Reply {
  return array(decodeFields(stored).map(bytes));
}

/** @param fields As they are stored; `undefined`: the entry is no more. */
export function namedReply(name: bigint, fields: Uint8Array | undefined): Reply {
  return array([bytes(nameText(name)), fields === undefined ? NIL_ARRAY : fieldsReply(fields)]);
}
