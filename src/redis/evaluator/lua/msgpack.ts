// The library "cmsgpack": MessagePack as tables.

import { type Arguments, library } from "./arguments.ts";
import { NULL } from "./json.ts";
import { scratchView } from "../../../base/integers.ts";
import { LuaTable, type LuaValue, type Run } from "./values.ts";

/** Tables within tables that are packed; deeper ones are nil, as with Redis. */
const PACK_DEPTH_MAX = 16;
const UNPACK_DEPTH_MAX = 100;

/** Holds one number at a time. */

/** Bytes of a number. */
function numberBytes(size: number, put: (view: DataView) => void): string {
  put(scratchView);
  let text = "";
  for (let i = 0; i < size; i++) text += String.fromCharCode(scratchView.getUint8(i));
  return text;
}

/** A first byte and how many follow. */
function head(first: number, size: 1 | 2 | 4, value: number): string {
  return String.fromCharCode(first) + numberBytes(size, (view) => {
    if (size === 1) view.setUint8(0, value);
    else if (size === 2) view.setUint16(0, value);
    else view.setUint32(0, value);
  });
}

function packNumber(value: number): string {
  if (!Number.isInteger(value) || Math.abs(value) >= 2 ** 63) {
    const isShort = Math.fround(value) === value;
    return isShort
      ? "\xca" + numberBytes(4, (view) => view.setFloat32(0, value))
      : "\xcb" + numberBytes(8, (view) => view.setFloat64(0, value));
  }
  if (value >= 0) {
    if (value < 0x80) return String.fromCharCode(value);
    if (value < 0x100) return head(0xcc, 1, value);
    if (value < 0x10000) return head(0xcd, 2, value);
    if (value < 2 ** 32) return head(0xce, 4, value);
    return "\xcf" + numberBytes(8, (view) => view.setBigUint64(0, BigInt(value)));
  }
  if (value >= -0x20) return String.fromCharCode(0x100 + value);
  if (value >= -0x80) return head(0xd0, 1, value);
  if (value >= -0x8000) return head(0xd1, 2, value);
  if (value >= -(2 ** 31)) return head(0xd2, 4, value);
  return "\xd3" + numberBytes(8, (view) => view.setBigInt64(0, BigInt(value)));
}

function packText(text: string): string {
  const { length } = text;
  if (length < 32) return String.fromCharCode(0xa0 | length) + text;
  if (length < 0x100) return head(0xd9, 1, length) + text;
  return (length < 0x10000 ? head(0xda, 2, length) : head(0xdb, 4, length)) + text;
}

function pack(run: Run, value: LuaValue, depth: number): string {
  run.pay(1);
  if (typeof value === "number") return packNumber(value);
  if (typeof value === "string") {
    run.payFor(value.length);
    return packText(value);
  }
  if (typeof value === "boolean") return value ? "\xc3" : "\xc2";
  if (!(value instanceof LuaTable) || depth >= PACK_DEPTH_MAX) return "\xc0";
  const entries: (readonly [LuaValue, LuaValue])[] = [];
  for (let one = value.next(undefined, run); one; one = value.next(one[0], run)) entries.push(one);
  const { length } = entries;
  const isList = length === value.list.length;
  const parts = entries.map(([key, item]) =>
    (isList ? "" : pack(run, key, depth + 1)) + pack(run, item, depth + 1)
  );
  const [small, medium, large] = isList ? [0x90, 0xdc, 0xdd] : [0x80, 0xde, 0xdf];
  const first = length < 16
    ? String.fromCharCode(small! | length)
    : length < 0x10000
    ? head(medium!, 2, length)
    : head(large!, 4, length);
  return first + parts.join("");
}

class Reader {
  readonly #run: Run;
  readonly #text: string;
  at = 0;

  constructor(run: Run, text: string) {
    this.#run = run;
    this.#text = text;
  }

  #take(length: number): string {
    if (this.at + length > this.#text.length) this.#run.fail("Missing bytes in input.");
    this.at += length;
    return this.#text.slice(this.at - length, this.at);
  }

