// The forms in which Redis packs small collections into one string, so that what it dumps can be read: each gives its
// elements in their order, numbers as their text. Lengths are checked by who reads (dump_reader.ts): beyond the end is an
// error.

import { fromUtf8, utf8 } from "../../../../base/bytes.ts";
import { DumpReader, fewElements } from "./dump_reader.ts";

const END = 0xff;

function textOf(value: number | bigint): Uint8Array {
  return utf8(String(value));
}

/** Elements up to the mark behind the last one. @param next Is given the first byte, and the number of those before */
function untilEnd(
  reader: DumpReader,
  next: (first: number, before: number) => Uint8Array,
): Uint8Array[] {
  const items: Uint8Array[] = [];
  for (let first = reader.byte(); first !== END; first = reader.byte()) {
    items.push(next(first, fewElements(items.length)));
  }
  return reader.left === 0 ? items : reader.fail();
}

/** Whole numbers of one size: sets of integers. */
export function readIntegers(packed: Uint8Array): Uint8Array[] {
  const reader = new DumpReader(packed);
  const size = reader.uint(4);
  const count = reader.uint(4);
  if (size !== 2 && size !== 4 && size !== 8) reader.fail();
  if (count * size !== reader.left) reader.fail();
  return Array.from({ length: fewElements(count) }, () => textOf(reader.int(size)));
}

/** Since Redis 7.0. */
export function readListpack(packed: Uint8Array): Uint8Array[] {
  const reader = new DumpReader(packed);
  if (reader.uint(4) !== packed.length) reader.fail();
  // How many there are, unless they are too many for it.
  reader.uint(2);
  return untilEnd(reader, (first) => {
    const start = reader.at - 1;
    const item = listpackItem(reader, first);
    // For lengths of 2^14 - 1 and 2^21 - 1, versions before Redis 8.8 and Valkey 9.1 write a leading zero, and later ones do not.
    const length = reader.at - start;
    const padding = packed[reader.at] === 0 ? 1 : 0;
    reader.skip(padding + Math.ceil((32 - Math.clz32(length)) / 7));
    return item;
  });
}

function listpackItem(reader: DumpReader, first: number): Uint8Array {
  if (first < 0x80) return textOf(first);
  if (first < 0xc0) return reader.bytes(first & 0x3f);
  if (first < 0xe0) {
    const value = ((first & 0x1f) << 8) | reader.byte();
    return textOf(value < 0x1000 ? value : value - 0x2000);
  }
  if (first < 0xf0) return reader.bytes(((first & 0x0f) << 8) | reader.byte());
  if (first === 0xf0) return reader.bytes(reader.uint(4));
  const size = [2, 3, 4, 8][first - 0xf1];
  return size === undefined ? reader.fail() : textOf(reader.int(size));
}

/** Before Redis 7.0. */
export function readZiplist(packed: Uint8Array): Uint8Array[] {
  const reader = new DumpReader(packed);
  if (reader.uint(4) !== packed.length) reader.fail();
  // Where the last one begins, and how many there are.
  reader.skip(6);
  return untilEnd(reader, (lengthBefore) => {
    if (lengthBefore === 0xfe) reader.skip(4);
    return ziplistItem(reader, reader.byte());
  });
}

const ZIPLIST_INTEGERS: Readonly<Record<number, number>> = {
  0xc0: 2,
  0xd0: 4,
  0xe0: 8,
  0xf0: 3,
  0xfe: 1,
};

function ziplistItem(reader: DumpReader, first: number): Uint8Array {
  if (first < 0x40) return reader.bytes(first);
  if (first < 0x80) return reader.bytes(((first & 0x3f) << 8) | reader.byte());
  if (first === 0x80) return reader.bytes(reader.bigEndian(4));
  const size = ZIPLIST_INTEGERS[first];
  if (size !== undefined) return textOf(reader.int(size));
  if (first > 0xf0 && first < 0xfe) return textOf((first & 0x0f) - 1);
  return reader.fail();
}

/** Hashes before Redis 2.6. */
export function readZipmap(packed: Uint8Array): Uint8Array[] {
  const reader = new DumpReader(packed);
  reader.byte();
  return untilEnd(reader, (first, before) => {
    const length = first < 0xfe ? first : reader.uint(4);
    const isValue = before % 2 === 1;
    const unused = isValue ? reader.byte() : 0;
    const item = reader.bytes(length);
    reader.skip(unused);
    return item;
  });
}

/** A score as packed forms have it. */
export function scoreIn(reader: DumpReader, item: Uint8Array): number {
  const text = fromUtf8(item);
  const score = /^[+-]?inf$/i.test(text) ? Infinity * (text[0] === "-" ? -1 : 1) : Number(text);
  return text === "" || Number.isNaN(score) ? reader.fail() : score;
}
