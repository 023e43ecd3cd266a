// The limits on the log reserve: a fair share of the server's budget, and the age of decrees.

import assert from "node:assert/strict";
import { DecreeAges, fairShare } from "../../../src/space/log_reserve.ts";

Deno.test("Small logs leave their share of the budget to large ones", () => {
  assert.equal(fairShare([10, 20, 30], 60), Infinity);
  assert.equal(fairShare([100, 10, 100], 110), 50);
  assert.equal(fairShare([100, 100], 0), 0);
  assert.equal(fairShare([], 0), Infinity);
});

Deno.test("A decree expires after the retention time, never before", () => {
  const ages = new DecreeAges();
  // One decree per second for 5000 s, then none; 100 were there at the start.
  for (let second = 0; second < 7000; second++) {
    const first = ages.firstRecent(100 + Math.min(second, 5000), second * 1000, 1_000_000);
    const oldest = second < 1000 ? 1 : 101 + Math.min(second - 1000, 5000);
    assert(first <= oldest && first > oldest - 40, `${first} instead of ${oldest} at ${second} s`);
  }
  assert.equal(ages.firstRecent(5100, 7_000_000, 1_000_000), 5101);
});
