// A handful of seeds of several clusters; `deno task sim:regions` runs as many as there is time for.

import assert from "node:assert/strict";
import { runRegions } from "../../sim/regions.ts";

/** What each of them does, beside faults of servers and lines. */
const SEEDS = [
  // A server hears of a role by a message, and config sync brings variables from before.
  ["follower", "follower-6", "regions.copied"],
  // Deletes outlive the primary that remembered them, and no client writes any more.
  ["peers", "peers-1", "regions.lost"],
  ["switch", "switch-47", "regions.tookOver"],
  // Tombstones of a half whose source was split, too.
  ["split", "split-7", "regions.halved.forgotten"],
  // A copy is split while it is written to: some of its partitions are two, and others are not.
  ["split", "split-5000403", "regions.halved.split"],
  // The master is split while the right to write goes over.
  ["split", "split-5000259", "regions.halved.tookOver"],
  // Three masters that had rows before.
  ["mesh", "mesh-3", "regions.three.lateForTwo"],
  // A forced switch to a cluster that did not have everything yet.
  ["trio", "trio-70", "regions.three.mended"],
  // Another one takes the writes while one that was away is compared.
  ["trio", "trio-9238", "regions.three.mended"],
  // A master that one of its followers had lost makes itself known there.
  ["parts", "parts-783", "regions.forced"],
  // A request to split arrives when its operator has given it up: rows of the new partition count, too.
  ["parts", "parts-7006", "net.late"],
] as const;

for (const [kind, seed, reached] of SEEDS) {
  Deno.test(`sim: all clusters have equal rows in the end, seed ${seed}`, async () => {
    const { failure, rows, coverage } = await runRegions({ seed, kind });
    assert.equal(failure, undefined);
    assert.ok(rows > 0 && coverage.get("regions.won") > 0 && coverage.get(reached) > 0, reached);
  });
}
