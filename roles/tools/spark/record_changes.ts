// The writes of a Spark task that depend on what is stored: deleting all rows of a hash key, and deleting or merging into a
// Redis key. Each of them can be repeated. docs/develop/spark.md, "Deleting and merging".

import { inParallel } from "../../../src/base/async.ts";
import { latin, utf8 } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import type { Table } from "../../../src/client/mod.ts";
import { rowExpiryMs } from "../../../src/redis/evaluator/formats/head_row.ts";
import { hashKeyIn } from "../../../src/redis/evaluator/key_rows/names.ts";
import { callIn } from "../../../src/redis/evaluator/values/databases.ts";
import { showBytes } from "./column_types.ts";
import type { InputRecord } from "./input_rows.ts";
import { type Keyspace, refuseInternal } from "./redis_records.ts";

/** How many keys a task changes at a time. */
export const PARALLEL_KEYS = 128;

/**
 * The arguments are the expiry time ("" keeps it), the position of the last value, the fields with their values,
 * and the fields to delete. Unlike MULTI, a script stops at a key of another type, before it has changed that key's TTL.
 */
const MERGE_SCRIPT = utf8(`
local key, last = KEYS[1], tonumber(ARGV[2])
redis.call('hlen', key)
for i = 3, last, 2 do redis.call('hset', key, ARGV[i], ARGV[i + 1]) end
for i = last + 1, #ARGV do redis.call('hdel', key, ARGV[i]) end
if ARGV[1] ~= '' then redis.call('pexpireat', key, ARGV[1]) end`);

/** Calls `change` for the last record of each key. @throws {Error} That names the key */
export async function changeEach(
  records: readonly InputRecord[],
  change: (record: InputRecord) => Promise<void>,
): Promise<void> {
  const latest = new Map(records.map((record) => [latin(record.hashKey), record]));
  await inParallel(
    [...latest.values()],
    PARALLEL_KEYS,
    (record) =>
      change(record).catch((error: unknown) => {
        throw new Error(`Key ${showBytes(record.hashKey)}: ${messageOf(error)}`);
      }),
  );
}

/** Deletes all rows of a hash key. */
export async function deleteRows(table: Table, hashKey: Uint8Array): Promise<void> {
  for await (const rows of table.scan(hashKey, { noValue: true, batchSize: 1000 }).batches()) {
    // A row that has expired replaces the stored one, and batchSet keeps requests within their size limit.
    await table.batchSet(rows.map(({ sortKey }) => ({ hashKey, sortKey, value: "", expireTs: 1 })));
  }
}

/** Deletes a Redis key of any type. */
export function deleteKey(table: Table, keyspace: Keyspace, key: Uint8Array): Promise<void> {
  return call(table, keyspace, key, "del", [key]);
}

/** Atomically sets the fields that have a value, and deletes the null ones. @param expireTs Seconds since 2016; 0 keeps the TTL. */
export function mergeHash(
  table: Table,
  keyspace: Keyspace,
  { hashKey: key, cells }: InputRecord,
  expireTs: number,
): Promise<void> {
  const pairs = cells.flatMap(({ sortKey, value }) => value === undefined ? [] : [sortKey, value]);
  const nulls = cells.filter(({ value }) => value === undefined).map(({ sortKey }) => sortKey);
  const expiry = utf8(expireTs === 0 ? "" : `${rowExpiryMs(expireTs)}`);
  const args = [expiry, utf8(`${2 + pairs.length}`), ...pairs, ...nulls];
  return call(table, keyspace, key, "eval", [MERGE_SCRIPT, utf8("1"), key, ...args]);
}

async function call(
  table: Table,
  { layout, database }: Keyspace,
  key: Uint8Array,
  name: string,
  args: Uint8Array[],
): Promise<void> {
  refuseInternal({ database, key });
  const hashKey = hashKeyIn(layout, { database, key });
  const [reply] = (await table.structure(hashKey, [callIn(database, { name, args })]))!;
  if (reply!.kind === "error") throw new Error(reply!.text.replace(/ script: .*/, ""));
}
