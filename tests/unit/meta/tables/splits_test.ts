// Stories of MetaCore: a table gets twice its partitions, as an operator sees it, and beside everything else that moves
// replicas.

import assert from "node:assert/strict";
import { ROLE_ENV } from "../../../../src/schema/dup_records.ts";
import { CHILD_DECREE_GAP } from "../../../../src/schema/partition_config.ts";
import type { MetaBody } from "../../../../src/meta/state/io.ts";
import { Err, World } from "../world.ts";

type Action = MetaBody<"splitTable">["action"];

function request(action: Action, parent?: number, partitionCount = 0): MetaBody<"splitTable"> {
  return { table: "t", action, partitionCount, parent };
}

function query(w: World) {
  return w.ok("splitTable", request("query"));
}

/** Partitions that are split, and what the next one waits for. */
function standOf(w: World): [done: number, next: string, waitsFor: string, waitsMs: number] {
  const { done, next, waitsFor, waitsMs } = query(w);
  return [done, next, waitsFor, waitsMs];
}

Deno.test("A split takes one partition after the other, and each child begins behind its parent", () => {
  const w = new World(3);
  const id = w.table("t", 3);
  w.holdStore = true;
  const token = w.send("splitTable", request("start"));
  assert.equal(query(w).splitTo, 0, "A question does not wait for the store");
  w.holdStore = false;
  w.release();
  const { splitTo, partitionCount } = w.answer<"splitTable">(token)!.response!;
  assert.deepEqual([partitionCount, splitTo], [3, 6]);
  w.run(5000);
  const { done, uncleaned, ...rest } = query(w);
  assert.deepEqual([rest.partitionCount, rest.splitTo, done, uncleaned], [6, 0, 0, 0]);
  for (let index = 0; index < 3; index++) {
    const [parent, child] = [w.stored(id, index), w.stored(id, index + 3)];
    assert.deepEqual([parent.count, child.count], [6, 6]);
    assert.equal(child.ballot, parent.ballot);
    assert.equal(child.primary, parent.primary);
    assert.deepEqual(child.secondaries, parent.secondaries);
    assert.equal(child.committedHint, parent.committedHint + CHILD_DECREE_GAP);
  }
});

Deno.test("Rows of the other half stay while the store may have one member less", () => {
  const w = new World(3, { garbageDelayMs: 2000 });
  const id = w.table("t");
  w.ok("splitTable", request("start"));
  w.run(8000);
  const [parent, child] = [w.stored(id), w.stored(id, 1)];
  const { partition, ballot, primary } = parent;
  const leader = w.node(primary);
  const report = { status: "primary", foreignRows: true, count: 2 } as const;
  leader.reports.set(partition, w.report(partition, ballot, report));
  const spareHalves = () => w.sync(leader).response!.spareHalves;
  assert.deepEqual(spareHalves(), [partition]);
  w.holdStore = true;
  const [gone] = child.secondaries;
  w.send("updateConfig", w.request(child, "DOWNGRADE_TO_INACTIVE", gone!, child.primary));
  assert.deepEqual(spareHalves(), []);
  w.release();
  assert.deepEqual(spareHalves(), []);
});

Deno.test("An operator stops a split before one partition, and all of it", () => {
  const w = new World(3);
  const id = w.table("t", 4);
  const refused = (action: Action, parent?: number, count = 0) => {
    const { error, detail } = w.ask("splitTable", request(action, parent, count))!;
    return [error, detail];
  };
  assert.equal(refused("pause", 2)[0], Err.INVALID_STATE);
  for (const node of w.nodes.values()) node.obeys = false;
  w.ok("splitTable", request("start"));
  assert.match(
    refused("start")[1] as string,
    / 8 .*partition_split query t$/,
  );
  w.ok("splitTable", request("pause"));
  assert.match(refused("start")[1] as string, /partition_split restart t$/);
  w.ok("splitTable", request("restart"));
  assert.deepEqual(w.ok("splitTable", request("pause", 2)).held, [2]);
  for (const node of w.nodes.values()) node.obeys = true;
  w.run(6000);
  assert.deepEqual(standOf(w).slice(0, 3), [2, `${id}.2`, "an operator: it is paused"]);
  const waited = query(w).waitsMs;
  w.run(3000);
  assert.equal(query(w).waitsMs, waited + 3000);
  assert.deepEqual(refused("pause", 2), [Err.INVALID_STATE, `Partition ${id}.2 is already paused`]);
  assert.deepEqual(refused("pause", 1), [Err.INVALID_STATE, `Partition ${id}.1 is already split`]);
  assert.deepEqual(refused("restart", 3), [Err.INVALID_STATE, `Partition ${id}.3 is not paused`]);
  const range = "Before its split, the table has partitions 0 to 3";
  assert.deepEqual(refused("restart", 4), [Err.INVALID_ARGUMENT, range]);
  const alone = "A single partition can only be paused or resumed";
  assert.deepEqual(refused("cancel", 2), [Err.INVALID_ARGUMENT, alone]);
  const before = 'Table "t" had 4 partitions before its split';
  assert.deepEqual(refused("cancel", undefined, 8), [Err.INVALID_ARGUMENT, before]);
  assert.match(refused("cancel")[1] as string, /2 of 4 partitions .* are split/);
  // What an operator has stopped stays so under the next leader of meta.
  w.restartMeta();
  w.run(6000);
  assert.equal(query(w).done, 2);
  w.ok("splitTable", request("restart", 2));
  w.ok("splitTable", request("pause"));
  w.run(3000);
  const done = query(w).done;
  assert.match(refused("restart", 3)[1] as string, /with all the others: restart the whole split/);
  w.ok("splitTable", request("pause", 3));
  assert.ok(done < 4, `${done} partitions are split`);
  w.ok("splitTable", request("restart"));
  w.run(6000);
  assert.deepEqual([query(w).partitionCount, query(w).splitTo], [8, 0]);
});

