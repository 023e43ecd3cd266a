// Refuses a new, restored or recalled table, a split or a higher replica count whose replicas would not fit in the memory of the servers. Each
// server reports in its beacons how many replicas its memory limit allows for (src/base/memory_budget.ts).

import type { Reign } from "../state/meta_state.ts";

/** Why the cluster cannot hold so many more replicas; `undefined` if it can, or if a server has not reported. */
export function capacityProblem(reign: Reign, added: number): string | undefined {
  const servers = [...reign.detector.nodes].filter(({ alive }) => alive);
  const isKnown = servers.length > 0 && servers.every(({ replicaCapacity }) => replicaCapacity > 0);
  if (added <= 0 || !isKnown) return undefined;
  // The balancer gives every server the same number of replicas, so the smallest one decides.
  const smallest = servers.reduce((a, b) => b.replicaCapacity < a.replicaCapacity ? b : a);
  let existing = 0;
  for (const { info } of reign.cluster.tables.values()) {
    if (info.status === "dropped" || info.status === "dropping") continue;
    existing += Math.max(info.partitionCount, info.splitTo) * info.maxReplicaCount;
  }
  const each = Math.ceil((existing + added) / servers.length);
  if (each <= smallest.replicaCapacity) return undefined;
  return `Not enough memory for ${added} more replicas: with the ${existing} that exist, each ` +
    `server would hold ${each}, but the memory limit of ${smallest.node} allows for ` +
    `${smallest.replicaCapacity}. Use fewer partitions, add servers or raise the memory limit`;
}
