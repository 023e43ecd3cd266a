// Flags that choose rows, and the scans they make. Filters on keys go to the servers; those on values and the
// count are the shell's own. Invariant: every command that walks over rows understands the same flags.

import type {
  CheckType,
  FullScanOptions,
  KeyFilter,
  Scan,
  SortKeyRange,
  TableRow,
} from "../../../src/client/mod.ts";
import { checkCondition } from "../../../storage/rows/conditions.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Flag, option, type Positional } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import {
  containingName,
  isInternal,
  nameOf,
  TAGGED_NAMES,
} from "../../../src/redis/evaluator/key_rows/names.ts";
import { DATABASES } from "../../../src/redis/evaluator/values/databases.ts";
import { DEFAULT_LAYOUT, type RedisLayout } from "../../../src/schema/redis_layout.ts";
import { layoutOf } from "../redis/key_reader.ts";

/** First sort key of a range. */
export const START: Positional = argument(
  "[start]",
  "bytes",
  "Start sort key; '' starts at the first row",
);
/** Last sort key of a range. */
export const STOP: Positional = argument(
  "[stop]",
  "bytes",
  "Stop sort key; '' continues to the last row",
);
const FILTER_TYPES = ["anywhere", "prefix", "postfix", "exact"] as const;
const BOOLEANS = ["true", "false"];

function filterFlags(what: string, shorts: string): readonly Flag[] {
  return [
    {
      name: `${what}_filter_type`,
      short: shorts[0]!,
      type: "text",
      brief: `How the pattern is matched against ${what.replace("_", " ")}s`,
      choices: FILTER_TYPES,
      default: "anywhere",
    },
    {
      name: `${what}_filter_pattern`,
      short: shorts[1]!,
      type: "bytes",
      brief: "Only rows that match this pattern",
    },
  ];
}

const SORT_FILTER = filterFlags("sort_key", "sy");
const VALUE_FILTER = filterFlags("value", "vz");

/** Flags of a range of sort keys. */
export const RANGE_FLAGS: readonly Flag[] = [
  option("-a, --start_inclusive", "text", "Whether the range includes the start key", {
    choices: BOOLEANS,
    default: "true",
  }),
  option("-b, --stop_inclusive", "text", "Whether the range includes the stop key", {
    choices: BOOLEANS,
    default: "false",
  }),
  ...SORT_FILTER,
];
/** Ends an answer early. */
export const MAX_COUNT: Flag = option("-n, --max_count", "int", "Stop after this many rows", {
  default: "no limit",
});
/** Leaves values out. */
export const NO_VALUE: Flag = option("-i, --no_value", "bool", "Print only keys");
const TIMEOUT = option(
  "-t, --timeout",
  "int",
  "Timeout for an unresponsive partition, in milliseconds",
  { default: "30000" },
);
/** Flags of what is printed of a scan. */
export const PRINT_FLAGS: readonly Flag[] = [
  ...VALUE_FILTER,
  MAX_COUNT,
  NO_VALUE,
  option(
    "--stored",
    "bool",
    "Print a chunked Redis string as its stored rows instead of its value",
  ),
  option("-d, --detailed", "bool", "Also print the remaining TTL in seconds"),
  TIMEOUT,
];

const HASH_FILTER = filterFlags("hash_key", "hx");
const PLACE_FILTERS: readonly Flag[] = [
  option("-p, --partition", "int", "Only this partition", { default: "all" }),
  option("--database", "int", "Only the Redis keys of this database", { default: "all" }),
];

/** Flags that choose rows of a table; {@link tableScan} reads them. */
export const TABLE_FILTERS: readonly Flag[] = [...HASH_FILTER, ...SORT_FILTER, ...PLACE_FILTERS];

/** Flags that choose Redis keys. */
export const KEY_FLAGS: readonly Flag[] = [...HASH_FILTER, ...PLACE_FILTERS, TIMEOUT];

/** {@link TABLE_FILTERS}, and the filter on values. */
const FILTER_FLAGS: readonly Flag[] = [...TABLE_FILTERS, ...VALUE_FILTER, TIMEOUT];

