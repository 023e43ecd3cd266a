// count_data: how many rows there are, and, with options, what they look like.

import { counted } from "../../../src/base/format.ts";
import { inParallel } from "../../../src/base/async.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import { Err, type PartitionConfig, StoreError, type TableRow } from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Args, type Command, option } from "../declare.ts";
import { formatBytes, type Json, renderPairs } from "../render.ts";
import { boundedInt, filtersValues, tableScan, valueFilter, WALK_FLAGS } from "./scan_flags.ts";
import { outputLines } from "./targets.ts";
import { Ranking, TOP_MAX } from "./top_rows.ts";
import { headName, isInternal } from "../../../src/redis/evaluator/key_rows/names.ts";
import { layoutOf } from "../redis/key_reader.ts";

/** Sizes in buckets of powers of two. */
class SizeHistogram {
  count = 0;
  sum = 0;
  max = 0;
  readonly #buckets: number[] = [];

  add(size: number): void {
    this.count++;
    this.sum += size;
    this.max = Math.max(this.max, size);
    const bucket = size === 0 ? 0 : Math.ceil(Math.log2(size + 1));
    this.#buckets[bucket] = (this.#buckets[bucket] ?? 0) + 1;
  }

  /** Upper bound of the bucket in which the share lies; at most twice the exact value. */
  percentile(share: number): number {
    let below = 0;
    for (let bucket = 0; bucket < this.#buckets.length; bucket++) {
      below += this.#buckets[bucket] ?? 0;
      if (below >= this.count * share) return Math.min(this.max, 2 ** bucket - 1);
    }
    return this.max;
  }

  toJson(): { readonly [name: string]: Json } {
    const average = this.count === 0 ? 0 : Math.round(this.sum / this.count);
    const [p50, p90, p99] = [0.5, 0.9, 0.99].map((share) => this.percentile(share));
    return { average, p50: p50!, p90: p90!, p99: p99!, max: this.max };
  }
}

/** What is found out of the rows. */
class Findings {
  rows = 0;
  /** Only in a Redis table. */
  keys: number | undefined;
  readonly hashKeys = new Set<string>();
  readonly sizes = {
    hash_key_bytes: new SizeHistogram(),
    sort_key_bytes: new SizeHistogram(),
    value_bytes: new SizeHistogram(),
    row_bytes: new SizeHistogram(),
  };
  readonly top: Ranking;

  constructor(most: number) {
    this.top = new Ranking(most);
  }

  measure({ hashKey, sortKey, value }: TableRow): number {
    const bytes = hashKey.length + sortKey.length + value.length;
    this.sizes.hash_key_bytes.add(hashKey.length);
    this.sizes.sort_key_bytes.add(sortKey.length);
    this.sizes.value_bytes.add(value.length);
    this.sizes.row_bytes.add(bytes);
    return bytes;
  }
}

export const COUNT_COMMAND: Command = {
  name: "count_data",
  isLong: true,
  group: "bulk",
  brief: "Count the rows of the table and report size statistics",
  details: [
    "Without options, the count is estimated from a few samples of each partition and the file",
    "sizes; small tables are counted exactly. The result states which method was used.",
    "Any option makes the count exact. The servers count and return only totals, except that with",
    "-d, -a, -n, -r or a value filter the shell reads the rows itself. Size percentiles are",
    "histogram bucket bounds and can be up to twice the true value.",
    "In a Redis table, an exact count also reports the keys, and -x matches key names.",
  ],
  examples: [
    "count_data",
    "count_data -c",
    "count_data -d -a -n 5",
  ],
  flags: [
    ...WALK_FLAGS,
    option("-c, --precise", "bool", "Count exactly"),
    option("-d, --diff_hash_key", "bool", "Also count distinct hash keys"),
    option("-a, --stat_size", "bool", "Also report key and value sizes"),
    option("-n, --top_count", "int", "Also list this many of the largest rows"),
    option("-r, --run_seconds", "int", "Stop after this many seconds", { default: "no limit" }),
  ],
  needsTable: true,
  async run(context, args) {
    const walks = filtersValues(args) ||
      ["diff_hash_key", "stat_size", "top_count", "run_seconds"].some((name) => args.has(name));
    const isRedis = await layoutOf(context.cluster, context.tableName) !== undefined;
    if (COUNT_COMMAND.flags!.every(({ name }) => !args.has(name))) {
      await estimate(context);
      if (isRedis) context.note("A Redis key can have many rows; count_data -c counts the keys");
      return;
    }
    if (walks || isRedis) return await walk(context, args, isRedis);
    const scan = await tableScan(context, args, { noValue: true, stored: true });
    const rows = await context.unlessInterrupted(scan.count());
    context.answer({ rows, exact: true }, counted(rows, "row"));
  },
};

/** Partitions that are asked at the same time. */
const ASKED_MAX = 8;

