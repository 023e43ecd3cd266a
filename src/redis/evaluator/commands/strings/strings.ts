// Commands on strings. string_value.ts hides how they are stored, and a counter is text.

import { EMPTY, equalBytes, utf8 } from "../../../../base/bytes.ts";
import {
  type Command,
  commandsOf,
  type Events,
  METADATA,
  PAGED,
  type WriteFacts,
} from "../command.ts";
import {
  type Args,
  arityError,
  hasReadOption,
  NOT_INTEGER,
  SYNTAX_ERROR,
  wordOf,
} from "../../values/arguments.ts";
import { bytes, integer, NIL, OK, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext, Handler } from "../../view/context.ts";
import { endArg, isClock } from "../../values/expiry.ts";
import { removeKeys } from "../keys.ts";
import {
  countArg,
  decimalSum,
  int64Arg,
  intArg,
  isInt64,
  readInt64,
} from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { lookupReply } from "../../view/paging.ts";
import {
  openPart,
  openString,
  putExpiry,
  stringReply,
  type StringValue,
  stringValue,
} from "../../types/string_value.ts";
import { KeyBusy } from "../../formats/marks.ts";
import { allKeys, firstKey, foundKeys, keysAt, type KeySpec } from "../key_specs.ts";
import type { EventName } from "../../formats/event_format.ts";

/** What SET does beside setting. */
class SetOptions {
  /** Unix ms; `undefined`: what a new key has. */
  expireMs: number | undefined;
  keepsTtl = false;
  /** Answers with the value before. */
  gets = false;
  /** On which condition: that the key is missing, is there, or has this value. */
  condition: "NX" | "XX" | Uint8Array | undefined;
}

function setOptionsOf(context: CommandContext, args: Args, name = "set"): SetOptions {
  const options = new SetOptions();
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    const mayCondition = options.condition === undefined;
    const mayExpire = options.expireMs === undefined && !options.keepsTtl;
    if (word === "GET") options.gets = true;
    else if (word === "KEEPTTL" && mayExpire) options.keepsTtl = true;
    else if ((word === "NX" || word === "XX") && (mayCondition || options.condition === word)) {
      options.condition = word;
    } else if (word === "IFEQ" && mayCondition && i + 1 < args.length) {
      options.condition = args[++i]!;
    } else if (isClock(word) && mayExpire) {
      options.expireMs = endArg(context, word, args[++i], name);
    } else throw new Refusal(SYNTAX_ERROR);
  }
  return options;
}

function set(context: CommandContext, args: Args): Reply {
  const { condition, gets, keepsTtl, expireMs } = setOptionsOf(context, args.slice(2));
  const key = new StructureKey(context, args[0]!);
  const mustRead = condition !== undefined || gets || keepsTtl;
  const head = mustRead ? key.head() : undefined;
  // Only these look at the value, and so need a string.
  const before = gets || condition instanceof Uint8Array ? stringValue(key) : undefined;
  const mayPass = condition === undefined ||
    (condition === "NX" && head === undefined) || (condition === "XX" && head !== undefined) ||
    (condition instanceof Uint8Array && before !== undefined && equalBytes(before, condition));
  if (!mayPass) return gets ? bytes(before) : NIL;
  const kept = keepsTtl ? head?.expireMs : undefined;
  key.putString(args[1]!, expireMs ?? kept);
  return gets ? bytes(before) : OK;
}

function setFor(name: string, unit: "EX" | "PX"): Handler {
  return (context, [target, time, value]) => {
    const expireMs = endArg(context, unit, time, name);
    new StructureKey(context, target!).put({ type: "string", value: value!, expireMs });
    return OK;
  };
}

function setNew(context: CommandContext, [name, value]: Args): Reply {
  const key = new StructureKey(context, name!);
  if (key.head() !== undefined) return integer(0);
  key.putString(value!);
  return integer(1);
}

function getSet(context: CommandContext, [name, value]: Args): Reply {
  const key = new StructureKey(context, name!);
  const before = stringValue(key);
  key.putString(value!);
  return bytes(before);
}

function getAndDelete(context: CommandContext, [name]: Args): Reply {
  const key = new StructureKey(context, name!);
  const value = stringValue(key);
  if (value !== undefined) key.remove();
  return bytes(value);
}

