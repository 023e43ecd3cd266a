// Every simulated fault before and after a crash, during each kind of long copy.

import { PAIRED_FAULTS } from "../sim/fault_pairs.ts";
import { checkCopyPair, checkDiskMoves, copyTitleOf, LONG_WORK } from "../sim/long_copies.ts";
import { SEED } from "../support/seed.ts";

for (const work of Object.keys(LONG_WORK)) {
  for (const fault of Object.keys(PAIRED_FAULTS)) {
    for (const [first, second, servers] of [[fault, "a crash", 4], ["a crash", fault, 5]]) {
      const pair = { work, first, second, servers, seed: `${SEED} ${first} ${second}` };
      Deno.test(copyTitleOf(pair), () => checkCopyPair(pair));
    }
  }
}

Deno.test("Disk moves lose nothing in power losses", async () => {
  for (let i = 0; i < 10; i++) await checkDiskMoves(`${SEED} ${i}`);
});
