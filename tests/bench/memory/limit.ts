// Servers with default settings, each in a memory cgroup, go through the workloads that need most memory.

import { WORKS } from "../../../roles/tools/bench/large_works.ts";
import { waitFor } from "../../../roles/tools/onebox/processes.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { makeStore } from "../../support/backup_store.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";
import { ControlGroup } from "./control_group.ts";
import { redisReaders, withRole } from "./forwarders.ts";
import {
  CLIENTS,
  closedLoop,
  cpuTicks,
  DEFAULT_SETTINGS,
  LARGE_BYTES,
  LARGE_ROWS,
  pause,
  valueOf,
} from "./load.ts";

/** What is measured. */
export interface LimitPlan {
  readonly mebibytes: number;
  readonly partitions: number;
  readonly megabytes: number;
  readonly steps: readonly string[];
  /** The replica server is killed and started again after each step. */
  readonly restarts: boolean;
}

interface Place {
  readonly cluster: TestCluster;
  readonly client: Cluster;
  readonly plan: LimitPlan;
  readonly groups: ReadonlyMap<string, ControlGroup>;
}

const ROW_BYTES = 100_000;
/** Long enough for idle databases to close. */
const IDLE_WINDOWS = 12;
const IDLE_SECONDS = 10;
const TIMEOUT_MS = 60_000;

const rowsOf = ({ megabytes }: LimitPlan) => megabytes * 1e6 / ROW_BYTES;

function getAll({ client, plan }: Place, rows = rowsOf(plan)) {
  return closedLoop(32, (i) => i < rows, async (i) => {
    if (await client.table("wide").get(`k${i}`, "") === undefined) throw new Error(`k${i} is lost`);
  });
}

