// Whether a dead server has certainly stopped serving. Its lease from meta has expired, but it may hold an outage lease until
// half of the voters have had contact that it missed. Rules: docs/internals/replication.md, "Meta outages" (§21).

import type { NodeId } from "../../base/ids.ts";
import type { FailureDetector } from "./failure_detector.ts";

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

/** Why an operation has to wait for a dead server that {@link hasStopped} does not vouch for. */
export function mayServeText(node: NodeId): string {
  return `"${node}" is unreachable, but may still be serving together with other servers that ` +
    "cannot reach the meta leader. Retry when half of the servers are in contact with it";
}
