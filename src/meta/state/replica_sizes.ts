// The sizes of replicas as placement sees them, and what each server holds and has yet to receive.

import {
  type Action,
  addsLearner,
  type ClusterState,
  type PartitionState,
  type TableState,
} from "./cluster_state.ts";
import { isMember } from "./config_change.ts";
import { type DiskUse, diskUseOf } from "./disk_use.ts";
import type { MetaBody } from "./io.ts";
import type { Reservations } from "./reserved.ts";

/** The size of a new replica of a partition: that of its largest member, or what a running restore will make it. */
export function replicaBytes(
  reservations: Reservations,
  { info }: TableState,
  { config, reports }: PartitionState,
): number {
  let bytes = Math.max(reservations.expectedBytes(info.name), reports.bytesOf(config.primary));
  for (const node of config.secondaries) bytes = Math.max(bytes, reports.bytesOf(node));
  return bytes;
}

/** Whether a step gives its server a replica. */
export function addsReplica({ change }: Action): boolean {
  return addsLearner({ change }) ||
    change === "ASSIGN_PRIMARY";
}

/** The space of a server that has just reported its disks and replicas. */
export function measureDiskUse(
  reservations: Reservations,
  cluster: ClusterState,
  { node, stats, replicas }: MetaBody<"configSync">,
): DiskUse | undefined {
  if (stats.disks.length === 0) return undefined;
  const ids = new Set(cluster.partitionsOf(node));
  for (const { partition, actions } of cluster.proposed) {
    if (actions.some((action) => action.node === node && addsReplica(action))) ids.add(partition);
  }
  let [held, owed] = [0, 0];
  for (const id of ids) {
    const { table, partition } = cluster.partition(id)!;
    const stored = partition.reports.bytesOf(node);
    const isComplete = stored > 0 && isMember(partition.config, node);
    // Complete replicas differ in size because of compaction, which is not space that the smaller ones will need.
    const bytes = isComplete
      ? reservations.expectedBytes(table.info.name)
      : replicaBytes(reservations, table, partition);
    held += Math.max(stored, bytes);
    owed += Math.max(0, bytes - stored);
  }
  const released = replicas.reduce((sum, one) => sum + (ids.has(one.partition) ? 0 : one.bytes), 0);
  return diskUseOf(stats, { held, owed, released });
}
