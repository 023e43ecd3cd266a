// `deno task bench:faults`: injects faults into pegasus and etcd under a steady load, and reports what clients saw.
// docs/reference/benchmarks.md, "Faults".

import { fileURLToPath } from "node:url";
import { hostsForbidden, runInside } from "../../support/faults/sandbox.ts";
import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { unmet } from "../../support/requirements.ts";
import { CACHE_VARIABLE } from "../../support/run_cache.ts";
import { FAULTS } from "./faults.ts";
import { TARGETS } from "./scene.ts";
import { markdownTable, type Result } from "./report.ts";
import type { Trial } from "./trial.ts";

const TRIAL = fileURLToPath(new URL("./trial.ts", import.meta.url));
const INTERRUPTED = 130;

const USAGE: Usage = {
  task: "bench:faults",
  summary: "Injects faults into pegasus and etcd under a steady load, and checks the history. " +
    "Needs root.",
  flags: {
    "--only": { value: "A,B", help: `faults to run: ${Object.keys(FAULTS).join(", ")}` },
    "--targets": { value: "A,B", help: `stores to run: ${TARGETS.join(", ")}` },
    "--servers": { value: "N", help: "replica servers or etcd members, at least 3 (3)" },
    "--seconds": { value: "N", help: "duration of each fault (60)" },
    "--recovery": { value: "N", help: "seconds that are measured after the fault has ended (5)" },
    "--rate": { value: "N", help: "requests per second to each store (100)" },
    "--objective": { value: "N", help: "latency objective for the P99 of each second, in ms (50)" },
    "--json": { value: "", help: "print JSON instead of a Markdown table" },
  },
  exitCodes: "Exit codes: 0 every history is correct; 1 one is not, or a run did not finish; " +
    "2 wrong flags, or a missing program.",
};

/** Keeps the directory with the logs of a trial that went wrong. */
async function runTrial(trial: Trial): Promise<Result> {
  const { fault, target, dir } = trial;
  Deno.mkdirSync(dir);
  const code = await runInside(Deno.execPath(), ["run", "-A", TRIAL, JSON.stringify(trial)]);
  const result: Result = code === 0
    ? JSON.parse(Deno.readTextFileSync(`${dir}/result.json`))
    : { fault, target, error: code === INTERRUPTED ? "interrupted" : `exit code ${code}` };
  const problems = problemsOf(result);
  const summary = "error" in result ? [] : [`${result.failed} failed`, result.evidence];
  console.error(
    `${fault}, ${target}: ${[...summary, ...problems.slice(0, 3)].filter(Boolean).join("; ")}`,
  );
  if (problems.length === 0) Deno.removeSync(dir, { recursive: true });
  return result;
}

function problemsOf(result: Result): readonly string[] {
  return "error" in result ? [result.error] : result.violations;
}

async function main(): Promise<number> {
  const given = flagsOrExit(USAGE);
  const faults = namesOf(USAGE, given, "--only", Object.keys(FAULTS));
  const targets = namesOf(USAGE, given, "--targets", TARGETS);
  const missing = unmet("namespaces") ?? unmet(hostsForbidden) ?? unmet("cc") ??
    (targets.some((name) => name !== "pegasus") ? unmet("etcd") : undefined) ??
    (faults.some((name) => FAULTS[name]!.setup?.zooKeeper) ? unmet("zookeeper") : undefined) ??
    (faults.includes("clock-step") ? unmet("faketime") : undefined);
  if (missing !== undefined) {
    console.error(missing);
    return 2;
  }
  const number = (flag: string, preset: number) => Number(given.flags.get(flag) ?? preset);
  const options = {
    servers: Math.max(3, number("--servers", 3)),
    seconds: number("--seconds", 60),
    recoverySeconds: number("--recovery", 5),
    rate: number("--rate", 100),
    objectiveMs: number("--objective", 50),
  };
  const root = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-faults-" }));
  Deno.env.set(CACHE_VARIABLE, root);
  const results: Result[] = [];
  const trialsOf = (fault: string) =>
    (FAULTS[fault]!.targets ?? TARGETS).filter((target) => targets.includes(target))
      .map((target) => ({ ...options, fault, target, dir: `${root}/${fault}-${target}` }));
  const isInterrupted = () => results.some((one) => problemsOf(one)[0] === "interrupted");
  for (const trial of faults.flatMap(trialsOf)) {
    if (!isInterrupted()) results.push(await runTrial(trial));
  }
  console.log(
    given.flags.has("--json")
      ? JSON.stringify({ ...options, results })
      : markdownTable(results, options.objectiveMs),
  );
  if (isInterrupted() || results.every((result) => problemsOf(result).length === 0)) {
    Deno.removeSync(root, { recursive: true });
    return isInterrupted() ? INTERRUPTED : 0;
  }
  console.error(`The logs of the runs that went wrong are in ${root}`);
  return 1;
}

Deno.exit(await main());
