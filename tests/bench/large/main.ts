// `deno task bench:large`: operations on a replica of the recommended size, beside a verifying client.
// docs/reference/benchmarks.md, "Large replicas".

import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { EndSignals } from "../../../roles/tools/bench/end_signals.ts";
import { describeMachine } from "../../../roles/tools/bench/report.ts";
import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { diskSpaceOf } from "../../../storage/fs/disk_space.ts";
import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { Dataset, SHAPES } from "./dataset.ts";
import { DISASTER_PARTITIONS, measureDisaster } from "./disaster.ts";
import { measureFullServer } from "./full_server.ts";
import { MAINTENANCE_STEPS } from "./maintenance_steps.ts";
import { watchResources } from "./resources.ts";
import { Rig, type RigOptions } from "./rig.ts";
import { type Step, STEPS } from "./steps.ts";

const ALL_STEPS = [...STEPS, ...MAINTENANCE_STEPS];
const DISASTERS = ["disaster-verify", "disaster", "disaster-unthrottled"];
const NAMES = [...ALL_STEPS.map(({ name }) => name), "full-server", ...DISASTERS];
/** A run needs this many times the replica's size, besides the loaded data. */
const SPACE_FACTOR = 3;
/** Maintenance rewrites all three replicas, and adds a backup and other tables. */
const MAINTENANCE_SPACE_FACTOR = 6;

/** The partitions of the lost table, the repository, and three replicas. */
const DISASTER_SPACE_FACTOR = 5;

const USAGE: Usage = {
  task: "bench:large",
  summary:
    "Measures operations on one large replica with default settings. Run it on an idle machine.",
  flags: {
    "--gigabytes": { value: "M", help: "size of the replica on disk, or of the lost table (8)" },
    "--rows": { value: "A,B", help: "json for values of 1 kB, small for 100 bytes (json)" },
    "--only": { value: "A,B", help: `some of the steps ${NAMES.join(", ")} (those up to compare)` },
    "--replicas": { value: "N", help: "replicas of the step full-server (500)" },
    "--rate": { value: "N", help: "writes per second, with as many reads (312)" },
    "--seconds": { value: "M", help: "duration of the baseline (30)" },
    "--absence": { value: "M", help: "seconds for which a rebooting server is down (300)" },
    "--timeout": { value: "M", help: "seconds after which a client request fails (5)" },
    "--dir": { value: "DIR", help: "work here, and keep the loaded data for later runs" },
    "--json": { value: "", help: "print one JSON object per step" },
  },
  exitCodes:
    "Exit codes: 0 measured; 1 a step or request failed, or the disk is too small; 2 wrong flags; 130 interrupted.",
};

const given = flagsOrExit(USAGE);
const number = (flag: string, fallback: number): number =>
  Number(given.flags.get(flag) ?? fallback);
const shapes = given.flags.has("--rows")
  ? namesOf(USAGE, given, "--rows", Object.keys(SHAPES))
  : ["json"];
const wanted = given.flags.has("--only")
  ? namesOf(USAGE, given, "--only", NAMES)
  : NAMES.slice(0, STEPS.length);
const bytes = Math.round(number("--gigabytes", 8) * 1e9);
const isJson = given.flags.has("--json");
const root = resolve(given.flags.get("--dir") ?? `${tmpdir()}/pegasus-large-${Deno.pid}`);
const { signal } = new EndSignals();
const mb = (count: number): string => Math.round(count / 1e6).toLocaleString("en-US");

async function measure(rig: Rig, shape: string, step: Step): Promise<void> {
  if (rig.servers.running().length === 0) await rig.servers.startAll().then(() => rig.settle());
  await step.prepare?.(rig);
  const startedAt = performance.now();
  let seconds = 0;
  const isOver = (): boolean => seconds > 0;
  const [used, client] = await Promise.all([
    watchResources(rig.servers, isOver),
    step.isOffline ? undefined : rig.verifier.run(isOver),
    step.run(rig).finally(() => seconds = (performance.now() - startedAt) / 1000),
  ]);
  await step.cleanUp?.(rig);
  report({ rows: shape, step: step.name, seconds, ...used, ...client }, step.movesData);
}

function report(result, movesData = false): void {
  const { rows, step, seconds, cpuSeconds, written, peakDisk, peakMemory, p99Ms, maxMs } = result;
  const errors = result.errors === undefined ? undefined : result.errors + result.wrongValues;
  if (errors) Deno.exitCode = 1;
  if (isJson) return console.log(JSON.stringify(result));
  printRow(
    ...[
      rows,
      step,
      seconds.toFixed(1),
      movesData ? mb(bytes / seconds) : "",
      cpuSeconds.toFixed(1),
    ],
    ...[written, peakDisk, peakMemory].map(mb),
    ...[errors, p99Ms?.toFixed(1), maxMs?.toFixed(0)].map((cell) => String(cell ?? "")),
  );
}

