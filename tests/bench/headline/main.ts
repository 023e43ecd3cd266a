// `deno task bench:headline`: prints the headline tables of docs/reference/benchmarks.md as Markdown.

import { EndSignals } from "../../../roles/tools/bench/end_signals.ts";
import { describeMachine } from "../../../roles/tools/bench/report.ts";
import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { measureApplications } from "./applications.ts";
import { measureInMemory } from "./in_memory.ts";
import { measureMset } from "./redis_protocol.ts";
import type { Extent } from "./rounds.ts";

const TABLES: Readonly<Record<string, (extent: Extent) => Promise<void>>> = {
  memory: measureInMemory,

  mset: measureMset,
  applications: measureApplications,
};

const USAGE: Usage = {
  task: "bench:headline",
  summary:
    "Measures the headline tables beside Redis, etcd and Kvrocks. Run it on an idle machine.",
  flags: {
    "--only": { value: "A,B", help: `some of ${Object.keys(TABLES).join(", ")} (all)` },
    "--rounds": { value: "N", help: "measured rounds of each row (5)" },
    "--scale": { value: "M", help: "factor for all durations and data sizes (1)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a table failed; 2 wrong flags; 130 interrupted.",
};

const given = flagsOrExit(USAGE);
const names = namesOf(USAGE, given, "--only", Object.keys(TABLES));
await buildAddonIfPossible();
const { signal } = new EndSignals();
const rounds = Number(given.flags.get("--rounds") ?? 5);
const scale = Number(given.flags.get("--scale") ?? 1);
console.log(JSON.stringify({ ...describeMachine(), load: Deno.loadavg()[0], rounds, scale }));
for (const name of names) {
  console.log(`\n${name}\n`);
  try {
    await TABLES[name]!({ rounds, scale, signal });
  } catch (error) {
    if (signal.aborted) Deno.exit(signal.reason.exitCode);
    console.error(messageOf(error));
    Deno.exitCode = 1;
  }
}
