// Routes: who has them hears of changes only, and of every change.

import assert from "node:assert/strict";
import { indexOf } from "../../../src/base/ids.ts";
import type { MetaBody } from "../../../src/meta/state/io.ts";
import { OLDEST_VERSION } from "../../../src/schema/cluster_version.ts";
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

Deno.test("A leader admits no server that is too old, and so reports the oldest supported version at once", () => {
  const w = new World(3);
  w.table("t");
  const version = () => w.ok("queryConfig", { table: "t", indices: [] }).clusterVersion;
  const old = w.shown("t", 0).secondaries[0]!;
  Object.assign(w.node(old), { incarnation: 2, version: OLDEST_VERSION - 1 });
  w.restartMeta();
  assert.equal(version(), OLDEST_VERSION);
  w.run(200_000);
  const { primary, secondaries } = w.shown("t", 0);
  assert.ok(![primary, ...secondaries].includes(old));
  assert.equal(version(), OLDEST_VERSION);
  Object.assign(w.node(old), { incarnation: 3, version: OLDEST_VERSION });
  w.run(200_000);
  assert.ok(w.shown("t", 0).secondaries.includes(old), "It is admitted after its upgrade");
});
