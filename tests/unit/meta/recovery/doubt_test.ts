// A new leader finds out whether the store it has read is the newest, before it changes anything. docs/internals/meta.md, "Detecting a stale metadata store".

import assert from "node:assert/strict";
import type { StoredValue } from "../../../../src/meta/state/io.ts";
import { Err, World } from "../world.ts";

const TABLE = { name: "x", partitionCount: 1, maxReplicaCount: 1, envs: new Map<string, string>() };
const CREATE = { ...TABLE, successIfExists: false };

/** Meta starts again, and finds its store as it was. */
function goBack(w: World, copy: ReadonlyMap<string, StoredValue>): void {
  w.tree.clear();
  for (const [path, value] of copy) w.tree.set(path, value);
  w.restartMeta();
}

/** Servers that start again report nothing by themselves: as much as `w.report` is told. */
function restart(w: World, names: readonly string[]): void {
  for (const node of w.nodes.values()) {
    node.up = names.includes(node.name);
    node.incarnation++;
  }
}

/** A table on three servers, of which one was removed after `copy` was taken. */
function removedWorld(): { w: World; id: number; copy: Map<string, StoredValue>; removed: string } {
  const w = new World(3);
  const id = w.table("t");
  const copy = new Map(w.tree);
  const removed = w.stored(id).secondaries[0]!;
  w.node(removed).up = false;
  w.run(8000);
  assert.equal(w.stored(id).secondaries.length, 1);
  w.run(2000);
  return { w, id, copy, removed };
}

Deno.test("An old copy of the store changes nothing, whichever server comes first", () => {
  const { w, id, copy, removed } = removedWorld();
  restart(w, [removed]);
  goBack(w, copy);
  const old = w.stored(id);
  // Long enough for the others to be dead.
  w.run(10_000);
  assert.deepEqual(w.stored(id), old);
  assert.equal(w.ask("createTable", CREATE)!.error, Err.SERVICE_NOT_ACTIVE);
  for (const node of w.nodes.values()) node.up = true;
  w.run(10_000);
  assert.deepEqual(w.stored(id), old);
  assert.equal(w.ask("createTable", CREATE)!.error, Err.UNDER_RECOVERY);
  assert.match(
    w.ok("clusterInfo", {}).details.get("warning")!,
    /^n\d:1, n\d:1 have seen newer metadata .*an outdated copy; restore the newest one/,
  );
  assert.ok(w.notes.some(({ event }) => event === "oldStore"));
  // The operator found the newest one.
  assert.equal(w.beacon(w.node(old.primary)).response!.allowed, false);
});

Deno.test("New servers do not count towards the majority that confirms the store", () => {
  const { w, copy, removed } = removedWorld();
  restart(w, [removed]);
  goBack(w, copy);
  for (const name of ["n8:1", "n9:1"]) w.addNode(name);
  w.run(10_000);
  assert.equal(w.ask("createTable", CREATE)!.error, Err.SERVICE_NOT_ACTIVE);
});

Deno.test("The newest store is known again after an old copy of it was in its place", () => {
  const { w, id, copy } = removedWorld();
  const newest = new Map(w.tree);
  goBack(w, copy);
  w.run(5000);
  goBack(w, newest);
  w.run(5000);
  assert.equal(w.ok("clusterInfo", {}).details.get("warning"), undefined);
  assert.ok(w.stored(id).ballot > 0);
  w.ok("createTable", CREATE);
});

Deno.test("A server that knows a newer ballot does not vouch for the store", () => {
  const w = new World(3);
  const id = w.table("t");
  const { ballot, partition } = w.stored(id);
  // Old servers remember no marks.
  restart(w, ["n1:1", "n2:1"]);
  for (const node of w.nodes.values()) node.mark = { reign: "", revision: 0 };
  w.node("n1:1").reports.set(partition, w.report(partition, ballot + 1));
  w.restartMeta();
  w.run(10_000);
  assert.equal(w.stored(id).ballot, ballot);
  assert.match(
    w.ok("clusterInfo", {}).details.get("warning")!,
    /^n1:1 have seen newer metadata/,
  );
});

Deno.test("A server's confirmation no longer counts once it reports a newer revision", () => {
  const w = new World(3);
  w.table("t");
  restart(w, ["n1:1"]);
  w.restartMeta();
  w.run(2000);
  w.node("n1:1").mark = { reign: "elsewhere", revision: 7 };
  w.run(2000);
  w.node("n2:1").up = true;
  w.run(2000);
  assert.equal(w.ask("createTable", CREATE)!.error, Err.UNDER_RECOVERY);
});

