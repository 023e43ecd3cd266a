// The rows that an export of a Redis table contains: every key with its rows in sequence, and no orphans.

import { EMPTY } from "../../../src/base/bytes.ts";
import type { FullScanOptions } from "../../../src/client/mod.ts";
import { type FullRow, StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { readUnits, storedTable } from "./key_reader.ts";
import { type KeyFailures, REPAIR_HINT } from "./key_report.ts";
import { ZstdValues } from "../../../src/client/zstd_values.ts";

const BATCH_ROWS = 1000;
const BATCH_BYTES = 1024 * 1024;

/** An inconsistent key is exported as it is, so that an export can precede a repair, and is added to `failures`. */
export async function* exportedRows(
  layout: RedisLayout,
  options: FullScanOptions,
  failures: KeyFailures,
): AsyncGenerator<FullRow[], void> {
  const { context } = failures;
  const table = storedTable(context);
  // Other clients may have compressed their own rows, and what Redis clients see as strings.
  const zstd = context.compression === "none" ? undefined : new ZstdValues();
  const unpacked = (row: FullRow): FullRow =>
    zstd ? { ...row, value: zstd.unpack(row.value) } : row;
  for await (const units of readUnits(table, layout, options, true)) {
    let batch: FullRow[] = [];
    let bytes = 0;
    for (const unit of units) {
      if (!(unit instanceof StoredKey)) {
        batch.push(unpacked(unit));
        continue;
      }
      if (!unit.existsAt(table.now())) continue;
      const { hashKey, problem = unit.placementProblem(layout) } = unit;
      if (problem !== undefined) failures.add(unit, `is inconsistent: ${problem}; ${REPAIR_HINT}`);
      batch.push(unpacked({ ...unit.visibleRow, hashKey, sortKey: EMPTY }));
      for (const { sortKey, value } of unit.members) {
        bytes += hashKey.length + sortKey.length + value.length;
        if (
          batch.push({ hashKey, sortKey, value, expireTs: 0 }) < BATCH_ROWS && bytes < BATCH_BYTES
        ) continue;
        yield batch;
        [batch, bytes] = [[], 0];
      }
    }
    yield batch;
  }
}
