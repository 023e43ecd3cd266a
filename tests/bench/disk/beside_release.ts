// Work that reads a whole table from the disk, by this version and by the last release with the same data and limit, and what
// it leaves in memory of a small table that is read all the time.

import { MemoryLimits } from "../../../roles/tools/bench/memory_limit.ts";
import { PegasusTarget } from "../../../roles/tools/bench/pegasus_target.ts";
import { load } from "../../../roles/tools/bench/runner.ts";
import { waitFor } from "../../../roles/tools/onebox/processes.ts";
import { RUNTIME_ENV } from "../../../roles/process/runtime_flags.ts";
import { equalBytes } from "../../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { makeStore } from "../../support/backup_store.ts";
import { RELEASES, ROOT, Server, withPrevious } from "../../support/previous_version.ts";
import { atLeast } from "../suite/aims.ts";
import { randomRows } from "./loads.ts";
import { type DiskPlan, limitBytesOf, recordsOf, secondsOf, type Tell } from "./plan.ts";
import { doWork } from "./works.ts";

/** The versions do the works in turns, so many each: the machine's pace changes within a minute. */
const TURNS = { compaction: 1, scan: 3, count: 3, backup: 1, learner: 1 };
/** Of the limit, the size of the small table. */
const HOT_SHARE = 1 / 20;
const HOT_MS = 1000;
/** A compaction makes a table file more often, ms. */
const QUIET_MS = 1000;
/** For both versions: the release takes more than the usual limit while it is filled. */
const MORE_BYTES = 256 * 1024 * 1024;

/** How long a work took, and the gets of the small table in the moment after it, as a share of those before. */
interface Took {
  readonly seconds: number;
  readonly hotShare: number;
}

/** A cluster of one version. */
interface Place {
  readonly cluster: Cluster;
  readonly addServer: () => Promise<void>;
}

/** Does a work on the large table. */
type Timer = (work: string) => Promise<Took>;

/** See the file comment. */
export async function measureBesideRelease(plan: DiskPlan, tell: Tell): Promise<void> {
  const release = RELEASES.at(-1)!;
  const text = ({ seconds, hotShare }: Took) =>
    `${seconds.toFixed(1)} s, then ${hotShare.toFixed(2)} of the small table's gets`;
  const tellOf = (name: string, before: Took, now: Took) => {
    const speed = before.seconds / now.seconds;
    tell(
      name,
      `${text(now)}; ${release.slice(0, 7)} ${text(before)}; speed ${speed.toFixed(2)}`,
      [atLeast(1, "of the release"), speed],
    );
  };
  const compare = async (dir: string, old: Place, own: Place) => {
    const [before, now] = [await fill(old, plan), await fill(own, plan)];
    for (const [name, turns] of Object.entries(TURNS)) {
      const times: [Took[], Took[]] = [[], []];
      for (let turn = 0; turn < turns; turn++) {
        for (const [i, time] of [before, now].entries()) {
          await settled(dir);
          times[i]!.push(await time(name));
        }
      }
      tellOf(name, meanOf(times[0]), meanOf(times[1]));
    }
  };
  await withPrevious(
    (dir, program) =>
      withVersion(
        program,
        `${dir}/data/before`,
        plan,
        (old) =>
          withVersion(ROOT, `${dir}/data/now`, plan, (own) => compare(`${dir}/data`, old, own)),
      ),
    release,
  );
}

/** Waits until no server below the directory compacts, and the disk has what they wrote: a work would meet that. */
async function settled(dir: string): Promise<void> {
  const run = (name: string, ...args: string[]) => new Deno.Command(name, { args }).output();
  const tables = async () => (await run("find", dir, "-name", "*.ldb")).stdout;
  for (let seen = await tables();;) {
    await run("sync");
    await new Promise((resolve) => setTimeout(resolve, QUIET_MS));
    const before = seen;
    if (equalBytes(before, seen = await tables())) return;
  }
}

function meanOf(times: readonly Took[]): Took {
  const mean = (of: (took: Took) => number) =>
    times.reduce((sum, took) => sum + of(took), 0) / times.length;
  return { seconds: mean((took) => took.seconds), hotShare: mean((took) => took.hotShare) };
}

/** @param program Directory of a version. */
async function withVersion(
  program: string,
  dir: string,
  plan: DiskPlan,
  use: (place: Place) => Promise<void>,
): Promise<void> {
  const limits = new MemoryLimits(limitBytesOf(plan) + MORE_BYTES);
  const store = makeStore();
  const settings = `backup-stores = "${store.settings["backup-stores"]}"\nshards = 1\n`;
  Deno.mkdirSync(dir, { recursive: true });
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
    await use({ cluster, addServer });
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

/** Makes the small table and the large one. */
async function fill({ cluster, addServer }: Place, plan: DiskPlan): Promise<Timer> {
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
  return async (name) => {
    for (let i = 0; i < 3; i++) await hotRate();
    const before = await hotRate();
    const seconds = await secondsOf(() => doWork(name, { cluster, table: "cold", addServer }));
    return { seconds, hotShare: await hotRate() / before };
  };
}
