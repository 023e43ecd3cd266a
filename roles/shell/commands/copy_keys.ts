// copy_data and clear_data on Redis tables, where they act on whole keys. docs/operate/redis-tables.md.

import { inParallel } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { counted } from "../../../src/base/format.ts";
import { type Cluster, StoreError, type Table, type TableRow } from "../../../src/client/mod.ts";
import { headName, isInternal, isMemberRow } from "../../../src/redis/evaluator/key_rows/names.ts";
import { DEFAULT_LAYOUT, type RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { Context } from "../context.ts";
import type { Args } from "../declare.ts";
import {
  CollectionNotice,
  KeyFailures,
  REPAIR_HINT,
  showName,
  warnOfInternalKey,
} from "../redis/key_report.ts";
import { isInvalid, KeyWriter } from "../redis/key_writer.ts";
import { selectKeys } from "./key_selection.ts";
import { filtersValues, HEADS, tableScan } from "./scan_flags.ts";
import { UsageProblem } from "../words.ts";

/** A copy in which at least one of the two tables is a Redis table. */
export interface KeyCopy {
  readonly from: RedisLayout | undefined;
  readonly to: RedisLayout | undefined;
  readonly cluster: Cluster;
  readonly target: Table;
  readonly concurrency: number;
  /** Writes a row that is not a part of a Redis key. @returns False if an existing row was kept. */
  readonly copyRow: (row: TableRow) => Promise<boolean>;
}

export async function copyKeys(context: Context, args: Args, copy: KeyCopy): Promise<void> {
  const { from, to = DEFAULT_LAYOUT, cluster, target, concurrency } = copy;
  const writer = new KeyWriter(cluster, target, to);
  const options = {
    concurrency,
    keepsExisting: args.has("no_overwrite"),
    removesTtls: args.has("no_ttl"),
  };
  const notice = new CollectionNotice(context, cluster, target.name);
  const failures = new KeyFailures(context);
  const total = { rows: 0, skipped: 0, keys: 0, skipped_keys: 0 };
  let reserved = 0;
  try {
    for await (const { keys, rows } of selectKeys(args, from ?? DEFAULT_LAYOUT, true, failures)) {
      const whole = keys.filter((key) => {
        const problem = key.problem ?? (from && key.placementProblem(from));
        if (problem !== undefined) failures.add(key, `was not copied: ${problem}; ${REPAIR_HINT}`);
        return problem === undefined;
      });
      if (!to.hasCollections && whole.some((key) => key.rows > 1)) await notice.give();
      for (const [i, outcome] of (await writer.write(whole, options)).entries()) {
        const key = whole[i]!;
        if (typeof outcome === "object") {
          const { error } = outcome;
          if (error instanceof StoreError && !isInvalid(error)) throw error;
          failures.add(key, `was not copied: ${messageOf(error)}`);
          continue;
        }
        const isWritten = outcome === "written";
        total[isWritten ? "rows" : "skipped"] += key.rows;
        if (!isInternal(key.name)) total[isWritten ? "keys" : "skipped_keys"]++;
        else if (!isWritten) warnOfInternalKey(context, key);
      }
      const allowed = rows.filter((row) => !isMemberRow(to, row));
      reserved += rows.length - allowed.length;
      for (const isWritten of await inParallel(allowed, concurrency, copy.copyRow)) {
        total[isWritten ? "rows" : "skipped"]++;
      }
    }
  } catch (error) {
    if (total.rows > 0 && !context.signal.aborted) {
      context.warn(`Failed after at least ${counted(total.rows, "row")} had been copied`);
    }
    throw error;
  }
  if (reserved > 0) {
    context.isNegative = true;
    const reason = "the target reserves sort keys that start with \\xff for Redis collections";
    context.warn(`Skipped ${counted(reserved, "row")}, because ${reason}`);
  }
  const existed = total.skipped === 0
    ? ""
    : `, ${total.skipped} existed${inKeys(total.skipped_keys)}`;
  context.answer(
    { ...total, failed: failures.count },
    `${counted(total.rows, "row")} copied${inKeys(total.keys)}${existed}${failures.summary}`,
  );
}

/** @param removeRow Deletes a row that is not a part of a Redis key, and returns whether it did. */
export async function clearKeys(
  context: Context,
  args: Args,
  layout: RedisLayout,
  removeRow: (row: TableRow) => Promise<boolean>,
): Promise<void> {
  const isForced = args.has("force");
  const writer = new KeyWriter(context.cluster, context.table, layout);
  const failures = new KeyFailures(context);
  const isImplicit = args.has("hash_key_filter_pattern") && !args.has("database") &&
    !args.has("all_databases");
  if (isImplicit) await refuseOtherDatabases(context, args);
  let [rows, keys] = [0, 0];
  for await (const batch of selectKeys(args, layout, !layout.hasCollections, failures)) {
    await Promise.all([
      ...batch.keys.filter(({ name }) => !isInternal(name)).map(async (key) => {
        // It was written after the check.
        if (key.name.database !== 0 && isImplicit) return;
        if (isForced && !await writer.remove(key, filtersValues(args))) return;
        rows += key.rows;
        keys++;
      }),
      ...batch.rows.map(async (row) => {
        if (!isForced || await removeRow(row)) rows++;
      }),
    ]);
  }
  const { count: failed, summary } = failures;
  if (isForced) {
    const text = `${failed === 0 ? "OK, " : ""}${counted(rows, "row")} removed${
      inKeys(keys)
    }${summary}`;
    return context.answer({ removed: rows, keys, failed }, text);
  }
  context.isNegative = true;
  context.answer(
    { removed: 0, rows, keys, failed },
    `${counted(rows, "row")} would be removed${inKeys(keys)}${summary}: add -f to remove them`,
  );
}

/** Applications in different databases may use the same names, so a name alone does not say which keys are meant. */
async function refuseOtherDatabases(context: Context, args: Args): Promise<void> {
  for await (const rows of (await tableScan(context, args, HEADS)).batches()) {
    if (context.signal.aborted) throw new Error("Interrupted; nothing was deleted");
    const name = rows.map(headName).find((one) => one !== undefined && one.database !== 0);
    if (name === undefined) continue;
    throw new UsageProblem(
      `The pattern matches Redis key ${showName(context, name)}: ` +
        "add --database 0, another --database, or --all_databases",
    );
  }
}

function inKeys(count: number): string {
  return ` (${counted(count, "Redis key")})`;
}
