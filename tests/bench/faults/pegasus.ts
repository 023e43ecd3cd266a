// Pegasus in the fault benchmark: one meta server with the embedded coordinator and the replica servers, all with
// default settings, unless a fault needs another setup.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { FakeClock } from "../../support/fake_clock.ts";
import { FaultyDisk } from "../../support/faults/faulty_disk.ts";
import { randomBytes, seeded } from "../../support/seed.ts";
import { startHostedCluster } from "../../support/faults/hosted_cluster.ts";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { CLIENT } from "../../support/faults/hosts.ts";
import { SmallDisk } from "../../support/small_disk.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { startGateway } from "./gateway.ts";
import { META, type Setup, type Site, STANDBY, type System, TIMEOUT_MS } from "./system.ts";

const TABLE = "faults";
const PARTITIONS = 12;
const REPLICAS = 3;
const VICTIM = "r2";
const DAY_SECONDS = 86_400;

const SMALL_DISK_MIB = 512;

/** One server with ZooKeeper's usual tick, on the client's host. @returns The `coordinator` setting. */
async function startZooKeeper({ hosts }: Site): Promise<string> {
  const { address } = await TestZooKeeper.start({
    hostname: hosts.addressOf(CLIENT),
    tickMs: 2000,
  });
  return `zookeeper://${address}/faults`;
}

/** Puts rows into a server's SST files that are too large for a short range, and so stay uncached. @returns A read of one. */
async function storeRecords(library: Cluster, server: string): Promise<() => Promise<void>> {
  const [table, random, count] = [library.table(TABLE), seeded("records"), 4 * PARTITIONS];
  for (let i = 0; i < count; i++) await table.set(`${i}`, "", randomBytes(random, 70_000));
  await library.admin.remoteCommand(server, "checkpoint", []);
  return async () => {
    const { rows } = await table.multiGet(`${random.below(count)}`, { noValue: true });
    if (rows.length !== 1) throw new Error("A stored row is missing");
  };
}

export async function startPegasus(site: Site, setup: Setup): Promise<System> {
  const { movesClock, zooKeeper } = setup;
  const { dir, hosts, servers, disks } = site;
  const fake = new FakeClock(`${dir}/clock`);
  const http = `${hosts.addressOf(VICTIM)}:34901`;
  const smallDisk = setup.smallDisk === undefined
    ? undefined
    : new SmallDisk(pathsOf(dir, setup.smallDisk).dataDir, SMALL_DISK_MIB);
  const dataDisk = setup.dataDisk ? await FaultyDisk.create(`${dir}/faults`) : undefined;
  const victimEnv = {
    ...movesClock && { ...fake.env, PEGASUS_HTTP: http },
    ...dataDisk && { ...dataDisk.env, PEGASUS_LOG_DIR: `${dir}/${VICTIM}/shared-log` },
  };
  const cluster = await startHostedCluster({
    ...{ dir, hosts, servers: [META, ...zooKeeper ? [STANDBY] : [], ...servers] },
    coordinator: zooKeeper ? await startZooKeeper(site) : undefined,
    through: (name) => disks.get(name)?.through ?? [],
    envOf: (name) => name === VICTIM ? victimEnv : {},
  });
  const envs = new Map(setup.gateway ? [["redis.types", "all"]] : []);
  await cluster.probe.createTable(TABLE, PARTITIONS, REPLICAS, envs);
  await cluster.waitForTable(TABLE, REPLICAS);
  const flags = [
    `--redis-tables=${TABLE}`,
    `--servers=${cluster.addressOf("r1")}`,
    "--log-level=error",
  ];
  const gateway = setup.gateway ? await startGateway(cluster, flags) : undefined;
  const library = openCluster({ meta: cluster.metas, timeoutMs: TIMEOUT_MS });
  const table = library.table(TABLE);
  const readStored = dataDisk && await storeRecords(library, cluster.addressOf(VICTIM));
  const get = async (key: string) => {
    await readStored?.();
    const value = await table.get(key, "");
    return value && fromUtf8(value);
  };
  const offsetSeconds = async () => {
    const response = await fetch(`http://${http}/version`);
    await response.body?.cancel();
    return (Date.parse(response.headers.get("date")!) - Date.now()) / 1000;
  };
  return {
    ...{ admin: library.admin, smallDisk, dataDisk, gateway },
    client: gateway?.client ?? {
      get,
      put: async (key, value) => {
        await table.set(key, "", value, movesClock ? { ttl: DAY_SECONDS } : undefined);
      },
      increment: async (key) => void await table.incr(key, ""),
      count: async (key) => Number(await get(key) ?? 0),
    },
    servers: [META, ...servers],
    ...(movesClock ? { clock: { fake, offsetSeconds } } : {}),
    victims: () => Promise.resolve([VICTIM, "r3"]),
    pidOf: (server) => cluster.pidOf(server),
    kill: (server) => cluster.kill(server),
    stop: (server) => cluster.stop(server),
    start: (server) => cluster.start(server),
    waitUntilHealthy: async () => {
      await cluster.waitForNodes(servers.length);
      await cluster.waitForTable(TABLE, REPLICAS);
    },
  };
}
