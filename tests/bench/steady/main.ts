// `deno task bench:steady`: sustained rates and latencies on ten times as much data as memory, beside Kvrocks.
// docs/reference/benchmarks.md, "Ten times as much data as memory".

import { EndSignals } from "../../../roles/tools/bench/end_signals.ts";
import { describeMachine } from "../../../roles/tools/bench/report.ts";
import { Values } from "../../../roles/tools/bench/row_layout.ts";
import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { jsonValues } from "./json_values.ts";
import { catchUp, type PhaseResult, PHASES, runPhase } from "./phases.ts";
import { measureRecords, READS } from "./records.ts";
import { fill, kvrocks, VALUE_BYTES, withPegasus, type WithStore } from "./stores.ts";

const STORES: Readonly<Record<string, WithStore>> = {
  "pegasus": (...setup) => withPegasus(1, ...setup),
  "kvrocks-sync": kvrocks(true),
  "kvrocks": kvrocks(false),
  "pegasus-3": (...setup) => withPegasus(3, ...setup),
};

const USAGE: Usage = {
  task: "bench:steady",
  summary: "Measures a steady state on data beyond memory. Run it as root on an idle machine.",
  flags: {
    "--stores": { value: "A,B", help: `some of ${Object.keys(STORES).join(", ")} (all)` },
    "--only": {
      value: "A,B",
      help: `some of the workloads ${Object.keys(PHASES).join(", ")} (all)`,
    },
    "--seconds": { value: "M", help: "duration of each workload at its highest rate (120)" },
    "--rate": { value: "N", help: "operations per second at which latency is measured (3000)" },
    "--rounds": { value: "N", help: "rounds at that rate (3)" },
    "--round-seconds": { value: "M", help: "duration of each of them (30)" },
    "--compressible": { value: "", help: "store JSON documents instead of random bytes" },
    "--memory": { value: "N", help: "MiB for each server, including the page cache (360)" },
    "--times": { value: "M", help: "size of the data relative to that memory (10)" },
    "--records": {
      value: "N",
      help:
        `read N records of ten rows instead, with 600 MiB and rounds of 2 s; the workloads are ${
          Object.keys(READS).join(", ")
        }`,
    },
    "--json": { value: "", help: "print one JSON object per result" },
  },
  exitCodes: "Exit codes: 0 measured; 1 an operation failed; 2 wrong flags; 130 interrupted.",
};

const given = flagsOrExit(USAGE);
const number = (flag: string, fallback: number) => Number(given.flags.get(flag) ?? fallback);
const stores = namesOf(USAGE, given, "--stores", Object.keys(STORES));
const hasRecords = given.flags.has("--records");
const phases = namesOf(USAGE, given, "--only", Object.keys(hasRecords ? READS : PHASES));
const mebibytes = number("--memory", hasRecords ? 600 : 360);
const records = number(
  "--records",
  Math.round(number("--times", 10) * mebibytes * 1024 * 1024 / VALUE_BYTES),
);
const seconds = number("--seconds", hasRecords ? 2 : 120);
const pace = {
  rate: number("--rate", 3000),
  rounds: number("--rounds", 3),
  seconds: number("--round-seconds", 30),
};
const values = given.flags.has("--compressible")
  ? jsonValues(VALUE_BYTES)
  : new Values(VALUE_BYTES);
const isJson = given.flags.has("--json");
const { signal } = new EndSignals();

/** The rates of the first store, with which the others are compared. */
const firstRates = new Map<string, number>();

function withWorst(medianMs?: number, worstMs?: number): string {
  return medianMs === undefined ? "" : `${medianMs.toFixed(1)} (${worstMs!.toFixed(1)})`;
}

function print(store: string, workload: string, result: PhaseResult): void {
  const { rate, catchUpSeconds, cpuUs, p99Ms, fixed } = result;
  if (!firstRates.has(workload)) firstRates.set(workload, rate);
  const ratio = firstRates.get(workload)! / rate;
  if (isJson) return console.log(JSON.stringify({ store, workload, ...result, ratio }));
  const counts = [rate, catchUpSeconds, cpuUs].map((n) => Math.round(n).toLocaleString("en-US"));
  printRow(
    store,
    workload,
    ...counts,
    ratio.toFixed(2),
    ...[p99Ms, fixed.readP50Ms].map((ms) => ms?.toFixed(1) ?? ""),
    withWorst(fixed.readP99Ms, fixed.worstReadP99Ms),
    withWorst(fixed.writeP99Ms, fixed.worstWriteP99Ms),
    fixed.rounds.map(({ maxMs, slowSyncs }) =>
      maxMs.toFixed(0) + (slowSyncs ? ` (${slowSyncs})` : "")
    ).join(", "),
    fixed.cpuUs.toFixed(0),
  );
}

await buildAddonIfPossible();
console.log(JSON.stringify({ ...describeMachine(), load: Deno.loadavg()[0], records, seconds }));
if (!isJson && !hasRecords) {
  const highest = ["op/s", "Catch-up, s", "CPU, µs/op", `Ratio of ${stores[0]}`, "P99, ms"];
  const fixed = [
    `At ${pace.rate}/s: read P50`,
    "Read P99 (worst round)",
    "Write P99 (worst round)",
    "Maximum of each round (syncs above 100 ms)",
    "CPU, µs/op",
  ];
  printHeader(["Store", "Workload"], [...highest, ...fixed]);
}
try {
  if (hasRecords) {
    await measureRecords({ records, mebibytes, seconds, names: phases, isJson, signal });
  }
  for (const name of hasRecords ? [] : stores) {
    await STORES[name]!(mebibytes, async (store) => {
      await fill(store, records, signal);
      await catchUp(store, signal);
      for (const phase of phases) {
        print(name, phase, await runPhase(store, phase, { records, seconds, signal }, pace));
      }
    }, values);
  }
} catch (error) {
  if (signal.aborted) Deno.exit(signal.reason.exitCode);
  throw error;
}
