// Runs test files in one `deno test` process and reads its report. When a job ends, for whatever reason, no process that
// its tests started is left. Those processes are recognized by an environment variable that they inherit.

import { pathToFileURL } from "node:url";
import { type Job, ROOT, usesBundle } from "./tiers.ts";
import { killMarked, newMark, readOrEmpty } from "../support/marked_processes.ts";
import { CACHE_VARIABLE } from "../support/run_cache.ts";
import { BUNDLE_VARIABLE, CHILD_FLAGS_VARIABLE, CODE_CACHE_FLAGS } from "../support/program.ts";

const PERMISSIONS = ["read", "write", "net", "env", "sys", "ffi", "run"]
  .map((name) => `--allow-${name}`);

/** Jobs run in parallel, so helper threads of the garbage collector only add work. */
const V8_FLAGS = "--v8-flags=--min-semi-space-size=16,--no-parallel-scavenge";

/** Runs a command at the lowest priority. Linux may divide the CPU among sessions first, so it gets a session of its own. */
const LOWEST_PRIORITY = Deno.build.os === "linux"
  ? ["setsid", "sh", "-c", 'echo 19 2>/dev/null >/proc/self/autogroup; exec nice -n 19 "$@"', "sh"]
  : ["nice", "-n", "19"];

/** Other programs on the machine could otherwise starve the job. If the system refuses, the job only takes longer. */
async function restorePriority(pid: number): Promise<void> {
  const args = ["-c", "echo 0 >/proc/$0/autogroup; renice 0 -g $0", `${pid}`];
  await new Deno.Command("sh", { args }).output();
}

export interface Counts {
  passed: number;
  failed: number;
  skipped: number;
}

export interface JobResult extends Counts {
  /** What `deno test` printed. */
  readonly output: string;
  /** The time that the tests of each file took, in seconds. */
  readonly fileSeconds: ReadonlyMap<string, number>;
  /** Command lines of the processes that were still running when the job ended. */
  readonly leaked: readonly string[];
}

export interface JobOptions {
  /** Flags for `deno test`. */
  readonly flags: readonly string[];
  readonly timeoutMs: number;
  /** The directory for builds that jobs share. */
  readonly cacheDir: string;
  /** The main module of the bundled program, if there is one. */
  readonly bundle: string | undefined;
  /** Whether output goes to the terminal while the tests run. */
  readonly live: boolean;
  readonly signal: AbortSignal;
}

/**
 * Makes processes start faster: Deno reads only the modules of their role, and reuses their compiled code.
 * Packages are tested as users run them.
 */
function fastStart(job: Job, bundle: string | undefined): Record<string, string> {
  if (job.name.includes("/packaging/")) return {};
  const bundled = bundle !== undefined && usesBundle(job) ? { [BUNDLE_VARIABLE]: bundle } : {};
  const flags = usesBundle(job) ? { [CHILD_FLAGS_VARIABLE]: CODE_CACHE_FLAGS } : {};
  return { DENO_UNSTABLE_LAZY_DYNAMIC_IMPORTS: "1", ...flags, ...bundled };
}

/** Adds up the time of each file from a JUnit report. A step's time is part of its test's time. */
function secondsByFile(report: string): Map<string, number> {
  const seconds = new Map<string, number>();
  const cases = /<testcase name="([^"]*)" classname="(?:\.\/)?([^"]*)" time="([\d.]+)"/g;
  for (const [, name, file, time] of report.matchAll(cases)) {
    if (!name!.includes(" &gt; ")) seconds.set(file!, (seconds.get(file!) ?? 0) + Number(time));
  }
  return seconds;
}

/** Reads the closing line of `deno test`: "ok | 12 passed (2 steps) | 0 failed | 1 ignored (3s)". */
function countsIn(output: string): Counts {
  const line = output.match(/^.*(?:ok|FAILED).* \| \d+ passed.*$/gm)?.at(-1) ?? "";
  const count = (word: string) => Number(new RegExp(`(\\d+) ${word}`).exec(line)?.[1] ?? 0);
  return { passed: count("passed"), failed: count("failed"), skipped: count("ignored") };
}

/** Deno gives each test file its own isolate. One entry module lets the files of a job load and compile their imports once. */
function entryOf({ files }: Job, dir: string): string {
  if (files.length === 1) return files[0]!;
  const entry = Deno.makeTempFileSync({ dir, suffix: "_test.js" });
  const imports = files.map((file) => `await import("${pathToFileURL(ROOT + file)}");\n`);
  Deno.writeTextFileSync(entry, imports.join(""));
  return entry;
}

/** @param yieldsTo Other work. The job then runs at the lowest priority, and its timeout starts when that work has ended. */
export async function runJob(
  job: Job,
  options: JobOptions,
  yieldsTo?: Promise<unknown>,
): Promise<JobResult> {
  const mark = newMark();
  const report = Deno.makeTempFileSync({ prefix: "pegasus-junit-" });
  const flags = ["--no-check", "--no-prompt", V8_FLAGS, `--junit-path=${report}`, ...PERMISSIONS];
  const [program, ...prefix] = [...yieldsTo === undefined ? [] : LOWEST_PRIORITY, Deno.execPath()];
  const child = new Deno.Command(program!, {
    args: [
      ...prefix,
      "test",
      "--config=deno.json",
      ...flags,
      "--preload=./tests/tools/preload.ts",
      ...options.flags,
      entryOf(job, options.cacheDir),
    ],
    cwd: ROOT,
    env: { [mark]: "1", [CACHE_VARIABLE]: options.cacheDir, ...fastStart(job, options.bundle) },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let output = "";
  const collected = Promise.all([child.stdout, child.stderr].map(async (stream) => {
    const decoder = new TextDecoder();
    for await (const bytes of stream) {
      output += decoder.decode(bytes, { stream: true });
      if (options.live) await Deno.stdout.write(bytes);
    }
  }));
  const kill = () => child.kill("SIGKILL");
  options.signal.addEventListener("abort", kill);
  const isStillRunning = yieldsTo !== undefined &&
    await Promise.race([yieldsTo.then(() => true), child.status.then(() => false)]);
  if (isStillRunning) await restorePriority(child.pid);
  const timer = setTimeout(() => {
    output += `\nTimed out after ${options.timeoutMs / 1000} s\n`;
    kill();
  }, options.timeoutMs);
  const { success } = await child.status;
  options.signal.removeEventListener("abort", kill);
  clearTimeout(timer);
  const leaked = killMarked(mark);
  await collected;
  const fileSeconds = secondsByFile(readOrEmpty(report));
  Deno.removeSync(report);
  const counts = countsIn(output);
  // A file that does not load, or a process that was killed, counts no failed test.
  if (!success) counts.failed = Math.max(1, counts.failed);
  return { ...counts, output, fileSeconds, leaked };
}
