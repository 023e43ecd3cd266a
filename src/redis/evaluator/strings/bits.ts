// Commands on the bits of strings; the first bit is the highest one of the first byte.

import { EMPTY } from "../../../base/bytes.ts";
import {
  type Args,
  type Command,
  commandsOf,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  wordOf,
} from "../command.ts";
import { intArg } from "../numbers.ts";
import { integer, type Reply } from "../reply.ts";
import { StructureKey } from "../structure_key.ts";

export const OFFSET_PROBLEM = "ERR bit offset is not an integer or out of range";
/** Redis' strings are shorter. */
export const OFFSET_MAX = 2 ** 32;

function offsetArg(arg: Uint8Array): number {
  const offset = intArg(arg, OFFSET_PROBLEM);
  if (offset < 0 || offset >= OFFSET_MAX) throw new Refusal(OFFSET_PROBLEM);
  return offset;
}

function valueOf(scene: Scene, name: Uint8Array): Uint8Array {
  return new StructureKey(scene, name).of("string")?.value ?? EMPTY;
}

export function bitAt(value: Uint8Array, offset: number): number {
  return ((value[Math.floor(offset / 8)] ?? 0) >> (7 - offset % 8)) & 1;
}

export function putBit(value: Uint8Array, offset: number, isSet: boolean): void {
  const [byte, mask] = [Math.floor(offset / 8), 0x80 >> offset % 8];
  value[byte] = isSet ? value[byte]! | mask : value[byte]! & ~mask;
}

function setBit(scene: Scene, [name, offset, bit]: Args): Reply {
  const at = offsetArg(offset!);
  const wanted = intArg(bit!, "ERR bit is not an integer or out of range");
  if (wanted !== 0 && wanted !== 1) {
    throw new Refusal("ERR bit is not an integer or out of range");
  }
  const key = new StructureKey(scene, name!);
  const head = key.of("string");
  const old = head?.value ?? EMPTY;
  const byte = Math.floor(at / 8);
  // A write would abort the transactions that watch the key.
  if (byte < old.length && bitAt(old, at) === wanted) return integer(wanted);
  const length = Math.max(old.length, byte + 1);
  key.checkLength(length);
  const value = new Uint8Array(length);
  value.set(old);
  putBit(value, at, wanted === 1);
  key.putString(value, head?.expireMs);
  return integer(bitAt(old, at));
}

/** A part of a string in bits, the last one included. */
function partOf(
  value: Uint8Array,
  start: Uint8Array | undefined,
  end: Uint8Array | undefined,
  unit: Uint8Array | undefined,
): [first: number, last: number] {
  const word = unit === undefined ? "BYTE" : wordOf(unit);
  if (word !== "BYTE" && word !== "BIT") throw new Refusal(SYNTAX_ERROR);
  const size = word === "BIT" ? 1 : 8;
  const length = value.length * 8 / size;
  const place = (arg: Uint8Array | undefined, otherwise: number) => {
    const at = arg === undefined ? otherwise : intArg(arg);
    return at < 0 ? length + at : at;
  };
  const first = Math.max(0, place(start, 0));
  const last = Math.min(length - 1, Math.max(0, place(end, -1)));
  return [first * size, last * size + size - 1];
}

const ONES = Uint8Array.from(
  { length: 256 },
  (_, byte) => byte.toString(2).replaceAll("0", "").length,
);

function count(scene: Scene, [name, start, end, unit, ...rest]: Args): Reply {
  if (rest.length > 0 || (start !== undefined && end === undefined)) {
    throw new Refusal(SYNTAX_ERROR);
  }
  const value = valueOf(scene, name!);
  const [first, last] = partOf(value, start, end, unit);
  // Ends in front of a short string would both be its first byte.
  const isTurned = start !== undefined && intArg(end!) < 0 && intArg(start) > intArg(end!);
  if (isTurned && intArg(start) < 0) return integer(0);
  let ones = 0;
  for (let at = first; at <= last;) {
    if (at % 8 === 0 && at + 7 <= last) {
      ones += ONES[value[at / 8]!]!;
      at += 8;
    } else ones += bitAt(value, at++);
  }
  return integer(ones);
}

function position(scene: Scene, [name, bit, start, end, unit, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const wanted = intArg(bit!);
  if (wanted !== 0 && wanted !== 1) throw new Refusal("ERR The bit argument must be 1 or 0.");
  const head = new StructureKey(scene, name!).of("string");
  const value = head?.value ?? EMPTY;
  const [first, last] = partOf(value, start, end, unit);
  if (head === undefined) return integer(wanted === 0 ? 0 : -1);
  const passed = wanted === 0 ? 0xff : 0;
  for (let at = first; at <= last;) {
    if (at % 8 === 0 && value[at / 8] === passed) at += 8;
    else if (bitAt(value, at) === wanted) return integer(at);
    else at++;
  }
  // Behind a string there are zeros, unless the caller named its end.
  const isOpen = wanted === 0 && end === undefined && first <= last;
  return integer(isOpen ? value.length * 8 : -1);
}

/** Of all strings that are joined. */
const BYTES_PER_STEP = 20;

const OPERATIONS: Readonly<Record<string, (a: number, b: number) => number>> = {
  AND: (a, b) => a & b,
  OR: (a, b) => a | b,
  XOR: (a, b) => a ^ b,
};

function operate(scene: Scene, [operation, to, ...names]: Args): Reply {
  const word = wordOf(operation);
  const join = OPERATIONS[word];
  if (join === undefined && word !== "NOT") throw new Refusal(SYNTAX_ERROR);
  if (word === "NOT" && names.length !== 1) {
    throw new Refusal("ERR BITOP NOT must be called with a single source key.");
  }
  const values = names.map((name) => valueOf(scene, name));
  const length = values.reduce((most, value) => Math.max(most, value.length), 0);
  scene.pay(length * values.length / BYTES_PER_STEP);
  const joined = new Uint8Array(length);
  const [first, ...others] = values as [Uint8Array, ...Uint8Array[]];
  for (let i = 0; i < length; i++) {
    let byte = first[i] ?? 0;
    if (join === undefined) byte = ~byte;
    else for (const value of others) byte = join(byte, value[i] ?? 0);
    joined[i] = byte;
  }
  const key = new StructureKey(scene, to!);
  if (length === 0) key.remove();
  else key.putString(joined);
  return integer(length);
}

const command = commandsOf("bitmap");

export const BIT_COMMANDS: readonly Command[] = [
  command("getbit", 3, "read fast", (scene, [name, offset]) => {
    const at = offsetArg(offset!);
    return integer(bitAt(valueOf(scene, name!), at));
  }),
  command("setbit", 4, "write denyoom", setBit),
  command("bitcount", -2, "read", count),
  command("bitpos", -3, "read", position),
  command("bitop", -4, "write denyoom", operate, {
    keys: { first: 2, last: -1, step: 1 },
  }),
];