/** {@link FILTER_FLAGS}, and how much is read at once. */
export const WALK_FLAGS: readonly Flag[] = [
  ...FILTER_FLAGS,
  option("-b, --max_batch_count", "int", "Rows per batch, 1 to 1000", { default: "500" }),
];

/** A number flag that must be within bounds. @throws {UsageProblem} */
export function boundedInt(args: Args, name: string, min: number, max: number): number | undefined {
  const given = args.int(name);
  if (given === undefined || (given >= min && given <= max)) return given;
  throw new UsageProblem(`--${name} is ${given}, expected ${min} to ${max}`);
}

function filterOf(args: Args, name: string): KeyFilter | undefined {
  const pattern = args.bytes(`${name}_filter_pattern`);
  if (pattern === undefined) {
    if (!args.has(`${name}_filter_type`)) return undefined;
    throw new UsageProblem(`--${name}_filter_type requires --${name}_filter_pattern`);
  }
  return { type: (args.text(`${name}_filter_type`) ?? "anywhere") as KeyFilter["type"], pattern };
}

/** For commands that change rows: an unset variable of a script must not select all of them. @throws {UsageProblem} */
export function refuseEmptyPatterns(args: Args): void {
  for (const name of ["hash_key", "sort_key", "value"]) {
    const filter = filterOf(args, name);
    if (filter?.pattern.length !== 0 || filter.type === "exact") continue;
    throw new UsageProblem(
      `--${name}_filter_pattern is empty, and would match every row; omit the filter to select all rows`,
    );
  }
}

/** The range of sort keys of one hash key. */
export function rangeOf(args: Args): SortKeyRange {
  const start = args.bytes("start");
  const stop = args.bytes("stop");
  const filter = filterOf(args, "sort_key");
  return {
    startInclusive: args.isTrue("start_inclusive", true),
    stopInclusive: args.isTrue("stop_inclusive", false),
    ...(start === undefined ? {} : { start }),
    ...(stop === undefined ? {} : { stop }),
    ...(filter === undefined ? {} : { filter }),
  };
}

/** Options of a scan that flags of {@link PRINT_FLAGS} and {@link WALK_FLAGS} say. */
export function scanOptions(args: Args): { timeoutMs?: number; batchSize?: number } {
  const timeoutMs = boundedInt(args, "timeout", 1, 1e9);
  const batchSize = boundedInt(args, "max_batch_count", 1, 1000);
  return {
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(batchSize === undefined ? {} : { batchSize }),
  };
}

/** A scan over the table, as the flags of {@link TABLE_FILTERS} say. @throws {UsageProblem} */
export async function tableScan(
  context: Context,
  args: Args,
  options: FullScanOptions,
): Promise<TableScan> {
  const isNamed = nameFilter(args);
  const isRedis = isNamed !== undefined && await filteredLayout(context, args) !== undefined;
  const scan = context.table.fullScan({
    ...options,
    ...await tableScanOptions(context, args, isRedis),
  });
  return isRedis ? filtered(scan, isNamed) : scan;
}

/**
 * The layout by which the filters select Redis keys. A gateway also serves a table without a `redis.*` setting, so a name filter
 * treats it as a Redis table if it has a key that is not stored under its name.
 */
export async function filteredLayout(
  context: Context,
  args: Args,
): Promise<RedisLayout | undefined> {
  const layout = await layoutOf(context.cluster, context.tableName);
  if (layout !== undefined || nameFilter(args) === undefined) return layout;
  const options = await tableScanOptions(context, args, true);
  const scan = context.table.fullScan({ ...options, ...HEADS, hashKeyFilter: TAGGED_NAMES });
  for await (const { hashKey } of scan) if (nameOf(hashKey) !== undefined) return DEFAULT_LAYOUT;
  return undefined;
}

/** Scan options for one row of each Redis key, without its value. */
export const HEADS: FullScanOptions = {
  noValue: true,
  stored: true,
  sortKeyFilter: { type: "exact", pattern: "" },
};

