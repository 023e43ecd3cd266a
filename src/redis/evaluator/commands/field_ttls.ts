// The hash commands of Redis 7.4 and 8.0 that take a FIELDS list: the HEXPIRE family, HGETEX, HSETEX and HGETDEL.

import { fromUtf8 } from "../../../base/bytes.ts";
import { type Args, wordOf } from "../values/arguments.ts";
import {
  BOUNDED,
  type Command,
  commandsOf,
  type Events,
  PAGED,
  type WriteFacts,
} from "./command.ts";
import { array, bytes, integer, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { CLOCKS, isClock, momentOf } from "../values/expiry.ts";
import { HashWriter } from "../types/hash_writer.ts";
import { restOf, timeBytes, timeFrom } from "../formats/heads.ts";
import { countArg, int64Arg } from "../values/numbers.ts";
import { held, lookupReply } from "../view/paging.ts";
import { StructureKey } from "../types/structure_key.ts";
import { elements } from "./large_forms.ts";
import { firstKey } from "./key_specs.ts";

/** The latest expiry time that Redis accepts for a field. */
const EXPIRE_MS_MAX = 2 ** 46 - 1;

/** The replies for one field. */
const NO_FIELD = integer(-2);
const NO_TTL = integer(-1);
const UNCHANGED = integer(0);
const CHANGED = integer(1);
const DELETED = integer(2);

/** Unix ms, at least 1, because 0 means never. @throws {Refusal} */
function expiryArg(
  context: CommandContext,
  clock: string,
  arg: Uint8Array,
  command: string,
): number {
  const time = int64Arg(arg);
  if (time < 0n) throw new Refusal("ERR invalid expire time, must be >= 0");
  const expireMs = momentOf(context, CLOCKS[clock]!, time, command);
  if (expireMs > EXPIRE_MS_MAX) {
    throw new Refusal(`ERR invalid expire time in '${command}' command`);
  }
  return Math.max(1, expireMs);
}

/** The fields of a command without options. @throws {Refusal} */
function onlyFields([word, count, ...fields]: Args): Args {
  if (wordOf(word) !== "FIELDS") {
    throw new Refusal("ERR Mandatory argument FIELDS is missing or not at the right position");
  }
  if (countArg(count!, 1, "ERR Number of fields must be a positive integer") !== fields.length) {
    throw new Refusal("ERR The `numfields` parameter must match the number of arguments");
  }
  return fields;
}

interface Syntax {
  /** Arguments for each field. */
  readonly width: number;
  readonly badCount: string;
  /** Groups of options that exclude each other, each with its error. */
  readonly options: readonly (readonly [words: readonly string[], conflict: string])[];
}

const clocksOr = (word: string) =>
  [
    [...Object.keys(CLOCKS), word],
    `ERR Only one of EX, PX, EXAT, PXAT or ${word} arguments can be specified`,
  ] as const;

const EXPIRE: Syntax = {
  width: 1,
  badCount: "ERR Parameter `numFields` should be greater than 0",
  options: [[["NX", "XX", "GT", "LT"], "ERR Multiple condition flags specified"]],
};
const GET: Syntax = {
  width: 1,
  badCount: "ERR invalid number of fields",
  options: [clocksOr("PERSIST")],
};
const SET: Syntax = {
  ...GET,
  width: 2,
  options: [
    clocksOr("KEEPTTL"),
    [["FNX", "FXX"], "ERR Only one of FXX or FNX arguments can be specified"],
    // Valkey has these conditions on the key.
    [["NX", "XX"], "ERR Only one of NX or XX arguments can be specified"],
  ],
};

interface Parsed {
  readonly fields: Args;
  readonly words: ReadonlySet<string>;
  readonly expireMs: number | undefined;
}

/** Options may stand before or after the FIELDS list. @throws {Refusal} */
function parse(context: CommandContext, command: string, args: Args, syntax: Syntax): Parsed {
  const words = new Set<string>();
  let fields: Args | undefined;
  let expireMs: number | undefined;
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "FIELDS") {
      if (fields !== undefined) throw new Refusal("ERR FIELDS keyword specified multiple times");
      const length = syntax.width * countArg(args[++i] ?? args[0]!, 1, syntax.badCount);
      fields = args.slice(i + 1, (i += length) + 1);
      if (fields.length < length) throw new Refusal("ERR wrong number of arguments");
      continue;
    }
    const [group, conflict] = syntax.options.find(([group]) => group.includes(word)) ?? [];
    if (group === undefined) {
      throw new Refusal(`ERR unknown argument: ${fromUtf8(args[i]!.subarray(0, 128))}`);
    }
    if (group.some((one) => words.has(one))) throw new Refusal(conflict);
    words.add(word);
    if (!isClock(word)) continue;
    if (++i === args.length) throw new Refusal("ERR missing expire time");
    expireMs = expiryArg(context, word, args[i]!, command);
  }
  if (fields === undefined) throw new Refusal("ERR missing FIELDS argument");
  return { fields, words, expireMs };
}