function getAndExpire(context: CommandContext, [name, option, time, ...rest]: Args): Reply {
  const word = wordOf(option);
  const isWhole = rest.length === 0 &&
    (option === undefined || (isClock(word) && time !== undefined) ||
      (word === "PERSIST" && time === undefined));
  if (!isWhole) throw new Refusal(SYNTAX_ERROR);
  const key = new StructureKey(context, name!);
  const head = key.of("string");
  if (head === undefined) return bytes(undefined);
  const expireMs = isClock(word) ? endArg(context, word, time, "getex") : 0;
  if (isClock(word) || (word === "PERSIST" && head.expireMs !== 0)) putExpiry(key, head, expireMs);
  return bytes(stringValue(key, head));
}

function get(context: CommandContext, args: Args): Reply {
  const key = new StructureKey(context, args[0]!);
  return stringReply(key, key.of("string"));
}

/** Other types than strings have no value. */
function getAll(context: CommandContext, names: Args): Reply {
  return lookupReply(context, names, (name) => {
    const key = new StructureKey(context, name);
    try {
      const head = key.head();
      return head?.type === "string" ? stringReply(key, head) : NIL;
    } catch (error) {
      // A reply that is being streamed cannot wait for an edit, and only collections have one.
      if (error instanceof KeyBusy && context.mode.kind === "paged") return NIL;
      throw error;
    }
  });
}

function pairsOf(args: Args, name: string): [key: Uint8Array, value: Uint8Array][] {
  if (args.length % 2 !== 0) throw new Refusal(arityError(name));
  return args.flatMap((key, i) => i % 2 === 0 ? [[key, args[i + 1]!]] : []);
}

function putAll(
  context: CommandContext,
  pairs: readonly (readonly [Uint8Array, Uint8Array])[],
): void {
  for (const [name, value] of pairs) new StructureKey(context, name).putString(value);
}

function setAll(context: CommandContext, args: Args): Reply {
  putAll(context, pairsOf(args, "mset"));
  return OK;
}

function setAllNew(context: CommandContext, args: Args): Reply {
  const pairs = pairsOf(args, "msetnx");
  const isTaken = pairs.some(([name]) => new StructureKey(context, name).head() !== undefined);
  if (!isTaken) putAll(context, pairs);
  return integer(isTaken ? 0 : 1);
}

/** The keys and values of MSETEX. @throws {Refusal} */
function countedPairs([count, ...rest]: Args): [key: Uint8Array, value: Uint8Array][] {
  const length = 2 * countArg(count!, 1, "ERR invalid numkeys value");
  if (length > rest.length) throw new Refusal("ERR wrong number of key-value pairs");
  return pairsOf(rest.slice(0, length), "msetex");
}

function setAllWithOptions(context: CommandContext, args: Args): Reply {
  const pairs = countedPairs(args);
  const options = setOptionsOf(context, args.slice(1 + 2 * pairs.length), "msetex");
  const { condition, gets, keepsTtl, expireMs } = options;
  if (gets || condition instanceof Uint8Array) throw new Refusal(SYNTAX_ERROR);
  const keys = pairs.map(([name]) => new StructureKey(context, name));
  const fails = (key: StructureKey) => (key.head() === undefined) !== (condition === "NX");
  if (condition !== undefined && keys.some(fails)) return integer(0);
  for (const [i, key] of keys.entries()) {
    key.putString(pairs[i]![1], keepsTtl ? key.head()?.expireMs : expireMs);
  }
  return integer(1);
}

function add(context: CommandContext, name: Uint8Array, increment: bigint): Reply {
  const key = new StructureKey(context, name);
  const head = key.of("string");
  const old = head === undefined ? 0n : readInt64(stringValue(key, head)!);
  if (old === undefined) throw new Refusal(NOT_INTEGER);
  const sum = old + increment;
  if (!isInt64(sum)) throw new Refusal("ERR increment or decrement would overflow");
  key.putString(utf8(String(sum)), head?.expireMs);
  return integer(sum);
}

function incrementBy(context: CommandContext, [name, increment]: Args): Reply {
  return add(context, name!, int64Arg(increment!));
}

