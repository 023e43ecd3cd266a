// The order in which connections leave the reserve.

import assert from "node:assert/strict";
import { leastNeeded } from "../../../src/rpc/serving/connection_reserve.ts";
import { Rank } from "../../../src/schema/access.ts";

Deno.test("Idle clients leave the reserve first, administrators last, and servers never", () => {
  const reserve = new Set([
    { peer: "server", provenRank: Rank.SERVER, runningCount: 0 },
    { peer: "admin", provenRank: Rank.ADMIN, runningCount: 0 },
    { peer: "busy", provenRank: Rank.USER, runningCount: 5 },
    { peer: "older", runningCount: 0 },
    { peer: "newer", provenRank: Rank.USER, runningCount: 0 },
  ]);
  const order = [];
  for (let next; (next = leastNeeded(reserve)); reserve.delete(next)) order.push(next.peer);
  assert.deepEqual(order, ["older", "newer", "busy", "admin"]);
});
