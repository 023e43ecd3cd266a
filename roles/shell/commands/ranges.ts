// Commands on ranges of rows: reading and removing many.

import { counted } from "../../../src/base/format.ts";
import type { MultiGetRange, TableRow } from "../../../src/client/mod.ts";
import type { Context, ShownRow } from "../context.ts";
import { readDuration } from "../../../src/config/field.ts";
import { secondsSince2016 } from "../../../src/schema/value_format.ts";
import { type Args, type Command, type Flag, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import type { Json } from "../render.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { lifeLeft } from "../life.ts";
import { explainEmptyRange, refuseTextBounds } from "../ordered_hints.ts";
import { HASH_KEY } from "./data.ts";
import {
  boundedInt,
  filtersValues,
  MAX_COUNT,
  NO_VALUE,
  PRINT_FLAGS,
  RANGE_FLAGS,
  rangeOf,
  refuseEmptyPatterns,
  scanOptions,
  START,
  STOP,
  TABLE_FILTERS,
  type TableScan,
  tableScan,
  valueFilter,
} from "./scan_flags.ts";
import { NO_AGE } from "./top_rows.ts";
import { refusePartialRange } from "../redis/row_guard.ts";

/** What the flags of {@link PRINT_FLAGS} ask of the servers. */
function shownOptions(args: Args): { noValue: boolean; returnExpireTs: boolean; stored: boolean } {
  const noValue = args.has("no_value") && !filtersValues(args);
  return { noValue, returnExpireTs: args.has("detailed"), stored: args.has("stored") };
}

/** Flags that choose rows by their times; a scan tells one of these. */
const TIME_FILTERS: readonly Flag[] = [
  option(
    "--older_than",
    "text",
    "Only rows last written at least this long ago, such as 12h or 30d",
  ),
  option("--ends_within", "text", "Only rows that expire within this time, such as 10m"),
];

/** What {@link TIME_FILTERS} ask of the servers, and which rows they let pass. @throws {UsageProblem} */
function timeFilter(args: Args): {
  readonly asks: { readonly returnWriteTs?: true; readonly returnExpireTs?: true };
  passes(row: TableRow): boolean;
} {
  const [age, left] = TIME_FILTERS.map(({ name }) => {
    const text = args.text(name);
    const seconds = text === undefined ? undefined : readDuration(text) / 1000;
    if (seconds === undefined || seconds >= 0) return seconds;
    throw new UsageProblem(
      `--${name} is "${text}", expected a number with s, m, h or d, as in 30d`,
    );
  });
  const now = secondsSince2016(Date.now());
  if (age === undefined) {
    if (left === undefined) return { asks: {}, passes: () => true };
    const isSoon = (end = 0) => end !== 0 && end <= now + left;
    return { asks: { returnExpireTs: true }, passes: ({ expireTs }) => isSoon(expireTs) };
  }
  if (left !== undefined || args.has("detailed")) {
    throw new UsageProblem("--older_than cannot be combined with --ends_within or --detailed");
  }
  return {
    asks: { returnWriteTs: true },
    passes({ writeTs }) {
      if (writeTs === undefined) throw new Error(NO_AGE);
      return writeTs <= now - age;
    },
  };
}

/** Prints the rows of a scan until they end, the limit is reached or Ctrl-C. */
async function printScan(
  context: Context,
  args: Args,
  scan: TableScan,
  isChosen: (row: TableRow) => boolean = () => true,
): Promise<void> {
  const max = boundedInt(args, "max_count", 0, 1e15) ?? Infinity;
  const noValue = args.has("no_value");
  const detailed = args.has("detailed");
  const passes = valueFilter(args);
  const writer = context.openRows();
  try {
    if (max === 0) return;
    for await (const row of scan) {
      if (context.signal.aborted) break;
      if (!passes(row) || !isChosen(row)) continue;
      const shown = { ...row, value: noValue ? undefined : row.value };
      if (detailed) await writer.item(...detailedRow(context, shown, row.expireTs));
      else await writer.row(shown);
      if (writer.count >= max) break;
    }
    if (writer.count === 0) await explainEmptyRange(context, args);
  } finally {
    await writer.end(
      `${counted(writer.count, "row")}${context.signal.aborted ? ", interrupted" : ""}`,
    );
  }
}

/** A row with its life left, in both forms. */
function detailedRow(context: Context, row: ShownRow, expireTs = 0): [Json, string] {
  const { value } = row;
  const ttl = lifeLeft(expireTs, context.table.now()) || -1;
  const json = {
    ...context.jsonKeys(row),
    ...(value === undefined ? {} : { value: jsonBytes(value) }),
    ttl,
  };
  const name = context.showKeys(row);
  const data = value === undefined ? "" : ` => ${context.show(value)}`;
  return [json, `${name}${data}, ttl ${ttl < 0 ? "Infinite" : ttl}`];
}

/** @throws {Error} If a limit of the server has ended the read before --max_count did */
function refuseShortResult(rows: number, countMax: number, complete: boolean): void {
  if (complete || rows >= countMax) return;
  throw new Error(
    `One request reaches the server's limit after ${
      counted(rows, "row")
    }: omit -n, or use hash_scan`,
  );
}

const multiGetRange: Command = {
  name: "multi_get_range",
  hasValues: true,
  group: "data",
  brief: "Print a sort key range of a hash key, from one snapshot",
  details: ["With -n it is one request, which examines at most 3000 rows and returns up to 8 MiB."],
  examples: [
    "multi_get_range user:1 a m  # from a up to, but not including, m",
    "multi_get_range log:1 '' '' -n 10 -r  # the last ten",
  ],
  result: [{ hash_key: "bytes", sort_key: "bytes", value: "bytes" }],
  positionals: [HASH_KEY, START, STOP],
  flags: [
    ...RANGE_FLAGS,
    MAX_COUNT,
    NO_VALUE,
    option("-r, --reverse", "bool", "Apply the limit from the end of the range"),
  ],
  needsTable: true,
  async run(context, args) {
    const hashKey = args.needBytes("hash_key");
    const noValue = args.has("no_value");
    const range: MultiGetRange = {
      ...rangeOf(args),
      noValue,
      reverse: args.has("reverse"),
      countMax: boundedInt(args, "max_count", 0, 0xffffffff) ?? 0,
    };
    const { rows, complete } = await context.table.multiGet(hashKey, range);
    refuseShortResult(rows.length, range.countMax!, complete);
    const writer = context.openRows();
    for (const { sortKey, value } of rows) {
      await writer.row({ hashKey, sortKey, value: noValue ? undefined : value });
    }
    await writer.end(
      `${counted(rows.length, "row")}${complete ? "" : "; stopped at a limit"}`,
      complete,
    );
    if (rows.length === 0) await explainEmptyRange(context, args);
  },
};

const multiGetSortKeys: Command = {
  name: "multi_get_sortkeys",
  hasSortKeys: true,
  group: "data",
  brief: "Print the sort keys of a hash key, from one snapshot",
  examples: ["multi_get_sortkeys user:1 -n 100"],
  positionals: [HASH_KEY],
  flags: [MAX_COUNT],
  needsTable: true,
  async run(context, args) {
    const hashKey = args.needBytes("hash_key");
    const countMax = boundedInt(args, "max_count", 0, 0xffffffff) ?? 0;
    const { sortKeys, complete } = await context.table.multiGetSortKeys(hashKey, { countMax });
    refuseShortResult(sortKeys.length, countMax, complete);
    const writer = context.openRows();
    for (const sortKey of sortKeys) await writer.row({ hashKey, sortKey });
    await writer.end(
      `${counted(sortKeys.length, "sort key")}${complete ? "" : "; stopped at a limit"}`,
      complete,
    );
  },
};

/** Whether a range has no bounds and no filter. */
function takesAll(args: Args): boolean {
  const isEmpty = (name: string) => (args.bytes(name)?.length ?? 0) === 0;
  return isEmpty("start") && isEmpty("stop") && !args.has("sort_key_filter_pattern");
}

const multiDelRange: Command = {
  name: "multi_del_range",
  isLong: true,
  changes: true,
  group: "data",
  brief: "Delete a sort key range of a hash key, 100 rows at a time (not atomic)",
  examples: ["multi_del_range log:1 '' 2026-01-01"],
  positionals: [HASH_KEY, START, STOP],
  flags: [...RANGE_FLAGS, option("-i, --silent", "bool", "Do not print progress")],
  needsTable: true,
  confirm: (args, context) =>
    takesAll(args)
      ? `Remove all rows of hash key ${context.show(args.needBytes("hash_key"))}?`
      : undefined,
  async run(context, args) {
    refuseEmptyPatterns(args);
    await refusePartialRange(context, args.needBytes("hash_key"), rangeOf(args));
    await refuseTextBounds(context, args);
    let removed = 0;
    const progress = context.progress(0);
    const total = await context.table.multiDelRange(args.needBytes("hash_key"), rangeOf(args), {
      onChunk(sortKeys) {
        removed += sortKeys.length;
        if (!args.has("silent")) progress.update(removed, removed);
        if (context.signal.aborted) throw new Error(`Interrupted after ${counted(removed, "row")}`);
      },
    });
    context.answer(total, `OK, ${counted(total, "row")} removed`);
  },
};

const hashScan: Command = {
  name: "hash_scan",
  hasValues: true,
  isLong: true,
  aliases: ["scan"],
  group: "data",
  brief: "Scan a sort key range of a hash key, with no size limit",
  examples: [
    "hash_scan user:1",
    "hash_scan user:1 '' '' -s prefix -y addr  # sort keys that start with addr",
  ],
  result: [{ hash_key: "bytes", sort_key: "bytes", value: "bytes" }],
  positionals: [HASH_KEY, START, STOP],
  flags: [...RANGE_FLAGS, ...PRINT_FLAGS],
  needsTable: true,
  async run(context, args) {
    const options = { ...rangeOf(args), ...shownOptions(args), ...scanOptions(args) };
    await printScan(context, args, context.table.scan(args.needBytes("hash_key"), options));
  },
};

const fullScan: Command = {
  name: "full_scan",
  hasValues: true,
  isLong: true,
  group: "data",
  brief: "Scan all rows of the table, in no global order",
  examples: [
    "full_scan -n 10 -d",
    "full_scan -h prefix -x user: -v anywhere -z example.org -o found.txt",
    "full_scan --older_than 30d -i",
  ],
  result: [{ hash_key: "bytes", sort_key: "bytes", value: "bytes" }],
  flags: [...TABLE_FILTERS, ...PRINT_FLAGS, ...TIME_FILTERS],
  needsTable: true,
  async run(context, args) {
    const { asks, passes } = timeFilter(args);
    const scan = await tableScan(context, args, { ...shownOptions(args), ...asks });
    await printScan(context, args, scan, passes);
  },
};

/** See the file comment. */
export const RANGE_COMMANDS: readonly Command[] = [
  multiGetRange,
  multiGetSortKeys,
  multiDelRange,
  hashScan,
  fullScan,
];
