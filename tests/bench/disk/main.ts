// Benchmark: data that is larger than memory, beside kvrocks and beside the last release with the same limit; writes
// for a long time; a server with tens of gigabytes. tests/bench/README.md.

import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { judge, wordsOf } from "../suite/aims.ts";
import { measureTable } from "./beside_kvrocks.ts";
import { measureBesideRelease } from "./beside_release.ts";
import { measureLargeServer } from "./large_server.ts";
import { DISK_PLAN as PLAN, type DiskPlan, type Tell } from "./plan.ts";

/** Parts that share one table. */
const OF_TABLE = ["lines", "writes", "works", "steady"];
const PARTS = [...OF_TABLE, "release", "large"];
const USUAL = ["lines", "writes", "works", "release"];

const USAGE: Usage = {
  summary: "Measures data that is larger than memory (as root).",
  flags: {
    "--memory": { value: "N", help: `MiB that each server may have (${PLAN.memoryMebibytes})` },
    "--times": { value: "M", help: `data is so many times as large (${PLAN.times})` },
    "--seconds": { value: "M", help: `of each line in each store (${PLAN.seconds})` },
    "--rounds": { value: "N", help: `turns of each store for a line (${PLAN.rounds})` },
    "--value-size": { value: "N", help: `bytes of a value (${PLAN.valueBytes})` },
    "--only": { value: "A,B", help: `some of ${PARTS.join(", ")} (${USUAL.join(", ")})` },
    "--minutes": { value: "N", help: `of steady writes, also in large (${PLAN.minutes})` },
    "--rate": { value: "N", help: `steady writes a second (${PLAN.rate})` },
  },
  exitCodes: "Exit codes: 0 measured, whatever was held; 1 failed; 2 wrong flags.",
};

const given = flagsOrExit(USAGE);
const number = (name: string, otherwise: number) => Number(given.flags.get(name) ?? otherwise);
const parts = given.flags.has("--only") ? namesOf(USAGE, given, "--only", PARTS) : USUAL;
const plan: DiskPlan = {
  memoryMebibytes: number("--memory", PLAN.memoryMebibytes),
  times: number("--times", PLAN.times),
  valueBytes: number("--value-size", PLAN.valueBytes),
  seconds: number("--seconds", PLAN.seconds),
  rounds: number("--rounds", PLAN.rounds),
  minutes: number("--minutes", PLAN.minutes),
  rate: number("--rate", PLAN.rate),
};
const tell: Tell = (name, text, ...aims) => {
  const verdicts = aims.map(([aim, is]) => `  [${wordsOf(aim)}: ${judge(aim, is, 1).verdict}]`);
  console.log(`${name}: ${text}${verdicts.join("")}`);
};

await buildAddonIfPossible();
if (parts.some((name) => OF_TABLE.includes(name))) await measureTable(parts, plan, tell);
if (parts.includes("release")) await measureBesideRelease(plan, tell);
if (parts.includes("large")) await measureLargeServer(plan, tell);
