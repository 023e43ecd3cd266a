// Reads a live table for Spark, one task per partition. If the table is split after planning, a task reads all partitions that
// came from its own, so every row is still read once.

import { fromHex } from "../../../src/base/bytes.ts";
import type { Table, TableRow } from "../../../src/client/mod.ts";
import { hashKeysNamed } from "../../../src/redis/evaluator/key_rows/names.ts";
import type { ParquetRow } from "../../rows/parquet_write.ts";
import { connect } from "./connection.ts";
import { keysByPartition } from "./key_filter.ts";
import { hashKeysOf, type Options } from "./options.ts";

/** What one task reads. */
export interface LiveSlice {
  readonly tableId: number;
  readonly index: number;
  /** The partition count at the time of planning. */
  readonly count: number;
  /** In hexadecimal. If absent, all rows are read. */
  readonly hashKeys: readonly string[] | undefined;
}

const SCAN = { returnVersion: true, batchSize: 1000 } as const;

/** @throws {Error} If the table cannot be opened */
export async function planScan(options: Options<"scan">): Promise<LiveSlice[]> {
  const hashKeys = hashKeysOf(options);
  await using connection = await connect(options);
  const { tableId, partitionCount: count } = await connection.table.loadRoutes();
  const keys = hashKeys &&
    keysByPartition(hashKeysNamed(await connection.redisLayout(), hashKeys), count);
  return Array.from(
    { length: count },
    (_, index) => ({ tableId, index, count, hashKeys: keys?.[index] }),
  )
    .filter((slice) => slice.hashKeys?.length !== 0);
}

/** @throws {Error} If a partition is unavailable for longer than the timeout */
export async function* readLive(
  options: Options<"scan">,
  slice: LiveSlice,
): AsyncGenerator<ParquetRow[], void> {
  await using connection = await connect(options, slice.tableId);
  for await (const rows of scanSlice(connection.table, slice, options.timeout)) {
    yield rows.map(({ hashKey, sortKey, value, expireTs = 0, version = 0n }) => (
      { hashKey, sortKey, value, expireTs, timestampUs: Number(version >> 8n) }
    ));
  }
}

async function* scanSlice(
  table: Table,
  { index, count, hashKeys }: LiveSlice,
  timeoutMs: number,
): AsyncGenerator<TableRow[], void> {
  if (hashKeys === undefined || hashKeys.includes("")) {
    const { partitionCount } = await table.loadRoutes();
    if (partitionCount % count !== 0) {
      throw new Error(
        `Table "${table.name}" has ${partitionCount} partitions instead of ${count}: call load() again`,
      );
    }
    const partitions = Array.from({ length: partitionCount / count }, (_, i) => index + i * count);
    // This scan uses the routes that the indexes were computed from, and follows later splits by itself.
    for await (
      const rows of table.scanKnownPartitions({ ...SCAN, timeoutMs, partitions }).batches()
    ) {
      yield hashKeys === undefined ? rows : rows.filter((row) => row.hashKey.length === 0);
    }
  }
  for (const key of hashKeys ?? []) {
    if (key !== "") yield* table.scan(fromHex(key)!, { ...SCAN, timeoutMs }).batches();
  }
}
