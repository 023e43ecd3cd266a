// A short run of the differential test. Its seed is constant, so that only a change of the code can make it fail;
// `deno task test:redis` explores other seeds.

import assert from "node:assert/strict";
import { needs } from "../../support/requirements.ts";
import { PATHS, runDifferential } from "./run.ts";

const SEED = "short";
const STEPS = 60;

Deno.test(
  "Random commands get the replies of a redis-server on every path",
  needs("redis"),
  async () => {
    console.log(`To replay: deno task test:redis --seed ${SEED} --steps ${STEPS}`);
    const options = { seed: SEED, steps: STEPS, paths: PATHS, differencesMax: 1, log: console.log };
    const differences = await runDifferential(options);
    assert.equal(differences.length, 0, differences.join("\n\n"));
  },
);