function expire(name: string, clock: string, facts = EXPIRES): Command {
  return command(name, -6, "write fast", (context, [key, time, ...args]) => {
    const hash = HashWriter.of(context, key!);
    const expireMs = expiryArg(context, clock, time!, name);
    const { fields, words } = parse(context, name, args, EXPIRE);
    const replies = fields.map((name) => {
      const field = hash.get(name);
      if (field === undefined) return NO_FIELD;
      const oldMs = field.expireMs || Infinity;
      const isRefused = words.has(oldMs === Infinity ? "XX" : "NX") ||
        (words.has("GT") && expireMs <= oldMs) || (words.has("LT") && expireMs >= oldMs);
      if (isRefused) return UNCHANGED;
      hash.expire(name, field, expireMs);
      return expireMs <= context.nowMs ? DELETED : CHANGED;
    });
    hash.save();
    return array(replies);
  }, facts);
}

function persist(context: CommandContext, [key, ...args]: Args): Reply {
  const hash = HashWriter.of(context, key!);
  const replies = onlyFields(args).map((name) => {
    const field = hash.get(name);
    if (field === undefined) return NO_FIELD;
    hash.expire(name, field, 0);
    return field.expireMs === 0 ? NO_TTL : CHANGED;
  });
  hash.save();
  return array(replies);
}

/** HTTL and its relatives. They round up to whole units. */
function timeToLive(name: string, clock: string): Command {
  const { unit, isFromNow } = CLOCKS[clock]!;
  return command(name, -5, "read fast", (context, [key, ...args]) => {
    const hash = HashWriter.of(context, key!);
    return lookupReply(context, onlyFields(args), (name) => {
      const expireMs = hash.get(name)?.expireMs;
      if (!expireMs) return expireMs === 0 ? NO_TTL : NO_FIELD;
      return integer(Math.ceil((expireMs - (isFromNow ? context.nowMs : 0)) / Number(unit)));
    });
  }, PAGED);
}

function getAndExpire(context: CommandContext, [key, ...args]: Args): Reply {
  const hash = HashWriter.of(context, key!);
  const { fields, words, expireMs } = parse(context, "hgetex", args, GET);
  const replies = fields.map((name) => {
    const field = hash.get(name);
    if (field !== undefined && words.size > 0) hash.expire(name, field, expireMs ?? 0);
    return bytes(held(context, field?.value));
  });
  hash.save();
  return array(replies);
}

function getAndDelete(context: CommandContext, [key, ...args]: Args): Reply {
  const hash = HashWriter.of(context, key!);
  const replies = onlyFields(args).map((name) => bytes(held(context, hash.remove(name))));
  hash.save();
  return array(replies);
}

function setAndExpire(context: CommandContext, [key, ...args]: Args): Reply {
  const { fields: pairs, words, expireMs } = parse(context, "hsetex", args, SET);
  const hash = HashWriter.of(context, key!);
  const names = pairs.filter((_, i) => i % 2 === 0);
  const exists = (name: Uint8Array) => hash.get(name) !== undefined;
  const isRefused = words.has(hash.exists ? "NX" : "XX") ||
    (words.has("FNX") && names.some(exists)) || (words.has("FXX") && !names.every(exists));
  if (isRefused) return UNCHANGED;
  for (const [i, name] of names.entries()) {
    if (expireMs !== undefined && expireMs <= context.nowMs) hash.remove(name);
    else hash.set(name, pairs[2 * i + 1]!, words.has("KEEPTTL") ? "keep" : expireMs);
  }
  hash.save();
  return CHANGED;
}

