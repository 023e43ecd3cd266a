// The scan flags applied to whole Redis keys. Invariant: a filter selects all rows of a key or none.

import { EMPTY } from "../../../src/base/bytes.ts";
import { counted } from "../../../src/base/format.ts";
import type { Unit } from "../../../src/redis/evaluator/key_rows/grouping.ts";
import { isInternal } from "../../../src/redis/evaluator/key_rows/names.ts";
import { type FullRow, StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { Context } from "../context.ts";
import type { Args } from "../declare.ts";
import { readUnits } from "../redis/key_reader.ts";
import type { KeyFailures } from "../redis/key_report.ts";
import { filtersValues, nameFilter, rowFilter, tableScanOptions } from "./scan_flags.ts";

/** One batch of a scan. */
export interface Selection {
  /** Keys that exist. The gateways' internal keys are among them only if there is no filter. */
  readonly keys: readonly StoredKey[];
  /** The rows of other clients. */
  readonly rows: readonly FullRow[];
}

/** The keys and rows whose names pass the filters, with a progress line. It ends early after Ctrl-C. */
export async function* namedUnits(
  context: Context,
  args: Args,
  layout: RedisLayout,
  keepsMembers: boolean,
): AsyncGenerator<Unit[], void> {
  const { sortKeyFilter: _, ...options } = await tableScanOptions(context, args, true);
  const isNamed = nameFilter(args);
  const progress = context.progress(0);
  let rows = 0;
  for await (const units of readUnits(context.table, layout, options, keepsMembers)) {
    yield isNamed === undefined ? units : units.filter(isNamed);
    for (const unit of units) rows += unit instanceof StoredKey ? unit.rows : 1;
    progress.update(rows, rows);
    if (context.signal.aborted) return;
  }
}

/**
 * What the filters select for a change. A collection that a sort key or value filter would divide is added to `failures`.
 *
 * @throws {Error} After Ctrl-C
 */
export async function* selectKeys(
  args: Args,
  layout: RedisLayout,
  keepsMembers: boolean,
  failures: KeyFailures,
): AsyncGenerator<Selection, void> {
  const { context } = failures;
  const passes = rowFilter(args);
  const isSelected = (key: StoredKey): boolean => {
    if (passes === undefined) return true;
    if (isInternal(key.name)) return false;
    const { stringValue } = key;
    const isMatch = passes({ sortKey: EMPTY, value: stringValue ?? key.row.value });
    // A filter that passes the empty sort key, whatever its value, selects the head and thus the key.
    if (stringValue !== undefined || (isMatch && !filtersValues(args))) return isMatch;
    if (isMatch || Iterator.from(key.members).some(passes)) {
      failures.add(key, "was skipped: a sort key or value filter cannot select a part of a key");
    }
    return false;
  };
  let count = 0;
  for await (
    const units of namedUnits(context, args, layout, keepsMembers || passes !== undefined)
  ) {
    const nowMs = context.table.now();
    const keys: StoredKey[] = [];
    const rows: FullRow[] = [];
    for (const unit of units) {
      if (unit instanceof StoredKey) {
        if (unit.existsAt(nowMs) && isSelected(unit)) keys.push(unit);
      } else if (passes?.(unit) ?? true) rows.push(unit);
    }
    yield { keys, rows };
    count += keys.length;
  }
  if (context.signal.aborted) throw new Error(`Interrupted after ${counted(count, "key")}`);
}
