// Work that reads a whole table from the disk, by this version and by the last release with the same data and limit, and what
// it leaves in memory of a small table that is read all the time.

import { MemoryLimits } from "../../../roles/bench/memory_limit.ts";
import { PegasusTarget } from "../../../roles/bench/pegasus_target.ts";
import { load } from "../../../roles/bench/runner.ts";
import { waitFor } from "../../../roles/onebox/processes.ts";
import { RUNTIME_ENV } from "../../../roles/process/runtime_flags.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { makeStore } from "../../cluster/backup_store.ts";
import { RELEASES, ROOT, Server, withPrevious } from "../../cluster/previous_version.ts";
import { atLeast } from "../suite/aims.ts";
import { randomRows } from "./loads.ts";
import { type DiskPlan, limitBytesOf, recordsOf, secondsOf, type Tell } from "./plan.ts";
import { doWork } from "./works.ts";

const WORKS = ["compaction", "scan", "count", "backup", "learner"];
/** Of the limit, the size of the small table. */
const HOT_SHARE = 1 / 20;
const HOT_MS = 1000;
/** For both versions: the release takes more than the usual limit while it is filled. */
const MORE_BYTES = 256 * 1024 * 1024;

/** How long a work took, and the gets of the small table in the moment after it, as a share of those before. */
interface Took {
  readonly seconds: number;
  readonly hotShare: number;
}

/** See the file comment. */
export async function measureBesideRelease(plan: DiskPlan, tell: Tell): Promise<void> {
  const release = RELEASES.at(-1)!;
  await withPrevious(async (dir, old) => {
    const [before, now] = [await measure(old, dir, plan), await measure(ROOT, dir, plan)];
    const text = ({ seconds, hotShare }: Took) =>
      `${seconds.toFixed(1)} s, then ${hotShare.toFixed(2)} of the small table's gets`;
    for (const [i, name] of WORKS.entries()) {
      const speed = before[i]!.seconds / now[i]!.seconds;
      tell(
        name,
        `${text(now[i]!)}; ${release.slice(0, 7)} ${text(before[i]!)}; speed ${speed.toFixed(2)}`,
        [atLeast(1, "of the release"), speed],
      );
    }
  }, release);
}

/** @param program Directory of a version. */
async function measure(program: string, dir: string, plan: DiskPlan): Promise<Took[]> {
  const limits = new MemoryLimits(limitBytesOf(plan) + MORE_BYTES);
  const store = makeStore();
  const settings = `backup-stores = "${store.settings["backup-stores"]}"\nshards = 1\n`;
  Deno.writeTextFileSync(`${dir}/pegasus.toml`, settings);
  const meta = new Server("meta", "m1", dir);
  const servers = [meta];
  let cluster: Cluster | undefined;
  try {
    await meta.start(program, []);
    const { admin } = cluster = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
    const addServer = async () => {
      const server = new Server("replica", `r${servers.length}`, dir);
      servers.push(server);
      if (program === ROOT) server.env = RUNTIME_ENV;
      await server.start(program, [`--meta=${meta.address}`]);
      limits.take(server.pid);
      const alive = async () => (await admin.listNodes()).filter(({ alive }) => alive).length;
      await waitFor(async () => await alive() === servers.length - 1, Infinity, 100);
    };
    await addServer();
    return await timeWorks(cluster, plan, addServer);
  } finally {
    await cluster?.close();
    for (const server of servers) {
      await server.kill();
      Deno.removeSync(server.dataDir, { recursive: true });
    }
    limits.close();
    Deno.removeSync(store.dir, { recursive: true });
  }
}

async function timeWorks(
  cluster: Cluster,
  plan: DiskPlan,
  addServer: () => Promise<void>,
): Promise<Took[]> {
  const filled = async (name: string, records: number, rowsPerHashKey: number) => {
    await cluster.admin.createTable(name, { partitionCount: 8, replicaCount: 1 });
    const target = new PegasusTarget(cluster, name, { ...plan, rowsPerHashKey });
    await load(target, records, rowsPerHashKey, () => {}, new AbortController().signal);
    return target;
  };
  const records = Math.ceil(HOT_SHARE * limitBytesOf(plan) / plan.valueBytes);
  const hot = await filled("hot", records, 1);
  await filled("cold", recordsOf(plan), 10);
  const hotRate = async () => {
    const gets = randomRows(hot, "get", { records, concurrency: 32, rate: 0, durationMs: HOT_MS });
    await gets.run(1e9, () => {});
    return gets.result().throughput;
  };
  const times: Took[] = [];
  for (const name of WORKS) {
    for (let i = 0; i < 3; i++) await hotRate();
    const before = await hotRate();
    const seconds = await secondsOf(() => doWork(name, { cluster, table: "cold", addServer }));
    times.push({ seconds, hotShare: await hotRate() / before });
  }
  return times;
}
