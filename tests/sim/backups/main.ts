// deno task sim:backups: weeks of backups, seed after seed, under everything that can go wrong.

import { exitUsage, flagsOrExit, type Usage } from "../../support/flags.ts";
import { MomentWorld } from "./moments.ts";
import { BackupWorld } from "./world.ts";

const USAGE: Usage = {
  task: "sim:backups",
  summary: "Runs the core of backups against simulated servers, stores and leaders that fail.",
  flags: {
    "--seeds": { value: "N", help: "how many seeds (50)" },
    "--first": { value: "N", help: "number of the first one (1)" },
    "--seed": { value: "S", help: "one seed, by name" },
    "--keep-going": { value: "", help: "after a failure, too" },
    "--trace": { value: "", help: "with --seed: what happened" },
  },
  exitCodes: "Exit codes: 0 all is well; 1 a rule was broken; 2 wrong flags.",
};

/** Worlds of restores to a moment for each one of policies: they take a tenth of its time. */
const MOMENT_WORLDS = 5;

async function main(): Promise<void> {
  const { flags } = flagsOrExit(USAGE);
  const only = flags.get("--seed");
  const count = only === undefined ? Number(flags.get("--seeds") ?? 50) : 1;
  if (!Number.isInteger(count) || count < 1) exitUsage(USAGE, "--seeds needs a number from 1 on");
  const first = Number(flags.get("--first") ?? 1);
  if (!Number.isInteger(first) || first < 1) exitUsage(USAGE, "--first needs a number from 1 on");
  const notes = new Map<string, number>();
  let [seeds, failed, events] = [0, 0, 0];
  while (seeds < count && (failed === 0 || flags.has("--keep-going"))) {
    const seed = only ?? `backups-${first + seeds}`;
    seeds++;
    const world = new BackupWorld(seed);
    const moments = Array.from({ length: MOMENT_WORLDS }, (_, i) => {
      return new MomentWorld(i === 0 ? seed : `${seed}/${i}`);
    });
    try {
      world.run();
      for (const one of moments) await one.run();
    } catch (error) {
      failed++;
      const rule = error instanceof Error ? error.message : String(error);
      if (flags.has("--trace")) console.log(world.trace.join("\n"));
      console.log(
        `seed ${seed}: ${rule.split(":")[0]!.replaceAll(" ", "-")} at event ${world.time.events}`,
      );
      console.log(error);
    }
    for (const [end, times] of moments.flatMap(({ notes }) => Object.entries(notes))) {
      notes.set(`restore ${end}`, (notes.get(`restore ${end}`) ?? 0) + times);
    }
    events += world.time.events;
    for (const [event, times] of world.notes) notes.set(event, (notes.get(event) ?? 0) + times);
  }
  for (const [event, times] of [...notes].sort()) console.log(`${event}: ${times}`);
  console.log(`${seeds} seeds, ${events} events, ${failed} failed`);
  if (failed > 0) Deno.exit(1);
}

await main();
