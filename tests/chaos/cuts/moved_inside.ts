// A server is lost with its machine and comes back under its name with another address, as a pod of Kubernetes does.
// Runs in namespaces (sandbox.ts) and prints how long the others needed to find it. docs/operate/deploy-kubernetes.md, "Kubernetes".

import { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";
import { Probe } from "../../../roles/tools/onebox/probe.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { Hosts } from "../../support/faults/hosts.ts";

const TABLE = "moved";
const PARTITIONS = 8;
const REPLICAS = ["r1", "r2", "r3"];
const SERVERS = ["m1", ...REPLICAS];
const WAIT_MS = 90_000;

async function main(dir: string): Promise<void> {
  const hosts = new Hosts(SERVERS);
  hosts.writeNames();
  const local = new LocalCluster({
    dir,
    cluster: "moved",
    flagsOf: () => ["--trusted-network"],
    through: (name) => hosts.on(name),
  });
  local.plan(SERVERS.map((name) => {
    const role = name === "m1" ? "meta" : "replica";
    return { name, role, pid: 0, address: `${name}:${role === "meta" ? 34601 : 34801}` };
  }));
  await local.startAll();
  const probe = new Probe("moved", local.metas);
  await probe.waitForNodes(REPLICAS.length, WAIT_MS);
  await probe.createTable(TABLE, PARTITIONS, REPLICAS.length);
  await whole(probe);
  const cluster = openCluster({ meta: local.metas, timeoutMs: WAIT_MS });
  const table = cluster.table(TABLE);
  let written = 0;
  const writeAll = async () => {
    written++;
    const keys = Array.from({ length: 4 * PARTITIONS }, (_, i) => `${i}`);
    await Promise.all(keys.map((key) => table.set(key, "round", `${written}`)));
    for (const key of keys) {
      const value = await table.get(key, "round");
      if (new TextDecoder().decode(value) !== `${written}`) throw new Error(`${key}: ${value}`);
    }
  };
  await writeAll();
  for (const name of ["r2", "m1"]) {
    hosts.unplug(name);
    await local.kill(name);
    // Longer than the grace: others lead what a replica server led.
    if (name !== "m1") await writeAll();
    hosts.move(name);
    await local.start(name);
    const started = performance.now();
    await writeAll();
    const served = performance.now() - started;
    await whole(probe);
    const healthy = performance.now() - started;
    console.log(
      `${name}: served after ${Math.round(served)} ms, whole after ${Math.round(healthy)} ms`,
    );
  }
  await cluster.close();
  await probe.close();
  await local.stopAll();
}

async function whole(probe: Probe): Promise<void> {
  if (await probe.waitForTable(TABLE, REPLICAS.length, WAIT_MS)) return;
  throw new Error(`Not whole after ${WAIT_MS} ms: ${JSON.stringify(await probe.configs(TABLE))}`);
}

if (import.meta.main) {
  await main(Deno.args[0]!);
  Deno.exit(0);
}
