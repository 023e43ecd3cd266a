// Writes the rows of a Spark task to a live table. TTLs count from the start of the job, so a retried task writes exactly the
// same rows again.

import { sleep } from "../../../src/base/async.ts";
import { EMPTY } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { TokenBucket } from "../../../src/base/token_bucket.ts";
import { REQUEST_BYTES, REQUEST_ROWS } from "../../../src/client/batch_set.ts";
import type { Table } from "../../../src/client/mod.ts";
import type { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { partitionIndexOf } from "../../../src/schema/key_format.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { expiryOf } from "../../rows/expiry.ts";
import type { ParquetRow } from "../../rows/parquet_write.ts";
import { KeyWriter } from "../../shell/redis/key_writer.ts";
import { addRow } from "../bulk/intake.ts";
import type { RowSink } from "../bulk/spill.ts";
import { showBytes } from "./column_types.ts";
import { connect } from "./connection.ts";
import { type InputRecord, RecordDecoder } from "./input_rows.ts";
import { mappingOf, redisKeysOf, type Schema } from "./mapping.ts";
import type { Options } from "./options.ts";
import { redisKeyOf } from "./redis_records.ts";
import { changeEach, deleteKey, deleteRows, mergeHash, PARALLEL_KEYS } from "./record_changes.ts";

/** What all tasks of a write share. */
export interface WriteJob {
  readonly schema: Schema;
  readonly tableId: number;
  /** Cluster time, in Unix milliseconds. A stream has none, and its TTLs count from the start of each task. */
  readonly startedAt: number | undefined;
  /** Present if the records are written as Redis keys. */
  readonly redis: RedisLayout | undefined;
}

/** The time that paces a writer. */
interface Timer {
  now(): number;
  sleep(ms: number): Promise<void>;
}

const GROUP_RECORDS_MAX = 4096;
const GROUPS_PER_SECOND = 10;
/** The length that precedes the hash key in a stored key. */
const KEY_HEADER_BYTES = 2;

/** @throws {Error} If a column is wrong, or the table cannot take the rows */
export async function planWrite(
  options: Options<"write">,
  schema: Schema,
  isStream: boolean,
): Promise<WriteJob> {
  const mapping = mappingOf(schema, options, options.operation);
  await using connection = await connect(options);
  const layout = await connection.redisLayout();
  const redis = redisKeysOf(mapping, options, layout);
  if (layout !== undefined && redis === undefined) {
    throw new Error(
      `Table "${options.table}" is a Redis table: set the option "key" to write strings or hashes. ` +
        'To write stored rows, use build_dataset with the option "redis", or "import"',
    );
  }
  if (redis === undefined && mapping.use === "merge") {
    throw new Error(
      'operation="merge" requires a Redis table: in other tables, every write keeps the other columns',
    );
  }
  if (redis?.hasCollections === false && mapping.layout === "columns" && mapping.use !== "delete") {
    throw new Error(
      `Table "${options.table}" has only strings: set its redis.types to all, or use ` +
        'layout="json" or layout="value"',
    );
  }
  const startedAt = isStream ? undefined : connection.table.now();
  return { schema, tableId: connection.tableId, startedAt, redis };
}

/** Resolves when all rows are durable. @throws {Error} Some rows may have been written */
export async function writeLive(
  options: Options<"write">,
  job: WriteJob,
  batches: AsyncIterable<Uint8Array>,
  timer: Timer = { now: () => performance.now(), sleep },
): Promise<void> {
  await using connection = await connect(options, job.tableId);
  const { cluster, table } = connection;
  const mapping = mappingOf(job.schema, options, options.operation);
  const decoder = new RecordDecoder(mapping, options.keyPrefix);
  const startedAt = job.startedAt ?? table.now();
  const perSecond = options.taskRowsPerSecond;
  const size = Math.min(GROUP_RECORDS_MAX, Math.ceil(perSecond / GROUPS_PER_SECOND) || Infinity);
  const bucket = new TokenBucket({ perSecond, capacity: size }, timer.now());
  async function writeAll<Unit>(
    convert: (record: InputRecord) => Unit,
    store: (group: Unit[]) => Promise<void>,
  ): Promise<void> {
    for await (const batch of batches) {
      const units: Unit[] = [];
      decoder.forEach(batch, (record) => units.push(convert(record)));
      while (units.length > 0) {
        const group = units.splice(0, size);
        if (perSecond > 0) {
          bucket.refill(timer.now());
          bucket.take(group.length);
          if (bucket.tokens < 0) await timer.sleep(-bucket.tokens * 1000 / perSecond);
        }
        await store(group);
      }
    }
  }
  const changeAll = (change: (record: InputRecord) => Promise<void>): Promise<void> =>
    writeAll((record) => record, (group) => changeEach(group, change));
  if (job.redis === undefined) {
    const hasOnlyKeys = mapping.layout === "columns" && mapping.data.length === 0;
    if (hasOnlyKeys && mapping.use === "delete") {
      return await changeAll(({ hashKey }) => deleteRows(table, hashKey));
    }
    return await writeAll(
      (record) => ({ record, rows: rowsOf(record, options.ttl, startedAt) }),
      async (group) => {
        await storeRecords(table, group.map(({ rows }) => rows));
        if (hasOnlyKeys) await deleteExpired(table, group.map(({ record }) => record), startedAt);
      },
    );
  }
  const keyspace = { layout: job.redis, database: Number(options.database) };
  const fallback = expiryOf({ ttl: options.ttl, expiresAt: 0 }, startedAt);
  if (mapping.use === "delete") {
    return await changeAll(({ hashKey }) => deleteKey(table, keyspace, hashKey));
  }
  if (mapping.use === "merge") {
    return await changeAll((record) =>
      mergeHash(table, keyspace, record, expiryOf(record, startedAt) || fallback)
    );
  }
  const writer = new KeyWriter(cluster, table, job.redis);
  await writeAll(
    (record) => redisKeyOf(keyspace, mapping, record, expiryOf(record, startedAt) || fallback),
    (group) => storeKeys(writer, group),
  );
}

/** A key with a past expiry time and no other column stands for its whole record. */
function deleteExpired(
  table: Table,
  records: readonly InputRecord[],
  nowMs: number,
): Promise<void> {
  return changeEach(records, async ({ hashKey, expiresAt }) => {
    if (expiresAt > 0 && expiresAt * 1000 <= nowMs) await deleteRows(table, hashKey);
  });
}

/** A null becomes a row that has expired, which deletes the column's earlier value. */
function rowsOf(record: InputRecord, defaultTtl: number, startedAt: number): ParquetRow[] {
  const rows: ParquetRow[] = [];
  const sink: RowSink = {
    add: (_, { hashKey, sortKey, value, expireTs }) =>
      rows.push({ hashKey, sortKey, value, expireTs }),
  };
  const plan = { partitions: 1, ttl: defaultTtl, madeAtUs: startedAt * 1000 };
  const { hashKey, ttl } = record;
  for (const { sortKey, value } of record.cells) {
    const expiresAt = value === undefined ? 1 : record.expiresAt;
    const row = { hashKey, sortKey, value: value ?? EMPTY, ttl, expiresAt };
    const problem = addRow(sink, plan, row, 0, 0);
    if (problem !== "") throw new Error(problem);
  }
  return rows;
}

/** Writes the rows of each record with one request, and thus atomically, if they fit into one. */
export async function storeRecords(
  table: Pick<Table, "loadRoutes" | "batchSet">,
  records: readonly (readonly ParquetRow[])[],
): Promise<void> {
  const { partitionCount } = await table.loadRoutes();
  const partitions = Map.groupBy(
    records,
    ([first]) => partitionIndexOf(first!.hashKey, first!.sortKey, partitionCount),
  );
  const results = await Promise.allSettled(
    partitions.values().map(async (own) => {
      let request: ParquetRow[] = [];
      let total = 0;
      for (const rows of own) {
        let bytes = rows.length * (KEY_HEADER_BYTES + rows[0]!.hashKey.length);
        for (const { sortKey, value } of rows) bytes += sortKey.length + value.length;
        const fits = request.length + rows.length <= REQUEST_ROWS && total + bytes <= REQUEST_BYTES;
        if (!fits && request.length > 0) {
          await table.batchSet(request);
          [request, total] = [[], 0];
        }
        for (const row of rows) request.push(row);
        total += bytes;
      }
      await table.batchSet(request);
    }),
  );
  for (const result of results) if (result.status === "rejected") throw result.reason;
}

async function storeKeys(writer: KeyWriter, keys: readonly StoredKey[]): Promise<void> {
  const outcomes = await writer.write(keys, { concurrency: PARALLEL_KEYS });
  for (const [i, outcome] of outcomes.entries()) {
    if (typeof outcome === "string") continue;
    throw new Error(`Key ${showBytes(keys[i]!.name.key)}: ${messageOf(outcome.error)}`);
  }
}
