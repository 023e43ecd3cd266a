// Routes: who has them hears of changes only, and of every change.

import assert from "node:assert/strict";
import { indexOf } from "../../../src/base/ids.ts";
import type { MetaBody } from "../../../src/meta/state/io.ts";
import { OWN_VERSION, Version } from "../../../src/schema/cluster_version.ts";
import { World } from "./world.ts";

type Known = MetaBody<"queryConfig">["known"];

/** Asks for the routes of table "t". @returns Indices that were told, and what to say the next time. */
function ask(w: World, known: Known): { indices: number[]; known: Known } {
  const answer = w.ok("queryConfig", { table: "t", indices: [], known });
  const { tableId, partitionCount, asOf, partitions } = answer;
  const indices = partitions.map(({ partition }) => indexOf(partition));
  return { indices, known: { tableId, partitionCount, ...asOf! } };
}

Deno.test("Routes are told again when they have changed, when a member listens elsewhere, and by a new leader", () => {
  const w = new World(4);
  w.table("t", 4);
  let { indices, known } = ask(w, undefined);
  assert.deepEqual(indices, [0, 1, 2, 3]);
  assert.deepEqual(ask(w, known).indices, []);

  const lost = w.node(w.shown("t", 0).primary);
  const ofLost = [0, 1, 2, 3].filter((index) => {
    const { primary, secondaries } = w.shown("t", index);
    return [primary, ...secondaries].includes(lost.name);
  });
  lost.up = false;
  w.run(20_000);
  ({ indices, known } = ask(w, known));
  assert.deepEqual(indices, ofLost);
  assert.deepEqual(ask(w, known).indices, []);

  const { primary } = w.shown("t", 2);
  w.node(primary).shardPorts = [7, 8];
  w.beacons();
  ({ indices, known } = ask(w, known));
  assert.ok(indices.includes(2));
  assert.deepEqual(ask(w, known).indices, []);

  // A store that was lost and rebuilt counts its leaders anew.
  w.epoch--;
  w.restartMeta();
  assert.deepEqual(ask(w, known).indices, [0, 1, 2, 3]);
});

Deno.test("Routes have the cluster version although a server died before the leader heard from it", () => {
  const w = new World(3);
  for (const node of w.nodes.values()) node.version = OWN_VERSION;
  w.table("t");
  const version = () => w.ok("queryConfig", { table: "t", indices: [] }).clusterVersion;
  const lost = w.node(w.shown("t", 0).secondaries[0]!);
  lost.up = false;
  w.restartMeta();
  assert.equal(version(), Version.UNKNOWN);
  w.run(200_000);
  assert.equal(version(), OWN_VERSION);
  Object.assign(lost, { up: true, incarnation: 2, version: Version.LARGE_WRITES });
  w.beacons();
  assert.equal(version(), Version.LARGE_WRITES);
});
