// Pegasus in the fault benchmark: one meta server with the embedded coordinator and the replica servers, all with
// default settings.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { FakeClock } from "../../support/fake_clock.ts";
import { startHostedCluster } from "../../support/faults/hosted_cluster.ts";
import { META, type Site, type System, TIMEOUT_MS } from "./system.ts";

const TABLE = "faults";
const PARTITIONS = 12;
const REPLICAS = 3;
const VICTIM = "r2";
const DAY_SECONDS = 86_400;

/** @param movesClock Gives the victim a movable clock, and the rows a TTL that a wrong clock could end early. */
export async function startPegasus(site: Site, movesClock: boolean): Promise<System> {
  const { dir, hosts, servers, disks } = site;
  const fake = new FakeClock(`${dir}/clock`);
  const http = `${hosts.addressOf(VICTIM)}:34901`;
  const cluster = await startHostedCluster({
    ...{ dir, hosts, servers: [META, ...servers] },
    through: (name) => disks.get(name)?.through ?? [],
    envOf: (name) => movesClock && name === VICTIM ? { ...fake.env, PEGASUS_HTTP: http } : {},
  });
  await cluster.createTable(TABLE, PARTITIONS, REPLICAS);
  const table = openCluster({ meta: cluster.metas, timeoutMs: TIMEOUT_MS }).table(TABLE);
  const get = async (key: string) => {
    const value = await table.get(key, "");
    return value && fromUtf8(value);
  };
  const offsetSeconds = async () => {
    const response = await fetch(`http://${http}/version`);
    await response.body?.cancel();
    return (Date.parse(response.headers.get("date")!) - Date.now()) / 1000;
  };
  return {
    client: {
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
