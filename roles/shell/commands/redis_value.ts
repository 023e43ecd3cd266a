// redis_value: the contents of a Redis key, one page at a time. Collections are read with Redis commands, so that it shows what
// Redis clients see.

import { concatBytes, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { BASE_LIMITS } from "../../../src/redis/evaluator/values/limits.ts";
import { callIn, DATABASES } from "../../../src/redis/evaluator/values/databases.ts";
import type { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { doubleText, type Reply } from "../../../src/redis/evaluator/values/reply.ts";
import { fromBase64, jsonBytes, toBase64 } from "../../rows/json_values.ts";
import type { Context } from "../context.ts";
import { argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { beginningOf } from "./page.ts";
import { describeKey, KEY_FACTS, keysNamed, PAGE_FLAGS, pageSize } from "./redis_keys.ts";
import { boundedInt } from "./scan_flags.ts";

const STRING_PAGE_BYTES = 64 * 1024;
const CELL_BYTES = 4096;

type Word = Uint8Array | string | number;

interface Page {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Word[])[];
  /** Where the next page starts; `undefined` after the last one. */
  readonly next: Word | undefined;
}

/** Runs a command on the key, and returns the items of its reply, or the reply if that is a string. */
type Call = (name: string, ...args: Word[]) => Promise<readonly Reply[]>;

class RedisError extends Error {}

const toBytes = (word: Word): Uint8Array => word instanceof Uint8Array ? word : utf8(String(word));
const itemsOf = (reply: Reply): readonly Reply[] => "items" in reply ? reply.items : [];

function bytesIn(reply: Reply): Uint8Array {
  if (reply.kind === "double") return toBytes(doubleText(reply.value));
  return reply.kind === "bytes" ? reply.value : utf8("value" in reply ? String(reply.value) : "");
}

function pairsOf(items: readonly Reply[]): Uint8Array[][] {
  return items.flatMap((item, i) => i % 2 ? [] : [[bytesIn(item), bytesIn(items[i + 1]!)]]);
}

async function scanPage(call: Call, type: string, from: Uint8Array, count: number): Promise<Page> {
  const [cursor, found] = await call(`${type[0]}scan`, from, "COUNT", count);
  const next = fromUtf8(bytesIn(cursor!)) === "0" ? undefined : bytesIn(cursor!);
  if (type === "set") {
    return { columns: ["member"], rows: itemsOf(found!).map((one) => [bytesIn(one)]), next };
  }
  const rows = pairsOf(itemsOf(found!));
  if (type === "zset") return { columns: ["member", "score"], rows, next };
  const replies = rows.length === 0
    ? []
    : await call("httl", "FIELDS", rows.length, ...rows.map(([field]) => field!));
  const ttls = replies.map((reply) => Number(fromUtf8(bytesIn(reply))));
  if (ttls.every((ttl) => ttl < 0)) return { columns: ["field", "value"], rows, next };
  return {
    columns: ["field", "value", "TTL"],
    rows: rows.map((row, i) => [...row, ttls[i]!]),
    next,
  };
}

async function readPage(
  call: Call,
  key: StoredKey,
  from: Uint8Array,
  count: number,
): Promise<Page> {
  const [{ type, size }, start] = [key, Number(fromUtf8(from))];
  const after = (length: number): number | undefined =>
    length > 0 && start + length < size ? start + length : undefined;
  if (type === "string") {
    // The extra byte shows whether the page would end within a character.
    const rest = key.isSingleRow
      ? key.stringValue!.subarray(start)
      : bytesIn((await call("getrange", start, start + STRING_PAGE_BYTES))[0]!);
    const part = beginningOf(rest, STRING_PAGE_BYTES);
    return { columns: ["offset", "value"], rows: [[start, part]], next: after(part.length) };
  }
  if (type === "list") {
    const rows = (await call("lrange", start, start + count - 1)).map((
      one,
      i,
    ) => [start + i, bytesIn(one)]);
    return { columns: ["index", "value"], rows, next: after(rows.length) };
  }
  if (type === "stream") {
    const entries = (await call("xrange", from, "+", "COUNT", count)).map(itemsOf);
    const rows = entries.flatMap(([id, fields]) =>
      pairsOf(itemsOf(fields!)).map((pair) => [bytesIn(id!), ...pair])
    );
    const next = entries.length < count ? undefined : `(${fromUtf8(rows.at(-1)![0]!)}`;
    const hasMore = next !== undefined && (await call("xrange", next, "+", "COUNT", 1)).length > 0;
    return { columns: ["ID", "field", "value"], rows, next: hasMore ? next : undefined };
  }
  if (type === "unknown") throw new Error("The key is corrupt, or was written by a later version");
  // A command cannot count to the last ranks of a larger sorted set, so that is listed by member.
  const isRanked = type === "zset" && (start > 0 || (start === 0 && size <= BASE_LIMITS.rows));
  if (!isRanked) return await scanPage(call, type, from, count);
  const rows = pairsOf(await call("zrange", start, start + count - 1, "WITHSCORES"));
  return { columns: ["member", "score"], rows, next: after(rows.length) };
}

/** Halves the page while its reply would exceed the size limit. */
async function fittingPage(
  context: Context,
  key: StoredKey,
  from: Uint8Array,
  count: number,
): Promise<Page> {
  const call: Call = async (name, ...words) => {
    const args = [key.name.key, ...words.map(toBytes)];
    const [reply] =
      (await context.table.structure(key.hashKey, [callIn(key.name.database, { name, args })]))!;
    if (reply!.kind === "error") throw new RedisError(reply!.text);
    return reply!.kind === "bytes" ? [reply!] : itemsOf(reply!);
  };
  for (;; count >>= 1) {
    try {
      return await readPage(call, key, from, count);
    } catch (error) {
      if (!(error instanceof RedisError) || count === 1) throw error;
    }
  }
}

/** A cursor starts with the key's type, because the key may be replaced between two pages. */
function startOf({ type }: StoredKey, cursor: string | undefined): Uint8Array {
  if (!cursor) return utf8("0");
  const bytes = fromBase64(cursor);
  if (bytes !== undefined && fromUtf8(bytes).startsWith(type)) return bytes.subarray(type.length);
  throw new UsageProblem(`--after is not a cursor from an earlier page of this ${type}`);
}

export const REDIS_VALUE_COMMAND: Command = {
  name: "redis_value",
  isOnce: true,
  group: "data",
  brief: "Print the contents of a Redis key, one page at a time",
  details: [
    "A page of a string has 64 KiB, and a small hash or set is one page. A sorted set is listed by",
    "score, or by member if it has more than 100,000.",
  ],
  examples: ["redis_value user:1", "redis_value jobs --database 2 -n 10"],
  result: {
    ...KEY_FACTS,
    columns: ["text"],
    rows: [[{ value: "bytes", bytes: "int" }]],
    next: "text?",
  },
  positionals: [argument("<key>", "bytes", "The key, as Redis clients name it")],
  flags: [
    option("--database", "int", "The key's database", { default: "0" }),
    option("--value_bytes", "int", "Maximum number of bytes to print per element", {
      default: String(CELL_BYTES),
    }),
    ...PAGE_FLAGS,
  ],
  needsTable: true,
  async run(context, args) {
    const database = boundedInt(args, "database", 0, DATABASES - 1) ?? 0;
    const [key] = await keysNamed(context, args.needBytes("key"), [database]);
    if (key === undefined) throw new Error(`The key does not exist in database ${database}`);
    const most = key.type === "string"
      ? Infinity
      : boundedInt(args, "value_bytes", 1, 1e9) ?? CELL_BYTES;
    const page = await fittingPage(context, key, startOf(key, args.text("after")), pageSize(args));
    const cells = page.rows.map((row) =>
      row.map(toBytes).map((all) => ({ shown: beginningOf(all, most), bytes: all.length }))
    );
    const next = page.next === undefined
      ? null
      : toBase64(concatBytes([utf8(key.type), toBytes(page.next)]));
    const [facts, title] = describeKey(context, key);
    const rows = cells.map((row) =>
      row.map(({ shown, bytes }) => ({ value: jsonBytes(shown), bytes }))
    );
    const lines = cells.map((row) =>
      row.map(({ shown, bytes }, i) =>
        `${page.columns[i]} ${context.show(shown)}${shown.length < bytes ? "..." : ""}`
      ).join(", ")
    );
    context.answer(
      { ...facts, columns: [...page.columns], rows, next },
      [title, ...lines].join("\n"),
    );
    if (next !== null) context.note(`Next page: --after ${next}`);
  },
};
