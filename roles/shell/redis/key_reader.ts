// Reads a Redis table as whole keys. docs/operate/redis-tables.md.

import {
  type Cluster,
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
import { EMPTY } from "../../../src/base/bytes.ts";
import { hashKeyIn } from "../../../src/redis/evaluator/key_rows/names.ts";
import { foundRowsIn, storedRowsCall } from "../../../src/redis/evaluator/commands/stored_rows.ts";
import { RowSpill } from "./row_spill.ts";
import { COLOCATE_ENV } from "../../../src/schema/redis_colocation.ts";
import type { Context } from "../context.ts";

/** At least the settings of a table that affect Redis keys; `undefined` if they cannot be found out. */
export async function settingsOf(
  cluster: Cluster,
  table: string,
): Promise<ReadonlyMap<string, string> | undefined> {
  try {
    const { tables } = await cluster.admin.listTables("available");
    return tables.find(({ name }) => name === table)?.envs ?? new Map();
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== Err.HANDLER_NOT_FOUND) throw error;
    return await settingsOfReplica(cluster.table(table));
  }
}

/** A proxy does not list tables, but a replica tells a reader how it stores Redis keys. */
async function settingsOfReplica(table: Table): Promise<Map<string, string> | undefined> {
  const hashKey = hashKeyIn(await table.loadRoutes(), { database: 0, key: EMPTY });
  const call = storedRowsCall(hashKey, { single: [], ranges: [] });
  const [reply] = await table.structure(hashKey, [call]).catch((error: unknown) => {
    const code = error instanceof StoreError ? error.code : undefined;
    if (code === Err.ACL_DENY) return undefined;
    throw error;
  }) ?? [];
  if (reply?.kind !== "bytes") return undefined;
  const { rules } = foundRowsIn(reply.value);
  const settings = new Map([["default_ttl", String(rules.defaultTtlSeconds)]]);
  if (rules.hasCollections) settings.set("redis.types", "all");
  if (rules.hasPlainExpiry) settings.set("redis.plain_expiry", "true");
  if (rules.colocation) settings.set(COLOCATE_ENV, rules.colocation);
  if (rules.formats?.mayReencode) settings.set("redis.encodings", "compact");
  if (rules.isSlotted) settings.set("redis.slots", "true");
  return settings;
}

/** `undefined` unless the table is known to be a Redis table. */
export async function layoutOf(cluster: Cluster, table: string): Promise<RedisLayout | undefined> {
  return redisLayoutOf(await settingsOf(cluster, table) ?? []);
}

/** The current table without the compression of --zstd, which must not change the rows of Redis keys. */
export function storedTable({ cluster, table }: Context): Table {
  return cluster.table(table.name, { timeoutMs: table.timeoutMs });
}

/** Reads one key from one snapshot, unless its server fails meanwhile. @param onRow Sees its rows with their versions */
export async function readKey(
  table: Table,
  hashKey: Uint8Array,
  keepsMembers: boolean,
  onRow?: (row: TableRow, key: StoredKey) => void,
): Promise<StoredKey | undefined> {
  let key: StoredKey | undefined;
  const grouper = new SortedGrouper(DEFAULT_LAYOUT, keepsMembers, (unit) => {
    if (unit instanceof StoredKey) key = unit;
  });
  for await (const rows of table.scan(hashKey, { returnVersion: true, stored: true }).batches()) {
    for (const row of rows) {
      const owner = grouper.add(row as FullRow);
      if (owner !== undefined) onRow?.(row, owner);
    }
  }
  grouper.end();
  return key;
}

/**
 * The keys and other rows of a table, in batches that may be empty. It includes keys that have just expired. The members of a key
 * can be read until the next batch is requested.
 *
 * @param options They must select whole hash keys.
 */
export async function* readUnits(
  table: Table,
  layout: RedisLayout,
  options: FullScanOptions,
  keepsMembers: boolean,
): AsyncGenerator<Unit[], void> {
  const scan = table.fullScan({ ...options, returnExpireTs: true, stored: true, parallel: 1 });
  const reread: KeyRereader = (hashKey, onRow) => readKey(table, hashKey, keepsMembers, onRow);
  yield* groupUnits(scan.batches() as AsyncIterable<FullRow[]>, layout, keepsMembers, reread);
}

/** Reads a key again, as {@link readKey} does. */
export type KeyRereader = (
  hashKey: Uint8Array,
  onRow: (row: TableRow, key: StoredKey) => void,
) => Promise<StoredKey | undefined>;

/** {@link readUnits} for any rows in key order. @param reread Not needed if the rows are from one snapshot */
export async function* groupUnits(
  blocks: AsyncIterable<readonly FullRow[]>,
  layout: RedisLayout,
  keepsMembers: boolean,
  reread?: KeyRereader,
): AsyncGenerator<Unit[], void> {
  using spill = new RowSpill();
  const ready: Unit[] = [];
  const grouper = new SortedGrouper(layout, keepsMembers, (unit) => ready.push(unit));
  async function* take(): AsyncGenerator<Unit[], void> {
    const [found, units]: [Unit[], Unit[]] = [ready.splice(0), []];
    for (const unit of found) {
      // After a failover or a split, a scan continues in another snapshot, possibly in the middle of a key.
      const isTorn = unit instanceof StoredKey && unit.repairableProblem !== unit.expiryProblem;
      const current = isTorn && reread !== undefined
        ? await reread(unit.hashKey, (_, key) => spill.limit(key.members))
        : unit;
      if (current !== undefined) units.push(current);
    }
    yield units;
    for (const unit of [...found, ...units]) {
      if (unit instanceof StoredKey) spill.release(unit.members);
    }
  }
  for await (const rows of blocks) {
    for (const row of rows) {
      const key = grouper.add(row);
      if (key !== undefined) spill.limit(key.members);
    }
    yield* take();
  }
  grouper.end();
  yield* take();
}

/** Scans a hash key as a scan of the table would: a Redis string that is too long for a row is returned as its stored rows. */
export async function* hashKeyBatches(
  table: Table,
  hashKey: Uint8Array,
  options: NonNullable<Parameters<Table["scan"]>[1]>,
): AsyncGenerator<TableRow[], void> {
  let hasRows = false;
  try {
    for await (const rows of table.scan(hashKey, options).batches()) {
      hasRows ||= rows.length > 0;
      yield rows;
    }
  } catch (error) {
    // Such a string is the first row. Any other invalid request fails again.
    if (hasRows || !(error instanceof StoreError) || error.code !== Err.INVALID_ARGUMENT) {
      throw error;
    }
    yield* table.scan(hashKey, { ...options, stored: true }).batches();
  }
}