Deno.test("A split tells what its next partition waits for, and since when", () => {
  const w = new World(3);
  const id = w.table("t", 2);
  const { primary, secondaries } = w.stored(id, 0);
  w.node(primary).obeys = false;
  w.ok("splitTable", request("start"));
  w.run(2000);
  assert.deepEqual(standOf(w), [0, `${id}.0`, `its primary ${primary} to cut it`, 2000]);
  const report = { status: "primary", splitProblem: "no response in time from n9:1" } as const;
  w.node(primary).reports.set(w.stored(id).partition, w.report(w.stored(id).partition, 3, report));
  w.sync(w.node(primary));
  const again = `its primary ${primary} to try again: no response in time from n9:1`;
  assert.equal(query(w).waitsFor, again);
  const [victim] = secondaries;
  w.node(victim!).up = false;
  w.run(7000);
  assert.equal(query(w).waitsFor, `member ${victim}, which is dead`);
  w.node(victim!).leaving = true;
  w.node(victim!).up = true;
  w.node(victim!).incarnation++;
  w.run(2000);
  assert.equal(query(w).waitsFor, `member ${victim}, which is shutting down`);
  w.node(victim!).leaving = false;
  w.sync(w.node(victim!));
  w.ok("controlMeta", { level: "freezed" });
  assert.match(query(w).waitsFor, /^an operator: /);
});

Deno.test("No partition is split while another cluster takes the writes of the table", () => {
  const w = new World(3);
  w.table("t", 2);
  const take = (next: object) => {
    const { revision } = w.ok("listTables", { status: undefined }).tables[0]!;
    const role = JSON.stringify({ term: 129, self: 1, masters: [1], ...next });
    w.ok("changeDups", { table: "t", revision, set: new Map([[ROLE_ENV, role]]), remove: [] });
  };
  take({ next: [2] });
  w.ok("splitTable", request("start"));
  w.run(5000);
  assert.equal(query(w).done, 0);
  assert.match(query(w).waitsFor, /^another cluster to accept the writes/);
  take({});
  w.run(5000);
  assert.equal(query(w).partitionCount, 4);
});

/** Members of every partition. */
function members(w: World, id: number, count: number): string[][] {
  return Array.from({ length: count }, (_, index) => {
    const { primary, secondaries } = w.stored(id, index);
    return [primary, ...secondaries];
  });
}

function loads(w: World, id: number, count: number): number[] {
  const all = members(w, id, count).flat();
  return [...w.nodes.keys()].map((node) => all.filter((member) => member === node).length);
}

Deno.test("A table is split while it is balanced onto a new server, and is even after both", () => {
  const w = new World(3);
  const id = w.table("t", 8);
  w.addNode("n4:1");
  w.run(2000);
  w.ok("balance", { action: "start" });
  w.run(500);
  w.ok("splitTable", request("start"));
  w.run(60_000);
  assert.equal(query(w).partitionCount, 16);
  w.ok("balance", { action: "start" });
  w.run(60_000);
  assert.deepEqual(loads(w, id, 16), [12, 12, 12, 12]);
});

Deno.test("A server is emptied while its partitions are split, of their children too", () => {
  const w = new World(4);
  const id = w.table("t", 8);
  w.ok("splitTable", request("start"));
  w.ok("drain", { node: "n2:1", drained: true });
  w.run(60_000);
  assert.equal(query(w).partitionCount, 16);
  const [first, drained, ...others] = loads(w, id, 16);
  assert.equal(drained, 0);
  assert.equal(first! + others[0]! + others[1]!, 48);
});

Deno.test("A table that is being split gets more copies, and fewer, of both halves", () => {
  const w = new World(4);
  const id = w.table("t", 4);
  for (const [maxReplicaCount, partitionCount] of [[4, 8], [2, 16]] as const) {
    w.ok("splitTable", request("start"));
    w.run(300);
    w.ok("setMaxReplicaCount", { table: "t", maxReplicaCount });
    assert.notEqual(query(w).splitTo, 0, "it is being split still");
    w.run(60_000);
    assert.equal(query(w).partitionCount, partitionCount);
    for (const nodes of members(w, id, partitionCount)) {
      assert.equal(nodes.length, maxReplicaCount);
    }
  }
});

Deno.test("Children are spread over racks as their parents are", () => {
  const w = new World(0);
  for (let i = 0; i < 6; i++) w.addNode(`n${i}:1`, new Map([["rack", `rack${i % 3}`]]));
  w.run(2000);
  const id = w.table("t", 6);
  w.ok("splitTable", request("start"));
  w.run(20_000);
  for (const nodes of members(w, id, 12)) {
    const racks = new Set(nodes.map((node) => w.node(node).labels.get("rack")));
    assert.equal(racks.size, 3, nodes.join());
  }
});

Deno.test("No split begins before a new leader knows which tables take rows in from outside", () => {
  const w = new World(3);
  w.table("t", 2);
  w.hasLoads = true;
  w.restartMeta();
  const begin = () => w.ask("splitTable", request("start"))!.error;
  assert.equal(begin(), Err.SERVICE_NOT_ACTIVE);
  assert.equal(query(w).splitTo, 0);
  w.core.tellLoading(new Set([1]));
  assert.equal(begin(), Err.INVALID_STATE);
  w.core.tellLoading(new Set());
  assert.equal(begin(), 0);
  // What the leader before knew is nothing that the next one knows.
  w.restartMeta();
  assert.equal(w.core.loading, undefined);
});