Deno.test("Reports that were sent to an earlier leader do not confirm the store", () => {
  const w = new World(3);
  w.table("t");
  const reign = () => w.beacon(w.node("n1:1")).response!.stamp!.reign;
  const earlier = reign();
  for (const node of w.nodes.values()) node.syncs = false;
  w.restartMeta();
  w.run(2000);
  for (const node of w.nodes.values()) assert.equal(w.sync(node, earlier).error, Err.BUSY);
  assert.equal(w.ask("createTable", CREATE)!.error, Err.SERVICE_NOT_ACTIVE);
  for (const node of w.nodes.values()) w.sync(node, reign());
  w.run(2000);
  w.ok("createTable", CREATE);
});

Deno.test("One server that followed another copy is left out, and stops no other", () => {
  const w = new World(3);
  const id = w.table("t");
  const before = w.stored(id);
  w.node("n3:1").mark = { reign: "elsewhere", revision: 7 };
  w.restartMeta();
  w.run(8000);
  assert.ok(w.stored(id).ballot > before.ballot, "Others go on without it");
  assert.equal(w.ok("listNodes", {}).nodes.find(({ node }) => node === "n3:1")!.alive, false);
  assert.match(w.ok("clusterInfo", {}).details.get("warning")!, /^n3:1 have seen newer metadata/);
});

Deno.test("A new leader changes a partition as soon as most servers have reported", () => {
  const w = new World(3);
  const id = w.table("t");
  const config = w.stored(id);
  for (const node of w.nodes.values()) node.syncs = false;
  w.restartMeta();
  const [one, other] = config.secondaries;
  const request = w.request(config, "PRIMARY_FORCE_UPDATE_BALLOT", config.primary, config.primary);
  const early = w.send("updateConfig", request);
  const late = w.send("updateConfig", request);
  w.sync(w.node(config.primary));
  assert.equal(w.answer(late), undefined);
  w.sync(w.node(one!));
  assert.equal(w.answer<"updateConfig">(late)?.response?.error, 0);
  // Its asker has given it up.
  assert.equal(w.answer(early), undefined);
  assert.equal(w.stored(id).ballot, config.ballot + 1);
  assert.equal(w.sync(w.node(other!)).error, 0);
});

Deno.test("A server hears nothing of a store that is in doubt", () => {
  const w = new World(3);
  w.table("t");
  restart(w, ["n1:1"]);
  w.restartMeta();
  assert.equal(w.beacon(w.node("n1:1")).response!.mark.reign, "");
  assert.equal(w.sync(w.node("n1:1")), undefined);
  // Of a table that an old copy does not know it must not be said that it does not exist.
  const asked = w.ask("queryConfig", { table: "newer", indices: [], known: undefined });
  assert.equal(asked!.error, Err.SERVICE_NOT_ACTIVE);
  assert.equal(w.ask("queryConfig", { table: "t", indices: [], known: undefined })!.error, 0);
});

Deno.test("An operator goes on without most servers, but not against those that know better", () => {
  for (const isOld of [false, true]) {
    const { w, copy, removed } = removedWorld();
    restart(w, isOld ? [...w.nodes.keys()] : [removed]);
    goBack(w, isOld ? copy : new Map(w.tree));
    w.run(10_000);
    const { error } = w.ask("createTable", CREATE)!;
    assert.equal(error, isOld ? Err.UNDER_RECOVERY : Err.SERVICE_NOT_ACTIVE);
    w.ok("controlMeta", { level: "steady" });
    assert.equal(w.ask("createTable", CREATE)!.error === error, isOld);
  }
});

Deno.test("A table can be made in a new store before any server has shown itself", () => {
  const w = new World(0);
  const { error, detail } = w.ask("createTable", CREATE)!;
  assert.notEqual(error, Err.SERVICE_NOT_ACTIVE, detail);
  w.restartMeta();
  assert.equal(w.ask("createTable", CREATE)!.error, Err.SERVICE_NOT_ACTIVE);
  w.addNode("n1:1");
  w.beacons();
  w.ok("createTable", CREATE);
});

Deno.test("A leader that most servers have left for a newer store gives no routes or leases", () => {
  const w = new World(3);
  w.table("t");
  const route = () => w.ask("queryConfig", { table: "t", indices: [0], known: undefined })!.error;
  const leave = (name: string) => {
    w.node(name).mark = { reign: "of the new meta server", revision: 1000 };
    w.beacons();
  };
  leave("n2:1");
  assert.deepEqual([route(), w.beacon(w.node("n1:1")).response!.isLeader], [Err.OK, true]);
  leave("n3:1");
  assert.equal(route(), Err.UNDER_RECOVERY);
  assert.equal(w.ask("createTable", CREATE)!.error, Err.UNDER_RECOVERY);
  assert.equal(w.beacon(w.node("n1:1")).response!.isLeader, false);
});