function decrementBy(context: CommandContext, [name, decrement]: Args): Reply {
  const value = int64Arg(decrement!);
  if (!isInt64(-value)) throw new Refusal("ERR decrement would overflow");
  return add(context, name!, -value);
}

function addDecimal(context: CommandContext, [name, increment]: Args): Reply {
  const key = new StructureKey(context, name!);
  const head = key.of("string");
  const value = utf8(
    decimalSum(head === undefined ? utf8("0") : stringValue(key, head)!, increment!),
  );
  key.putString(value, head?.expireMs);
  return bytes(value);
}

/** Writes bytes at an offset, and replies with the new length. */
function overwrite(string: StringValue, at: number, part: Uint8Array): Reply {
  string.grow(at + part.length);
  string.write(at, part);
  string.save();
  return integer(string.length);
}

function append(context: CommandContext, [name, more]: Args): Reply {
  const string = openString(context, name!);
  return overwrite(string, string.length, more!);
}

/** Bytes `start` to `end`, both included, counted from the end if negative. */
function getRange(context: CommandContext, [name, start, end]: Args): Reply {
  const [from, to] = [intArg(start!), intArg(end!)];
  const string = openPart(context, name!);
  const { length } = string;
  if (from < 0 && to < 0 && from > to) return bytes(EMPTY);
  const first = from < 0 ? Math.max(0, length + from) : from;
  const last = Math.min(length - 1, to < 0 ? Math.max(0, length + to) : to);
  return first > last ? bytes(EMPTY) : string.reply(first, last + 1);
}

function setRange(context: CommandContext, [name, offset, part]: Args): Reply {
  const at = intArg(offset!);
  if (at < 0) throw new Refusal("ERR offset is out of range");
  const string = openString(context, name!);
  return part!.length === 0 ? integer(string.length) : overwrite(string, at, part!);
}

/** Deletes a string that has, or has not, a value. @returns 1 if it did, 0 if not, and -1 if there is none */
function deleteIf(context: CommandContext, [name, expected]: Args, mustEqual = true): number {
  const key = new StructureKey(context, name!);
  const head = key.of("string");
  if (head === undefined) return -1;
  if (equalBytes(stringValue(key, head)!, expected!) !== mustEqual) return 0;
  key.remove();
  return 1;
}

function deleteOn(context: CommandContext, [name, condition, value, ...rest]: Args): Reply {
  const word = wordOf(condition);
  if (condition === undefined) return removeKeys(context, [name!]);
  if (value === undefined || rest.length > 0 || (word !== "IFEQ" && word !== "IFNE")) {
    throw new Refusal(SYNTAX_ERROR);
  }
  return integer(Math.max(0, deleteIf(context, [name!, value], word === "IFEQ")));
}

function compareAndSet(
  context: CommandContext,
  [name, expected, value, unit, time, ...rest]: Args,
): Reply {
  const word = wordOf(unit);
  const isWhole = rest.length === 0 && (unit === undefined || isClock(word));
  if (!isWhole) throw new Refusal(SYNTAX_ERROR);
  const key = new StructureKey(context, name!);
  const head = key.of("string");
  const end = unit === undefined ? undefined : endArg(context, word, time, "cas");
  if (head === undefined) return integer(-1);
  if (!equalBytes(stringValue(key, head)!, expected!)) return integer(0);
  key.putString(value!, end);
  return integer(1);
}

const storeEvents = (options: Args): readonly EventName[] =>
  options.some((arg) => isClock(wordOf(arg))) ? ["set", "expire"] : ["set"];
const setEvents: Events = (args) => storeEvents(args.slice(2));
const msetexEvents: Events = (args) => storeEvents(args.slice(1 + 2 * Number(wordOf(args[0]))));
const getexEvents: Events = (_, { after }) => [after?.expireMs === 0 ? "persist" : "expire"];
const getexSpace: WriteFacts["space"] = ([, option]) =>
  wordOf(option) === "PERSIST" ? "stores" : "sets TTL";

const SET_KEY: KeySpec = {
  ...firstKey("OW update"),
  usesWith: (args) =>
    args.slice(2).some((arg) => wordOf(arg) === "GET") ? ["RW access update"] : undefined,
};
const MSETEX_KEYS = foundKeys((args) => countedPairs(args).map(([key]) => key), "OW update");
const INCREMENTS: WriteFacts = {
  keys: firstKey("RW access update"),
  events: "incrby",
  space: "stores",
  reads: true,
  replays: false,
  large: "none",
};

