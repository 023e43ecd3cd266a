// The library "struct", which converts between Lua values and packed binary data. The options are those that Redis documents.

import { type Arguments, library } from "./arguments.ts";
import type { LuaValue } from "./values.ts";

/** One option of a format that stands for data. */
interface Field {
  readonly option: string;
  /** In bytes; 0 for "s" and "c0", whose size depends on the data. */
  readonly size: number;
  readonly isLittleEndian: boolean;
  /** The field starts at a multiple of this. */
  readonly alignment: number;
}

const SIZES: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  i: 4,
  I: 4,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  c: 1,
  s: 0,
};
const INTEGER_BYTES_MAX = 32;
const NATIVE_ALIGNMENT = 8;
const INT32_MAX = 2 ** 31 - 1;

function* fieldsOf(args: Arguments): Generator<Field> {
  const format = args.text(0);
  args.run.pay(format.length);
  let [isLittleEndian, alignmentMax] = [true, 1];
  for (const [token] of format.matchAll(/[ciI!]\d*|[^ ]/g)) {
    const option = token[0]!;
    const count = token.length > 1 ? Number(token.slice(1)) : undefined;
    if (count !== undefined && count > INT32_MAX) args.run.fail("integral size overflow");
    if (option === "<" || option === ">") isLittleEndian = option === "<";
    else if (option === "!") {
      alignmentMax = count ?? NATIVE_ALIGNMENT;
      if (!Number.isInteger(Math.log2(alignmentMax))) {
        args.run.fail(`alignment ${alignmentMax} is not a power of 2`);
      }
    } else {
      const size = count ?? SIZES[option] ?? args.fail(0, `invalid format option '${option}'`);
      if (option !== "c" && size > INTEGER_BYTES_MAX) {
        args.run.fail(`integral size ${size} is larger than limit of ${INTEGER_BYTES_MAX}`);
      }
      const alignment = option === "c" ? 1 : Math.max(1, Math.min(size, alignmentMax));
      yield { option, size, isLittleEndian, alignment };
    }
  }
}

function paddingAt(offset: number, { alignment }: Field): number {
  return (alignment - (offset & (alignment - 1))) & (alignment - 1);
}

function packNumber({ option, size, isLittleEndian }: Field, value: number): string {
  const bytes = new Uint8Array(size);
  if (option === "f") new DataView(bytes.buffer).setFloat32(0, value, true);
  else if (option === "d") new DataView(bytes.buffer).setFloat64(0, value, true);
  else {
    let rest = BigInt.asUintN(64, BigInt(Number.isFinite(value) ? Math.trunc(value) : 0));
    for (let i = 0; i < size; i++, rest >>= 8n) bytes[i] = Number(rest & 0xffn);
  }
  return String.fromCharCode(...isLittleEndian ? bytes : bytes.reverse());
}

function unpackNumber({ option, size, isLittleEndian }: Field, data: string): number {
  const bytes = Uint8Array.from(data, (letter) => letter.charCodeAt(0));
  if (isLittleEndian) bytes.reverse();
  if (option === "f") return new DataView(bytes.buffer).getFloat32(0);
  if (option === "d") return new DataView(bytes.buffer).getFloat64(0);
  const value = bytes.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  const bits = Math.min(64, 8 * size);
  const isSigned = option === option.toLowerCase();
  return Number(isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value));
}

function pack(args: Arguments): string {
  let [packed, next] = ["", 1];
  for (const field of fieldsOf(args)) {
    const { option, size } = field;
    packed += "\0".repeat(paddingAt(packed.length, field));
    if (option === "x") packed += "\0";
    else if (option === "s") packed += `${args.text(next++)}\0`;
    else if (option === "c") {
      const text = args.text(next++);
      if (text.length < size) args.fail(next, "string too short");
      packed += size === 0 ? text : text.slice(0, size);
    } else packed += packNumber(field, args.number(next++));
  }
  args.run.payFor(packed.length);
  return packed;
}

/** @returns The values, and then the position after the last byte that was read. */
function unpack(args: Arguments): readonly LuaValue[] {
  const data = args.text(1);
  let at = args.integer(2, 1) - 1;
  if (at < 0) args.fail(2, "offset must be 1 or greater");
  const values: LuaValue[] = [];
  const take = (size: number) => {
    if (size < 0 || at + size > data.length) args.fail(1, "data string too short");
    args.run.payFor(size);
    return data.slice(at, at += size);
  };
  for (const field of fieldsOf(args)) {
    const { option, size } = field;
    at += paddingAt(at, field);
    if (option === "x") take(1);
    else if (option === "s") {
      const end = data.indexOf("\0", at);
      if (end < 0) args.run.fail("unfinished string in data");
      values.push(take(end + 1 - at).slice(0, -1));
    } else if (option === "c") {
      const length = size > 0 ? size : args.run.numberOf(values.pop());
      values.push(take(Math.trunc(length ?? args.run.fail("format 'c0' needs a previous size"))));
    } else values.push(unpackNumber(field, take(size)));
  }
  return [...values, at + 1];
}

function size(args: Arguments): number {
  let total = 0;
  for (const field of fieldsOf(args)) {
    if (field.option === "s") args.fail(0, "option 's' has no fixed size");
    if (field.option === "c" && field.size === 0) args.fail(0, "option 'c0' has no fixed size");
    total += paddingAt(total, field) + field.size;
  }
  return total;
}

export const STRUCT = library({ pack, unpack, size });
