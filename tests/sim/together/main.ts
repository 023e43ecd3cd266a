// deno task sim:together: clusters in which everything happens at once, seed after seed.

import { exitUsage, flagsOrExit, type Usage } from "../../support/flags.ts";
import { Coverage, unreached } from "../coverage.ts";
import { Violation } from "../env.ts";
import { formatEntry } from "../trace.ts";
import { REQUIRED, REQUIRED_SEEDS } from "./coverage.ts";
import { runTogether } from "./world.ts";

const USAGE: Usage = {
  task: "sim:together",
  summary: "Runs clusters in which tables, backups, restores, splits and faults meet.",
  flags: {
    "--seeds": { value: "N", help: "how many seeds (50)" },
    "--first": { value: "N", help: "number of the first seed (1)" },
    "--seed": { value: "S", help: "one seed, by name" },
    "--keep-going": { value: "", help: "after a failure, too" },
    "--trace": { value: "", help: "print everything that happens" },
  },
  exitCodes:
    `Exit codes: 0 all is well; 1 a rule was broken, or ${REQUIRED_SEEDS} seeds did not reach everything; ` +
    "2 wrong flags.",
};

/** Counters for people: what operators and programs did, and what was refused. */
const SHOWN = /^(backup|done|follower|judged|reader|redis|refused|restore|write)\./;

/** A long run says how far it is after so many seeds. */
const TOLD = 50;

async function main(): Promise<void> {
  const { flags } = flagsOrExit(USAGE);
  const only = flags.get("--seed");
  const count = only === undefined ? Number(flags.get("--seeds") ?? 50) : 1;
  const first = Number(flags.get("--first") ?? 1);
  if (!Number.isInteger(count) || count < 1) exitUsage(USAGE, "--seeds needs a number from 1 on");
  // What a world that has ended still waits for may fail.
  addEventListener("unhandledrejection", (event) => event.preventDefault());
  const total = new Coverage();
  let [seeds, failed, writes, events] = [0, 0, 0, 0];
  while (seeds < count && (failed === 0 || flags.has("--keep-going"))) {
    const seed = only ?? `together-${first + seeds}`;
    seeds++;
    const result = await runTogether({
      seed,
      onTrace: flags.has("--trace") ? (entry) => console.log(formatEntry(entry)) : undefined,
    });
    // What weak references lead to stays until the event loop has a turn: with it whole worlds.
    await new Promise((over) => setTimeout(over, 0));
    total.add(result.coverage);
    writes += result.writes;
    events += result.events;
    const { failure } = result;
    if (failure !== undefined) {
      failed++;
      const rule = failure instanceof Violation ? failure.rule : "exception";
      console.log(`seed ${seed}: ${rule} at event ${result.events}`);
      console.log(failure.stack);
    }
    if (seeds % TOLD === 0 && seeds < count) console.log(`${seeds} seeds, ${failed} failed`);
  }
  for (const [name, hits] of total.entries()) {
    if (SHOWN.test(name) || REQUIRED.includes(name)) console.log(`${name}: ${hits}`);
  }
  const missing = only === undefined ? unreached(total, REQUIRED) : [];
  if (missing.length > 0) console.log(`Not reached: ${missing.join(", ")}`);
  console.log(`${seeds} seeds, ${events} events, ${writes} writes, ${failed} failed`);
  const isWeak = missing.length > 0 && count >= REQUIRED_SEEDS;
  // Promises of worlds that have ended may still begin timers, now those of the runtime.
  Deno.exit(failed > 0 || isWeak ? 1 : 0);
}

await main();
