// Which partition of a table becomes two next, and what is stored when it does. Parents are split in the order of their
// indices, one at a time, so that children come in order too, and a table's list of partitions never has a hole. Rules:
// docs/internals/replication.md, "Split" (§18); docs/internals/meta.md, "Splitting a table".

import { indexOf, partitionId } from "../../base/ids.ts";
import { tableDups } from "../../schema/dup_records.ts";
import { CHILD_DECREE_GAP } from "../../schema/partition_config.ts";
import type { PartitionConfig, TableInfo } from "../../schema/types.ts";
import type { PartitionState, TableState } from "../state/cluster_state.ts";
import { nextConfig } from "../state/config_change.ts";

/** Children that have a configuration, of a table that is being split. */
export function registeredChildren({ info, partitions }: TableState): number {
  return info.splitTo === 0 ? 0 : partitions.length - info.partitionCount;
}

/** Whether the table is being split, and this partition is the one that becomes two next. */
export function isNextParent(
  table: TableState,
  partition: Pick<PartitionState, "partition">,
): boolean {
  const { splitTo } = table.info;
  return splitTo !== 0 && indexOf(partition.partition) === registeredChildren(table);
}

/** Whether an operator has stopped the split, or this partition of it. */
export function isHeld(
  { info }: TableState,
  partition: Pick<PartitionState, "partition">,
): boolean {
  return info.splitPaused || info.splitHeld.includes(indexOf(partition.partition));
}

/**
 * Whether another cluster is about to take the writes of the table: it would have to compare the rows of each new partition
 * first, and no client writes meanwhile.
 */
export function isHandedOver({ info }: TableState): boolean {
  return tableDups(info.envs).role?.next !== undefined;
}

/** What one step of a split stores, as one group. */
export interface SplitStep {
  readonly parent: PartitionConfig;
  readonly child: PartitionConfig;
  /** With the last child: the table has its new partition count. */
  readonly table: TableInfo | undefined;
}

/** What the primary's request makes of the table, or why it may not. */
export function splitStep(
  table: TableState,
  partition: PartitionState,
  requested: PartitionConfig,
): SplitStep | string {
  const { info } = table;
  const { config } = partition;
  if (!isNextParent(table, partition)) return "the partition is not due to be split now";
  if (requested.count !== info.splitTo) {
    return `the requested partition count ${requested.count} ` +
      "is not the next one";
  }
  const same = nextConfig(config, "SPLIT", config.primary);
  if (same === undefined) return "the partition has no primary";
  const { committedHint } = requested;
  const parent = { ...same, count: info.splitTo, committedHint };
  const child: PartitionConfig = {
    ...parent,
    partition: partitionId(info.tableId, indexOf(partition.partition) + info.partitionCount),
    lastDrops: [],
    committedHint: committedHint + CHILD_DECREE_GAP,
  };
  const isLast = registeredChildren(table) + 1 === info.partitionCount;
  const next = {
    ...info,
    partitionCount: info.splitTo,
    splitTo: 0,
    splitPaused: false,
    splitHeld: [],
  };
  return { parent, child, table: isLast ? { ...next, revision: info.revision + 1 } : undefined };
}
