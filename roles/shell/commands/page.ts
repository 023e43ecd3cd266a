// rows: the rows of a table a page at a time, as people look at them. Invariant: with the mark that ends a page the next
// one goes on behind it, whatever was written, split or restarted meanwhile; a row that was there all the time is on
// exactly one page.

import { counted } from "../../../src/base/format.ts";
import { mergedByKey } from "../../../src/base/async.ts";
import { EMPTY, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import type { FullScanOptions, ListOptions, Table, TableRow } from "../../../src/client/mod.ts";
import { secondsSince2016 } from "../../../src/schema/value_format.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import { fromBase64, jsonBytes, toBase64 } from "../../rows/json_values.ts";
import type { Context } from "../context.ts";
import { type Args, type Command, option } from "../declare.ts";
import { lifeLeft } from "../life.ts";
import { explainEmptyRange } from "../ordered_hints.ts";
import { hashKeyBatches } from "../redis/key_reader.ts";
import type { Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { HASH_KEY } from "./data.ts";
import { boundedInt, START, STOP } from "./scan_flags.ts";

const USUAL = 50;
const MOST = 1000;
const BATCH_MAX = 500;
/** Bytes of values on one page. */
const PAGE_BYTES_MAX = 8 * 1024 * 1024;

/** Where a page ended. */
interface Mark {
  /** Partitions of the table when its first page was read; 0 = the pages are of one hash key. */
  readonly count: number;
  /** Of them the one that the row was in. */
  readonly index: number;
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
}

export function writeMark({ count, index, hashKey, sortKey }: Mark): string {
  return toBase64(utf8(JSON.stringify([count, index, toBase64(hashKey), toBase64(sortKey)])));
}

/** @throws {UsageProblem} */
export function readMark(text: string): Mark {
  try {
    const [count, index, ...keys] = JSON.parse(fromUtf8(fromBase64(text)!));
    const [hashKey, sortKey] = keys.map(fromBase64);
    const isNumber = (value: unknown) => Number.isInteger(value) && (value as number) >= 0;
    if (isNumber(count) && isNumber(index) && hashKey !== undefined && sortKey !== undefined) {
      return { count, index, hashKey, sortKey };
    }
  } catch {
    // Said below.
  }
  throw new UsageProblem("--after is not a cursor from an earlier page");
}

/** A row with the mark that it leaves as the last one of a page. */
interface MarkedRow {
  readonly row: TableRow;
  readonly mark: Mark;
}

/** What is read of a table, whatever the page. */
type Choice = Pick<FullScanOptions, "hashKeyFilter" | "sortKeyFilter" | "batchSize">;

/** Rows of a hash key behind a mark. */
async function* hashKeyRows(
  table: Table,
  hashKey: Uint8Array,
  args: Args,
  mark: Mark | undefined,
  { batchSize }: Choice,
): AsyncGenerator<MarkedRow> {
  if (mark !== undefined && mark.count !== 0) {
    throw new UsageProblem("--after is a cursor for a whole table, not for a hash key");
  }
  const reverse = args.has("reverse");
  const start = (reverse ? undefined : mark?.sortKey) ?? args.bytes("start") ?? EMPTY;
  const stop = args.bytes("stop") ?? EMPTY;
  const range = { start, startInclusive: mark === undefined, stop };
  const size = batchSize === undefined ? {} : { batchSize };
  const end = mark?.sortKey ?? (stop.length === 0 ? undefined : stop);
  const batches = reverse
    ? descendingBatches(table, hashKey, { start, end, limit: batchSize })
    : hashKeyBatches(table, hashKey, { ...range, ...size, returnExpireTs: true });
  for await (const rows of batches) {
    for (const row of rows) {
      yield { row, mark: { count: 0, index: 0, hashKey, sortKey: row.sortKey } };
    }
  }
}

async function* descendingBatches(
  table: Table,
  hashKey: Uint8Array,
  range: ListOptions,
): AsyncGenerator<TableRow[]> {
  let cursor: string | undefined;
  do {
    const page = await table.list(hashKey, { ...range, reverse: true, cursor });
    yield page.rows.map((row) => {
      const expireTs = row.expiresAt === undefined ? 0 : secondsSince2016(row.expiresAt);
      return { ...row, hashKey, expireTs };
    });
    cursor = page.cursor;
  } while (cursor !== undefined);
}

/**
 * Rows of a table behind a mark, partition by partition as they were when the first page was read. One that was split
 * since is read as all that became of it, in one order: partition p of c has become those whose index is p modulo c.
 */
export async function* tableRows(
  table: Table,
  partitionCount: number,
  mark: Mark | undefined,
  choice: Choice,
): AsyncGenerator<MarkedRow> {
  const count = mark?.count ?? partitionCount;
  if (count === 0 || partitionCount % count !== 0) {
    throw new UsageProblem("--after is a cursor for another table, or for a single hash key");
  }
  for (let index = mark?.index ?? 0; index < count; index++) {
    const after = index === mark?.index ? { after: mark } : {};
    const heirs = Array.from({ length: partitionCount / count }, (_, i) => index + i * count);
    const scans = heirs.map((heir) =>
      table.fullScan({ ...choice, ...after, returnExpireTs: true, partitions: [heir] })
    );
    for await (const row of mergedByKey(scans, keyOf)) {
      yield { row, mark: { count, index, hashKey: row.hashKey, sortKey: row.sortKey } };
    }
  }
}

function keyOf({ hashKey, sortKey }: TableRow): Uint8Array {
  return encodeKey(hashKey, sortKey);
}

/** The first bytes of a value; text ends between two characters. */
export function beginningOf(value: Uint8Array, most: number): Uint8Array {
  if (value.length <= most) return value;
  let end = most;
  while (end > most - 4 && end > 0 && (value[end]! & 0xc0) === 0x80) end--;
  return value.subarray(0, end);
}

export const PAGE_COMMAND: Command = {
  name: "rows",
  hasValues: true,
  isOnce: true,
  group: "data",
  brief: "Browse the rows of the table or of a hash key, one page at a time",
  details: [
    "Each row is shown with its value size in bytes and its remaining TTL in seconds; -1 means no",
    "expiry.",
  ],
  examples: [
    "rows -n 10",
    "rows user:1 a m",
    "rows --hash_key_prefix user: --value_bytes 100",
  ],
  result: {
    rows: [{ hash_key: "bytes", sort_key: "bytes", value: "bytes", bytes: "int", ttl: "int" }],
    next: "text?",
  },
  positionals: [{ ...HASH_KEY, optional: true }, START, STOP],
  flags: [
    option(
      "-x, --hash_key_prefix",
      "bytes",
      "If no hash key is given: only hash keys with this prefix",
    ),
    option("-n, --max_count", "int", `Rows per page, 1 to ${MOST}`, { default: String(USUAL) }),
    option("--after", "text", "Cursor returned with the previous page"),
    option("-r, --reverse", "bool", "List the rows of a hash key in descending order"),
    option("--value_bytes", "int", "Maximum number of bytes to print per value", {
      default: "all",
    }),
  ],
  needsTable: true,
  async run(context, args) {
    const most = boundedInt(args, "max_count", 1, MOST) ?? USUAL;
    const valueBytes = boundedInt(args, "value_bytes", 0, 1e9) ?? Infinity;
    const text = args.text("after") ?? "";
    const mark = text === "" ? undefined : readMark(text);
    const { rows, next } = await readPage(context, args, mark, { most, valueBytes });
    if (rows.length === 0) await explainEmptyRange(context, args);
    const shown = rows.map((row) => describe(context, row));
    const value = { rows: shown.map(([json]) => json), next: next && writeMark(next) };
    context.answer(value, shown.map(([, line]) => line).join("\n"));
    const more = value.next === null ? "" : `; next page: --after ${value.next}`;
    context.note(`${counted(rows.length, "row")}${more}`);
  },
};

/** A row, and what is shown of its value. */
interface PageRow extends TableRow {
  readonly shown: Uint8Array;
}

async function readPage(
  context: Context,
  args: Args,
  mark: Mark | undefined,
  { most, valueBytes }: { readonly most: number; readonly valueBytes: number },
): Promise<{ readonly rows: PageRow[]; readonly next: Mark | null }> {
  const { table } = context;
  const pattern = args.bytes("hash_key_prefix");
  const choice: Choice = {
    batchSize: Math.min(most + 1, BATCH_MAX),
    ...(pattern === undefined ? {} : { hashKeyFilter: { type: "prefix", pattern } }),
  };
  const hashKey = args.bytes("hash_key");
  if (hashKey === undefined && ["start", "stop"].some((name) => args.bytes(name)?.length)) {
    throw new UsageProblem("A range of sort keys requires a hash key");
  }
  if (hashKey === undefined && args.has("reverse")) {
    throw new UsageProblem("--reverse requires a hash key");
  }
  const countNow = async () => (await context.admin.tableConfig(table.name)).partitionCount;
  const count = hashKey === undefined ? await countNow() : 0;
  const found = hashKey === undefined
    ? tableRows(table, count, mark, choice)
    : hashKeyRows(table, hashKey, args, mark, choice);
  const rows: PageRow[] = [];
  let bytes = 0;
  let last: Mark | null = null;
  for await (const { row, mark: own } of found) {
    if (rows.length === most || bytes > PAGE_BYTES_MAX) {
      // A scan that sees a partition become two goes on with one after the other: its rows were in no order.
      if (hashKey !== undefined || await countNow() === count) return { rows, next: last };
      return await readPage(context, args, mark, { most, valueBytes });
    }
    const shown = beginningOf(row.value, valueBytes);
    bytes += shown.length;
    rows.push({ ...row, shown });
    last = own;
  }
  return { rows, next: null };
}

/** A row in both forms. */
function describe(context: Context, row: PageRow): readonly [Json, string] {
  const { value, expireTs = 0, shown } = row;
  const ttl = lifeLeft(expireTs, context.table.now()) || -1;
  const json = { ...context.jsonKeys(row), value: jsonBytes(shown), bytes: value.length, ttl };
  const rest = shown.length < value.length ? "..." : "";
  const name = context.showKeys(row);
  const life = ttl < 0 ? "" : `, ttl ${ttl}`;
  return [json, `${name} => ${context.show(shown)}${rest}, ${value.length} bytes${life}`];
}
