// Commands on single rows and on the rows of one hash key.

import { counted } from "../../../src/base/format.ts";
import type { Context } from "../context.ts";
import {
  type Args,
  argument,
  type Command,
  type Flag,
  option,
  type Positional,
} from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { refuseKeyName, refuseMembers } from "../redis/row_guard.ts";

/** The first key of a row. */
export const HASH_KEY: Positional = argument(
  "<hash_key>",
  "bytes",
  "Hash key; rows with the same hash key are stored together",
);
/** The second key of a row. */
export const SORT_KEY: Positional = argument(
  "<sort_key>",
  "bytes",
  "Sort key, which identifies the row within its hash key; '' for an empty one",
);
const VALUE = argument("<value>", "bytes", "Value");
const SORT_KEYS: Positional = { ...SORT_KEY, name: "sort_keys", rest: true };
const TTL = argument("[ttl]", "int", "TTL in seconds; 0 means no expiry");
/** Life of what is stored. */
export const TTL_FLAG: Flag = option("--ttl", "int", "TTL in seconds; 0 means no expiry", {
  default: "0",
});

/** The option of {@link TTL_FLAG}. */
export function ttlOf(args: Args): { ttl?: number } {
  const ttl = args.int("ttl");
  return ttl === undefined ? {} : { ttl };
}

/** What incr adds. */
export function incrementOf(args: Args): bigint {
  const increment = args.text("increment") ?? "1";
  if (/^[+-]?\d{1,19}$/.test(increment)) return BigInt(increment.replace("+", ""));
  throw new UsageProblem(`<increment> is "${increment}", expected a whole number`);
}

/** The hash key and the sort key that a command names. */
function keysOf(args: Args): [hashKey: Uint8Array, sortKey: Uint8Array] {
  return [args.needBytes("hash_key"), args.needBytes("sort_key")];
}

/** {@link keysOf} for a command that changes the row. */
async function changedKeys(context: Context, args: Args): Promise<ReturnType<typeof keysOf>> {
  const [hashKey, sortKey] = keysOf(args);
  await refuseMembers(context, hashKey, [sortKey]);
  return [hashKey, sortKey];
}

/** Records that the row is missing. @throws {Error} If the keys name a Redis key that exists under another hash key */
async function noteMissing(context: Context, args: Args): Promise<void> {
  const [hashKey, sortKey] = keysOf(args);
  if (sortKey.length === 0) await refuseKeyName(context, hashKey, "read");
  context.isMissing = true;
}

/** What the commands of this file have in common. */
export const row = { group: "data", needsTable: true } as const;

const set: Command = {
  ...row,
  name: "set",
  hasValues: true,
  changes: true,
  brief: "Write a row",
  examples: [
    "set user:1 name Ada",
    "set user:1 \"a note\" '\\x00\\xff' 3600  # expires in an hour",
  ],
  result: "text",
  positionals: [HASH_KEY, SORT_KEY, VALUE, TTL],
  async run(context, args) {
    await context.table.set(
      ...await changedKeys(context, args),
      args.needBytes("value"),
      ttlOf(args),
    );
    context.answer("OK", "OK");
  },
};

const get: Command = {
  ...row,
  name: "get",
  hasValues: true,
  brief: "Print the value of a row, or Not found",
  examples: ["get user:1 name", "get user:1 photo --raw -o photo.png"],
  result: "bytes?",
  positionals: [HASH_KEY, SORT_KEY],
  flags: [option("--raw", "bool", "Print the raw bytes, without a trailing newline")],
  async run(context, args) {
    const isRaw = args.has("raw");
    if (isRaw && context.json) throw new UsageProblem("Choose one of --raw and --json");
    const value = await context.table.get(...keysOf(args));
    if (value === undefined) await noteMissing(context, args);
    // A program that wants bytes would take these words for them.
    if (isRaw && value === undefined) throw new Error("Not found");
    if (isRaw) return context.answerBytes(value!);
    if (value === undefined) context.answer(null, "Not found");
    else context.answer(jsonBytes(value), context.show(value));
  },
};

const del: Command = {
  ...row,
  name: "del",
  changes: true,
  brief: "Delete a row; succeeds even if the row does not exist",
  examples: ["del user:1 name"],
  result: "text",
  positionals: [HASH_KEY, SORT_KEY],
  async run(context, args) {
    await context.table.del(...await changedKeys(context, args));
    context.answer("OK", "OK");
  },
};

const exist: Command = {
  ...row,
  name: "exist",
  brief: "Check whether a row exists",
  examples: ["exist user:1 name"],
  result: "bool",
  positionals: [HASH_KEY, SORT_KEY],
  async run(context, args) {
    const exists = await context.table.exist(...keysOf(args));
    if (!exists) await noteMissing(context, args);
    context.answer(exists, exists ? "True" : "False");
  },
};

const ttl: Command = {
  ...row,
  name: "ttl",
  brief: "Print the remaining TTL of a row in seconds, Infinite, or Not found",
  examples: ["ttl user:1 name"],
  positionals: [HASH_KEY, SORT_KEY],
  async run(context, args) {
    const seconds = await context.table.ttl(...keysOf(args));
    if (seconds === undefined) await noteMissing(context, args);
    const text = seconds === undefined ? "Not found" : seconds < 0 ? "Infinite" : String(seconds);
    context.answer(seconds ?? null, text);
  },
};

