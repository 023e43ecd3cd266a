// Commands over all rows of a table, or those that pass filters: copying them to another table, which may be
// in another cluster, and removing them. Both are scans with single writes: rows written meanwhile may or may
// not be met, and running a command again after a failure is harmless.

import { counted } from "../../../src/base/format.ts";
import { equalBytes } from "../../../src/base/bytes.ts";
import { WRITE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import {
  type Cluster,
  Err,
  StoreError,
  type Table,
  type TableRow,
} from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { lifeLeft } from "../life.ts";
import {
  boundedInt,
  filteredLayout,
  filtersValues,
  refuseEmptyPatterns,
  tableScan,
  valueCheck,
  valueFilter,
  WALK_FLAGS,
} from "./scan_flags.ts";
import { alternative } from "./common.ts";
import { setRow } from "./set_row.ts";
import { withExpiry } from "../../../src/redis/evaluator/formats/head_row.ts";
import { layoutOf } from "../redis/key_reader.ts";
import { CollectionNotice } from "../redis/key_report.ts";
import { clearKeys, copyKeys } from "./copy_keys.ts";

const GEO = "copy the two geo tables like any other table, one after the other";

const copyData: Command = {
  name: "copy_data",
  isLong: true,
  group: "bulk",
  brief: "Copy all rows of the table, or those that match filters, to another table or cluster",
  details: [
    "The target table must exist, and its rows with the same keys are overwritten. Remaining TTLs",
    "are preserved.",
    "With -n a row is checked and written in two steps, not atomically, if its hash key is empty",
    "or it is close to the size limit.",
    "-u is faster if hash keys have many rows, because adjacent rows with the same TTL are sent",
    "together.",
    "If either table is a Redis table, every key replaces the target's key as a whole, and -x",
    "matches key names. See docs/operate/redis-tables.md.",
  ],
  examples: [
    "copy_data users_copy",
    "copy_data -c east  # to the table with the same name in cluster east",
    "copy_data users_copy -h prefix -x user: -n",
    "copy_data users_copy -u -m 10",
  ],
  positionals: [
    argument("[target]", "table", "Target table; defaults to the same name in the target cluster"),
  ],
  flags: [
    ...WALK_FLAGS,
    option(
      "-c, --target_cluster",
      "cluster",
      "Target cluster: a name that cc accepts, or comma-separated host:port addresses",
      { default: "this cluster" },
    ),
    alternative("-a, --target_app", "table", "target table"),
    option("-n, --no_overwrite", "bool", "Skip rows that already exist in the target"),
    option("-e, --no_ttl", "bool", "Write the rows without a TTL"),
    option(
      "-u, --use_multi_set",
      "bool",
      "Write the rows of a hash key together; cannot be combined with -n",
    ),
    option("-m, --max_concurrency", "int", "Maximum number of concurrent writes", {
      default: "500, or 20 with -u",
    }),
  ],
  others: { g: GEO, geo_data: GEO },
  changes: true,
  needsTable: true,
  async run(context, args) {
    refuseEmptyPatterns(args);
    if (args.has("use_multi_set") && args.has("no_overwrite")) {
      throw new UsageProblem(
        "--use_multi_set does not check for existing rows, so it cannot be combined with " +
          "--no_overwrite",
      );
    }
    const name = args.text("target") ?? args.text("target_app") ?? context.tableName;
    const cluster = args.text("target_cluster");
    if (cluster === undefined) {
      if (name === context.tableName) throw sameTable(name);
      return await copyRows(context, args, context.cluster, name);
    }
    const other = await context.connections.openOther(cluster);
    try {
      const { tableId } = await inCluster(context, cluster, other.admin.tableConfig(name));
      if (await isCurrent(context, other, tableId)) throw sameTable(name);
      await copyRows(context, args, other, name, cluster);
    } finally {
      await other.close();
    }
  },
};

/** A failure that says where it happened: the current cluster may well have such a table. */
async function inCluster<T>(context: Context, cluster: string, answer: Promise<T>): Promise<T> {
  try {
    return await answer;
  } catch (refusal) {
    const error = context.connections.explain(refusal);
    if (!(error instanceof StoreError)) throw error;
    const hint = error.code === Err.APP_NOT_EXIST
      ? `; create it there first: cc ${cluster}; create NAME`
      : "";
    const detail = `In cluster "${cluster}": ${error.detail}${hint}`;
    throw new StoreError(error.code, detail, { cause: error });
  }
}

function sameTable(name: string): UsageProblem {
  return new UsageProblem(`Table "${name}" cannot be copied to itself: choose another target`);
}

/** Whether a table of a cluster is the current one: a cluster has many addresses, but only one store. */
async function isCurrent(context: Context, other: Cluster, tableId: number): Promise<boolean> {
  const own = await context.admin.tableConfig(context.tableName);
  if (own.tableId !== tableId) return false;
  const [here, there] = [await context.admin.clusterInfo(), await other.admin.clusterInfo()];
  return here.details.get("store") === there.details.get("store");
}

async function copyRows(
  context: Context,
  args: Args,
  there: Cluster,
  name: string,
  cluster?: string,
): Promise<void> {
  const target = there.table(name, { timeoutMs: context.state.timeoutMs });
  // The cluster time comes with the routes.
  await target.loadRoutes();
  const isGrouped = args.has("use_multi_set");
  const most = boundedInt(args, "max_concurrency", 1, 10_000) ?? (isGrouped ? 20 : 500);
  const store = (rows: readonly TableRow[]): Promise<boolean> => {
    const stored = storeRows(
      target,
      args.has("no_ttl") ? rows.map(withoutTtl) : rows,
      args.has("no_overwrite"),
    );
    return cluster === undefined ? stored : inCluster(context, cluster, stored);
  };
  const from = await filteredLayout(context, args);
  const to = await layoutOf(there, name);
  if (from !== undefined || to !== undefined) {
    const copyRow = (row: TableRow): Promise<boolean> => store([row]);
    return await copyKeys(context, args, {
      from,
      to,
      cluster: there,
      target,
      concurrency: most,
      copyRow,
    });
  }
  let skipped = 0;
  const notice = new CollectionNotice(context, there, name);
  const how = { most, group: isGrouped ? neighbours : singly, done: "copied" };
  const rows = await forRows(context, args, { returnExpireTs: true }, how, async (group) => {
    await notice.check(group);
    if (!await store(group)) skipped++;
  });
  const rest = skipped > 0 ? `, ${skipped} existed` : "";
  context.answer(
    { rows: rows - skipped, skipped },
    `${counted(rows - skipped, "row")} copied${rest}`,
  );
}

function withoutTtl(row: TableRow): TableRow {
  const { sortKey, value, expireTs = 0 } = row;
  return {
    ...row,
    ...sortKey.length === 0 ? withExpiry({ value, expireTs }, 0, false) : { expireTs: 0 },
  };
}

/** Writes one row, or several of one hash key and expiry. @returns False if an existing row was kept */
async function storeRows(
  target: Table,
  rows: readonly TableRow[],
  keepsExisting: boolean,
): Promise<boolean> {
  const row = rows[0]!;
  const { hashKey, sortKey, value, expireTs = 0 } = row;
  // In a table with a default_ttl, too, a row without an end has none.
  const ttl = lifeLeft(expireTs, target.now()) || Infinity;
  if (keepsExisting && isOneStep(row, value.length)) {
    const check = { sortKey, type: "not_exist" } as const;
    return (await target.checkAndSet(hashKey, check, { value, ttl })).passed;
  }
  if (keepsExisting && await target.exist(hashKey, sortKey)) return false;
  await (rows.length > 1 ? target.multiSet(hashKey, rows, { ttl }) : setRow(target, row, ttl));
  return true;
}

/** Bytes of one multi_set: half of what a write may have, for what is said beside sort keys and values. */
const GROUP_BYTES_MAX = WRITE_BYTES_MAX / 2;

/** Runs of rows that one multi_set can store: of one hash key, which must have a name, and of one life. */
export function neighbours(rows: readonly TableRow[]): TableRow[][] {
  const groups: TableRow[][] = [];
  let bytes = 0;
  for (const row of rows) {
    const group = groups.at(-1);
    const first = group?.[0];
    // As the servers count: with the hash key once per row.
    const size = row.hashKey.length + row.sortKey.length + row.value.length;
    const isTogether = first !== undefined && row.hashKey.length > 0 &&
      equalBytes(first.hashKey, row.hashKey) && first.expireTs === row.expireTs &&
      bytes + size <= GROUP_BYTES_MAX;
    if (isTogether) group!.push(row);
    else groups.push([row]);
    bytes = isTogether ? bytes + size : size;
  }
  return groups;
}

function singly(rows: readonly TableRow[]): TableRow[][] {
  return rows.map((row) => [row]);
}

const clearData: Command = {
  name: "clear_data",
  isLong: true,
  group: "bulk",
  brief: "Delete all rows of the table, or those that match filters",
  details: [
    "Without -f, the command only counts the rows that it would delete. With -z, a row is kept if",
    "its value changes in the meantime and no longer matches. If a row has an empty hash key or",
    "keys close to 512 KiB, it is rechecked and deleted in two steps, not atomically.",
    "In a Redis table, whole keys are deleted, and -x matches key names. If it matches a key outside",
    "database 0, --database or --all_databases is required. ACL users and function libraries are",
    "kept. See docs/operate/redis-tables.md.",
  ],
  examples: ["clear_data -h prefix -x tmp:  # only count", "clear_data -h prefix -x tmp: -f"],
  flags: [
    ...WALK_FLAGS,
    option("--all_databases", "bool", "Match the Redis keys of every database"),
    option("-f, --force", "bool", "Delete the rows instead of counting them"),
  ],
  changes: true,
  needsTable: true,
  async run(context, args) {
    refuseEmptyPatterns(args);
    const remove = remover(context.table, args);
    const layout = await filteredLayout(context, args);
    if (layout !== undefined) return await clearKeys(context, args, layout, remove);
    if (!args.has("force")) {
      const rows = filtersValues(args)
        ? await forRows(context, args, {}, { most: Infinity, group: singly }, async () => {})
        : await (await tableScan(context, args, { noValue: true })).count();
      context.isNegative = true;
      return context.answer(
        { removed: 0, rows },
        `${counted(rows, "row")} would be removed: add -f to remove them`,
      );
    }
    const options = { noValue: !filtersValues(args) };
    const how = { most: Infinity, group: singly, done: "removed" };
    let kept = 0;
    const rows = await forRows(context, args, options, how, async ([row]) => {
      if (!await remove(row!)) kept++;
    });
    const removed = rows - kept;
    context.answer({ removed }, `OK, ${counted(removed, "row")} removed`);
  },
};

/** Removes a row unless the filter on values no longer lets it pass. @returns Whether it did */
function remover(table: Table, args: Args): (row: TableRow) => Promise<boolean> {
  const check = valueCheck(args);
  const passes = valueFilter(args);
  return async (row) => {
    const { hashKey, sortKey } = row;
    if (check !== undefined) {
      // The scan tells what the value was: another one may have been stored since.
      if (isOneStep(row, check.operand.length)) {
        const change = { remove: sortKey };
        return (await table.checkAndMutate(hashKey, { sortKey, ...check }, [change])).passed;
      }
      const value = await table.get(hashKey, sortKey);
      if (value === undefined || !passes({ value })) return false;
    }
    await table.del(hashKey, sortKey);
    return true;
  };
}

/**
 * Whether one write can look at a row and change it. Without a hash key there is no partition in common in which a
 * check would be made, and the keys count twice: for the check and for the change.
 *
 * @param bytes Of the value that is sent with them.
 */
function isOneStep({ hashKey, sortKey }: TableRow, bytes: number): boolean {
  return hashKey.length > 0 &&
    2 * (hashKey.length + sortKey.length) + bytes <= WRITE_BYTES_MAX;
}

/**
 * Does something with every row that passes, many at a time, and shows how far it is.
 *
 * @param how `most`: how many run at once; `group`: rows that are worked on together; `done`: what has happened to them.
 * @returns How many there were.
 */
async function forRows(
  context: Context,
  args: Args,
  options: { readonly noValue?: boolean; readonly returnExpireTs?: boolean },
  how: {
    readonly most: number;
    readonly group: (rows: readonly TableRow[]) => TableRow[][];
    readonly done?: string;
  },
  work: (rows: readonly TableRow[]) => Promise<void>,
): Promise<number> {
  const passes = valueFilter(args);
  const total = context.output.progress() !== undefined
    ? await context.unlessInterrupted((await tableScan(context, args, { noValue: true })).count())
    : 0;
  const progress = context.progress(total);
  let [rows, looked] = [0, 0];
  try {
    for await (const batch of (await tableScan(context, args, options)).batches()) {
      const groups = how.group(batch.filter(passes));
      for (let from = 0; from < groups.length && !context.signal.aborted; from += how.most) {
        const part = groups.slice(from, from + how.most);
        await Promise.all(part.map(work));
        for (const group of part) rows += group.length;
      }
      looked += batch.length;
      progress.update(looked, rows);
      if (context.signal.aborted) throw new Error(`Interrupted after ${counted(rows, "row")}`);
    }
  } catch (error) {
    if (how.done !== undefined && rows > 0 && !context.signal.aborted) {
      context.warn(`Failed after at least ${counted(rows, "row")} had been ${how.done}`);
    }
    throw error;
  }
  return rows;
}

/** See the file comment. */
export const COPY_COMMANDS: readonly Command[] = [copyData, clearData];
