// deno task sim:regions: a table in two or three clusters, seed after seed, of each kind there is in turn.

import { exitUsage, flagsOrExit, type Usage } from "../support/flags.ts";
import { Coverage, unreached } from "./coverage.ts";
import { Violation } from "./env.ts";
import { runRegions } from "./regions.ts";
import { KINDS } from "./regions_plan.ts";
import { formatEntry } from "./trace.ts";

const USAGE: Usage = {
  task: "sim:regions",
  summary: "Runs whole servers of clusters that share a table, with lines between them that fail.",
  flags: {
    "--seeds": { value: "N", help: "how many seeds (50)" },
    "--first": { value: "N", help: "number of the first seed (1)" },
    "--seed": { value: "S", help: "one seed, by name" },
    "--keep-going": { value: "", help: "after a failure, too" },
    "--trace": { value: "", help: "print everything that happens" },
  },
  exitCodes:
    "Exit codes: 0 all is well; 1 a rule was broken, or 300 seeds did not reach everything; 2 wrong " +
    "flags.",
};

/** So many seeds reach everything that is required. */
const REQUIRED_SEEDS = 300;
const REQUIRED: readonly string[] = [
  // Faults, and what operators do.
  "regions.cut",
  "regions.dark",
  "regions.pause",
  "regions.start",
  "regions.begunAgain",
  "regions.historyLost",
  "regions.forced",
  "regions.switched",
  // Streams: first copies, lost logs, two senders at a time.
  "regions.copied",
  "regions.broken",
  "regions.mended",
  "regions.overtaken",
  // Versions.
  "regions.won",
  "regions.lost",
  "regions.future",
  "regions.forgotten",
  "learn.image",
  // Who writes.
  "regions.handing",
  "regions.tookOver",
  // Three clusters: two that delete a row, and a write that comes late.
  "regions.three.won",
  "regions.three.mended",
  "regions.three.forgotten",
  "regions.three.tookOver",
  "regions.three.lateForTwo",
  // Tables that are split, on either side.
  "regions.halved.split",
  "regions.halved.mended",
  "regions.halved.forgotten",
  "regions.halved.tookOver",
  // Lines that carry too little.
  "regions.late",
  "regions.full",
];

async function main(): Promise<void> {
  const { flags } = flagsOrExit(USAGE);
  const only = flags.get("--seed");
  const count = only === undefined ? Number(flags.get("--seeds") ?? 50) : 1;
  const first = Number(flags.get("--first") ?? 1);
  if (!Number.isInteger(count) || count < 1) exitUsage(USAGE, "--seeds needs a number from 1 on");
  const onTrace: Parameters<typeof runRegions>[0]["onTrace"] = flags.has("--trace")
    ? (entry) => console.log(formatEntry(entry))
    : undefined;
  const total = new Coverage();
  let [seeds, failed, rows] = [0, 0, 0];
  while (seeds < count && (failed === 0 || flags.has("--keep-going"))) {
    const number = first + seeds++;
    const seed = only ?? `${KINDS[number % KINDS.length]}-${number}`;
    const kind = KINDS.find((one) => seed.startsWith(one)) ?? "follower";
    const result = await runRegions({ seed, kind, onTrace });
    total.add(result.coverage);
    rows += result.rows;
    const { failure, events } = result;
    if (failure === undefined) continue;
    failed++;
    const rule = failure instanceof Violation ? failure.rule : "exception";
    console.log(`seed ${seed}: ${rule} at event ${events}`);
    console.log(failure.stack);
  }
  for (const [name, hits] of total.entries()) {
    const isShown = /^(regions|shipped)\.[^.]+$/.test(name) || REQUIRED.includes(name);
    if (isShown) console.log(`${name}: ${hits}`);
  }
  const missing = unreached(total, REQUIRED);
  if (missing.length > 0 && only === undefined) console.log(`Not reached: ${missing.join(", ")}`);
  console.log(`${seeds} seeds, ${rows} rows in the end, ${failed} failed`);
  if (failed > 0 || (missing.length > 0 && count >= REQUIRED_SEEDS)) Deno.exit(1);
}

await main();
