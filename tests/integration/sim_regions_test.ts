// One seed of each cross-region topology. Rare events are required of many seeds, in tests/long/simulator_test.ts.

import assert from "node:assert/strict";
import { runRegions } from "../sim/regions.ts";
import { KINDS } from "../sim/regions_plan.ts";

const SEEDS_MAX = 10;

for (const kind of KINDS) {
  Deno.test(`sim: all clusters of topology "${kind}" converge to the same rows`, async () => {
    // A seed in which no write was replicated proves nothing, so the next one runs.
    for (let number = 1; number <= SEEDS_MAX; number++) {
      const seed = `${kind}-${number}`;
      const { failure, rows, coverage } = await runRegions({ seed, kind });
      assert.equal(
        failure,
        undefined,
        `${failure}\nReplay: deno task sim --world regions --seed ${seed}`,
      );
      if (rows > 0 && coverage.get("regions.won") > 0) return;
    }
    assert.fail(`No write was replicated in ${SEEDS_MAX} seeds`);
  });
}

Deno.test("sim: clusters converge after a brief read error of the log, and after a partition is lost during a forced switch", async () => {
  for (const [kind, number] of [["split", 590425], ["trio", 590608]]) {
    const { failure } = await runRegions({ seed: `${kind}-${number}`, kind });
    assert.equal(failure, undefined, `${kind}-${number}: ${failure}`);
  }
});
