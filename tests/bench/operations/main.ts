// `deno task bench:operations`: every kind of operation through each interface, beside Kvrocks and an earlier build.
// docs/reference/benchmarks.md, "All operations".

import { EndSignals } from "../../../roles/tools/bench/end_signals.ts";
import { describeMachine } from "../../../roles/tools/bench/report.ts";
import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { flagsOrExit, type Usage } from "../../support/flags.ts";
import { PREVIOUS } from "../../support/previous_version.ts";
import { cpuUs } from "../cpu_time.ts";
import { alternate, printHeader, printRow } from "../headline/rounds.ts";
import { median } from "../median.ts";
import { REDIS_CASES } from "./redis_cases.ts";
import { ROW_CASES } from "./row_cases.ts";
import { type Case, type Round, startStores, type Store } from "./stores.ts";

const USAGE: Usage = {
  task: "bench:operations",
  summary:
    "Measures all kinds of operations beside Kvrocks and an earlier build. Run it on an idle machine.",
  flags: {
    "--only": { value: "PATTERN", help: "a regular expression for the names of the cases (all)" },
    "--rounds": { value: "N", help: "measured rounds of each case (3)" },
    "--seconds": { value: "M", help: "duration of a round (1)" },
    "--scale": { value: "M", help: "factor for the number of keys (1)" },
    "--memory": {
      value: "N",
      help: "memory limit of each storage server in MiB; needs root (none)",
    },
    "--baseline": { value: "COMMIT", help: "the earlier build (the previous release)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a case failed; 2 wrong flags; 130 interrupted.",
};

const { flags } = flagsOrExit(USAGE);
const only = new RegExp(flags.get("--only") ?? "");
const [rounds, seconds, scale, memory] = Object.entries({
  rounds: 3,
  seconds: 1,
  scale: 1,
  memory: 0,
})
  .map(([name, usual]) => Number(flags.get(`--${name}`) ?? usual));
const baseline = flags.get("--baseline") ?? PREVIOUS;
const { signal } = new EndSignals();

function shown(value: number, digits: number): string {
  const options = { minimumFractionDigits: digits, maximumFractionDigits: digits };
  return Number.isFinite(value) ? value.toLocaleString("en-US", options) : "";
}

/** The CPU time is that of the servers, without the client. */
async function measure({ pids }: Store, round: Round | undefined) {
  const before = cpuUs(pids);
  const { rate = NaN, count = NaN } = await round?.() ?? {};
  return { rate, us: (cpuUs(pids) - before) / count };
}

/** Prints the row of a case. @returns The ratio to Kvrocks, or NaN. */
async function runCase({ name, prepare }: Case, stores: readonly Store[]): Promise<number> {
  await using stack = new globalThis.AsyncDisposableStack();
  const ready = new Map<Store, Round | undefined>();
  for (const store of stores) ready.set(store, await prepare(store, { scale, seconds, stack }));
  const all = await alternate(
    stores,
    { rounds, scale, signal },
    (one) => measure(one, ready.get(one)),
  );
  const [rate, us, ratio, gain, cost] = [
    all.map(([own]) => own.rate),
    all.map(([own]) => own.us),
    all.map(([own, , peer]) => own.rate / peer.rate),
    all.map(([own, earlier]) => own.rate / earlier.rate),
    all.map(([own, earlier]) => own.us / earlier.us),
  ].map(median);
  printRow(
    name,
    shown(rate, 0),
    shown(us, us < 10 ? 1 : 0),
    ...[ratio, gain, cost].map((n) => shown(n, 2)),
  );
  return ratio;
}

async function main(): Promise<void> {
  await buildAddonIfPossible();
  await using stack = new globalThis.AsyncDisposableStack();
  const stores = await startStores(baseline, memory, stack, signal);
  console.log(JSON.stringify({ ...describeMachine(), baseline, rounds, seconds, scale, memory }));
  printHeader(["Operation"], [
    "Per second",
    "CPU, µs",
    "Rate to Kvrocks",
    "Rate to earlier",
    "CPU to earlier",
  ]);
  const ratios: [name: string, ratio: number][] = [];
  for (const one of [...REDIS_CASES, ...ROW_CASES].filter(({ name }) => only.test(name))) {
    const ratio = await runCase(one, stores);
    if (ratio > 0) ratios.push([one.name, ratio]);
  }
  if (ratios.length === 0) return;
  const mean = Math.exp(
    ratios.reduce((sum, [, ratio]) => sum + Math.log(ratio), 0) / ratios.length,
  );
  const [name, worst] = ratios.reduce((a, b) => b[1] < a[1] ? b : a);
  console.log(
    `\nRate to Kvrocks: geometric mean ${shown(mean, 2)}, lowest ${shown(worst, 2)} (${name})`,
  );
}

await main().catch((error) => {
  if (signal.aborted) Deno.exit(signal.reason.exitCode);
  throw error;
});
