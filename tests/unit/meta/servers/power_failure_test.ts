// All servers lose their power at once, meta servers included, and come back within a minute of each other: no server is
// declared dead for it. docs/internals/meta.md, "Failure detector".

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { membersOf } from "../../../../src/meta/state/config_change.ts";
import { type FakeNode, World } from "../world.ts";

const SERVERS = 12;
const PARTITIONS = 24;

/** A cluster that has run for a while. */
function newWorld(): { w: World; id: number } {
  const w = new World(SERVERS);
  const id = w.table("t", PARTITIONS);
  w.run(5000);
  return { w, id };
}

/** Everything stops; servers start again one by one, with replicas that no primary has confirmed yet. */
function losePower(w: World, id: number, restarted = true): readonly FakeNode[] {
  const nodes = [...w.nodes.values()];
  for (const node of nodes) {
    node.up = false;
    if (restarted) node.incarnation++;
    node.reports.clear();
  }
  for (let i = 0; i < PARTITIONS; i++) {
    const config = w.stored(id, i);
    const report = w.report(partitionId(id, i), config.ballot, { restarted });
    for (const name of membersOf(config)) w.node(name).reports.set(report.partition, report);
  }
  w.notes.length = 0;
  w.restartMeta();
  return nodes;
}

function comeBack(w: World, nodes: readonly FakeNode[], pauseMs: number): void {
  for (const node of nodes) {
    node.up = true;
    w.run(pauseMs);
  }
}

function deaths(w: World): unknown[] {
  return w.notes.filter(({ event }) => event === "nodeDead").map(({ details }) => details["node"]);
}

function stored(w: World, id: number): unknown[] {
  return Array.from({ length: PARTITIONS }, (_, i) => membersOf(w.stored(id, i)).toSorted());
}

Deno.test("After a power failure servers have a minute to come back, and keep what they had", () => {
  const { w, id } = newWorld();
  const before = stored(w, id);
  comeBack(w, losePower(w, id), 5000);
  w.run(20_000);
  assert.deepEqual(deaths(w), []);
  assert.deepEqual(stored(w, id), before);
});

Deno.test("A server that stays away after a power failure is replaced when the minute is over", () => {
  const { w, id } = newWorld();
  const [away, ...others] = losePower(w, id);
  comeBack(w, others, 1000);
  w.run(50_000);
  for (let i = 0; i < PARTITIONS; i++) {
    const { primary, secondaries, lastDrops } = w.stored(id, i);
    assert.ok(w.node(primary).up, "a partition does not wait for it");
    assert.equal(secondaries.length, lastDrops.includes(away!.name) ? 1 : 2, "nothing is copied");
  }
  assert.deepEqual(deaths(w), []);
  w.run(60_000);
  assert.deepEqual(deaths(w), [away!.name]);
  for (let i = 0; i < PARTITIONS; i++) {
    const members = membersOf(w.stored(id, i));
    assert.ok(members.length === 3 && !members.includes(away!.name), members.join());
  }
});

Deno.test("Where only meta starts again, a server that is gone is dead after its grace period", () => {
  const { w, id } = newWorld();
  const [gone, ...others] = losePower(w, id, false);
  comeBack(w, others, 0);
  w.run(8000);
  assert.deepEqual(deaths(w), [gone!.name]);
});
