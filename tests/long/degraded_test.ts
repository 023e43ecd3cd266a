// Every simulated scenario with a degraded server or a lookalike, in clusters of several sizes.

import { checkFault, checkLookalike, FAULTS, LOOKALIKES } from "../sim/degraded.ts";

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
