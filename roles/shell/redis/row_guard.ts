// The commands on single rows address rows as they are stored. These checks keep them from changing a part of a Redis key.

import { EMPTY } from "../../../src/base/bytes.ts";
import type {
  Data,
  Mutate,
  SortKeyRange,
  TableRow,
  TransactionChange,
} from "../../../src/client/mod.ts";
import { hashKeyIn, isMemberRow, nameOf } from "../../../src/redis/evaluator/key_rows/names.ts";
import { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { DEFAULT_LAYOUT } from "../../../src/schema/redis_layout.ts";
import type { Context } from "../context.ts";
import { layoutOf } from "./key_reader.ts";
import { showName } from "./key_report.ts";

/** The sort key that a change writes or deletes. */
export function changedSortKey(change: Mutate | TransactionChange): Data {
  return "put" in change ? change.put : "remove" in change ? change.remove : change.incr;
}

/** It reads the table's settings only if a sort key has the form of a member. @throws {Error} If a row is one */
export async function refuseMembers(
  context: Context,
  hashKey: Uint8Array,
  sortKeys: readonly Data[],
  table = context.tableName,
): Promise<void> {
  const collections = { ...DEFAULT_LAYOUT, hasCollections: true };
  const isMember = (sortKey: Data): boolean =>
    sortKey instanceof Uint8Array && isMemberRow(collections, { hashKey, sortKey });
  const name = sortKeys.some(isMember) ? nameOf(hashKey) : undefined;
  if (name === undefined || (await layoutOf(context.cluster, table))?.hasCollections !== true) {
    return;
  }
  throw new Error(
    `This would change a part of Redis key ${showName(context, name)} and leave it inconsistent. ` +
      "Use a Redis client, or delete the whole key with clear_data",
  );
}

/** @throws {Error} If the row's value encodes a collection, or a string together with its expiry time */
export async function refuseEncoded(context: Context, row: TableRow): Promise<void> {
  const key = StoredKey.of({ ...row, expireTs: 0 });
  if (key === undefined || key.stringValue?.length === row.value.length) return;
  if ((await layoutOf(context.cluster, context.tableName)) === undefined) return;
  throw new Error(`This row encodes a Redis key (${key.type}): change it with a Redis client`);
}

/** @throws {Error} If a range has members of a Redis collection, but not its head */
export async function refusePartialRange(
  context: Context,
  hashKey: Uint8Array,
  range: SortKeyRange,
): Promise<void> {
  const { table } = context;
  const [first] = (await table.multiGet(hashKey, { countMax: 1, stored: true })).rows;
  const value = first?.sortKey.length === 0 ? first.value : undefined;
  const key = value && StoredKey.of({ hashKey, sortKey: EMPTY, value, expireTs: 0 });
  if (key === undefined || key.isSingleRow) return;
  for await (const { sortKey } of table.scan(hashKey, { ...range, noValue: true })) {
    if (sortKey.length === 0) return;
    if (key.owns(sortKey)) return await refuseMembers(context, hashKey, [sortKey]);
  }
}

/** After a delete, warns if the hash key is the name of a Redis key that is stored under another one and therefore remains. */
export async function warnOfEncodedName(context: Context, key: Uint8Array): Promise<void> {
  const { table } = context;
  const hashKey = hashKeyIn(table.routes ?? DEFAULT_LAYOUT, { database: 0, key });
  // The delete has succeeded, even if this user may not read.
  if (hashKey === key || !await table.exist(hashKey, EMPTY).catch(() => false)) return;
  context.warn(
    `Redis key ${context.show(key)} remains, because its hash key is ${context.show(hashKey)}. ` +
      `To delete it, run: clear_data -h exact -x ${context.show(key)} --database 0 -f`,
  );
}
