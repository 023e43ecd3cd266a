// Recovery in the simulator: one scenario of each kind. tests/long/degraded_test.ts runs them for every fault.

import { checkBriefFault, checkLastingFault, checkResumedRuns } from "../sim/recovery.ts";
import { SEED } from "../support/seed.ts";

Deno.test("A brief exclusion copies no replica", () =>
  checkBriefFault("syncs of 400 ms", `${SEED}`));

Deno.test("The replicas of a server that stays slow are rebuilt after 30 seconds", () =>
  checkLastingFault("syncs of 400 ms", `${SEED}`));

Deno.test("A new meta leader resumes a drain and a balance", () => checkResumedRuns(`${SEED}`));
