// What ClusterState keeps of what servers say, and what it counts.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { ClusterState } from "../../../../src/meta/state/cluster_state.ts";
import { nextConfig } from "../../../../src/meta/state/config_change.ts";
import { emptyConfig } from "../../../../src/schema/partition_config.ts";
import { tableInfo } from "../../../support/table_info.ts";
import { World } from "../world.ts";

Deno.test("A report takes every value of the next one", () => {
  const w = new World(3);
  const id = partitionId(w.table("t"), 0);
  const node = w.node("n1:1");
  const first = w.report(id, 1);
  const other = (value: unknown) =>
    typeof value === "number" ? value + 1 : typeof value === "boolean" ? !value : "other";
  const next = Object.fromEntries(
    Object.entries(first).map(([name, value]) => [name, other(value)]),
  );
  for (const report of [first, { ...first, ...next, partition: id, status: "error" as const }]) {
    node.reports.set(id, report);
    w.sync(node);
    const { reports } = w.core.reign!.cluster.partition(id)!.partition;
    assert.deepEqual(reports.get(node.name), report);
  }
});

Deno.test("The load of each table on each server is counted, however many there are", () => {
  const cluster = new ClusterState();
  const [tables, servers] = [40, 50];
  const node = (i: number) => `n${i % servers}:1`;
  for (let tableId = 1; tableId <= tables; tableId++) {
    const table = cluster.putTable(tableInfo({ tableId, name: `t${tableId}` }), 0);
    for (let i = 0; i < servers; i++) {
      const members = { primary: node(i), secondaries: [node(i + 1), node(i + 2)] };
      const config = { ...emptyConfig(partitionId(tableId, i), 3, 1), ...members };
      cluster.addPartition(table, config, 0);
    }
    const [first] = table.partitions;
    const next = nextConfig(first!.config, "DOWNGRADE_TO_INACTIVE", node(0))!;
    cluster.applyConfig(table, first!, next, 1, 0);
  }
  for (let tableId = 1; tableId <= tables; tableId++) {
    assert.deepEqual(cluster.load(node(0), tableId), { primaries: 0, replicas: 2 });
    assert.deepEqual(cluster.load(node(1), tableId), { primaries: 1, replicas: 3 });
  }
  assert.deepEqual(cluster.held(node(0)), { primaries: 0, replicas: 2 * tables });
  assert.deepEqual(cluster.load("other:1", 1), { primaries: 0, replicas: 0 });
});

Deno.test("What is being written, and what is proposed, is told of the whole cluster", () => {
  const w = new World(4);
  w.table("t", 8);
  const told = () => {
    const { details } = w.ok("clusterInfo", {});
    return [details.get("changes_in_flight"), details.get("partitions_being_cured")].map(Number);
  };
  assert.deepEqual(told(), [0, 0]);
  w.holdStore = true;
  for (const node of w.nodes.values()) node.obeys = false;
  w.node("n1:1").up = false;
  w.run(8000);
  const led = w.held.length;
  assert.ok(led > 0);
  assert.equal(told()[0], led);
  w.holdStore = false;
  while (w.held.length > 0) w.release();
  w.run(1000);
  const [writing, proposed] = told();
  assert.equal(writing, 0);
  assert.ok(proposed! >= led, `${proposed} of ${led}`);
  for (const node of w.nodes.values()) node.obeys = true;
  w.run(60_000);
  assert.deepEqual(told(), [0, 0]);
});

Deno.test("Nothing moves while a table waits for its new replica count", () => {
  const w = new World(3);
  w.table("t", 2, 2);
  w.run(2000);
  const waitsFor = () => w.ok("balance", { action: "status" }).waitsFor;
  assert.equal(waitsFor(), "");
  for (const node of w.nodes.values()) node.obeys = false;
  w.ok("setMaxReplicaCount", { table: "t", maxReplicaCount: 3 });
  assert.notEqual(waitsFor(), "");
  for (const node of w.nodes.values()) node.obeys = true;
  w.run(5000);
  assert.equal(waitsFor(), "");
});
