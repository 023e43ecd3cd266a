// Commands on the bits of strings; the first bit is the highest one of the first byte.

import { REDIS_VALUE_BYTES_MAX } from "../../../../schema/messages/write_size.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { BOUNDED, type Command, commandsOf, PAGED } from "../command.ts";
import { integer, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { computedReply, loaded, type Work } from "../../view/paging.ts";
import {
  assemble,
  CHUNK_BYTES,
  chunkAt,
  countOnes,
  endOf,
  type Segment,
  splitIntoChunks,
} from "../../formats/chunks.ts";
import {
  openPart,
  openString,
  StringBuilder,
  type StringValue,
  TooManyBytes,
} from "../../types/string_value.ts";
import { firstKey, keysAt } from "../key_specs.ts";

export const OFFSET_PROBLEM = "ERR bit offset is not an integer or out of range";
/** Redis' strings are shorter. */
export const OFFSET_MAX = 2 ** 32;

function offsetArg(arg: Uint8Array): number {
  const offset = intArg(arg, OFFSET_PROBLEM);
  if (offset < 0 || offset >= OFFSET_MAX) throw new Refusal(OFFSET_PROBLEM);
  return offset;
}

/** The bytes that contain `bits` bits from an offset on. */
export function bytesAround(string: StringValue, offset: number, bits: number): Segment {
  const at = Math.floor(offset / 8);
  return { at, bytes: string.read(at, Math.ceil((offset + bits) / 8)) };
}

/** Offsets count from the start of the string. */
export function bitAt({ at, bytes }: Segment, offset: number): number {
  return (bytes[Math.floor(offset / 8) - at]! >> (7 - offset % 8)) & 1;
}

export function putBit({ at, bytes }: Segment, offset: number, isSet: boolean): void {
  const [byte, mask] = [Math.floor(offset / 8) - at, 0x80 >> offset % 8];
  bytes[byte] = isSet ? bytes[byte]! | mask : bytes[byte]! & ~mask;
}

function setBit(context: CommandContext, [name, offset, bit]: Args): Reply {
  const at = offsetArg(offset!);
  const wanted = intArg(bit!, "ERR bit is not an integer or out of range");
  if (wanted !== 0 && wanted !== 1) {
    throw new Refusal("ERR bit is not an integer or out of range");
  }
  const string = openPart(context, name!);
  const byte = bytesAround(string, at, 1);
  const old = bitAt(byte, at);
  // A write would abort the transactions that watch the key.
  if (byte.at < string.length && old === wanted) return integer(old);
  putBit(byte, at, wanted === 1);
  string.grow(endOf(byte));
  string.write(byte.at, byte.bytes);
  string.save();
  return integer(old);
}

/** A part of a string in bits, the last one included. */
function partOf(
  string: StringValue,
  start: Uint8Array | undefined,
  end: Uint8Array | undefined,
  unit: Uint8Array | undefined,
): [first: number, last: number] {
  const word = unit === undefined ? "BYTE" : wordOf(unit);
  if (word !== "BYTE" && word !== "BIT") throw new Refusal(SYNTAX_ERROR);
  const size = word === "BIT" ? 1 : 8;
  const length = string.length * 8 / size;
  const place = (arg: Uint8Array | undefined, otherwise: number) => {
    const at = arg === undefined ? otherwise : intArg(arg);
    return at < 0 ? length + at : at;
  };
  const first = Math.max(0, place(start, 0));
  const last = Math.min(length - 1, Math.max(0, place(end, -1)));
  return [first * size, last * size + size - 1];
}

function count(context: CommandContext, [name, start, end, unit, ...rest]: Args): Reply {
  if (rest.length > 0 || (start !== undefined && end === undefined)) {
    throw new Refusal(SYNTAX_ERROR);
  }
  const string = openPart(context, name!);
  const [first, last] = partOf(string, start, end, unit);
  // Ends in front of a short string would both be its first byte.
  const isTurned = start !== undefined && intArg(end!) < 0 && intArg(start) > intArg(end!);
  if (first > last || (isTurned && intArg(start) < 0)) return integer(0);
  const known = last - first + 1 === 8 * string.length ? string.knownOnes : undefined;
  return known === undefined
    ? computedReply(context, countBits(string, first, last))
    : integer(known);
}

function* countBits(string: StringValue, first: number, last: number): Work<Reply> {
  let ones = 0;
  for (const page of string.segments(Math.floor(first / 8), Math.floor(last / 8) + 1)) {
    for (const segment of page) {
      ones += countOnes(segment.bytes);
      for (let at = 8 * segment.at; at < first; at++) ones -= bitAt(segment, at);
      for (let at = last + 1; at < 8 * endOf(segment); at++) ones -= bitAt(segment, at);
    }
    yield [];
  }
  return integer(ones);
}

function position(context: CommandContext, [name, bit, start, end, unit, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const wanted = intArg(bit!);
  if (wanted !== 0 && wanted !== 1) throw new Refusal("ERR The bit argument must be 1 or 0.");
  const string = openPart(context, name!);
  const [first, last] = partOf(string, start, end, unit);
  if (string.head === undefined) return integer(wanted === 0 ? 0 : -1);
  if (first > last) return integer(-1);
  // Behind a string there are zeros, unless the caller named its end.
  const otherwise = wanted === 0 && end === undefined ? 8 * string.length : -1;
  return computedReply(context, findBit(string, wanted, first, last, otherwise));
}

/** A search reads this many times as far in each round, so that its cost follows the distance to the bit. */
const SEARCH_GROWTH = 4;

function* findBit(
  string: StringValue,
  wanted: number,
  first: number,
  last: number,
  otherwise: number,
): Work<Reply> {
  const passed = wanted === 0 ? 0xff : 0;
  for (let at = first, size = CHUNK_BYTES; at <= last; size *= SEARCH_GROWTH) {
    const end = Math.min(last + 1, at + 8 * size);
    for (const page of string.segments(Math.floor(at / 8), Math.ceil(end / 8))) {
      for (const segment of page) {
        if (wanted === 0 && at < 8 * segment.at) return integer(at);
        const stop = Math.min(end, 8 * endOf(segment));
        for (at = Math.max(at, 8 * segment.at); at < stop;) {
          if (at % 8 === 0 && segment.bytes[at / 8 - segment.at] === passed) at += 8;
          else if (bitAt(segment, at) === wanted) return integer(at);
          else at++;
        }
      }
      yield [];
    }
    if (wanted === 0 && at < end) return integer(at);
    at = end;
  }
  return integer(otherwise);
}

/** Of all strings that are joined. */
const BYTES_PER_STEP = 20;

/** A paged BITOP holds this much of its result at a time, however many sources it has. */
const WINDOW_BYTES = 512 * CHUNK_BYTES;

type Join = (a: number, b: number) => number;

/** Returns the bytes of the result from `from` up to `to`. Those that are left out are zeros. */
type Operation = (
  context: CommandContext,
  names: Args,
  from: number,
  to: number,
) => Work<Segment[]>;

const OR: Join = (a, b) => a | b;
const AND_NOT: Join = (a, b) => a & ~b;

function ofAll(join: Join): Operation {
  return (context, names, from, to) => joined(context, names, join, from, to);
}

/** Combines the first source with the union of the others. */
function withOthers(join: Join): Operation {
  return function* (context, names, from, to) {
    const first = yield* joined(context, names.slice(0, 1), OR, from, to);
    return yield* combined(
      context,
      first,
      yield* joined(context, names.slice(1), OR, from, to),
      join,
    );
  };
}

function* inExactlyOne(
  context: CommandContext,
  names: Args,
  from: number,
  to: number,
): Work<Segment[]> {
  let [seen, repeated]: [Segment[], Segment[]] = [[], []];
  for (const name of names) {
    const bits = yield* joined(context, [name], OR, from, to);
    repeated = yield* combined(
      context,
      repeated,
      yield* combined(context, seen, bits, (a, b) => a & b),
      OR,
    );
    seen = yield* combined(context, seen, bits, OR);
  }
  return yield* combined(context, seen, repeated, AND_NOT);
}

const OPERATIONS: Readonly<Record<string, Operation>> = {
  AND: ofAll((a, b) => a & b),
  OR: ofAll(OR),
  XOR: ofAll((a, b) => a ^ b),
  NOT: function* (context, names, from, to) {
    return inverted(context, yield* joined(context, names, OR, from, to), from, to);
  },
  DIFF: withOthers(AND_NOT),
  DIFF1: withOthers((first, others) => ~first & others),
  ANDOR: withOthers((first, others) => first & others),
  ONE: inExactlyOne,
};

function operate(context: CommandContext, [operation, to, ...names]: Args): Reply {
  const word = wordOf(operation);
  if (OPERATIONS[word] === undefined) throw new Refusal(SYNTAX_ERROR);
  if (word === "NOT" && names.length !== 1) {
    throw new Refusal("ERR BITOP NOT must be called with a single source key.");
  }
  if (/^(DIFF1?|ANDOR)$/.test(word) && names.length < 2) {
    throw new Refusal(`ERR BITOP ${word} must be called with at least two source keys.`);
  }
  return computedReply(context, storeBits(new StructureKey(context, to!), names, OPERATIONS[word]));
}

function* storeBits(key: StructureKey, names: Args, operation: Operation): Work<Reply> {
  const { context } = key;
  let length = 0;
  for (const name of names) {
    length = Math.max(length, yield* loaded(context, () => openString(context, name).length));
  }
  const size = context.mode.kind !== "paged" ? length : WINDOW_BYTES;
  if (operation === OPERATIONS.NOT && size > REDIS_VALUE_BYTES_MAX) throw new TooManyBytes();
  const builder = new StringBuilder(key, length, true);
  for (let from = 0; from < length; from += size) {
    const to = Math.min(length, from + size);
    for (const segment of yield* operation(context, names, from, to)) {
      builder.add(segment);
      yield [];
    }
  }
  if (length === 0) key.remove();
  else builder.save();
  return integer(length);
}

function inverted(
  context: CommandContext,
  segments: readonly Segment[],
  from: number,
  to: number,
): Segment[] {
  context.pay((to - from) / BYTES_PER_STEP);
  const bytes = assemble(segments, from, to);
  for (let i = 0; i < bytes.length; i++) bytes[i] = ~bytes[i]!;
  return splitIntoChunks({ at: from, bytes });
}

/** Combines only the chunks that at least one string stores, because each operation turns zeros into zeros. */
function* joined(
  context: CommandContext,
  names: Args,
  join: Join,
  from: number,
  to: number,
): Work<Segment[]> {
  const chunks = new Map<number, Segment & { readonly sources: number }>();
  for (const name of names) {
    const string = yield* loaded(context, () => openString(context, name));
    for (const page of string.segments(from, Math.min(to, string.length))) {
      for (const part of page) {
        const old = chunks.get(chunkAt(part.at));
        const at = Math.min(part.at, (old ?? part).at);
        const end = Math.max(endOf(part), endOf(old ?? part));
        context.pay((end - at) / BYTES_PER_STEP);
        const bytes = old?.bytes.length === end - at ? old.bytes : assemble([old ?? part], at, end);
        if (old !== undefined) {
          const other = part.bytes.length === end - at ? part.bytes : assemble([part], at, end);
          joinInto(bytes, other, join);
        }
        chunks.set(chunkAt(at), { at, bytes, sources: 1 + (old?.sources ?? 0) });
      }
      yield [];
    }
  }
  const needsAll = join(1, 0) === 0;
  return [...chunks.values()].filter(({ sources }) => !needsAll || sources === names.length);
}

/** Groups segments without `Map.groupBy`, which Node.js 20 lacks. */
function byChunk(segments: readonly Segment[]): Map<number, Segment[]> {
  const groups = new Map<number, Segment[]>();
  for (const segment of segments) {
    const chunk = chunkAt(segment.at);
    if (groups.get(chunk)?.push(segment) === undefined) groups.set(chunk, [segment]);
  }
  return groups;
}

/** Combines two results of {@link joined}, chunk by chunk. */
function* combined(
  context: CommandContext,
  left: Segment[],
  right: Segment[],
  join: Join,
): Work<Segment[]> {
  const [a, b] = [left, right].map(byChunk);
  const result: Segment[] = [];
  for (const chunk of new Set([...a!.keys(), ...b!.keys()])) {
    const [own, other] = [a!.get(chunk) ?? [], b!.get(chunk) ?? []];
    const at = Math.min(...[...own, ...other].map(({ at }) => at));
    const end = Math.max(...[...own, ...other].map(endOf));
    context.pay((end - at) / BYTES_PER_STEP);
    const bytes = assemble(own, at, end);
    joinInto(bytes, assemble(other, at, end), join);
    result.push({ at, bytes });
    yield [];
  }
  return result;
}

function joinInto(bytes: Uint8Array, other: Uint8Array, join: Join): void {
  for (let i = 0; i < bytes.length; i++) bytes[i] = join(bytes[i]!, other[i]!);
}

const command = commandsOf("bitmap");

// deno-fmt-ignore
export const BIT_COMMANDS: readonly Command[] = [
  command("getbit", 3, "read fast", (context, [name, offset]) => {
    const at = offsetArg(offset!);
    return integer(bitAt(bytesAround(openPart(context, name!), at, 1), at));
  }, BOUNDED),
  command("setbit", 4, "write denyoom", setBit, { keys: firstKey("RW access update"), events: "setbit", space: "stores", reads: true, replays: true, large: "none" }),
  command("bitcount", -2, "read", count, PAGED),
  command("bitpos", -3, "read", position, PAGED),
  command("bitop", -4, "write denyoom", operate, { keys: keysAt(2, -1, 1, "OW update", "RO access"), events: "set", space: "stores", reads: true, replays: false, large: "draft" }),
];