/** Reports whether the row of expire or persist exists. */
function reportTtlChange(context: Context, exists: boolean): void {
  context.isMissing = !exists;
  context.answer(exists, exists ? "OK" : "Not found");
}

const expire: Command = {
  ...row,
  name: "expire",
  changes: true,
  brief: "Set the TTL of a row and keep its value; print OK or Not found",
  examples: ["expire user:1 name 3600"],
  result: "bool",
  positionals: [HASH_KEY, SORT_KEY, argument("<ttl>", "int", "New TTL in seconds, at least 1")],
  async run(context, args) {
    const seconds = args.int("ttl")!;
    if (seconds < 1) {
      throw new UsageProblem(`<ttl> is ${seconds}, expected at least 1; "persist" removes a TTL`);
    }
    reportTtlChange(
      context,
      await context.table.expire(...await changedKeys(context, args), seconds),
    );
  },
};

const persist: Command = {
  ...row,
  name: "persist",
  changes: true,
  brief: "Remove the TTL of a row and keep its value; print OK or Not found",
  examples: ["persist user:1 name"],
  result: "bool",
  positionals: [HASH_KEY, SORT_KEY],
  async run(context, args) {
    reportTtlChange(context, await context.table.persist(...await changedKeys(context, args)));
  },
};

const incr: Command = {
  ...row,
  name: "incr",
  changes: true,
  brief: "Increment an integer that is stored as text, and print the new value",
  examples: ["incr user:1 visits", "incr user:1 visits -5"],
  positionals: [
    HASH_KEY,
    SORT_KEY,
    argument("[increment]", "text", "Amount to add; may be negative"),
  ],
  flags: [
    option("--ttl", "int", "TTL in seconds; 0 keeps the current TTL and -1 removes it", {
      default: "0",
    }),
  ],
  async run(context, args) {
    const sum = await context.table.incr(
      ...await changedKeys(context, args),
      incrementOf(args),
      ttlOf(args),
    );
    const isSafe = Number.isSafeInteger(Number(sum));
    context.answer(isSafe ? Number(sum) : String(sum), String(sum));
  },
};

const multiSet: Command = {
  ...row,
  name: "multi_set",
  hasValues: true,
  changes: true,
  brief: "Write several rows of a hash key atomically",
  examples: ["multi_set user:1 name Ada mail ada@example.org"],
  positionals: [
    HASH_KEY,
    argument("<sort_keys_and_values...>", "bytes", "Sort key, value, sort key, value, ..."),
  ],
  flags: [TTL_FLAG],
  async run(context, args) {
    const words = args.all("sort_keys_and_values");
    if (words.length % 2 !== 0) throw new UsageProblem("The last sort key has no value");
    const rows = [];
    for (let i = 0; i < words.length; i += 2) {
      rows.push({ sortKey: words[i]!.bytes, value: words[i + 1]!.bytes });
    }
    await refuseMembers(context, args.needBytes("hash_key"), rows.map((one) => one.sortKey));
    await context.table.multiSet(args.needBytes("hash_key"), rows, ttlOf(args));
    context.answer("OK", "OK");
  },
};

const multiGet: Command = {
  ...row,
  name: "multi_get",
  hasValues: true,
  brief: "Print the rows of a hash key that have the given sort keys, or all of its rows",
  examples: ["multi_get user:1 name mail", "multi_get user:1"],
  positionals: [HASH_KEY, { ...SORT_KEYS, optional: true }],
  async run(context, args) {
    const hashKey = args.needBytes("hash_key");
    const sortKeys = args.all("sort_keys").map((word) => word.bytes);
    const which = sortKeys.length > 0 ? sortKeys : {};
    const { rows } = await context.table.multiGet(hashKey, which);
    const writer = await context.openRows();
    for (const { sortKey, value } of rows) await writer.row({ hashKey, sortKey, value });
    await writer.end(counted(rows.length, "row"));
  },
};

const multiDel: Command = {
  ...row,
  name: "multi_del",
  changes: true,
  brief: "Delete several rows of a hash key atomically",
  examples: ["multi_del user:1 name mail"],
  positionals: [HASH_KEY, SORT_KEYS],
  async run(context, args) {
    const sortKeys = args.all("sort_keys").map((word) => word.bytes);
    await refuseMembers(context, args.needBytes("hash_key"), sortKeys);
    const count = await context.table.multiDel(args.needBytes("hash_key"), sortKeys);
    context.answer(count, `OK, ${counted(count, "sort key")}`);
  },
};

const count: Command = {
  ...row,
  name: "count",
  aliases: ["sortkey_count"],
  brief: "Count the rows of a hash key",
  examples: ["count user:1"],
  result: "int",
  positionals: [HASH_KEY],
  async run(context, args) {
    const rows = await context.table.sortKeyCount(args.needBytes("hash_key"));
    context.isNegative = rows < 0;
    if (rows < 0) context.answer(null, "Counting the rows exceeded the server's time limit");
    else context.answer(rows, String(rows));
  },
};

/** See the file comment. */
export const DATA_COMMANDS: readonly Command[] = [
  set,
  get,
  del,
  exist,
  ttl,
  expire,
  persist,
  incr,
  multiSet,
  multiGet,
  multiDel,
  count,
];
