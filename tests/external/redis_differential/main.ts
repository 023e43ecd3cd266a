// `deno task test:redis`: the differential test with any seed and length.

import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { unmet } from "../../support/requirements.ts";
import { PATHS, runDifferential } from "./run.ts";

const USAGE: Usage = {
  task: "test:redis",
  summary: "Sends random commands to a redis-server and to a cluster, and compares every reply.",
  flags: {
    "--seed": { value: "TEXT", help: "The seed of the commands (default: random)" },
    "--steps": { value: "N", help: "Steps on each path (default: 1000)" },
    "--paths": { value: "A,B", help: `Any of ${PATHS.join(", ")} (default: all)` },
    "--differences": { value: "N", help: "Stop a path after this many differences (default: 1)" },
  },
  exitCodes: "Exit code: 0 if all replies agree, 1 if they differ, 2 if the test cannot run.",
};

const given = flagsOrExit(USAGE);
const missing = unmet("redis");
if (missing !== undefined) {
  console.error(missing);
  Deno.exit(2);
}
const seed = given.flags.get("--seed") ?? crypto.randomUUID().slice(0, 8);
console.log(`Seed: ${seed}`);
const differences = await runDifferential({
  seed,
  steps: Number(given.flags.get("--steps") ?? 1000),
  paths: namesOf(USAGE, given, "--paths", PATHS),
  differencesMax: Number(given.flags.get("--differences") ?? 1),
  log: console.log,
});
for (const difference of differences) console.log(`\n${difference}`);
Deno.exit(differences.length === 0 ? 0 : 1);
