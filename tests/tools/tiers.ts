// The test tiers, each a list of folders, and the jobs into which the runner divides them.

import { fileURLToPath } from "node:url";

/** The root of the checkout, with a trailing slash. */
export const ROOT = fileURLToPath(new URL("../../", import.meta.url));

export const TIERS: Readonly<Record<string, readonly string[]>> = {
  default: ["tests/lint", "tests/smoke", "tests/conformance", "tests/unit", "tests/scenario"],
  cluster: ["tests/cluster", "tests/integration"],
  external: ["tests/external"],
  long: ["tests/long"],
};

/** Files in these folders share an isolate, because loading their modules takes longer than most of them run. */
const BATCHED = /^tests\/(unit|conformance)\b/;
const BATCH_FILES_MAX = 16;

/** These mostly compute, whereas the other tests of their tiers mostly wait for servers. */
const CPU_BOUND = /^tests\/(integration|external\/packaging)\//;

/** The slow tests that start no server and have no deadlines, longest first. */
export const WITHOUT_DEADLINES: readonly string[] = [
  "integration/redis_large_writes",
  "integration/sim_regions",
  "external/packaging/install",
  "integration/redis_reorganization",
  "integration/sim_together",
  "external/packaging/released_api",
  "integration/redis_single_server",
  "integration/sim_session_expiry",
  "integration/sim_long_copies",
  "integration/redis_random_members",
  "integration/sim_fault_pairs",
  "integration/sim_recovery",
  "integration/redis_large_reads",
  "integration/sim_degraded",
  "integration/redis_encodings",
  "integration/sim_backups",
  "integration/sim_unequal_disks",
  "integration/engine_model",
  "integration/every_file",
  "integration/big_row",
  "integration/make_set",
  "integration/largest_row_files",
  "integration/engine_power_loss",
  "integration/geo_table",
].map((name) => `tests/${name}_test.ts`);

/** These check how long a failover takes, which other jobs on the same cores would distort. */
const TIMED = [
  "tests/cluster/chaos_test.ts",
  "tests/external/zookeeper/handover_test.ts",
];

/** This test needs most of two cores, so only jobs of the lowest priority run beside it. */
const HEAVY = "tests/external/production_test.ts";

/** The other tests that take over 80 s, longest first (see `--times`). One that started last would leave a core idle. */
export const LONGEST: readonly string[] = [
  "external/drill",
  "external/spark/spark",
  "external/packaging/compiled",
  "cluster/data_archives",
  "external/released_tests",
  "unit/roles/replica/services/duplication/strange_peer",
  "cluster/duplication",
  "cluster/onebox",
  "cluster/disk_recovery",
  "integration/region_driver",
  "cluster/regions_history",
  "cluster/rebuild",
  "external/packaging/examples",
  "external/hdfs",
].map((name) => `tests/${name}_test.ts`);

/** Test files that one `deno test` process runs. */
export interface Job {
  readonly name: string;
  readonly files: readonly string[];
}

/** Whether a job may run the bundled program. The default tier and the packaging tests always run the sources. */
export function usesBundle({ name }: Job): boolean {
  return /^tests\/(cluster|external)\/(?!packaging\/)/.test(name);
}

/** Whether a job runs while no other job does. */
export function runsAlone({ name }: Job): boolean {
  return TIMED.includes(name);
}

/** Whether a job runs before all others, beside the background jobs only. */
export function runsFirst({ name }: Job): boolean {
  return name === HEAVY;
}

/** The jobs that can run on whatever CPU time the others leave unused, longest first. */
export function backgroundJobs(jobs: readonly Job[]): Job[] {
  return WITHOUT_DEADLINES.flatMap((file) => jobs.filter(({ name }) => name === file));
}

/** Orders the jobs of all tiers in one queue: the longest ones, and then the rest. */
export function longestFirst(jobs: readonly Job[]): Job[] {
  const longest = LONGEST.flatMap((file) => jobs.filter(({ files }) => files.includes(file)));
  return [...new Set([...longest, ...jobs])];
}

/**
 * Removes the next job for a worker from the queue. The first worker prefers CPU-bound jobs and the others avoid them, so that
 * those jobs fill the time in which clusters wait.
 */
export function takeJob(queue: Job[], worker: number): Job | undefined {
  const preferred = queue.findIndex(({ name }) => CPU_BOUND.test(name) === (worker === 0));
  return queue.splice(Math.max(0, preferred), 1)[0];
}

/** Divides the test files in a folder and its subfolders into jobs. */
export function jobsIn(folder: string, accepts = (_file: string) => true): Job[] {
  const entries = [...Deno.readDirSync(ROOT + folder)].sort((a, b) => a.name < b.name ? -1 : 1);
  const files = entries.filter(({ name }) => name.endsWith("_test.ts"))
    .map(({ name }) => `${folder}/${name}`).filter((file) => accepts(file));
  const size = BATCHED.test(folder) ? BATCH_FILES_MAX : 1;
  const jobs: Job[] = [];
  for (let first = 0; first < files.length; first += size) {
    const batch = files.slice(first, first + size);
    const others = batch.length === 1 ? "" : ` and ${batch.length - 1} more`;
    jobs.push({ name: batch[0] + others, files: batch });
  }
  const folders = entries.filter(({ isDirectory }) => isDirectory);
  return [...jobs, ...folders.flatMap(({ name }) => jobsIn(`${folder}/${name}`, accepts))];
}