function filtered(scan: Scan, passes: (row: TableRow) => boolean): TableScan {
  return {
    async *batches() {
      for await (const rows of scan.batches()) yield rows.filter(passes);
    },
    async *[Symbol.asyncIterator]() {
      for await (const rows of this.batches()) yield* rows;
    },
    async count() {
      let count = 0;
      for await (const rows of this.batches()) count += rows.length;
      return count;
    },
  };
}

/** A scan whose rows the shell may filter further. */
export type TableScan = Pick<Scan, "batches" | "count" | typeof Symbol.asyncIterator>;

/** @param what The command or flag that needs a Redis table. */
export function notRedis({ tableName }: Context, what: string): UsageProblem {
  return new UsageProblem(
    `${what} needs a Redis table, but "${tableName}" has no redis.types setting`,
  );
}

/** The value of --database. @throws {UsageProblem} */
export function databaseOf(args: Args): number | undefined {
  return boundedInt(args, "database", 0, DATABASES - 1);
}

/** The hash key filter and --database in a Redis table, where they apply to key names; `undefined` if there is neither. */
export function nameFilter(args: Args): ((row: Pick<TableRow, "hashKey">) => boolean) | undefined {
  const [filter, database] = [filterOf(args, "hash_key"), databaseOf(args)];
  if (filter === undefined && database === undefined) return undefined;
  return ({ hashKey }) => {
    const name = nameOf(hashKey);
    if (name !== undefined && isInternal(name)) return false;
    return (database === undefined || name?.database === database) &&
      matches(filter, name?.key ?? hashKey);
  };
}

/** The sort key and value filters together; `undefined` if there is neither. */
export function rowFilter(
  args: Args,
): ((row: Pick<TableRow, "sortKey" | "value">) => boolean) | undefined {
  const [sortKey, value] = [filterOf(args, "sort_key"), filterOf(args, "value")];
  if (sortKey === undefined && value === undefined) return undefined;
  return (row) => matches(sortKey, row.sortKey) && matches(value, row.value);
}

function matches(filter: KeyFilter | undefined, bytes: Uint8Array): boolean {
  return filter === undefined ||
    checkCondition(CHECK_OF[filter.type], bytes, filter.pattern as Uint8Array) === "passed";
}

/** What the servers are asked for. In a Redis table, the caller also applies {@link nameFilter}. @throws {UsageProblem} */
export async function tableScanOptions(
  context: Context,
  args: Args,
  isRedis: boolean,
): Promise<FullScanOptions> {
  if (!isRedis && args.has("database")) throw notRedis(context, "--database");
  let hashKeyFilter = filterOf(args, "hash_key");
  if (isRedis) hashKeyFilter &&= containingName(hashKeyFilter.pattern as Uint8Array);
  const sortKeyFilter = filterOf(args, "sort_key");
  const partition = args.int("partition");
  if (partition !== undefined) {
    const { partitionCount } = await context.admin.tableConfig(context.tableName);
    boundedInt(args, "partition", 0, partitionCount - 1);
  }
  return {
    ...scanOptions(args),
    ...(hashKeyFilter === undefined ? {} : { hashKeyFilter }),
    ...(sortKeyFilter === undefined ? {} : { sortKeyFilter }),
    ...(partition === undefined ? {} : { partitions: [partition] }),
  };
}

/** Whether rows are also chosen by their values, which then have to travel. */
export function filtersValues(args: Args): boolean {
  return args.has("value_filter_pattern") || args.has("value_filter_type");
}

/** Filters as the conditions that servers check. */
const CHECK_OF = {
  anywhere: "match_anywhere",
  prefix: "match_prefix",
  postfix: "match_postfix",
  exact: "bytes_equal",
} as const;

/** The filter on values as the condition of a write; `undefined` if there is none. */
export function valueCheck(
  args: Args,
): { readonly type: CheckType; readonly operand: Uint8Array } | undefined {
  const filter = filterOf(args, "value");
  return filter && { type: CHECK_OF[filter.type], operand: filter.pattern as Uint8Array };
}

/** The filter on values; lets everything pass if there is none. */
export function valueFilter(args: Args): (row: Pick<TableRow, "value">) => boolean {
  const check = valueCheck(args);
  if (check === undefined) return () => true;
  return ({ value }) => checkCondition(check.type, value, check.operand) === "passed";
}
