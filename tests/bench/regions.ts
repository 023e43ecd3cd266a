// Benchmark: two regions on this machine and a line between them that takes its time; what docs/operate/cross-region-replication.md says
// of copies and switches, in numbers. tests/bench/README.md.

import { EndSignals, Stopped } from "../../roles/tools/bench/end_signals.ts";
import { describeMachine } from "../../roles/tools/bench/report.ts";
import { flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { type Figure, MEASURES } from "./regions/measures.ts";
import { withRegions } from "./regions/two_regions.ts";

const USAGE: Usage = {
  summary: "Measures a table that lives in two regions, on two clusters of its own.",
  flags: {
    "--only": { value: "A,B", help: `only these of ${Object.keys(MEASURES).join(", ")}` },
    "--seconds": { value: "M", help: "of each load (10)" },
    "--rate": {
      value: "N",
      help: "sets per second, where they do not come as fast as they can (1000)",
    },
    "--rows": { value: "N", help: "that are deleted, and that are compared (20000)" },
    "--subscribers": { value: "N", help: "to changes (1000)" },
    "--servers": { value: "N", help: "replica servers of each region (3)" },
    "--partitions": { value: "N", help: "of each table (8)" },
    "--delay": { value: "M", help: "of the line, one way, ms (50)" },
    "--port-base": { value: "N", help: "the first of 100 ports (24600)" },
  },
  exitCodes:
    "Exit codes: 0 measured, whatever the numbers say; 1 something failed; 2 wrong flags; 130 interrupted",
};

async function main(): Promise<void> {
  const given = flagsOrExit(USAGE);
  const names = namesOf(USAGE, given, "--only", Object.keys(MEASURES));
  const numberOf = (flag: string, otherwise: number) => Number(given.flags.get(flag) ?? otherwise);
  const plan = {
    servers: numberOf("--servers", 3),
    partitions: numberOf("--partitions", 8),
    delayMs: numberOf("--delay", 50),
    portBase: numberOf("--port-base", 24_600),
  };
  const extent = {
    seconds: numberOf("--seconds", 10),
    rate: numberOf("--rate", 1000),
    rows: numberOf("--rows", 20_000),
    subscribers: numberOf("--subscribers", 1000),
  };
  console.log(`${JSON.stringify(describeMachine())}\n${JSON.stringify({ ...plan, ...extent })}\n`);
  const tell = ({ what, measured, target }: Figure) =>
    console.log(`| ${what} | ${measured} | ${target} |`);
  tell({ what: "what", measured: "measured", target: "aimed for" });
  tell({ what: "---", measured: "---", target: "---" });
  await withRegions(plan, new EndSignals().signal, async (regions) => {
    for (const name of names) await MEASURES[name]!(regions, extent, tell);
  });
}

if (import.meta.main) {
  await main().catch((error) => {
    if (error instanceof Stopped) Deno.exit(error.exitCode);
    console.error(error instanceof Error ? error.message : String(error));
    Deno.exit(1);
  });
  Deno.exit();
}
