// BITFIELD: integers of any width within a string, read and written at any bit.

import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { BOUNDED, type Command, commandsOf } from "../command.ts";
import { array, integer, NIL, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { int64Arg, intArg } from "../../values/numbers.ts";
import { bitAt, bytesAround, OFFSET_MAX, OFFSET_PROBLEM, putBit } from "./bits.ts";
import type { Segment } from "../../formats/chunks.ts";
import { openPart } from "../../types/string_value.ts";
import { firstKey } from "../key_specs.ts";

type Overflow = "WRAP" | "SAT" | "FAIL";

const TYPE_PROBLEM =
  "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

const HASH_SIGN = 0x23;

/** One step of a command. */
interface Step {
  readonly kind: "GET" | "SET" | "INCRBY";
  readonly isSigned: boolean;
  readonly bits: number;
  readonly offset: number;
  /** What is set or added. */
  readonly value: bigint;
  readonly overflow: Overflow;
}

function offsetArg(arg: Uint8Array, bits: number): number {
  const isCounted = arg[0] === HASH_SIGN;
  const place = intArg(isCounted ? arg.subarray(1) : arg, OFFSET_PROBLEM);
  const offset = isCounted ? place * bits : place;
  if (offset < 0 || offset + bits > OFFSET_MAX) throw new Refusal(OFFSET_PROBLEM);
  return offset;
}

function stepsOf(args: Args): Step[] {
  const steps: Step[] = [];
  let overflow: Overflow = "WRAP";
  for (let i = 0; i < args.length;) {
    const kind = wordOf(args[i]);
    if (kind === "OVERFLOW" && i + 1 < args.length) {
      const word = wordOf(args[i + 1]);
      if (word !== "WRAP" && word !== "SAT" && word !== "FAIL") {
        throw new Refusal("ERR Invalid OVERFLOW type specified");
      }
      overflow = word;
      i += 2;
      continue;
    }
    const length = kind === "GET" ? 3 : 4;
    const isKnown = kind === "GET" || kind === "SET" || kind === "INCRBY";
    if (!isKnown || i + length > args.length) throw new Refusal(SYNTAX_ERROR);
    const type = /^([IU])([1-9]\d?)$/.exec(wordOf(args[i + 1]));
    const isSigned = type?.[1] === "I";
    const bits = Number(type?.[2] ?? 0);
    if (bits === 0 || bits > (isSigned ? 64 : 63)) throw new Refusal(TYPE_PROBLEM);
    const offset = offsetArg(args[i + 2]!, bits);
    const value = kind === "GET" ? 0n : int64Arg(args[i + 3]!);
    steps.push({ kind, isSigned, bits, offset, value, overflow });
    i += length;
  }
  return steps;
}

function read(value: Segment, { bits, offset, isSigned }: Step): bigint {
  let found = 0n;
  for (let at = offset; at < offset + bits; at++) found = found * 2n + BigInt(bitAt(value, at));
  return isSigned ? BigInt.asIntN(bits, found) : found;
}

function write(value: Segment, { bits, offset }: Step, number: bigint): void {
  let left = BigInt.asUintN(bits, number);
  for (let at = offset + bits - 1; at >= offset; at--, left >>= 1n) {
    putBit(value, at, (left & 1n) === 1n);
  }
}

/** A number as it fits into its field; `undefined` = it does not, and shall not be made to. */
function fitted(number: bigint, { bits, isSigned, overflow }: Step): bigint | undefined {
  const wrapped = isSigned ? BigInt.asIntN(bits, number) : BigInt.asUintN(bits, number);
  if (wrapped === number || overflow === "WRAP") return wrapped;
  if (overflow === "FAIL") return undefined;
  const most = 2n ** BigInt(isSigned ? bits - 1 : bits) - 1n;
  return number > 0n ? most : isSigned ? -most - 1n : 0n;
}

function perform(context: CommandContext, name: Uint8Array, steps: readonly Step[]): Reply {
  const string = openPart(context, name);
  const writes = steps.filter(({ kind }) => kind !== "GET");
  const ends = writes.map(({ offset, bits }) => Math.ceil((offset + bits) / 8));
  const length = ends.reduce((a, b) => Math.max(a, b), 0);
  let isChanged = length > string.length;
  string.grow(length);
  const items = steps.map((step): Reply => {
    const value = bytesAround(string, step.offset, step.bits);
    const before = read(value, step);
    if (step.kind === "GET") return integer(before);
    // Redis reads a negative value for an unsigned field as a large one, so it saturates at the maximum.
    const given = step.isSigned ? step.value : BigInt.asUintN(64, step.value);
    const after = fitted(step.kind === "SET" ? given : before + step.value, step);
    if (after === undefined) return NIL;
    write(value, step, after);
    if (after !== before) string.write(value.at, value.bytes);
    isChanged ||= after !== before;
    return integer(step.kind === "SET" ? before : after);
  });
  if (isChanged) string.save();
  return array(items);
}

const command = commandsOf("bitmap");

// deno-fmt-ignore
export const BIT_FIELD_COMMANDS: readonly Command[] = [
  command("bitfield", -2, "write denyoom", (context, [name, ...args]) => {
    return perform(context, name!, stepsOf(args));
  }, { keys: firstKey("RW access update"), events: "setbit", space: "stores", reads: true, replays: true, large: "none" }),
  command("bitfield_ro", -2, "read fast", (context, [name, ...args]) => {
    const steps = stepsOf(args);
    if (steps.some(({ kind }) => kind !== "GET")) {
      throw new Refusal("ERR BITFIELD_RO only supports the GET subcommand");
    }
    return perform(context, name!, steps);
  }, BOUNDED),
];