/** Adds up what a server of every partition thinks it has. */
async function estimate(context: Context): Promise<void> {
  const { partitions } = await context.admin.tableConfig(context.tableName);
  const nodes = new Set(partitions.flatMap(({ primary }) => primary === "" ? [] : [primary]));
  const progress = context.progress(partitions.length);
  let [rows, exact, done] = [0, true, 0];
  await inParallel(partitions, Math.min(ASKED_MAX, Math.max(1, nodes.size)), async (config) => {
    if (context.signal.aborted) return;
    const part = await estimateOf(context, config);
    rows += part.rows;
    exact &&= part.exact;
    progress.update(++done, done, "partitions");
  });
  if (context.signal.aborted) throw new Error("Interrupted");
  const digits = 10 ** Math.max(0, String(rows).length - 3);
  const text = exact
    ? counted(rows, "row")
    : `about ${Math.round(rows / digits) * digits} rows (estimated; count_data -c counts them)`;
  context.answer({ rows, exact }, text);
}

async function estimateOf(
  { admin }: Context,
  { partition, primary, secondaries }: PartitionConfig,
): Promise<{ readonly rows: number; readonly exact: boolean }> {
  const gpid = formatPartition(partition);
  const member = primary || secondaries[0];
  if (member === undefined) {
    throw new StoreError(
      Err.OBJECT_NOT_FOUND,
      `${gpid} has no members; run "ddd_diagnose" for details`,
    );
  }
  let output: string;
  try {
    output = await admin.remoteCommand(member, "estimate-rows", [gpid]);
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== Err.ACL_DENY) throw error;
    const hint = "an estimate requires administrator permissions; count_data -c needs only read " +
      "permission";
    throw new StoreError(error.code, `${error.detail}; ${hint}`);
  }
  const [line] = outputLines(output);
  if (line === undefined) {
    throw new StoreError(Err.TRY_AGAIN, `${gpid} has just moved off ${member}; try again`);
  }
  return JSON.parse(line);
}

async function walk(context: Context, args: Args, isRedis: boolean): Promise<void> {
  const most = boundedInt(args, "top_count", 1, TOP_MAX) ?? 0;
  const seconds = boundedInt(args, "run_seconds", 1, 1e9) ?? Infinity;
  const measures = args.has("stat_size") || most > 0;
  const noValue = !measures && !filtersValues(args);
  const passes = valueFilter(args);
  const found = new Findings(most);
  if (isRedis) found.keys = 0;
  const progress = context.progress(0);
  const endsAt = performance.now() + seconds * 1000;
  let complete = true;
  for await (
    const batch of (await tableScan(context, args, { noValue, stored: !filtersValues(args) }))
      .batches()
  ) {
    for (const row of batch) {
      if (!passes(row)) continue;
      found.rows++;
      const name = isRedis ? headName(row) : undefined;
      if (name !== undefined && !isInternal(name)) found.keys!++;
      if (args.has("diff_hash_key")) found.hashKeys.add(context.escape(row.hashKey));
      if (measures) found.top.add(row, found.measure(row));
    }
    progress.update(found.rows, found.rows);
    complete = !context.signal.aborted && performance.now() < endsAt;
    if (!complete) break;
  }
  context.isNegative = context.signal.aborted;
  answer(context, args, found, complete);
}

function answer(context: Context, args: Args, found: Findings, complete: boolean): void {
  const pairs: [string, Json][] = [["rows", found.rows]];
  if (args.has("diff_hash_key")) pairs.push(["hash_keys", found.hashKeys.size]);
  const texts = [counted(found.rows, "row")];
  if (args.has("diff_hash_key")) texts[0] += `, ${counted(found.hashKeys.size, "hash key")}`;
  if (found.keys !== undefined) {
    pairs.push(["keys", found.keys], ["exact", complete]);
    texts[0] += `, ${counted(found.keys, "Redis key")}`;
  }
  if (!complete) texts[0] += "; stopped before the end";
  pairs.push(["complete", complete]);
  if (args.has("stat_size")) {
    const sizes = Object.entries(found.sizes).map(([name, sizes]) =>
      [name, sizes.toJson()] as const
    );
    pairs.push(...sizes.map(([name, json]): [string, Json] => [name, json]));
    texts.push(renderPairs(sizes.map(([name, json]) => [
      name,
      Object.entries(json).map(([key, bytes]) => `${key} ${formatBytes(Number(bytes))}`).join(", "),
    ])));
  }
  const largest = found.top.rows;
  if (largest.length > 0) {
    pairs.push(["top", largest.map((row) => ({ ...context.jsonKeys(row), bytes: row.score }))]);
    texts.push(...largest.map((row) => `${context.showKeys(row)}, ${row.score} bytes`));
  }
  context.answer(Object.fromEntries(pairs), texts.join("\n"));
}
