// Whether a dead server has certainly stopped serving. Its lease from meta has expired, but it may hold an outage lease until
// half of the voters have had contact that it missed. Rules: docs/internals/replication.md, "Meta outages" (§21).

import type { NodeId } from "../../base/ids.ts";
import type { ReplicaReport } from "../../schema/types.ts";
import type { PartitionState } from "./cluster_state.ts";
import type { FailureDetector, NodeState } from "./failure_detector.ts";
import type { MetaBody } from "./io.ts";

/**
 * Records the response that a heartbeat echoes. Only this leader's own timestamp dates a contact: a heartbeat can arrive long
 * after another copy of it received a response.
 *
 * @param reign The name of this leader's term; "" until it has read the metadata store.
 */
export function recordContact(
  node: NodeState,
  { outage }: MetaBody<"beacon">,
  reign: string,
): void {
  if (reign === "" || outage?.reign !== reign) return;
  node.contactAt = Math.max(node.contactAt, outage.contactAt);
}

/** Whether a server serves nothing, and will not until it has had a config sync. A forgotten server counts as stopped. */
export function hasStopped(detector: FailureDetector, node: NodeId, graceMs: number): boolean {
  const state = detector.get(node);
  if (state === undefined) return true;
  if (state.alive) return false;
  if (state.hasExited || !state.joinsOutages) return true;
  const voters = detector.voters();
  const witnesses = voters.filter((voter) => {
    const { joinsOutages, contactAt } = detector.get(voter)!;
    return !joinsOutages || contactAt > state.heardAt + graceMs;
  });
  return 2 * witnesses.length >= voters.length;
}

/** Whether a report shows that its server has no older configuration of the partition. */
export function hasHeard({ config }: PartitionState, report: ReplicaReport | undefined): boolean {
  return report === undefined || report.status === "error" || report.ballot >= config.ballot;
}

/** Whether a live server has yet to report that it does not lead the partition. */
export function mayLead(partition: PartitionState, { node, collected }: NodeState): boolean {
  const report = partition.reports.get(node);
  return !collected || (report?.status === "primary" && !hasHeard(partition, report));
}

/**
 * Whether a former member may still serve the partition. A heartbeat makes a dead server alive, but only a config sync tells it
 * that it was replaced.
 */
export function mayServe(
  detector: FailureDetector,
  partition: PartitionState,
  node: NodeId,
  graceMs: number,
): boolean {
  return detector.isAlive(node)
    ? mayLead(partition, detector.get(node)!)
    : !hasStopped(detector, node, graceMs);
}

/** Why an operation has to wait for a server that {@link mayServe} the partition. */
export function mayServeText(node: NodeId): string {
  return `"${node}" has had no config sync, and may still be serving together with other servers that ` +
    "cannot reach the meta leader. Retry when it or half of the servers are in contact with the leader. " +
    "If they are permanently lost, start empty servers at new addresses first";
}
