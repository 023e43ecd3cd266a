// Runs a healthy cluster at production settings under a mixed load, and counts the servers that it suspects or excludes. The
// load cycles through phases that resemble a degraded server. docs/operate/degraded-servers.md, "Measurements".

import { setTimeout as delay } from "node:timers/promises";
import { openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import { makeStore } from "../support/backup_store.ts";
import { makeSet } from "../support/bulk_set.ts";
import { SlowDisk } from "../support/faults/slow_disk.ts";
import { flagsOrExit } from "../support/flags.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";

const { flags } = flagsOrExit({
  summary: "Runs a healthy cluster under a mixed load, and counts the servers that it suspects.",
  flags: {
    "--minutes": { value: "M", help: "duration (60)" },
    "--rate": { value: "M", help: "requests per second (50)" },
    "--phase-seconds": { value: "M", help: "duration of each load phase (60)" },
  },
  exitCodes: "Exit codes: 0 no server was excluded; 1 one was; 2 wrong flags.",
});
const minutes = Number(flags.get("--minutes") ?? 60);
const rate = Number(flags.get("--rate") ?? 50);
const phaseSeconds = Number(flags.get("--phase-seconds") ?? 60);

const SERVERS = ["r1", "r2", "r3"];
const PARTITIONS = 8;
const PRODUCTION = {
  "beacon-interval": "1s",
  "beacon-timeout": "700ms",
  "lease": "5s",
  "lease-safety": "250ms",
  "grace": "6s",
  "failure-check": "500ms",
  "cure-interval": "1s",
  "config-sync-interval": "10s",
  "replica-assign-delay": "30s",
  "log-level": "info",
};
/** Longer than the evidence for an exclusion takes to build up. */
const BURST_MS = 15_000;
const totals = { requests: 0, failed: 0, suspectedSeconds: 0, exclusions: 0 };

const randomValue = (bytes: number) => crypto.getRandomValues(new Uint8Array(bytes));
const randomKey = () => `k${Math.floor(20_000 * Math.random())}`;

async function counted(request: Promise<unknown>): Promise<void> {
  totals.requests++;
  await request.catch((error) => {
    if (!(error instanceof StoreError)) throw error;
    totals.failed++;
  });
}

function mixedRequest(table: Table): Promise<unknown> {
  const draw = Math.random();
  if (draw < 0.45) return table.get(randomKey(), "v");
  if (draw < 0.9) return table.set(randomKey(), "v", randomValue(draw < 0.47 ? 30_000 : 500));
  return draw < 0.95 ? table.incr(randomKey(), "n", 1) : table.del(randomKey(), "v");
}

/** Sends requests as fast as the cluster responds. */
async function burst(callers: number, request: () => Promise<unknown>): Promise<void> {
  const end = performance.now() + BURST_MS;
  await Promise.all(Array.from({ length: callers }, async () => {
    while (performance.now() < end) await counted(request());
  }));
}

async function shell({ metas, cluster }: TestCluster, line: string): Promise<void> {
  const args = ["run", "-A", MAIN, "shell", "--meta", metas[0], "--cluster", cluster, "-e", line];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  if (!success) throw new Error(`${line}: ${await new Blob([stdout, stderr]).text()}`);
}

function phasesOf(cluster: TestCluster, table: Table, disks: SlowDisk[], storeDir: string) {
  let loads = 0;
  return {
    "steady": () => Promise.resolve(),
    "hot partition": () => burst(64, () => table.multiGet("hot")),
    "compaction": () => shell(cluster, "manual_compact t"),
    "uniformly slow disks": async () => {
      for (const disk of disks) disk.setDelay(100);
      await delay(2 * BURST_MS);
      for (const disk of disks) disk.setDelay(0);
    },
    "bulk load": async () => {
      const name = `set${++loads}`;
      const rows = Array.from(
        { length: 10_000 },
        (_, i) => [`b${i}`, "v", name.repeat(50)] as const,
      );
      await makeSet(`${storeDir}/objects/bulk/${name}`, PARTITIONS, rows);
      await shell(cluster, `bulk_load start t here/${name} --wait`);
    },
    "overload": () => burst(256, () => mixedRequest(table)),
    "rebuild": async () => {
      await cluster.kill("r3");
      Deno.removeSync(`${cluster.dir}/r3/data`, { recursive: true });
      await cluster.start("r3");
      await cluster.waitForExactly(3);
      await delay(5000);
      await cluster.waitForTable("t", 3);
      await shell(cluster, "balance");
    },
  };
}

async function soak(cluster: TestCluster, disks: SlowDisk[], storeDir: string): Promise<void> {
  await cluster.createTable("t", PARTITIONS, 3);
  const client = openCluster({ meta: cluster.metas });
  const table = client.table("t");
  for (let i = 0; i < 100; i++) await table.set("hot", `s${i}`, randomValue(200));
  const load = setInterval(() => {
    for (let i = 0; i < rate / 10; i++) void counted(mixedRequest(table));
  }, 100);
  const watch = setInterval(async () => {
    for (const { node, degradation } of await client.admin.listNodes().catch(() => [])) {
      if (degradation === undefined) continue;
      if (degradation.state === "suspected") totals.suspectedSeconds++;
      console.log(`${node} is ${degradation.state}: ${degradation.evidence}`);
    }
  }, 1000);
  try {
    const phases = Object.entries(phasesOf(cluster, table, disks, storeDir));
    const end = performance.now() + 60_000 * minutes;
    for (let i = 0; performance.now() < end; i++) {
      const [name, run] = phases[i % phases.length];
      await Promise.all([run(), delay(1000 * phaseSeconds)]);
      totals.exclusions = cluster.outputOf("m1").split("Server is excluded").length - 1;
      console.log(new Date().toISOString(), name, JSON.stringify(totals));
    }
  } finally {
    clearInterval(load);
    clearInterval(watch);
    await client.close();
  }
}

const store = makeStore();
const disks: SlowDisk[] = [];
for (const name of SERVERS) disks.push(await SlowDisk.create(`${store.dir}/${name}.delay`));
await withCluster({
  settings: { ...PRODUCTION, ...store.settings },
  through: (name) => disks[SERVERS.indexOf(name)]?.through ?? [],
}, (cluster) => soak(cluster, disks, store.dir));
Deno.removeSync(store.dir, { recursive: true });
console.log(`Finished after ${minutes} minutes: ${JSON.stringify(totals)}`);
Deno.exitCode = totals.exclusions === 0 ? 0 : 1;
