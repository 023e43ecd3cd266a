// A table of a pegasus cluster as the target of a benchmark: connects, and makes the table if there is none.

import { type Cluster, Err, openCluster, StoreError } from "../../../src/client/mod.ts";
import { readClientSecurity } from "../../process/client_security.ts";
import { type Clients, openClients } from "./clients.ts";
import type { BenchOptions, TablePlace } from "./flags.ts";
import { PegasusTarget } from "./pegasus_target.ts";
import type { RowLayout } from "./row_layout.ts";
import { ThriftTarget } from "./thrift_target.ts";
import type { Target } from "./workload.ts";

/** @param meta @default that of the options @throws {StoreError} If the cluster does not answer */
export async function connect(options: BenchOptions, meta = options.meta): Promise<Cluster> {
  const security = await readClientSecurity(options);
  return await openCluster({ meta: [...meta], timeoutMs: 10_000, role: "bench", ...security });
}

/** Opens `options.clients` clients. @throws {StoreError} If the cluster does not respond, or cannot create the table. */
export function openPegasus(
  { meta, table }: TablePlace,
  options: BenchOptions,
  layout: RowLayout,
): Promise<Clients<Target>> {
  return openClients<Target>(options.clients, async (index) => {
    if (options.protocol === "thrift") {
      return await ThriftTarget.open({ meta, table }, options.partitions, layout);
    }
    const cluster = await connect(options, meta);
    try {
      if (index === 0) await ensureTable(cluster, table, options.partitions);
    } catch (cause) {
      await cluster.close();
      throw cause;
    }
    return new PegasusTarget(cluster, table, layout);
  });
}

/** Makes a table if there is none. */
export async function ensureTable(
  cluster: Cluster,
  table: string,
  partitions: number,
  envs: Readonly<Record<string, string>> = {},
): Promise<void> {
  const { tables } = await cluster.admin.listTables("available");
  if (tables.some(({ name }) => name === table)) return;
  const alive = (await cluster.admin.listNodes()).filter((node) => node.alive).length;
  if (alive === 0) {
    throw new StoreError(Err.NOT_ENOUGH_MEMBER, "The cluster has no live replica server");
  }
  await cluster.admin.createTable(table, {
    partitionCount: partitions,
    replicaCount: Math.min(3, alive),
    envs,
  });
}
