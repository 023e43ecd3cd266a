// The commands on single rows address rows as they are stored. These checks keep them from changing a part of a Redis key,
// and from missing a key that is not stored under its name.

import { EMPTY } from "../../../src/base/bytes.ts";
import { Err, hasCode } from "../../../src/base/errors.ts";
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

/** It sends requests only if the keys have a suspect form. @throws {Error} If a row is a member, or {@link refuseKeyName} throws */
export async function refuseMembers(
  context: Context,
  hashKey: Uint8Array,
  sortKeys: readonly Data[],
  table = context.tableName,
): Promise<void> {
  if (sortKeys.some(({ length }) => length === 0)) {
    await refuseKeyName(context, hashKey, "write", table);
  }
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
  if (first === undefined) return await refuseKeyName(context, hashKey, "read");
  const value = first.sortKey.length === 0 ? first.value : undefined;
  const key = value && StoredKey.of({ hashKey, sortKey: EMPTY, value, expireTs: 0 });
  if (key === undefined || key.isSingleRow) return;
  for await (const { sortKey } of table.scan(hashKey, { ...range, noValue: true })) {
    if (sortKey.length === 0) return;
    if (key.owns(sortKey)) return await refuseMembers(context, hashKey, [sortKey]);
  }
}

/**
 * Checks a hash key that is used with the empty sort key. An existing row of another client can always be addressed.
 *
 * @throws {Error} If it is the name of a Redis key that exists under another hash key, or that a write would create out of the
 * reach of Redis clients
 */
export async function refuseKeyName(
  context: Context,
  key: Uint8Array,
  access: "read" | "write",
  name = context.tableName,
): Promise<void> {
  // Encoded hash keys begin with this byte, and so may the binary keys of any table.
  if (key.length === 0 || key[0] === 0xff) return;
  const table = context.cluster.table(name, { timeoutMs: context.state.timeoutMs });
  const hashKey = hashKeyIn(await table.loadRoutes(), { database: 0, key });
  if (hashKey === key) return;
  const exists = (stored: Uint8Array): Promise<boolean> =>
    table.exist(stored, EMPTY).catch((error: unknown) => {
      // The user may only write, or the server has noticed the name itself.
      if (hasCode(error, Err.ACL_DENY, Err.INVALID_ARGUMENT)) return false;
      throw error;
    });
  if (await exists(key)) return;
  const isMeant = await exists(hashKey) ||
    (access === "write" && await layoutOf(context.cluster, name) !== undefined);
  if (!isMeant) return;
  const shown = context.show(key);
  throw new Error(
    `The hash key of Redis key ${shown} is ${
      context.show(hashKey)
    }: use that, or a Redis client. ` +
      `To delete the key, run: clear_data -h exact -x ${shown} --database 0 -f`,
  );
}
