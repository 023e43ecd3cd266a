// Degraded servers in the simulator: one scenario of each kind. tests/long/degraded_test.ts runs all of them.

import {
  checkFault,
  checkLookalike,
  checkStallOfLastSecondary,
  checkTrailingWithoutMeta,
  FAULTS,
  LOOKALIKES,
} from "../sim/degraded.ts";

for (
  const [name, servers] of [["syncs of 400 ms", 3], ["syncs of 400 ms", 4], [
    "dropped large packets",
    3,
  ]]
) {
  Deno.test(`${servers} servers route around ${name}, and the server returns`, () =>
    checkFault(FAULTS[name], servers, "1"));
}

Deno.test("a server that lags because it is busy is not excluded", () =>
  checkLookalike(LOOKALIKES["a server that lags because it is busy"], 3, "1"));

Deno.test("an excluded server trails during a meta outage", () => checkTrailingWithoutMeta("1"));

Deno.test("writes resume with the last secondary as soon as its link recovers", () =>
  checkStallOfLastSecondary("1"));