  #number(size: number, read: (view: DataView) => number | bigint): number {
    const text = this.#take(size);
    for (let i = 0; i < size; i++) scratchView.setUint8(i, text.charCodeAt(i));
    return Number(read(scratchView));
  }

  /** Without a sign. */
  #count(size: number): number {
    return this.#number(size, (view) => {
      if (size === 1) return view.getUint8(0);
      return size === 2 ? view.getUint16(0) : size === 4 ? view.getUint32(0) : view.getBigUint64(0);
    });
  }

  next(depth = 0): LuaValue {
    this.#run.pay(1);
    if (depth > UNPACK_DEPTH_MAX) this.#run.fail("Too many nested tables.");
    const first = this.#take(1).charCodeAt(0);
    if (first < 0x80) return first;
    if (first >= 0xe0) return first - 0x100;
    if (first < 0x90) return this.#map(first & 15, depth);
    if (first < 0xa0) return this.#list(first & 15, depth);
    if (first < 0xc0) return this.#take(first & 31);
    switch (first) {
      case 0xc0:
        return undefined;
      case 0xc2:
      case 0xc3:
        return first === 0xc3;
      case 0xca:
        return this.#number(4, (view) => view.getFloat32(0));
      case 0xcb:
        return this.#number(8, (view) => view.getFloat64(0));
      case 0xd0:
        return this.#number(1, (view) => view.getInt8(0));
      case 0xd1:
        return this.#number(2, (view) => view.getInt16(0));
      case 0xd2:
        return this.#number(4, (view) => view.getInt32(0));
      case 0xd3:
        return this.#number(8, (view) => view.getBigInt64(0));
    }
    if (first >= 0xcc && first <= 0xcf) return this.#count(2 ** (first - 0xcc));
    if (first >= 0xd9 && first <= 0xdb) return this.#take(this.#count(2 ** (first - 0xd9)));
    if (first >= 0xc4 && first <= 0xc6) return this.#take(this.#count(2 ** (first - 0xc4)));
    if (first === 0xdc || first === 0xdd) {
      return this.#list(this.#count(first === 0xdc ? 2 : 4), depth);
    }
    if (first === 0xde || first === 0xdf) {
      return this.#map(this.#count(first === 0xde ? 2 : 4), depth);
    }
    return this.#run.fail("Bad data format in input.");
  }

  #list(count: number, depth: number): LuaTable {
    const table = new LuaTable();
    for (let i = 1; i <= count; i++) table.set(i, this.next(depth + 1));
    return table;
  }

  #map(count: number, depth: number): LuaTable {
    const table = new LuaTable();
    for (let i = 0; i < count; i++) {
      const [key, value] = [this.next(depth + 1), this.next(depth + 1)];
      if (key !== undefined && !Number.isNaN(key)) table.set(key, value);
    }
    return table;
  }
}

/** So many values from a place on; with neither all, and else where the next one begins, -1 at the end. */
function unpack(args: Arguments, limit: number, from: number): readonly LuaValue[] {
  const text = args.text(0);
  if (from < 0 || limit < 0) {
    args.run.fail(
      `Invalid request to unpack with offset of ${from} and limit of ${text.length}.`,
    );
  }
  if (from > text.length) {
    args.run.fail(`Start offset ${from} greater than input length ${text.length}.`);
  }
  const isAll = limit === 0 && from === 0;
  const reader = new Reader(args.run, text);
  reader.at = from;
  const values: LuaValue[] = [];
  while (reader.at < text.length && (isAll || values.length < limit)) values.push(reader.next());
  return isAll ? values : [reader.at === text.length ? -1 : reader.at, ...values];
}

export const MSGPACK = library({
  pack: (args: Arguments) => {
    if (args.all.length === 0) args.fail(0, "MessagePack pack needs input.");
    return args.all.map((value) => pack(args.run, value === NULL ? undefined : value, 0)).join("");
  },
  unpack: (args: Arguments) => unpack(args, 0, 0),
  unpack_one: (args: Arguments) => unpack(args, 1, args.integer(1, 0)),
  unpack_limit: (args: Arguments) => unpack(args, args.integer(1), args.integer(2, 0)),
});
