// `deno task nightly [PART...]`: runs the long checks on the built engine, with a new seed or that of TEST_SEED. A failed
// command does not stop the others, and a skipped test is a failure. The workflow has one job for each part.

import { randomInt } from "node:crypto";
import { SEED_MAX, SEED_VARIABLE } from "../support/seed.ts";

const seed = Deno.env.get(SEED_VARIABLE) || String(randomInt(1, SEED_MAX));

/** A command with this prefix runs with TEST_SOAK set. */
const SOAK = "TEST_SOAK=1 ";
const TEST = "test --no-skips";

export const PARTS: Readonly<Record<string, readonly string[]>> = {
  soak: [`${SOAK}${TEST} --tier default,cluster --timeout 3600`],
  external: [
    `${TEST} --tier external --timeout 1500`,
    `${SOAK}${TEST} --timeout 3600 tests/external/released_tests_test.ts tests/external/packaging/install_test.ts`,
  ],
  redis: [
    `${SOAK}${TEST} --timeout 3600 tests/external/redis_applications tests/external/redis_migration`,
    `test:redis --seed ${seed}`,
  ],
  long: ["test:long --no-skips"],
  sanitizers: [`${SOAK}${TEST} tests/long/engine_sanitizers_test.ts --timeout 7200`],
  chaos: [`chaos --seed ${seed}`, `chaos --suite production --minutes 120 --seed ${seed}`],
  "lasting-each": [`chaos --suite production --away 15 --seed ${seed}`],
  // At five times the rate of retries, 288 minutes stand for a day.
  "lasting-day": [`chaos --suite production --away 288 --faults all-away --seed ${seed}`],
  mutants: ["sim:mutants"],
};

/** Runs a task. @returns Its command line if it has failed. */
async function run(command: string): Promise<string[]> {
  const task = command.replace(SOAK, "");
  const env = { [SEED_VARIABLE]: seed, ...task !== command && { TEST_SOAK: "1" } };
  const line = [...Object.entries(env).map((pair) => pair.join("=")), "deno task", task].join(" ");
  console.log(line);
  const args = ["task", "--quiet", ...task.split(" ")];
  const { success } = await new Deno.Command(Deno.execPath(), { args, env }).spawn().status;
  return success ? [] : [line];
}

async function main(names: readonly string[]): Promise<number> {
  const unknown = names.find((name) => !Object.hasOwn(PARTS, name));
  if (unknown !== undefined) {
    console.error(`There is no part "${unknown}": expected ${Object.keys(PARTS).join(", ")}`);
    return 2;
  }
  Deno.env.delete("PEGASUS_ENGINE_ADDON");
  if ((await run("engine")).length > 0) return 1;
  const commands = names.flatMap((name) => PARTS[name]!);
  const failed: string[] = [];
  for (const command of commands) failed.push(...await run(command));
  for (const line of failed) console.log(`FAILED: ${line}`);
  console.log(`${commands.length - failed.length} of ${commands.length} commands passed`);
  return failed.length === 0 ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main(Deno.args.length > 0 ? Deno.args : Object.keys(PARTS)));
