// The size limit on dropped tables that can be recalled, and what remains of them afterwards.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import type { DiskInfo } from "../../../../src/schema/types.ts";
import { Err, World } from "../world.ts";

function disk(state: DiskInfo["state"]): DiskInfo {
  const space = { totalBytes: 1e6, freeBytes: 1e3, replicas: 0, primaries: 0 };
  return { tag: "d1", path: "/d1", state, ...space, reason: "", ahead: [] };
}

Deno.test("Dropped tables expire early only beyond the size limit, on a nearly full disk, and after an hour", () => {
  const w = new World(3, { retentionBytes: 1500 });
  const node = [...w.nodes.values()][0]!;
  const ids = ["first", "second", "third"].map((name) => {
    const id = w.table(name);
    w.ok("dropTable", { name, reserveSeconds: 0, successIfNotExists: false });
    const { partition, ballot } = w.stored(id, 0);
    node.reports.set(partition, w.report(partition, ballot, { bytes: 1000, disk: "d1" }));
    return id;
  });
  const garbageWith = (state: DiskInfo["state"]) => {
    node.disks = [disk(state)];
    for (let i = 0; i < 5; i++) w.sync(node);
    return w.sync(node).response!.garbage;
  };
  assert.deepEqual(garbageWith("low"), [], "in the first hour");
  node.disks = [disk("good")];
  w.wall += 3_700_000;
  w.run(10_000);
  assert.deepEqual(garbageWith("good"), []);
  assert.deepEqual(garbageWith("low"), ids.slice(0, 2).map((id) => partitionId(id, 0)));
  assert.equal(w.ask("recallTable", { tableId: ids[1]!, newName: "" })?.error, Err.APP_NOT_EXIST);
  w.ok("recallTable", { tableId: ids[2]!, newName: "" });
});

Deno.test("A large table in its first hour, or on another disk, does not expire older small tables", () => {
  const w = new World(3, { retentionBytes: 1500 });
  const node = [...w.nodes.values()][0]!;
  const drop = (name: string, bytes: number, disk: string) => {
    const id = w.table(name);
    w.ok("dropTable", { name, reserveSeconds: 0, successIfNotExists: false });
    const { partition, ballot } = w.stored(id, 0);
    node.reports.set(partition, w.report(partition, ballot, { bytes, disk }));
    return id;
  };
  const small = drop("small", 10, "d1");
  drop("elsewhere", 5000, "d2");
  w.wall += 3_700_000;
  w.run(10_000);
  drop("recent", 5000, "d1");
  node.disks = [disk("low")];
  for (let i = 0; i < 5; i++) w.sync(node);
  w.ok("recallTable", { tableId: small, newName: "" });
});

Deno.test("An expired table keeps only its own record, and a late replica of it is garbage", () => {
  const w = new World(3, { storeBatch: 3 });
  const nodes = [...w.nodes.values()];
  const [node] = nodes;
  const id = w.table("old", 8);
  const kept = w.table("recallable", 2);
  w.ok("dropTable", { name: "old", reserveSeconds: 60, successIfNotExists: false });
  w.ok("dropTable", { name: "recallable", reserveSeconds: 0, successIfNotExists: false });
  const { partition, ballot } = w.stored(id, 7);
  const stored = (table) =>
    [...w.tree.keys()].filter((path) => path.match(`^/tables/${table}/\\d`));
  const pass = (ms) => {
    for (const one of nodes) w.sync(one);
    w.run(ms);
  };
  for (const one of nodes) one.reports.clear();
  pass(30_000);
  assert.equal(stored(id).length, 8, "It can still be recalled");
  node.reports.set(partition, w.report(partition, ballot));
  pass(60_000);
  assert.equal(stored(id).length, 8, "A server still has a replica");
  node.reports.clear();
  w.sync(node);
  while (stored(id).length === 8) w.run(10);
  // The next leader continues with what is left.
  assert.equal(stored(id).length, 5);
  w.restartMeta();
  for (let i = 0; i < 3; i++) pass(6000);
  assert.deepEqual([stored(id).length, stored(kept).length], [0, 2]);

  w.restartMeta();
  pass(6000);
  const unknown = partitionId(kept + 50, 0);
  for (const one of [partition, unknown]) node.reports.set(one, w.report(one, 1));
  assert.deepEqual(w.sync(node).response.garbage, [partition]);
  assert.equal(w.ask("recallTable", { tableId: id, newName: "" }).error, Err.APP_NOT_EXIST);
  assert.equal(w.table("old"), kept + 1);
});
