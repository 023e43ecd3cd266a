// A pegasus cluster with default settings, and separate clients for its tables.

import { type Clients, closeClients, openClients } from "../../../roles/tools/bench/clients.ts";
import { PegasusTarget } from "../../../roles/tools/bench/pegasus_target.ts";
import { load } from "../../../roles/tools/bench/runner.ts";
import type { Target } from "../../../roles/tools/bench/workload.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { DEFAULT_TIMINGS, type TestCluster, withCluster } from "../../support/harness.ts";
import { LAYOUT, RECORDS } from "./meter.ts";

/** Undoes the harness's settings. The manual recommends the longer grace period for oversubscribed hosts. */
const SETTINGS = {
  ...DEFAULT_TIMINGS,
  "grace": "6s",
  "cure-interval": "1s",
  "config-sync-interval": "10s",
  "replica-assign-delay": "auto",
  "log-level": "info",
  "memory-limit": "1GiB",
};

export function serverNames(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `r${i + 1}`);
}

export function withFleet(servers: number, use: (cluster: TestCluster) => Promise<void>) {
  return withCluster({ replicas: servers, settings: SETTINGS }, use);
}

/** Creates and fills a table with three replicas, and opens its clients. Disposing of the result drops the table. */
export async function openTable(
  cluster: TestCluster,
  partitions: number,
  clientCount: number,
  signal: AbortSignal,
): Promise<{ clients: Clients<Target> } & AsyncDisposable> {
  const table = `rows${partitions}`;
  await cluster.createTable(table, partitions, 3);
  const open = () => openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  const clients = await openClients(clientCount, () => {
    const target = new PegasusTarget(open(), table, LAYOUT);
    // The meter reads the CPU time from the kernel, without a request to the servers.
    return Object.assign(target, { serverCpuMs: () => Promise.resolve(0) });
  });
  await load(clients[0], RECORDS, 1, () => {}, signal);
  return {
    clients,
    async [Symbol.asyncDispose]() {
      await closeClients(clients);
      await using client = open();
      await client.admin.dropTable(table);
    },
  };
}
