// Enough seeds of every simulated world to reach all the events that the world requires.

import assert from "node:assert/strict";
import { loadWorld, WORLD_NAMES } from "../sim/seed_report.ts";
import { ROOT } from "../tools/tiers.ts";
import { SEED } from "../support/seed.ts";

for (const name of WORLD_NAMES) {
  Deno.test(`The simulator finds no violation in the world "${name}" and reaches what it must`, async () => {
    const { requiredSeeds } = await loadWorld(name);
    const args = [
      "task",
      "sim",
      "--world",
      name,
      "--seeds",
      String(requiredSeeds),
      "--first",
      String(SEED),
    ];
    const { code } = await new Deno.Command(Deno.execPath(), { args, cwd: ROOT }).spawn().status;
    assert.equal(code, 0);
  });
}
