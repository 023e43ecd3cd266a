// Shares out the `add-secondary-max` places of a server among its learners, by their priority. Catching up from the log has
// that many places of its own, so it neither waits for a copy nor costs one its progress. docs/internals/meta.md, "Copies".

import type { NodeId } from "../../base/ids.ts";
import { CopyPriority } from "../../schema/copy_priority.ts";
import type { ClusterState, PartitionState } from "../state/cluster_state.ts";

interface Holder {
  readonly partition: PartitionState;
  readonly priority: number;
}

/** The learners of a server that compete with one of this priority. */
function rivalsOf(cluster: ClusterState, node: NodeId, own: number): Holder[] {
  const isCatchUp = own === CopyPriority.CATCH_UP;
  return Array.from(
    cluster.incoming(node),
    ([{ priority = CopyPriority.REPAIR }, partition]) => ({ partition, priority }),
  )
    .filter(({ priority }) => (priority === CopyPriority.CATCH_UP) === isCatchUp);
}

/** Whether a server has a place that is free, or held by lower work. */
export function hasPlace(
  cluster: ClusterState,
  node: NodeId,
  priority: number,
  placesMax: number,
): boolean {
  return rivalsOf(cluster, node, priority).filter((one) => one.priority <= priority).length <
    placesMax;
}

/** The partition that loses its place to a learner that has just begun: of the lowest work, that with the least progress. */
export function displacedBy(
  cluster: ClusterState,
  node: NodeId,
  priority: number,
  placesMax: number,
): PartitionState | undefined {
  const rivals = rivalsOf(cluster, node, priority);
  if (rivals.length <= placesMax) return undefined;
  const copied = ({ partition }: Holder): number =>
    partition.reports.get(node)?.copy?.bytesDone ?? 0;
  return rivals.filter((one) => one.priority > priority)
    .sort((a, b) => b.priority - a.priority || copied(a) - copied(b))[0]?.partition;
}
