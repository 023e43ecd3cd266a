// copy_data and clear_data on Redis tables, where they act on whole keys. docs/operate/redis-tables.md.

import { inParallel } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { counted } from "../../../src/base/format.ts";
import { type Cluster, StoreError, type Table, type TableRow } from "../../../src/client/mod.ts";
import { isInternal, isMemberRow } from "../../../src/redis/evaluator/key_rows/names.ts";
import { DEFAULT_LAYOUT, type RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { Context } from "../context.ts";
import type { Args } from "../declare.ts";
import {
  CollectionNotice,
  KeyFailures,
  REPAIR_HINT,
  warnOfInternalKey,
} from "../redis/key_report.ts";
import { isInvalid, KeyWriter } from "../redis/key_writer.ts";
import { selectKeys } from "./key_selection.ts";
import { filtersValues } from "./scan_flags.ts";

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
  // Applications in different databases may use the same names, so a name alone must not delete the keys of all of them.
  const isAnchored = (args.text("hash_key_filter_type") ?? "anywhere") !== "anywhere";
  const reachesAll = !isAnchored || args.has("database") || args.has("all_databases");
  let [rows, keys, spared] = [0, 0, 0];
  for await (const batch of selectKeys(args, layout, !layout.hasCollections, failures)) {
    await Promise.all([
      ...batch.keys.filter(({ name }) => !isInternal(name)).map(async (key) => {
        if (key.name.database !== 0 && !reachesAll) return void spared++;
        if (isForced && !await writer.remove(key, filtersValues(args))) return;
        rows += key.rows;
        keys++;
      }),
      ...batch.rows.map(async (row) => {
        if (!isForced || await removeRow(row)) rows++;
      }),
    ]);
  }
  if (spared > 0) {
    context.warn(
      `Left ${
        counted(spared, "matching key")
      } in other databases: add --database N or --all_databases to include them`,
    );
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

function inKeys(count: number): string {
  return ` (${counted(count, "Redis key")})`;
}
