// The short grace period never applies while a long lease may be valid (docs/internals/meta.md, "Short and long leases").

import assert from "node:assert/strict";
import { World } from "../world.ts";

function upgraded(): World {
  const w = new World(3, { shortLeases: { leaseMs: 2500, graceMs: 3000 } });
  for (const node of w.nodes.values()) node.leaseMs = 2500;
  w.table("t", 3);
  w.run(8000);
  return w;
}

/** Whole seconds from the last heartbeat of n1 until it is declared dead. */
function secondsToDeath(w: World, meanwhile = () => {}): number {
  w.beacons();
  w.node("n1:1").up = false;
  const since = w.mono;
  meanwhile();
  while (w.core.reign!.detector.isAlive("n1:1")) w.run(100);
  return Math.floor((w.mono - since) / 1000);
}

Deno.test("the short grace period applies under the same leader and under its successor", () => {
  assert.equal(secondsToDeath(upgraded()), 3);
  const w = upgraded();
  assert.equal(secondsToDeath(w, () => w.restartMeta()), 3);
});

Deno.test("a server of an earlier build gets the full grace period, also from the next leader", () => {
  for (const [leaseMs, leaderChanges] of [[5000, false], [5000, true], [0, false], [0, true]]) {
    const w = upgraded();
    w.node("n1:1").leaseMs = leaseMs;
    w.run(2000);
    assert.equal(secondsToDeath(w, () => leaderChanges && w.restartMeta()), 6);
  }
});

Deno.test("a long lease is granted only after the stored bound has been withdrawn", () => {
  const w = upgraded();
  const node = Object.assign(w.node("n1:1"), { leaseMs: 5000 });
  w.holdStore = true;
  w.run(2000);
  assert.equal(w.beacon(node).response!.isLeader, false);
  w.release();
  assert.equal(w.beacon(node).response!.isLeader, true);
});

Deno.test("the bound does not count after another leader, even one that wrote nothing", () => {
  const w = upgraded();
  w.epoch++;
  assert.equal(secondsToDeath(w, () => w.restartMeta()), 6);
});
