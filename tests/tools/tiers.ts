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

/** These take a minute or more. They start first, so that no core is idle while the last of them ends. */
const LONGEST = [
  "external/packaging/compiled",
  "cluster/duplication",
  "integration/region_driver",
  "external/packaging/install",
  "cluster/regions_history",
  "external/packaging/examples",
  "cluster/transactions",
  "cluster/upgrade",
  "integration/sim_together",
  "integration/sim_regions",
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

/** Moves the longest jobs to the front. */
export function longestFirst(jobs: readonly Job[]): Job[] {
  const rank = ({ name }: Job) => LONGEST.includes(name) ? LONGEST.indexOf(name) : LONGEST.length;
  return jobs.toSorted((a, b) => rank(a) - rank(b));
}

/** Divides the test files in a folder and its subfolders into jobs. */
export function jobsIn(folder: string): Job[] {
  const entries = [...Deno.readDirSync(ROOT + folder)].sort((a, b) => a.name < b.name ? -1 : 1);
  const files = entries.filter(({ name }) => name.endsWith("_test.ts"))
    .map(({ name }) => `${folder}/${name}`);
  const size = BATCHED.test(folder) ? BATCH_FILES_MAX : 1;
  const jobs: Job[] = [];
  for (let first = 0; first < files.length; first += size) {
    const batch = files.slice(first, first + size);
    const others = batch.length === 1 ? "" : ` and ${batch.length - 1} more`;
    jobs.push({ name: batch[0] + others, files: batch });
  }
  const folders = entries.filter(({ isDirectory }) => isDirectory);
  return [...jobs, ...folders.flatMap(({ name }) => jobsIn(`${folder}/${name}`))];
}
