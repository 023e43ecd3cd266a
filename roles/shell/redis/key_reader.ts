// Reads a Redis table as whole keys. docs/operate/redis-tables.md.

import {
  type Admin,
  Err,
  type FullScanOptions,
  StoreError,
  type Table,
  type TableRow,
} from "../../../src/client/mod.ts";
import { SortedGrouper, type Unit } from "../../../src/redis/evaluator/key_rows/grouping.ts";
import { type FullRow, StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import {
  DEFAULT_LAYOUT,
  type RedisLayout,
  redisLayoutOf,
} from "../../../src/schema/redis_layout.ts";

/** The settings of a table; `undefined` behind a proxy, which does not report them. */
export async function settingsOf(
  admin: Admin,
  table: string,
): Promise<ReadonlyMap<string, string> | undefined> {
  try {
    const { tables } = await admin.listTables("available");
    return tables.find(({ name }) => name === table)?.envs ?? new Map();
  } catch (error) {
    if (error instanceof StoreError && error.code === Err.HANDLER_NOT_FOUND) return undefined;
    throw error;
  }
}

/** `undefined` unless the table is known to be a Redis table. */
export async function layoutOf(admin: Admin, table: string): Promise<RedisLayout | undefined> {
  return redisLayoutOf(await settingsOf(admin, table) ?? []);
}

/** Reads one key from one snapshot, unless its server fails meanwhile. @param onRow Sees its rows with their versions */
export async function readKey(
  table: Table,
  hashKey: Uint8Array,
  keepsMembers: boolean,
  onRow?: (row: TableRow) => void,
): Promise<StoredKey | undefined> {
  let key: StoredKey | undefined;
  const grouper = new SortedGrouper(DEFAULT_LAYOUT, keepsMembers, (unit) => {
    if (unit instanceof StoredKey) key = unit;
  });
  for await (const rows of table.scan(hashKey, { returnVersion: true }).batches()) {
    for (const row of rows) if (grouper.add(row as FullRow)) onRow?.(row);
  }
  grouper.end();
  return key;
}

/**
 * The keys and other rows of a table, in batches that may be empty. It includes keys that have just expired.
 *
 * @param options They must select whole hash keys.
 */
export async function* readUnits(
  table: Table,
  layout: RedisLayout,
  options: FullScanOptions,
  keepsMembers: boolean,
): AsyncGenerator<Unit[], void> {
  const ready: Unit[] = [];
  const grouper = new SortedGrouper(layout, keepsMembers, (unit) => ready.push(unit));
  const take = async (): Promise<Unit[]> => {
    const units: Unit[] = [];
    for (const unit of ready.splice(0)) {
      // After a failover or a split, a scan continues in another snapshot, possibly in the middle of a key.
      const isTorn = unit instanceof StoredKey && unit.problem !== undefined;
      const current = isTorn ? await readKey(table, unit.hashKey, keepsMembers) : unit;
      if (current !== undefined) units.push(current);
    }
    return units;
  };
  const scan = table.fullScan({ ...options, returnExpireTs: true, parallel: 1 });
  for await (const rows of scan.batches()) {
    for (const row of rows) grouper.add(row as FullRow);
    yield await take();
  }
  grouper.end();
  yield await take();
}