async function load(data: Dataset): Promise<void> {
  const startedAt = performance.now();
  let notedAt = startedAt;
  await data.load(signal, (done) => {
    if (performance.now() - notedAt < 10_000 && done < data.bytes) return;
    notedAt = performance.now();
    console.error(
      `Loaded ${mb(done)} of ${mb(data.bytes)} MB in ${
        ((notedAt - startedAt) / 1000).toFixed(1)
      } s`,
    );
  });
}

function optionsOf(data: Dataset, dir: string): RigOptions {
  return {
    ...{ dir, data, signal },
    writesPerSecond: number("--rate", 312),
    baselineSeconds: number("--seconds", 30),
    absenceSeconds: number("--absence", 300),
    timeoutMs: 1000 * number("--timeout", 5),
  };
}

async function run(shape: string, data: Dataset, dir: string): Promise<void> {
  await using rig = new Rig(optionsOf(data, dir));
  await rig.start();
  const warmAt = performance.now() + 1000 * rig.options.baselineSeconds / 3;
  const warmUp = await rig.verifier.run(() => performance.now() > warmAt || signal.aborted);
  if (warmUp.errors + warmUp.wrongValues > 0) {
    throw new Error("Requests failed before the first step");
  }
  for (const step of ALL_STEPS) if (wanted.includes(step.name)) await measure(rig, shape, step);
}

async function runDisasters(shape: string, dir: string): Promise<void> {
  const count = DISASTER_PARTITIONS;
  const parts = Array.from(
    { length: count },
    (_, index) => new Dataset(root, shape, Math.round(bytes / count), index, count),
  );
  for (const part of parts) if (part.rows === 0) await load(part);
  for await (const result of measureDisaster(dir, parts, disasters, signal)) {
    report({ rows: shape, ...result }, true);
  }
}

diskFiles.makeDir(root);
const disasters = DISASTERS.filter((name) => wanted.includes(name));
const needsReplica = wanted.some((name) => !DISASTERS.includes(name));
const datasets = shapes.map((shape) => new Dataset(root, shape, bytes));
let dir = "";
try {
  const maintains = MAINTENANCE_STEPS.some(({ name }) => wanted.includes(name));
  const factor = maintains ? MAINTENANCE_SPACE_FACTOR : SPACE_FACTOR;
  const missing = needsReplica ? datasets.filter(({ rows }) => rows === 0) : [];
  const disasterFactor = disasters.length > 0 ? DISASTER_SPACE_FACTOR : 0;
  const needed = (Math.max(factor, disasterFactor) + missing.length) * bytes + 1e9;
  const { freeBytes } = diskSpaceOf(root);
  if (freeBytes < needed) {
    throw new Error(
      `The run needs ${mb(needed)} MB, but ${root} has ${
        mb(freeBytes)
      } MB free; change --dir or --gigabytes`,
    );
  }
  await buildAddonIfPossible();
  console.log(JSON.stringify({ ...describeMachine(), load: Deno.loadavg()[0], bytes }));
  for (const data of missing) await load(data);
  const sizes = ["CPU, s", "Written, MB", "Extra disk, MB", "Memory, MB"];
  if (!isJson) {
    printHeader(["Rows", "Step"], ["Time, s", "MB/s", ...sizes, "Errors", "P99, ms", "Max, ms"]);
  }
  for (const [i, data] of datasets.entries()) {
    dir = Deno.makeTempDirSync({ dir: root, prefix: "cluster-" });
    if (ALL_STEPS.some(({ name }) => wanted.includes(name))) await run(shapes[i]!, data, dir);
    if (wanted.includes("full-server")) {
      const results = measureFullServer(optionsOf(data, `${dir}/full`), number("--replicas", 500));
      for await (const result of results) report({ rows: shapes[i], ...result });
    }
    if (disasters.length > 0) await runDisasters(shapes[i]!, `${dir}/disaster`);
    diskFiles.remove(dir);
  }
} catch (error) {
  if (!signal.aborted && dir !== "") {
    console.error(error, `\nThe servers' data and logs are kept in ${dir}`);
    Deno.exit(1);
  }
  if (!signal.aborted) console.error(String(error));
  if (dir !== "") diskFiles.remove(dir);
  Deno.exitCode = signal.reason?.exitCode ?? 1;
}
if (!given.flags.has("--dir")) diskFiles.remove(root);
