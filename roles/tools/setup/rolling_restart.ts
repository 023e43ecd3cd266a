// Restarts servers one at a time, and waits for the cluster to be healthy before and after each.
// docs/operate/upgrade.md, "Upgrading".

import { sleep } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { listNames } from "../../../src/base/name_list.ts";
import type { Admin } from "../../../src/client/mod.ts";

const POLL_MS = 500;
const PROGRESS_MS = 10_000;

/** Polls until `check` returns "", and prints what it waits for. @throws {Error} With the last problem, after `timeoutMs`. */
export async function waitUntil(check: () => Promise<string>, timeoutMs: number): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (let reportAt = performance.now() + PROGRESS_MS;; await sleep(POLL_MS)) {
    const problem = await check().catch(messageOf);
    if (problem === "") return;
    const now = performance.now();
    if (now >= deadline) throw new Error(`Stopping, because ${problem}`);
    if (now < reportAt) continue;
    console.error(`Waiting, because ${problem}`);
    reportAt = now + PROGRESS_MS;
  }
}

/** The addresses of the live meta and replica servers. */
export async function liveServers(admin: Admin): Promise<string[]> {
  const nodes = (await admin.listNodes()).filter(({ alive }) => alive).map(({ node }) => node);
  return [...(await admin.clusterInfo()).metaServers, ...nodes];
}

/** Why no server may be restarted now; "" if one may. */
export async function healthProblem(admin: Admin, servers: readonly string[]): Promise<string> {
  // Until a restarted server has synced, the leader still has the partitions' state from before the restart.
  const states = await Promise.all(
    servers.map((server) => admin.remoteCommand(server, "server-state", []).catch(() => "")),
  );
  const missing = servers.filter((_, i) => !/^(connected|leading|standby)/.test(states[i]!));
  if (missing.length > 0) return `these servers are not ready: ${listNames(missing)}`;
  const { tables, health } = await admin.listTables("available");
  const names = tables.filter(({ tableId }) => health.get(tableId)?.unhealthy !== 0)
    .map(({ name }) => name);
  return names.length === 0 ? "" : `these tables are not fully replicated: ${listNames(names)}`;
}

/** Calls `restart` for each name, whenever `check` finds no problem. */
export async function rollingRestart(
  names: readonly string[],
  restart: (name: string) => Promise<unknown>,
  check: () => Promise<string>,
  timeoutMs: number,
): Promise<void> {
  // A primary takes a moment to notice that a restarted secondary has fallen behind.
  const checkTwice = async (): Promise<string> => await check() || await sleep(POLL_MS).then(check);
  await waitUntil(check, timeoutMs);
  for (const name of names) {
    console.log(`Restarting ${name}`);
    await restart(name);
    await waitUntil(checkTwice, timeoutMs);
  }
}
