// The warning in the health checks of a separate gateway. It is refreshed in the background, so that a health check never waits
// for the cluster. docs/operate/troubleshooting.md, "Writes fail".

import { sleep } from "../../src/base/async.ts";
import { type Cluster, Err } from "../../src/client/mod.ts";
import type { GatewayLoad } from "../../src/schema/messages/load_rpc.ts";
import { hasCode } from "../../src/base/errors.ts";

const NO_LEADER = "No meta leader responds, so writes may fail: " +
  'start a meta server or check the network, and run "cluster_info"';

/**
 * Reports the current warning, or "" if there is none, until the signal aborts.
 *
 * @param connections Those of the gateway's users, because it has no credentials of its own.
 * @param load Is sent with each request, for the dashboard.
 */
export async function watchCluster(
  connections: () => readonly Cluster[],
  load: () => GatewayLoad,
  report: (warning: string) => void,
  intervalMs: number,
  signal: AbortSignal,
): Promise<void> {
  // Retrying an outdated password would throttle its user's logins.
  const rejected = new WeakSet<Cluster>();
  while (!signal.aborted) {
    const cluster = connections().find((one) => !rejected.has(one));
    try {
      report((await cluster?.admin.reportGateway(load()))?.details.get("write_problem") ?? "");
    } catch (error) {
      if (hasCode(error, Err.UNAUTHENTICATED)) rejected.add(cluster!);
      else if (connections().includes(cluster!)) report(NO_LEADER);
    }
    await sleep(intervalMs, signal);
  }
}
