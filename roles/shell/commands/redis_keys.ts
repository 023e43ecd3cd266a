// redis_keys: the keys of a Redis table under the names that applications use, one page at a time.

import { EMPTY, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { counted } from "../../../src/base/format.ts";
import type { TableRow } from "../../../src/client/mod.ts";
import { DATABASES } from "../../../src/redis/evaluator/values/databases.ts";
import { globOf } from "../../../src/redis/evaluator/values/glob.ts";
import { hashKeyIn, isInternal } from "../../../src/redis/evaluator/key_rows/names.ts";
import { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { DEFAULT_LAYOUT, redisLayoutOf } from "../../../src/schema/redis_layout.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import type { Context } from "../context.ts";
import { type Args, type Command, option } from "../declare.ts";
import { hashKeyBatches } from "../redis/key_reader.ts";
import type { Json } from "../render.ts";
import { envsOf } from "./envs.ts";
import { beginningOf, readMark, tableRows, writeMark } from "./page.ts";
import { boundedInt } from "./scan_flags.ts";

const PAGE = { usual: 50, max: 1000 };
/** A page ends early when it has examined this much, so that a filter that matches little does not make a request long. */
const EXAMINED = { keys: 10_000, bytes: 32 * 1024 * 1024 };
const BATCH = 200;
const PREVIEW_BYTES = 200;
/** The range that holds only the empty sort key. */
const HEAD = { stop: Uint8Array.of(0), returnExpireTs: true };

export const KEY_FACTS = {
  database: "int",
  key: "bytes",
  type: "text",
  ttl: "int",
  size: "int",
} as const;

export const PAGE_FLAGS = [
  option("-n, --max_count", "int", `Page size, 1 to ${PAGE.max}`, { default: String(PAGE.usual) }),
  option("--after", "text", "Cursor returned with the previous page"),
];

export function pageSize(args: Args): number {
  return boundedInt(args, "max_count", 1, PAGE.max) ?? PAGE.usual;
}

/** `undefined` unless the row is the head of a key that Redis clients see. */
function keyOf(context: Context, row: TableRow): StoredKey | undefined {
  const key = StoredKey.of({ ...row, expireTs: row.expireTs ?? 0 }, false);
  return key?.existsAt(context.table.now()) && !isInternal(key.name) ? key : undefined;
}

/** The keys with one name in several databases. */
export async function keysNamed(
  context: Context,
  key: Uint8Array,
  databases: readonly number[],
): Promise<StoredKey[]> {
  const layout = redisLayoutOf(await envsOf(context)) ?? DEFAULT_LAYOUT;
  const rows = await Promise.all(
    databases.map((database) =>
      Array.fromAsync(hashKeyBatches(context.table, hashKeyIn(layout, { database, key }), HEAD))
    ),
  );
  return rows.flat(2).flatMap((row) => keyOf(context, row) ?? []);
}

/** A key for programs and for people. */
export function describeKey(
  context: Context,
  { name, type, size, expireMs }: StoredKey,
): readonly [Record<string, Json>, string] {
  const ttl = expireMs === 0 ? -1 : Math.max(0, Math.ceil((expireMs - context.table.now()) / 1000));
  const facts = `${type}, ${counted(size, type === "string" ? "byte" : "element")}${
    ttl < 0 ? "" : `, ttl ${ttl}`
  }`;
  return [
    { database: name.database, key: jsonBytes(name.key), type, ttl, size },
    `db ${name.database} ${context.show(name.key)}: ${facts}`,
  ];
}

function listed(context: Context, key: StoredKey): readonly [Json, string] {
  const [facts, line] = describeKey(context, key);
  const preview = key.stringValue && jsonBytes(beginningOf(key.stringValue, PREVIEW_BYTES));
  return [{ ...facts, preview: preview ?? null }, line];
}

/** Bytes that the hash key of every match contains, by which the servers can filter. */
function literalIn(pattern: string): Uint8Array {
  const runs = pattern.replace(/[[\\].*/s, "").split(/[*?{}\ufffd]/);
  return utf8(runs.reduce((longest, run) => run.length > longest.length ? run : longest));
}

async function readPage(
  context: Context,
  args: Args,
): Promise<{ keys: (readonly [Json, string])[]; next: string | null }> {
  const [pattern, type, after] = [
    args.bytes("match") ?? utf8("*"),
    args.text("type"),
    args.text("after"),
  ];
  const [database, most, matches] = [
    boundedInt(args, "database", 0, DATABASES - 1),
    pageSize(args),
    globOf(pattern),
  ];
  const fits = (key: StoredKey): boolean =>
    key.type === (type ?? key.type) && key.name.database === (database ?? key.name.database) &&
    matches(key.name.key);
  if (!/[*?[\\]/.test(fromUtf8(pattern))) {
    const found = await keysNamed(context, pattern, [...Array(DATABASES).keys()]);
    return { keys: found.filter(fits).map((key) => listed(context, key)), next: null };
  }
  const partitions = async (): Promise<number> =>
    (await context.admin.tableConfig(context.table.name)).partitionCount;
  const count = await partitions();
  let last = after ? readMark(after) : undefined;
  const heads = tableRows(context.table, count, last, {
    batchSize: BATCH,
    hashKeyFilter: { type: "anywhere", pattern: literalIn(fromUtf8(pattern)) },
    sortKeyFilter: { type: "exact", pattern: EMPTY },
  });
  const keys: (readonly [Json, string])[] = [];
  let [examined, bytes] = [0, 0];
  for await (const { row, mark } of heads) {
    const key = keyOf(context, row);
    const isMatch = key !== undefined && fits(key);
    if (
      (isMatch && keys.length === most) || examined++ >= EXAMINED.keys || bytes >= EXAMINED.bytes
    ) {
      // After a split during the scan, its rows were not in the order that a cursor needs.
      return await partitions() === count
        ? { keys, next: writeMark(last!) }
        : await readPage(context, args);
    }
    if (isMatch) keys.push(listed(context, key));
    bytes += row.value.length;
    last = mark;
  }
  return { keys, next: null };
}

export const REDIS_KEYS_COMMAND: Command = {
  name: "redis_keys",
  isOnce: true,
  group: "data",
  brief: "Browse the keys of a Redis table, one page at a time",
  details: [
    "The size is in bytes for a string, and in elements otherwise. The TTL is in seconds; -1 means",
    "no expiry. A page may be short or empty although another one follows.",
  ],
  examples: ["redis_keys", "redis_keys --match user:* --type hash --database 2"],
  result: { keys: [{ ...KEY_FACTS, preview: "bytes?" }], next: "text?" },
  flags: [
    option("--match", "bytes", "A key name, or a pattern as in SCAN"),
    option("--database", "int", "Only keys of this database", { default: "all" }),
    option("--type", "text", "Only keys of this type", {
      choices: ["string", "hash", "list", "set", "zset", "stream"],
    }),
    ...PAGE_FLAGS,
  ],
  needsTable: true,
  async run(context, args) {
    const { keys, next } = await readPage(context, args);
    context.answer(
      { keys: keys.map(([json]) => json), next },
      keys.map(([, line]) => line).join("\n"),
    );
    context.note(
      `${counted(keys.length, "key")}${next === null ? "" : `; next page: --after ${next}`}`,
    );
  },
};
