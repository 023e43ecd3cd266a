// Reads a live table for Spark, one task per partition. If the table is split after planning, a task reads all partitions that
// came from its own, so every row is still read once.

import { fromHex, latin, utf8 } from "../../../src/base/bytes.ts";
import type { Scan, Table, TableRow } from "../../../src/client/mod.ts";
import { containingName } from "../../../src/redis/evaluator/key_rows/names.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { ParquetRow } from "../../rows/parquet_write.ts";
import { hashKeyBatches, readKey } from "../../shell/redis/key_reader.ts";
import { connect } from "./connection.ts";
import { keysByPartition, selectedKeys } from "./key_filter.ts";
import { type Mapping, redisKeysOf } from "./mapping.ts";
import type { Options } from "./options.ts";
import { BatchBuilder, rowBatches } from "./output_rows.ts";
import { keyBatches } from "./redis_records.ts";

/** What one task reads. */
export interface LiveSlice {
  readonly tableId: number;
  readonly index: number;
  /** The partition count at the time of planning. */
  readonly count: number;
  /** In hexadecimal. If absent, all rows are read. */
  readonly hashKeys: readonly string[] | undefined;
  /** Present if the rows are read as Redis keys. */
  readonly redis: RedisLayout | undefined;
}

/** @throws {Error} If the table cannot be opened, or the options do not suit it */
export async function planScan(options: Options<"scan">, mapping: Mapping): Promise<LiveSlice[]> {
  await using connection = await connect(options);
  const { tableId, partitionCount: count } = await connection.table.loadRoutes();
  const layout = await connection.redisLayout();
  const redis = redisKeysOf(mapping, options, layout);
  const hashKeys = selectedKeys(options, mapping, layout);
  const keys = hashKeys && keysByPartition(hashKeys, count);
  return Array.from(
    { length: count },
    (_, index) => ({ tableId, index, count, hashKeys: keys?.[index], redis }),
  )
    .filter((slice) => slice.hashKeys?.length !== 0);
}

/** Yields Arrow batches. @throws {Error} If a partition is unavailable for longer than the timeout */
export async function* readLive(
  options: Options<"scan">,
  mapping: Mapping,
  slice: LiveSlice,
): AsyncGenerator<Uint8Array, void> {
  await using connection = await connect(options, slice.tableId);
  const { table } = connection;
  const builder = new BatchBuilder(mapping, options);
  async function* blocks(): AsyncGenerator<Required<ParquetRow>[], void> {
    for await (const rows of scanSlice(table, slice, options)) {
      yield rows.map(({ hashKey, sortKey, value, expireTs = 0, version = 0n }) => (
        { hashKey, sortKey, value, expireTs, timestampUs: Number(version >> 8n) }
      ));
    }
  }
  if (slice.redis === undefined) return yield* rowBatches(builder, blocks());
  yield* keyBatches(
    builder,
    { layout: slice.redis, database: Number(options.database) },
    blocks(),
    () => table.now(),
    (hashKey, onRow) => readKey(table, hashKey, true, onRow),
  );
}

async function* scanSlice(
  table: Table,
  { index, count, hashKeys, redis }: LiveSlice,
  { timeout: timeoutMs, keyPrefix }: Options<"scan">,
): AsyncGenerator<TableRow[], void> {
  const how = { returnVersion: true, stored: redis !== undefined, batchSize: 1000, timeoutMs };
  if (hashKeys === undefined || hashKeys.includes("")) {
    const { partitionCount } = await table.loadRoutes();
    if (partitionCount % count !== 0) {
      throw new Error(
        `Table "${table.name}" has ${partitionCount} partitions instead of ${count}: call load() again`,
      );
    }
    const partitions = Array.from({ length: partitionCount / count }, (_, i) => index + i * count);
    const filter = keyPrefix === "" ? {} : { hashKeyFilter: containingName(utf8(keyPrefix)) };
    // This scan uses the routes that the indexes were computed from, and follows later splits by itself.
    const scan = table.scanKnownPartitions({ ...how, ...filter, partitions });
    const restOf = ({ hashKey, sortKey: start }: TableRow): AsyncIterable<TableRow[]> =>
      table.scan(hashKey, { ...how, start, startInclusive: false }).batches();
    for await (const rows of withAdjacentKeys(scan, restOf)) {
      yield hashKeys === undefined ? rows : rows.filter((row) => row.hashKey.length === 0);
    }
  }
  for (const key of hashKeys ?? []) {
    if (key !== "") yield* hashKeyBatches(table, fromHex(key)!, how);
  }
}

/**
 * Keeps the rows of each hash key adjacent. After a split, a scan continues behind its last row in each new partition in turn, so
 * the remaining rows of that hash key could follow those of other keys.
 *
 * @param restOf Reads the rows of a hash key that follow a row.
 */
export async function* withAdjacentKeys(
  scan: Pick<Scan, "batches" | "pin">,
  restOf: (row: TableRow) => AsyncIterable<TableRow[]>,
): AsyncGenerator<TableRow[], void> {
  const completed = new Set<string>();
  let last: TableRow | undefined;
  let count: number | undefined;
  for await (const batch of scan.batches()) {
    if (last !== undefined && last.hashKey.length > 0 && scan.pin!.partitionCount !== count) {
      yield* restOf(last);
      completed.add(latin(last.hashKey));
    }
    const rows = completed.size === 0
      ? batch
      : batch.filter(({ hashKey }) => !completed.has(latin(hashKey)));
    [last, count] = [rows.at(-1), scan.pin!.partitionCount];
    yield rows;
  }
}
