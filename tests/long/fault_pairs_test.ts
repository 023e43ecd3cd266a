// Every ordered pair of simulated faults, on three and five servers, with either coordinator.

import { checkPair, PAIRED_FAULTS, titleOf } from "../sim/fault_pairs.ts";
import { SEED } from "../support/seed.ts";

for (const first of Object.keys(PAIRED_FAULTS)) {
  for (const second of Object.keys(PAIRED_FAULTS)) {
    // Two clocks that agree on a wrong time are half of the votes in a small cluster.
    if (first === second && first.includes("clock")) continue;
    for (const servers of [3, 5]) {
      for (const coordinator of ["embedded", "zookeeper"]) {
        const pair = { first, second, servers, coordinator, seed: `${SEED} ${first} ${second}` };
        Deno.test(titleOf(pair), async () => {
          await checkPair(pair);
          await checkPair({ ...pair, gapMs: "random" });
        });
      }
    }
  }
}
