// Unequal disks in the simulator, with many seeds.

import { checkUnequalDisks } from "../sim/unequal_disks.ts";
import { SEED } from "../support/seed.ts";

for (let i = 0; i < 20; i++) {
  const seed = `${SEED}-${i}`;
  Deno.test(`seed ${seed} overflows no disk`, () => checkUnequalDisks(seed));
}
