// The size limit on dropped tables that can be recalled.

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
