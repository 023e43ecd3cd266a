// `deno task test` and the tasks of the other tiers: runs jobs in parallel, prints a line for each, and ends with a count.
// See docs/internals/testing.md.

import { resolve } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { exitUsage, flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { SKIPPED } from "../support/requirements.ts";
import { UNAVOIDABLE_SKIPS } from "../support/unavoidable_skips.ts";
import { bundle } from "./bundle.ts";
import { loadsEngine } from "./imports.ts";
import { type Counts, type JobOptions, type JobResult, runJob } from "./job.ts";
import {
  backgroundJobs,
  type Job,
  jobsIn,
  longestFirst,
  ROOT,
  runsAlone,
  runsFirst,
  takeJob,
  TIERS,
  usesBundle,
} from "./tiers.ts";
import { SEED, SEED_MAX, SEED_VARIABLE } from "../support/seed.ts";

const USAGE: Usage = {
  task: "test",
  summary: "Runs a tier of tests, or the named files and folders. TEST_SEED sets the seed (1).",
  flags: {
    "--tier": { value: "A,B", help: `${Object.keys(TIERS).join(", ")} (default)` },
    "--filter": { value: "TEXT", help: "run only tests whose name contains TEXT" },
    "--jobs": {
      value: "N",
      help: "test processes at a time (the CPUs plus 2)",
    },
    "--timeout": { value: "M", help: "seconds after which a test process is killed (600)" },
    "--times": { value: "FILE", help: "write the time of every test file there, slowest first" },
    "--bundle": {
      value: "",
      help: "start the servers of named files from a bundle, as a tier does",
    },
    "--engine-only": { value: "", help: "run only the files that load the storage engine" },
    "--no-skips": { value: "", help: "fail if a test is skipped that this machine could run" },
    "--no-check": { value: "", help: "has no effect: tests are never type-checked" },
  },
  rest: "[FILE|FOLDER...]",
  exitCodes: "Exit codes: 0 no test failed; 1 a test failed; 2 wrong flags; 130, 143 interrupted.",
};

/** More clusters than this at a time need too much memory. */
const JOBS_MAX = 8;
/** One job cannot fill two idle cores. */
const BACKGROUND_WORKERS = 2;
const SIGNAL_EXIT_CODES = { SIGINT: 130, SIGTERM: 143 } as const;

/** The first error messages and test locations of a failed job, so that the end of a long log explains the failure. */
function causeIn(output: string): string[] {
  return stripVTControlCharacters(output).split("\n")
    .filter((line) =>
      /^(error: (?!Test failed)|Timed out after|[-+] | +at .*_test\.ts:)/.test(line)
    )
    .slice(0, 6)
    .map((line) => `  ${line.trim().slice(0, 300)}`);
}

/** The results of all jobs so far. */
class Summary implements Counts {
  passed = 0;
  failed = 0;
  skipped = 0;
  readonly #failedJobs: string[] = [];
  readonly #skipReasons = new Set<string>();
  readonly #fileSeconds: [string, number][] = [];

  add(job: Job, { passed, failed, skipped, output, fileSeconds }: JobResult): void {
    this.passed += passed;
    this.failed += failed;
    this.skipped += skipped;
    if (failed > 0) {
      const command = `${SEED_VARIABLE}=${SEED} deno task test ${job.files.join(" ")}`;
      this.#failedJobs.push(`FAILED: ${command}`, ...causeIn(output));
    }
    for (const line of output.split("\n")) {
      if (line.startsWith(SKIPPED)) this.#skipReasons.add(line);
    }
    this.#fileSeconds.push(...fileSeconds);
  }

  /** Whether a test was skipped although the machine could have been set up for it. */
  get hasAvoidableSkip(): boolean {
    const accepted = Object.values(UNAVOIDABLE_SKIPS).map((reason) => SKIPPED + reason);
    return this.#skipReasons.values().some((reason) => !accepted.includes(reason));
  }

  times(): string {
    return this.#fileSeconds.toSorted(([, a], [, b]) => b - a)
      .map(([file, seconds]) => `${seconds.toFixed(1)}\t${file}\n`).join("");
  }

  toString(): string {
    const skipped = this.skipped === 0 ? "" : `, ${this.skipped} skipped`;
    const count = `${this.passed} passed, ${this.failed} failed${skipped}`;
    return [...this.#skipReasons, ...this.#failedJobs, count].join("\n");
  }
}

function jobsAt(path: string, accepts: (file: string) => boolean): Job[] {
  const absolute = resolve(path);
  const name = absolute.startsWith(ROOT) ? absolute.slice(ROOT.length) : absolute;
  try {
    return Deno.statSync(absolute).isDirectory ? jobsIn(name, accepts) : [{ name, files: [name] }];
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) exitUsage(USAGE, `"${path}" does not exist`);
    throw error;
  }
}

async function runAll(jobs: Job[], parallel: number, options: JobOptions): Promise<Summary> {
  const summary = new Summary();
  const total = jobs.length;
  let done = 0;
  const work = async (next: () => Job | undefined, yieldsTo?: Promise<unknown>) => {
    for (let job; (job = next()) !== undefined;) {
      const startedAt = performance.now();
      const result = await runJob(job, options, yieldsTo);
      if (options.signal.aborted) return;
      summary.add(job, result);
      if (result.failed > 0 && !options.live) console.log(result.output);
      for (const command of result.leaked) console.log(`Killed, because it was left: ${command}`);
      const state = result.failed > 0 ? "FAILED" : result.skipped > 0 ? "skipped" : "ok";
      const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
      console.log(`[${++done}/${total}] ${state} ${job.name} (${seconds} s)`);
    }
  };
  const background = backgroundJobs(jobs);
  const first = jobs.filter(runsFirst);
  const shared = longestFirst(jobs).filter((job) =>
    !runsAlone(job) && ![...first, ...background].includes(job)
  );
  const workers = work(() => first.shift()).then(() =>
    Promise.all(Array.from(
      { length: options.signal.aborted ? 0 : parallel },
      (_, worker) => work(() => takeJob(shared, worker) ?? background.shift()),
    ))
  );
  // These workers use the CPU time in which clusters wait, without delaying them.
  await Promise.all(Array.from(
    { length: Math.min(BACKGROUND_WORKERS, parallel - 1) },
    () => work(() => shared.length > 0 ? background.shift() : undefined, workers),
  ));
  await workers;
  const alone = jobs.filter(runsAlone);
  if (!options.signal.aborted) await work(() => alone.shift());
  return summary;
}

/** Tests pass without the bundle too, so a failure to build it only costs time. */
async function bundleIn(cacheDir: string): Promise<string | undefined> {
  try {
    return await bundle(`${Deno.realPathSync(cacheDir)}/bundle`);
  } catch (error) {
    console.log(`Servers start from the sources, because they cannot be bundled: ${error}`);
    return undefined;
  }
}

async function main(): Promise<number> {
  const given = flagsOrExit(USAGE);
  const { flags, rest } = given;
  if (!Number.isInteger(SEED) || SEED < 1 || SEED > SEED_MAX) {
    exitUsage(USAGE, `${SEED_VARIABLE} must be an integer from 1 to ${SEED_MAX}`);
  }
  const tiers = flags.has("--tier")
    ? namesOf(USAGE, given, "--tier", Object.keys(TIERS))
    : ["default"];
  const accepts = flags.has("--engine-only") ? loadsEngine : () => true;
  const jobs = rest.length > 0
    ? rest.flatMap((path) => jobsAt(path, accepts))
    : tiers.flatMap((tier) => TIERS[tier]!).flatMap((folder) => jobsIn(folder, accepts));
  // Tests spend part of their time waiting for timeouts.
  const parallel = Number(
    flags.get("--jobs") ?? Math.min(JOBS_MAX, navigator.hardwareConcurrency + 2),
  );
  // Otherwise every process that a test starts asks Deno's download server for the latest version.
  Deno.env.set("DENO_NO_UPDATE_CHECK", "1");
  // The default tier needs no compiler.
  if (!Deno.env.has("PEGASUS_ENGINE_ADDON")) Deno.env.set("PEGASUS_ENGINE_ADDON", "any");
  const interruption = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(signal, () => interruption.abort(SIGNAL_EXIT_CODES[signal]));
  }
  const files = jobs.reduce((sum, job) => sum + job.files.length, 0);
  console.log(
    `Running ${files} test files in ${jobs.length} jobs, ${parallel} at a time, with seed ${SEED}`,
  );
  const isBundled = flags.has("--bundle") || rest.length === 0;
  const filter = flags.get("--filter");
  const cacheDir = Deno.makeTempDirSync({ prefix: "pegasus-cache-" });
  const summary = await runAll(jobs, parallel, {
    cacheDir,
    bundle: isBundled && jobs.some(usesBundle) ? await bundleIn(cacheDir) : undefined,
    flags: filter === undefined ? [] : [`--filter=${filter}`],
    timeoutMs: 1000 * Number(flags.get("--timeout") ?? 600),
    live: jobs.length === 1,
    signal: interruption.signal,
  });
  Deno.removeSync(cacheDir, { recursive: true });
  if (interruption.signal.aborted) return interruption.signal.reason;
  const times = flags.get("--times");
  if (times !== undefined) Deno.writeTextFileSync(times, summary.times());
  console.log(`Finished in ${Math.round(performance.now() / 1000)} s\n${summary}`);
  if (flags.has("--no-skips") && summary.hasAvoidableSkip) {
    console.error("FAILED: tests were skipped");
    return 1;
  }
  return summary.failed === 0 && summary.passed + summary.skipped > 0 ? 0 : 1;
}

Deno.exit(await main());
