// Every simulated scenario with a degraded server or a lookalike, in clusters of several sizes.

import assert from "node:assert/strict";
import {
  checkFault,
  checkLookalike,
  checkTrailingUnderFaults,
  FAULTS,
  LOOKALIKES,
} from "../sim/degraded.ts";
import { checkBriefFault } from "../sim/recovery.ts";
import { SEED } from "../support/seed.ts";
import { runSeed } from "../sim/world.ts";

Deno.test("exclusions break no rule of the replication world under its random faults", async () => {
  // A short window and a low floor make exclusions frequent.
  const eager = {
    degradedServers: "exclude",
    degradedWindowMs: 2000,
    degradedLatencyMs: 5,
    degradedRecoveryMs: 1000,
  };
  const adjust = (swarm) => ({
    ...swarm,
    metas: Math.max(1, swarm.metas),
    meta: { ...swarm.meta, ...eager },
    faults: { ...swarm.faults, slowMs: 3000, cutOffMs: 3000 },
    eventsMax: 20_000,
  });
  for (let seed = 1, exclusions = 0; exclusions < 10; seed++) {
    assert.ok(seed <= 500, `Only ${exclusions} exclusions`);
    const { failure, coverage } = await runSeed({ seed: String(seed), adjust });
    assert.equal(failure, undefined, `Seed ${seed}: ${failure?.stack}`);
    exclusions += coverage.get("meta.nodeExcluded");
  }
});

Deno.test("trailing learners break no rule of the replication world under its random faults", async () => {
  let switches = 0;
  for (let seed = 1; seed <= 80; seed++) switches += await checkTrailingUnderFaults(String(seed));
  assert.ok(switches > 500, `Only ${switches} proposals reached a learner`);
});

for (const servers of [3, 4, 7]) {
  for (const [name, fault] of Object.entries(FAULTS)) {
    Deno.test(`${servers} servers route around ${name}, and the server returns`, async () => {
      for (const seed of ["1", "2"]) await checkFault(fault, servers, seed);
    });
  }
  for (const [name, condition] of Object.entries(LOOKALIKES)) {
    Deno.test(`${servers} servers exclude none for ${name}`, async () => {
      for (const seed of ["1", "2"]) await checkLookalike(condition, servers, seed);
    });
  }
}

for (const fault of Object.keys(FAULTS)) {
  Deno.test(`A brief exclusion after ${fault} copies no replica`, () =>
    checkBriefFault(fault, `${SEED}`));
}
