// The meta leader reports partitions that cannot be written, with the cause (docs/operate/troubleshooting.md, "Writes fail").

import assert from "node:assert/strict";
import { StoreWatch } from "../../../roles/meta/store_watch.ts";
import { World } from "./world.ts";

function statusOf(w: World) {
  const [{ healthy, writeUnhealthy, readUnhealthy }] =
    w.ok("listTables", { status: "available" }).health;
  const problem = w.ok("clusterInfo", {}).details.get("write_problem") ?? "";
  return { counts: [healthy, writeUnhealthy, readUnhealthy], problem };
}

Deno.test("a partition with all members is unwritable while a member reports an obstacle", () => {
  const w = new World(4);
  const { primary, partition, secondaries } = w.stored(w.table("t", 3), 1);
  assert.deepEqual(statusOf(w), { counts: [3, 0, 0], problem: "" });
  const obstacles = [{ cause: "diskFull", node: "n3:1", partitions: [partition] }];
  const outsider = [...w.nodes.values()].find(({ name }) =>
    ![primary, ...secondaries].includes(name)
  );
  outsider.obstacles = w.node(primary).obstacles = obstacles;
  w.beacons();
  assert.deepEqual(statusOf(w).counts, [2, 1, 0]);
  assert.match(
    statusOf(w).problem,
    /^1 partition cannot be written: n3:1 is out of disk.*disk_capacity/,
  );
  assert.equal(w.core.warning, statusOf(w).problem);
  w.node(primary).obstacles = [];
  w.beacons();
  assert.deepEqual(statusOf(w), { counts: [3, 0, 0], problem: "" });
});

Deno.test("a blocked metadata store is named as the cause instead of its symptoms", () => {
  const w = new World(3);
  w.table("t", 3);
  const setSpace = (space) =>
    w.event({ kind: "storeProblem", problem: new StoreWatch().problem(space, 0) });
  setSpace("reserve");
  assert.match(w.ok("clusterInfo", {}).details.get("store_problem"), /disk is full.*reserve/);
  w.node("n2:1").obstacles = [{ cause: "noLease", node: "n2:1", partitions: [] }];
  w.beacons();
  assert.deepEqual(statusOf(w).counts, [0, 3, 1]);
  assert.match(statusOf(w).problem, /n2:1 has no lease/);
  setSpace("none");
  assert.match(
    statusOf(w).problem,
    /^3 partitions cannot be written: The metadata store's disk is full/,
  );
});

Deno.test("dead servers and a frozen cluster are named as causes", () => {
  const w = new World(3);
  w.table("t", 3, 1);
  w.node("n1:1").up = false;
  w.run(10_000);
  assert.match(statusOf(w).problem, /^1 partition cannot be written: .*start n1:1/);
  w.node("n2:1").up = false;
  w.run(10_000);
  assert.match(statusOf(w).problem, /^2 partitions cannot be written: .*1 of 3 known/);
});

Deno.test("StoreWatch reports a store that hangs or rejects, but not one that is working through a queue", () => {
  const watch = new StoreWatch();
  watch.sent(10_000);
  watch.sent(10_000);
  watch.finished({ kind: "done", versions: [] }, 12_000);
  assert.equal(watch.problem("enough", 14_000), undefined);
  assert.match(watch.problem("enough", 15_000).text, /confirms no changes/);
  watch.finished({ kind: "denied", reason: "quota" }, 16_000);
  assert.match(watch.problem("enough", 17_000).text, /rejects changes \(quota\)/);
  assert.equal(watch.problem("enough", 20_000), undefined);
});