/** Each of many clients keeps 16 operations on large values outstanding. */
async function manyClients(
  { cluster }: Place,
  call: "get" | "set" | "multiGet",
  meta = cluster.metas,
) {
  const isWrite = call === "set";
  const open = () => openCluster({ meta, timeoutMs: TIMEOUT_MS });
  const clients = Array.from({ length: CLIENTS }, open);
  try {
    return await closedLoop(16 * CLIENTS, (i) => i < (isWrite ? 16 : 32) * CLIENTS, (i, worker) => {
      const [table, key] = [clients[worker % CLIENTS]!.table("large"), `k${i % LARGE_ROWS}`];
      if (call === "multiGet") return table.multiGet(key);
      return isWrite ? table.set(key, "", valueOf(i, LARGE_BYTES)) : table.get(key, "");
    });
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Scans and change feeds that take one row and then stop reading. */
async function slowConsumers({ client }: Place) {
  const table = client.table("large");
  const held: AsyncIterator<unknown>[] = [];
  const tally = await closedLoop(8, (i) => i < 2 * CLIENTS, (i) => {
    const rows = i % 2 === 0 ? table.fullScan() : table.changes({ from: "rows" });
    held.push(rows[Symbol.asyncIterator]());
    return held.at(-1)!.next();
  });
  await pause(2000);
  await Promise.all(held.map((rows) => rows.return?.()));
  return tally;
}

/** Does an operator's work on the table of large values while it is written and read. */
async function underLoad({ cluster, client }: Place, work: string) {
  const table = client.table("large");
  let isOver = false;
  const load = closedLoop(8, () => !isOver, async (i) => {
    const key = `k${i % LARGE_ROWS}`;
    await (i % 2 === 0 ? table.set(key, "", valueOf(i, ROW_BYTES)) : table.get(key, ""));
    await pause(50);
  });
  const addServer = () => cluster.start("r2").then(() => cluster.waitForNodes(2));
  await doWork(work, client, addServer).finally(() => isOver = true);
  return await load;
}

/** The open files and the CPU time of the replica server while no client sends anything. */
async function idle({ cluster, client }: Place) {
  const pid = cluster.pidOf("r1");
  // Checkpoints and compactions follow the last write, so the quietest window counts.
  await client.admin.remoteCommand(cluster.addressOf("r1"), "checkpoint", []);
  let ticks = Infinity;
  for (let i = 0; i < IDLE_WINDOWS; i++) {
    const before = cpuTicks(pid);
    await pause(1000 * IDLE_SECONDS);
    ticks = Math.min(ticks, cpuTicks(pid) - before);
  }
  const files = [...Deno.readDirSync(`/proc/${pid}/fd`)].length;
  return `${files} open files, ${(ticks / IDLE_SECONDS).toFixed(1)}% of a core`;
}

async function restart(place: Place) {
  await place.cluster.kill("r1");
  await place.cluster.start("r1");
  return await getAll(place, Math.min(rowsOf(place.plan), place.plan.partitions));
}

/** The steps in their order. `write` always runs. */
export const STEPS: Readonly<Record<string, (place: Place) => Promise<unknown>>> = {
  write: ({ client, plan }) =>
    closedLoop(
      96,
      (i) => i < rowsOf(plan),
      (i) => client.table("wide").set(`k${i}`, "", valueOf(i, ROW_BYTES)),
    ),
  read: (place) => getAll(place),
  idle,
  "large-gets": (place) => manyClients(place, "get"),
  "large-ranges": (place) => manyClients(place, "multiGet"),
  "large-sets": (place) => manyClients(place, "set"),
  "slow-consumers": slowConsumers,
  proxy: (place) =>
    withRole(
      place.groups.get("proxy")!,
      ["proxy", `--clusters=${place.cluster.cluster}=${place.cluster.metas}`],
      (address) => manyClients(place, "get", [address]),
    ),
  async gateway({ cluster, groups }) {
    await cluster.createTable("strings", 8, 1);
    const words = ["redis", `--meta=${cluster.metas}`, "--redis-tables=strings"];
    return await withRole(groups.get("gateway")!, words, redisReaders);
  },
  backup: (place) => underLoad(place, "backup"),
  split: (place) => underLoad(place, "split"),
  learner: (place) => underLoad(place, "learner"),
};

/** Prints a line for each step. @returns Whether no server was killed. */
export async function measureLimit(plan: LimitPlan): Promise<boolean> {
  const groups = new Map(
    ["r1", "r2", "m1", "proxy", "gateway"].map((
      name,
    ) => [name, new ControlGroup(name, plan.mebibytes)]),
  );
  const kills = () => [...groups.values()].reduce((sum, { oomKills }) => sum + oomKills, 0);
  const store = makeStore();
  const settings = { ...DEFAULT_SETTINGS, ...store.settings };
  const through = (name: string) => groups.get(name)?.command ?? [];
  try {
    await withCluster({ replicas: 2, later: 1, settings, through }, async (cluster) => {
      await cluster.createTable("wide", plan.partitions, 1);
      await cluster.createTable("large", 8, 1);
      const client = openCluster({ meta: cluster.metas, timeoutMs: TIMEOUT_MS });
      const set = (i: number) => client.table("large").set(`k${i}`, "", valueOf(i, LARGE_BYTES));
      await closedLoop(4, (i) => i < LARGE_ROWS, set);
      const run = async (name: string, step: (place: Place) => Promise<unknown>) => {
        let isOver = false;
        const running = step({ cluster, client, plan, groups }).finally(() => isOver = true);
        const killed = waitFor(async () => isOver || kills() > 0, Infinity, 200).then(() =>
          kills() > 0 ? Promise.reject(new Error(`${name}: a server was OOM-killed`)) : running
        );
        const result = await Promise.race([running, killed]);
        const peaks = [...groups].map(([name, group]) => [name, group.takePeak()] as const)
          .filter(([, peak]) => peak > 0).map((pair) => pair.join(" "));
        console.log(`${name}: peaks ${peaks.join(", ")} of ${plan.mebibytes} MiB; ${result}`);
      };
      for (const [name, step] of Object.entries(STEPS)) {
        if (name !== "write" && !plan.steps.includes(name)) continue;
        await run(name, step);
        if (plan.restarts && name !== "read" && name !== "idle") await run("  restart", restart);
      }
      await client.close();
    });
    return kills() === 0;
  } finally {
    console.log(`OOM kills: ${kills()}`);
    for (const group of groups.values()) group.close();
    Deno.removeSync(store.dir, { recursive: true });
  }
}

/** Runs an operation of `bench neighbours` on the table "large", or has a new server copy that table. */
async function doWork(name: string, cluster: Cluster, addServer: () => Promise<void>) {
  if (name !== "learner") {
    const place = {
      cluster,
      table: cluster.table("large"),
      size: 0,
      store: "here",
      storesFile: "",
    };
    return await WORKS.find((work) => work.name === name)!.run(place);
  }
  await addServer();
  await cluster.admin.setReplicaCount("large", 2);
  const hasAll = async () => {
    const { partitions } = await cluster.admin.tableConfig("large");
    return partitions.every(({ secondaries }) => secondaries.length > 0);
  };
  await waitFor(hasAll, Infinity, 100);
}
