// One replica server with tens of gigabytes: how long it takes to start, what it holds, and what reads, steady writes and a
// split are like. One set is loaded into twenty tables, because single writes would take hours.

import { MemoryLimits } from "../../../roles/tools/bench/memory_limit.ts";
import { PegasusTarget } from "../../../roles/tools/bench/pegasus_target.ts";
import { Records } from "../../../roles/tools/bench/row_layout.ts";
import type { Target } from "../../../roles/tools/bench/workload.ts";
import { waitFor } from "../../../roles/tools/onebox/processes.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { makeStore } from "../../support/backup_store.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";
import { ROOT, run } from "../../support/previous_version.ts";
import { settingsOf } from "./beside_kvrocks.ts";
import { lineOf, randomRows } from "./loads.ts";
import { type DiskPlan, limitBytesOf, recordsOf, secondsOf, type Tell } from "./plan.ts";
import { measureSteady, memoryOf } from "./steady.ts";
import { doWork } from "./works.ts";

const TABLES = Array.from({ length: 20 }, (_, i) => `t${i}`);
const PARTITIONS = 2;
/** Rows that are written to the file at a time. */
const PIECE = 5000;

/** See the file comment. */
export async function measureLargeServer(plan: DiskPlan, tell: Tell): Promise<void> {
  const limits = new MemoryLimits(limitBytesOf(plan));
  const store = makeStore();
  const rows = Math.ceil(recordsOf(plan) / TABLES.length);
  try {
    await makeSet(`${store.dir}/objects`, rows, plan.valueBytes);
    const settings = { ...settingsOf(plan), ...store.settings };
    await withCluster({ replicas: 1, settings }, async (cluster) => {
      limits.take(cluster.pidOf("r1"));
      const client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      try {
        const seconds = await secondsOf(() => loadAll(client));
        const what = `${TABLES.length} tables of ${rows} rows are loaded`;
        tell(what, `${seconds.toFixed(0)} s; ${heldBy(cluster)}`);
        await measure({ cluster, client, limits }, plan, rows * TABLES.length, tell);
      } finally {
        await client.close();
      }
    });
  } finally {
    limits.close();
    Deno.removeSync(store.dir, { recursive: true });
  }
}

interface Place {
  readonly cluster: TestCluster;
  readonly client: Cluster;
  readonly limits: MemoryLimits;
}

async function measure(place: Place, plan: DiskPlan, records: number, tell: Tell): Promise<void> {
  const { cluster, client } = place;
  const target = allTables(client, plan);
  await cluster.stop("r1");
  tell("start after a stop", await start(place));
  for (const name of ["first", "later"]) {
    const load = { records, concurrency: 32, rate: 0, durationMs: plan.seconds * 1000 };
    const gets = randomRows(target, "get", load);
    await gets.run(1e9, () => {});
    tell(`${name} gets, 32 outstanding`, `${lineOf(gets.result())}; ${heldBy(cluster)}`);
  }
  const server = { dir: `${cluster.dir}/r1`, pid: cluster.pidOf("r1") };
  await measureSteady(target, records, { ...plan, ...server });
  tell("after the writes", heldBy(cluster));
  await cluster.kill("r1");
  tell("start after a kill", await start(place));
  const split = { cluster: client, table: TABLES[0]!, addServer: () => Promise.resolve() };
  const seconds = await secondsOf(() => doWork("split", split));
  tell(`${PARTITIONS} partitions are split`, `${seconds.toFixed(1)} s`);
}

/** Starts the server without any of its files in memory. @returns When every partition had answered, and what it holds */
async function start({ cluster, client, limits }: Place): Promise<string> {
  const forget = 'find "$1" -type f -exec dd if={} iflag=nocache count=0 status=none ";"';
  await new Deno.Command("sh", { args: ["-c", forget, "sh", `${cluster.dir}/r1`] }).output();
  const keys = Array.from({ length: 10 * PARTITIONS }, (_, i) => `user${i}`);
  const seconds = await secondsOf(async () => {
    await cluster.start("r1");
    limits.take(cluster.pidOf("r1"));
    await Promise.all(TABLES.flatMap((name) => keys.map((key) => client.table(name).get(key, ""))));
  });
  return `${seconds.toFixed(1)} s; ${heldBy(cluster)}`;
}

function heldBy(cluster: TestCluster): string {
  const pid = cluster.pidOf("r1");
  const files = [...Deno.readDirSync(`/proc/${pid}/fd`)].length;
  return `${Math.round(memoryOf(pid) / 1e6)} MB of memory, ${files} open files`;
}

/** Makes the set `set` in a store, of values that do not compress. */
async function makeSet(store: string, rows: number, valueBytes: number): Promise<void> {
  const input = `${store}/rows.jsonl`;
  const records = new Records({ rowsPerHashKey: 1, valueBytes });
  const random = new Uint8Array(Math.ceil(valueBytes * 3 / 4));
  for (let first = 0; first < rows; first += PIECE) {
    const lines = Array.from({ length: Math.min(PIECE, rows - first) }, (_, i) => {
      const { hashKey, sortKey } = records.of(first + i);
      const value = crypto.getRandomValues(random).toBase64().slice(0, valueBytes);
      return `{"hash_key":"${hashKey}","sort_key":"${sortKey}","value":"${value}"}\n`;
    });
    await Deno.writeTextFile(input, lines.join(""), { append: true });
  }
  const files = ["--input", input, "--output", `${store}/bulk/set`];
  await run(ROOT, "bulk", "make", ...files, "--partitions", String(PARTITIONS));
  await Deno.remove(input);
}

async function loadAll({ admin }: Cluster): Promise<void> {
  for (const table of TABLES) {
    await admin.createTable(table, { partitionCount: PARTITIONS, replicaCount: 1 });
    await admin.bulkLoad(table, "start", { store: "here", folder: "set" });
    await waitFor(async () => (await admin.bulkLoad(table, "query")).endedAt !== 0, Infinity, 200);
    const { state, detail } = await admin.bulkLoad(table, "query");
    if (state !== "succeeded") throw new Error(`${table}: ${detail}`);
    console.error(`${table} is loaded`);
  }
}

/** Gets and sets of all tables, whose records are numbered through. */
function allTables(client: Cluster, { valueBytes }: DiskPlan): Target {
  const layout = { rowsPerHashKey: 1, valueBytes };
  const targets = TABLES.map((name) => new PegasusTarget(client, name, layout));
  const each = (operation: "get" | "set") => (record: number) =>
    targets[record % targets.length]![operation](Math.floor(record / targets.length));
  const first = new PegasusTarget(client, TABLES[0]!, layout);
  return Object.assign(first, { get: each("get"), set: each("set") });
}
