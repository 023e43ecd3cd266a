// What a shard knows of tables, as meta told it with the last config sync: names, partition counts, variables.
// A table that meta has not told about yet is known only by what its replicas have stored with them.

import { equalBytes } from "../../../src/base/bytes.ts";
import {
  indexOf,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../../src/base/ids.ts";
import { encode } from "../../../src/schema/codec/codec.ts";
import {
  type CompactionRule,
  parseTableEnvs,
  type TableEnvs,
} from "../../../src/schema/table_envs.ts";
import { type TableInfo, tableInfo } from "../../../src/schema/types.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";

/** The interval at which unused tables are forgotten, ms. */
const PRUNE_MS = 3_600_000;

/** Meta describes a table with each proposal for one of its partitions. */
function isSame(a: TableInfo, b: TableInfo): boolean {
  return a.revision === b.revision && equalBytes(encode(tableInfo, a), encode(tableInfo, b));
}

/** A table as it was described last, and how often it was. */
interface Known {
  readonly info: TableInfo;
  readonly envs: TableEnvs;
  readonly times: number;
}

/** See the file comment. */
export class ShardTables {
  readonly #tables = new Map<TableId, Known>();
  /** The tables that meta has not described since the last pruning. */
  #silent = new Set<TableId>();
  #prunedAt = -Infinity;

  /** Takes newer descriptions; tables that are not mentioned stay. @returns Those that are not as they were. */
  update(tables: readonly TableInfo[]): Set<TableId> {
    const changed = new Set<TableId>();
    for (const info of tables) {
      const { tableId } = info;
      this.#silent.delete(tableId);
      const known = this.#tables.get(tableId);
      const times = this.timesTold(tableId) + 1;
      if (known !== undefined && isSame(known.info, info)) {
        this.#tables.set(tableId, { ...known, times });
        continue;
      }
      this.#tables.set(tableId, { info, envs: parseTableEnvs(info.envs), times });
      changed.add(tableId);
    }
    return changed;
  }

  /** Forgets the tables that have no replica here and have not been described for an hour. @param now Monotonic ms. */
  prune(now: number, stored: () => readonly { readonly partition: PartitionId }[]): void {
    if (now - this.#prunedAt < PRUNE_MS) return;
    this.#prunedAt = now;
    if (this.#silent.size > 0) {
      for (const { partition } of stored()) this.#silent.delete(tableOf(partition));
      for (const tableId of this.#silent) this.#tables.delete(tableId);
    }
    this.#silent = new Set(this.#tables.keys());
  }

  /** How often meta has described a table since the start. */
  timesTold(tableId: TableId): number {
    return this.#tables.get(tableId)?.times ?? 0;
  }

  /** The table of a partition. */
  of(partition: PartitionId): TableInfo | undefined {
    return this.#tables.get(tableOf(partition))?.info;
  }

  /** The partition that a child comes from, of a table that is being split. */
  parentOf(child: PartitionId): PartitionId | undefined {
    const info = this.of(child);
    if (info === undefined || info.splitTo === 0) return undefined;
    const index = indexOf(child) - info.partitionCount;
    return index < 0 ? undefined : partitionId(info.tableId, index);
  }

  /** When tables are to be compacted. */
  *compactionRules(): Generator<readonly [TableId, CompactionRule]> {
    for (const [tableId, { envs }] of this.#tables) yield [tableId, envs.compaction];
  }

  /** Whether a table must not be compacted. */
  forbidsCompaction(tableId: TableId): boolean {
    return this.#tables.get(tableId)?.envs.compaction.disabled ?? false;
  }

  /** Name of a table. */
  nameOf(tableId: TableId): string | undefined {
    return this.#tables.get(tableId)?.info.name;
  }

  /** Names of all known tables. */
  names(): Map<TableId, string> {
    return new Map([...this.#tables].map(([tableId, { info }]) => [tableId, info.name]));
  }

  /** Tells a replica about its table. */
  describe(driver: ReplicaDriver): void {
    const table = this.#tables.get(tableOf(driver.partition));
    if (table !== undefined) driver.describe(table.info, table.envs);
  }
}
