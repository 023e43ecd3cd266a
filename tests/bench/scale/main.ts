// `deno task bench:scale`: many clients, partitions and servers. docs/reference/benchmarks.md, "Scaling".

import { EndSignals } from "../../../roles/tools/bench/end_signals.ts";
import { describeMachine } from "../../../roles/tools/bench/report.ts";
import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { measureCost } from "./cost.ts";
import { measureEvenLoad } from "./even_load.ts";
import { Meter } from "./meter.ts";
import { measureReconnects } from "./reconnect.ts";
import { measureServers } from "./servers.ts";

const TABLES = ["cost", "load", "servers", "reconnect"];

const USAGE: Usage = {
  task: "bench:scale",
  summary: "Measures many clients, partitions and servers. Run it as root on an idle machine.",
  flags: {
    "--only": { value: "A,B", help: `some of ${TABLES.join(", ")} (all)` },
    "--rounds": { value: "N", help: "measured rounds of each row (3)" },
    "--seconds": { value: "M", help: "duration of a round (4)" },
    "--warm": { value: "M", help: "seconds of warm-up for each server (10)" },
    "--cpu": { value: "N", help: "percentage of a core for each server in the table servers (10)" },
    "--connections": { value: "N", help: "connections of a restarted server (5000)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 an operation failed; 2 wrong flags; 130 interrupted.",
};

const given = flagsOrExit(USAGE);
const names = namesOf(USAGE, given, "--only", TABLES);
const number = (flag: string, fallback: number) => Number(given.flags.get(flag) ?? fallback);
await buildAddonIfPossible();
const { signal } = new EndSignals();
const plan = {
  rounds: number("--rounds", 3),
  seconds: number("--seconds", 4),
  warmSeconds: number("--warm", 10),
  percent: number("--cpu", 10),
  signal,
};
console.log(JSON.stringify({ ...describeMachine(), load: Deno.loadavg()[0] }));
try {
  for (const name of names) {
    console.log(`\n${name}\n`);
    if (name === "reconnect") await measureReconnects(number("--connections", 5000), signal);
    else {
      using meter = new Meter(signal);
      await { cost: measureCost, load: measureEvenLoad, servers: measureServers }[name](
        meter,
        plan,
      );
    }
  }
} catch (error) {
  if (signal.aborted) Deno.exit(signal.reason.exitCode);
  throw error;
}