const command = commandsOf("string");

// deno-fmt-ignore
export const STRING_COMMANDS: readonly Command[] = [
  command("get", 2, "read fast", get, PAGED),
  command("set", -3, "write denyoom", set, { keys: SET_KEY, events: setEvents, space: "stores", reads: hasReadOption, replays: false, large: "none" }),
  command("setnx", 3, "write denyoom fast", setNew, { keys: firstKey("OW insert"), events: "set", space: "stores", reads: true, replays: false, large: "none" }),
  command("setex", 4, "write denyoom", setFor("setex", "EX"), { keys: firstKey("OW update"), events: () => ["set", "expire"], space: "stores", reads: false, replays: false, large: "none" }),
  command("psetex", 4, "write denyoom", setFor("psetex", "PX"), { keys: firstKey("OW update"), events: () => ["set", "expire"], space: "stores", reads: false, replays: false, large: "none" }),
  command("getset", 3, "write denyoom fast", getSet, { keys: firstKey("RW access update"), events: "set", space: "stores", reads: true, replays: false, large: "none" }),
  command("getdel", 2, "write fast", getAndDelete, { keys: firstKey("RW access delete"), events: "del", space: "removes", reads: true, replays: false, large: "none" }),
  command("getex", -2, "write fast", getAndExpire, { keys: firstKey("RW access update"), events: getexEvents, space: getexSpace, reads: true, replays: false, large: "none" }),
  command("strlen", 2, "read fast", (context, [name]) => integer(openPart(context, name!).length), METADATA),
  command("mget", -2, "read fast", getAll, { keys: { ...allKeys("RO access"), joining: "concat" }, large: "snapshot" }),
  command("mset", -3, "write denyoom", setAll, { keys: { ...keysAt(1, -1, 2, "OW update"), joining: "ok" }, events: "set", space: "stores", reads: false, replays: false, large: "none" }),
  command("msetnx", -3, "write denyoom", setAllNew, { keys: keysAt(1, -1, 2, "OW insert"), events: "set", space: "stores", reads: true, replays: false, large: "none", tips: ["request_policy:multi_shard", "response_policy:agg_min"] }),
  command("msetex", -4, "write denyoom", setAllWithOptions, { keys: MSETEX_KEYS, events: msetexEvents, space: "stores", reads: true, replays: false, large: "none" }),
  command("incr", 2, "write denyoom fast", (context, [name]) => add(context, name!, 1n), INCREMENTS),
  command("decr", 2, "write denyoom fast", (context, [name]) => add(context, name!, -1n), INCREMENTS),
  command("incrby", 3, "write denyoom fast", incrementBy, INCREMENTS),
  command("decrby", 3, "write denyoom fast", decrementBy, INCREMENTS),
  command("incrbyfloat", 3, "write denyoom fast", addDecimal, { ...INCREMENTS, events: "incrbyfloat" }),
  command("append", 3, "write denyoom fast", append, { keys: firstKey("RW insert"), events: "append", space: "stores", reads: true, replays: true, large: "none" }),
  command("getrange", 4, "read", getRange, PAGED),
  command("substr", 4, "read", getRange, PAGED),
  command("setrange", 4, "write denyoom", setRange, { keys: firstKey("RW update"), events: "setrange", space: "stores", reads: true, replays: true, large: "none" }),
  command("delifeq", 3, "write fast", (context, args) => integer(Math.max(0, deleteIf(context, args))), { keys: firstKey("RW access delete"), events: "del", space: "removes", reads: true, replays: false, large: "none" }),
  command("delex", -2, "write fast", deleteOn, { keys: firstKey("RW access delete"), events: "del", space: "removes", reads: true, replays: false, large: "none" }),
  command("cas", -4, "write denyoom fast", compareAndSet, { keys: firstKey("RW access update"), events: "set", space: "stores", reads: true, replays: false, large: "none" }),
  command("cad", 3, "write fast", (context, args) => integer(deleteIf(context, args)), { keys: firstKey("RW access delete"), events: "del", space: "removes", reads: true, replays: false, large: "none" }),
];
