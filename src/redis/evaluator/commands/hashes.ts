// Commands on hashes. `Collection` and `HashWriter` hide whether the fields are rows or inline.

import { EMPTY, utf8 } from "../../../base/bytes.ts";
import { type Args, arityError } from "../values/arguments.ts";
import { BOUNDED, type Command, commandsOf, METADATA, PAGED } from "./command.ts";
import { bytes, integer, OK, Refusal, type Reply } from "../values/reply.ts";
import type { Row } from "../formats/rows.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import { HashWriter } from "../types/hash_writer.ts";
import { Collection, countMembers, memberReply, scanMembers } from "../types/members.ts";
import { decimalSum, int64Arg, isInt64, readDouble, readInt64 } from "../values/numbers.ts";
import { lookupReply } from "../view/paging.ts";
import { elements } from "./large_forms.ts";
import { firstKey } from "./key_specs.ts";
import { randomMembers } from "../types/random_members.ts";

const hashOf = (context: CommandContext, name: Uint8Array): Collection =>
  new Collection(context, name, "hash");

/** @returns How many of the fields are new */
function put(
  context: CommandContext,
  name: Uint8Array,
  pairs: Args,
  expireMs: 0 | "keep" = 0,
): number {
  const hash = HashWriter.of(context, name);
  const added = hash.setAll(pairs, expireMs);
  hash.save();
  return added;
}

function remove(context: CommandContext, [name, ...fields]: Args): Reply {
  const hash = HashWriter.of(context, name!);
  const removed = fields.filter((field) => hash.remove(field) !== undefined).length;
  hash.save();
  return integer(removed);
}

function set(name: string, answer: (added: number) => Reply): Handler {
  return (context, [target, ...pairs]) => {
    if (pairs.length % 2 !== 0) throw new Refusal(arityError(name));
    return answer(put(context, target!, pairs));
  };
}

function setNew(context: CommandContext, [name, field, value]: Args): Reply {
  if (hashOf(context, name!).get(field!) !== undefined) return integer(0);
  return integer(put(context, name!, [field!, value!]));
}

function incrementBy(context: CommandContext, [name, field, increment]: Args): Reply {
  const amount = int64Arg(increment!);
  const value = hashOf(context, name!).get(field!);
  const old = value === undefined ? 0n : readInt64(value);
  if (old === undefined) throw new Refusal("ERR hash value is not an integer");
  if (!isInt64(old + amount)) throw new Refusal("ERR increment or decrement would overflow");
  put(context, name!, [field!, utf8(String(old + amount))], "keep");
  return integer(old + amount);
}

function incrementByDecimal(context: CommandContext, [name, field, increment]: Args): Reply {
  const amount = readDouble(increment!);
  if (amount !== undefined && !Number.isFinite(amount)) {
    throw new Refusal("ERR value is NaN or Infinity");
  }
  // The increment is looked at first: what is wrong with it is another error.
  decimalSum(utf8("0"), increment!);
  const old = hashOf(context, name!).get(field!) ?? utf8("0");
  const sum = utf8(decimalSum(old, increment!, "ERR hash value is not a float"));
  put(context, name!, [field!, sum], "keep");
  return bytes(sum);
}

const pairOf = (row: Row) => [memberReply(row), bytes(row.value)];

/** A reading command on one hash. */
function read(
  name: string,
  arity: number,
  kind: "read" | "read fast",
  answer: (hash: Collection, args: Args) => Reply,
): Command {
  const evaluate: Handler = (context, [key, ...args]) => answer(hashOf(context, key!), args);
  return command(name, arity, kind, evaluate, kind === "read" ? PAGED : METADATA);
}

const command = commandsOf("hash");

// deno-fmt-ignore
export const HASH_COMMANDS: readonly Command[] = [
  command("hset", -4, "write denyoom fast", set("hset", integer), { keys: firstKey("RW update"), events: "hset", space: "stores", reads: false, replays: true, large: elements(2) }),
  command("hmset", -4, "write denyoom fast", set("hmset", () => OK), { keys: firstKey("RW update"), events: "hset", space: "stores", reads: false, replays: true, large: elements(2) }),
  command("hsetnx", 4, "write denyoom fast", setNew, { keys: firstKey("RW insert"), events: "hset", space: "stores", reads: true, replays: true, large: "none" }),
  command("hdel", -3, "write fast", remove, { keys: firstKey("RW delete"), events: "hdel", space: "removes", reads: false, replays: true, large: elements(1) }),
  command("hincrby", 4, "write denyoom fast", incrementBy, { keys: firstKey("RW access update"), events: "hincrby", space: "stores", reads: true, replays: true, large: "none" }),
  command("hincrbyfloat", 4, "write denyoom fast", incrementByDecimal, { keys: firstKey("RW access update"), events: "hincrbyfloat", space: "stores", reads: true, replays: false, large: "none" }),
  command("hrandfield", -2, "read", randomMembers("hash", { option: "WITHVALUES", of: pairOf }), PAGED),
  command("hscan", -3, "read", scanMembers("hash", pairOf), BOUNDED),
  // The most frequent one does not copy its arguments, as `read` does.
  command("hget", 3, "read fast", (context, args) => {
    return bytes(hashOf(context, args[0]!).get(args[1]!));
  }, BOUNDED),
  command("hmget", -3, "read fast", (context, [name, ...fields]) => {
    const hash = hashOf(context, name!);
    return lookupReply(context, fields, (field) => bytes(hash.get(field)));
  }, PAGED),
  read("hgetall", 2, "read", (hash) => hash.reply("map", "name", "value")),
  read("hkeys", 2, "read", (hash) => hash.reply("array", "name")),
  read("hvals", 2, "read", (hash) => hash.reply("array", "value")),
  command("hlen", 2, "read fast", countMembers("hash"), { ...METADATA, large: "snapshot" }),
  read("hexists", 3, "read fast", (hash, [field]) => integer(hash.get(field!) ? 1 : 0)),
  read("hstrlen", 3, "read fast", (hash, [field]) => integer((hash.get(field!) ?? EMPTY).length)),
];