/** An extension for client-side caching: like PEXPIRETIME, but for the key or the next of its hash fields to expire. */
function nextExpiry(context: CommandContext, [name]: Args): Reply {
  const key = new StructureKey(context, name!);
  const head = key.head();
  if (head === undefined) return NO_FIELD;
  let fieldMs = head.type === "hash" && head.fieldTtls?.firstMs || Infinity;
  if (head.type === "hash" && fieldMs <= context.nowMs) {
    const range = { from: timeBytes(context.nowMs + 1), count: 1 };
    const [next] = key.members(head.generation, "deadline", range);
    fieldMs = next === undefined ? Infinity : timeFrom(restOf(next.sortKey));
  }
  const ms = Math.min(head.expireMs || Infinity, fieldMs);
  return ms === Infinity ? NO_TTL : integer(ms);
}

/** The options of HGETEX or HSETEX, which may be on either side of the fields. */
function optionsAround(args: Args, width: number): string[] {
  const at = args.findIndex((arg, i) => i > 0 && wordOf(arg) === "FIELDS");
  return [...args.slice(1, at), ...args.slice(at + 2 + width * Number(wordOf(args[at + 1])))].map(
    wordOf,
  );
}

/** A time in the past deletes the fields. */
const expireEvents: Events = (_, change) => [change.hasNewFieldTtl ? "hexpire" : "hdel"];
const getEvents: Events = (args, change) =>
  optionsAround(args, 1).includes("PERSIST") ? ["hpersist"] : expireEvents(args, change);
const setEvents: Events = (args, change) =>
  optionsAround(args, 2).some(isClock) ? ["hset", ...expireEvents(args, change)] : ["hset"];
const getSpace: WriteFacts["space"] = (args) =>
  optionsAround(args, 1).includes("PERSIST") ? "stores" : "sets field TTL";

const FIELDS = elements(1, { keyword: "FIELDS" });
const FIELD_VALUES = elements(2, {
  keyword: "FIELDS",
  indivisible: /^F?[NX]X$/,
  repliesWithLast: true,
});
const EXPIRES: WriteFacts = {
  keys: firstKey("RW update"),
  events: expireEvents,
  space: "sets field TTL",
  reads: true,
  replays: false,
  large: { ...FIELDS, fixed: 1 },
};

const command = commandsOf("hash");

// deno-fmt-ignore
export const FIELD_TTL_COMMANDS: readonly Command[] = [
  expire("hexpire", "EX"),
  expire("hpexpire", "PX"),
  expire("hexpireat", "EXAT"),
  expire("hpexpireat", "PXAT", { ...EXPIRES, replays: true }),
  timeToLive("httl", "EX"),
  timeToLive("hpttl", "PX"),
  timeToLive("hexpiretime", "EXAT"),
  timeToLive("hpexpiretime", "PXAT"),
  commandsOf("generic")("nextexpiretime", 2, "read fast", nextExpiry, BOUNDED),
  command("hpersist", -5, "write fast", persist, { keys: firstKey("RW update"), events: "hpersist", space: "stores", reads: true, replays: true, large: FIELDS }),
  command("hgetex", -5, "write fast", getAndExpire, { keys: firstKey("RW access update"), events: getEvents, space: getSpace, reads: true, replays: false, large: FIELDS }),
  command("hgetdel", -5, "write fast", getAndDelete, { keys: firstKey("RW access delete"), events: "hdel", space: "removes", reads: true, replays: true, large: FIELDS }),
  command("hsetex", -6, "write denyoom fast", setAndExpire, { keys: firstKey("RW update"), events: setEvents, space: "stores", reads: true, replays: true, large: FIELD_VALUES }),
];
