// The state in the health checks of a separate gateway. It is refreshed in the background, so that a health check never waits
// for the cluster. docs/operate/troubleshooting.md, "Writes fail".

import { ServerInfo } from "../../src/schema/messages/client_rpc.ts";
import { sleep } from "../../src/base/async.ts";
import { type Cluster, Err } from "../../src/client/mod.ts";
import type { GatewayLoad } from "../../src/schema/messages/load_rpc.ts";
import { hasCode } from "../../src/base/errors.ts";

const NO_LEADER = "No meta leader responds, so writes may fail: " +
  'start a meta server or check the network, and run "cluster_info"';

const PROBE_MS = 2000;

/** What a gateway knows of its cluster. */
export interface ClusterHealth {
  /** Why the gateway cannot serve; "" if it can. */
  readonly problem: string;
  readonly warning: string;
}

export const UNREACHABLE: ClusterHealth = {
  problem:
    "Neither a meta leader nor a replica server responds: check the network and the setting meta",
  warning: "",
};

const HEALTHY: ClusterHealth = { problem: "", warning: "" };

/** Whether any of these servers accepts a connection. Without credentials, nothing else can be asked. */
async function anyListens(addresses: readonly string[]): Promise<boolean> {
  const attempts = addresses.map(async (address) => {
    const { hostname, port } = new URL(`tcp://${address}`);
    const signal = AbortSignal.timeout(PROBE_MS);
    (await Deno.connect({ hostname: hostname.replace(/^\[|\]$/g, ""), port: Number(port), signal }))
      .close();
  });
  return await Promise.any(attempts).then(() => true, () => false);
}

/** @throws {StoreError} UNAUTHENTICATED */
async function healthOf(cluster: Cluster, load: GatewayLoad): Promise<ClusterHealth> {
  try {
    const { details } = await cluster.admin.reportGateway(load);
    return { problem: "", warning: details.get("write_problem") ?? "" };
  } catch (error) {
    if (hasCode(error, Err.UNAUTHENTICATED)) throw error;
    const isServed = await cluster.servers.ask(ServerInfo, {}) !== undefined;
    return isServed ? { problem: "", warning: NO_LEADER } : UNREACHABLE;
  }
}

/**
 * Reports the cluster's health until the signal aborts.
 *
 * @param addresses The meta and replica servers of the settings, for as long as no user is connected.
 * @param connections Those of the gateway's users, because it has no credentials of its own.
 * @param load Is sent with each request, for the dashboard.
 */
export async function watchCluster(
  addresses: readonly string[],
  connections: () => readonly Cluster[],
  load: () => GatewayLoad,
  report: (health: ClusterHealth) => void,
  intervalMs: number,
  signal: AbortSignal,
): Promise<void> {
  // Retrying an outdated password would throttle its user's logins.
  const rejected = new WeakSet<Cluster>();
  while (!signal.aborted) {
    const cluster = connections().find((one) => !rejected.has(one));
    if (cluster === undefined) report(await anyListens(addresses) ? HEALTHY : UNREACHABLE);
    else {
      const health = await healthOf(cluster, load()).catch(() => void rejected.add(cluster));
      if (health !== undefined && connections().includes(cluster)) report(health);
    }
    await sleep(intervalMs, signal);
  }
}
