// What the meta leader concludes from silence when replica servers can serve without it (docs/internals/replication.md, §21).

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { Err, World } from "../world.ts";

function world(count: number): World {
  const w = new World(count);
  for (const node of w.nodes.values()) node.outage = { isActive: false, contactAt: 0 };
  return w;
}

/** The servers reach meta, but do not hear it: they hold outage leases, and are no witnesses. */
function deafen(w: World, isDeaf: boolean): void {
  for (const node of w.nodes.values()) node.outage = { isActive: isDeaf, contactAt: 0 };
}

function drop(w: World): number {
  return w.send("dropTable", { name: "t", reserveSeconds: 0, successIfNotExists: false });
}

Deno.test("a leader that was cut off from all servers replaces none of them", () => {
  const w = world(3);
  const id = w.table("t", 6);
  const configs = () => [0, 1, 2, 3, 4, 5].map((index) => w.stored(id, index));
  const before = configs();
  // The heartbeats stop, and later resume, one after the other.
  for (const node of w.nodes.values()) {
    node.up = false;
    w.run(1000);
  }
  w.run(60_000);
  assert.equal(w.core.reign!.detector.aliveCount, 0);
  deafen(w, true);
  for (const node of w.nodes.values()) {
    node.up = true;
    w.run(1000);
    node.outage!.isActive = false;
    w.run(1000);
  }
  w.run(10_000);
  assert.deepEqual(configs(), before);
});

Deno.test("a new leader names servers that it has not heard from as voters", () => {
  const w = world(5);
  w.table("t", 10);
  const [first, , , ...silent] = [...w.nodes.values()];
  for (const node of silent) node.up = false;
  w.restartMeta();
  w.run(2500);
  const { nodes, voters } = w.sync(first!).response!;
  assert.equal(nodes.length, 3);
  assert.deepEqual(voters!.toSorted(), [...w.nodes.keys()].toSorted());
});

Deno.test("a server that failed during the outage is replaced one grace period after it", () => {
  const w = world(3);
  const id = w.table("t");
  const { primary } = w.stored(id);
  for (const node of w.nodes.values()) node.up = false;
  w.run(30_000);
  for (const node of w.nodes.values()) node.up = node.name !== primary;
  deafen(w, true);
  w.run(1000);
  deafen(w, false);
  w.run(5000);
  assert.equal(w.stored(id).primary, primary);
  w.run(3000);
  assert.ok(![primary, ""].includes(w.stored(id).primary));
});

Deno.test("a drop waits for a dead primary until half of the servers have had contact that it missed", () => {
  const w = world(3);
  const { primary } = w.stored(w.table("t", 1, 1));
  for (const node of w.nodes.values()) node.up = false;
  const token = drop(w);
  w.run(30_000);
  assert.equal(w.answer(token), undefined);
  const [first, second] = [...w.nodes.values()].filter(({ name }) => name !== primary);
  first!.up = true;
  w.run(10_000);
  assert.equal(w.answer(token), undefined);
  second!.up = true;
  w.run(3000);
  assert.equal(w.answer(token)?.error, Err.OK);
});

for (const hasNewLeader of [false, true]) {
  const responder = hasNewLeader ? "an earlier leader" : "this leader";
  Deno.test(`delayed heartbeats make no witness if ${responder} responded to them long ago`, () => {
    const w = world(3);
    const { primary } = w.stored(w.table("t", 1, 1));
    const delayed = [];
    const send = w.send.bind(w);
    w.send = (name, body) => {
      if (name === "beacon" && body.node !== primary) delayed.push(body);
      return send(name, body);
    };
    w.run(60_000);
    w.send = send;
    if (hasNewLeader) {
      // The monotonic clocks of two leaders are unrelated.
      w.mono = 1000;
      w.restartMeta();
      w.run(3000);
    }
    for (const node of w.nodes.values()) node.up = false;
    const token = drop(w);
    w.run(30_000);
    for (const body of delayed) w.send("beacon", body);
    w.run(2000);
    assert.equal(w.answer(token), undefined);
    for (const node of w.nodes.values()) node.up = node.name !== primary;
    w.run(3000);
    assert.equal(w.answer(token)?.error, Err.OK);
  });
}

Deno.test("a drop waits for a removed primary that is back but has had no config sync", () => {
  const w = world(3);
  const id = w.table("t", 1, 1);
  const former = w.node(w.stored(id).primary);
  former.up = false;
  w.run(9000);
  assert.ok(w.stored(id).lastDrops.includes(former.name));
  former.syncs = false;
  former.up = true;
  w.run(1000);
  const token = drop(w);
  w.run(3000);
  assert.equal(w.answer(token), undefined);
  former.syncs = true;
  w.run(3000);
  assert.equal(w.answer(token)?.error, Err.OK);
});

Deno.test("a drop does not wait for a server that has provably exited, or that an operator forgets", () => {
  for (const isForgotten of [false, true]) {
    const w = world(1);
    w.table("t", 1, 1);
    w.node("n1:1").up = false;
    if (!isForgotten) w.event({ kind: "ended", node: "n1:1", incarnation: 1, ranAt: w.mono });
    const token = drop(w);
    w.run(10_000);
    if (isForgotten) w.ok("forgetNode", { node: "n1:1" });
    w.run(100);
    assert.equal(w.answer(token)?.error, Err.OK);
  }
});

Deno.test("an operator cannot force a primary while the former one is back but has had no config sync", () => {
  const w = world(3);
  const id = w.table("t", 1, 1);
  const former = w.node(w.stored(id).primary);
  const node = [...w.nodes.keys()].find((name) => name !== former.name)!;
  former.up = false;
  w.run(9000);
  former.syncs = false;
  former.up = true;
  w.run(1000);
  const change = { change: "ASSIGN_PRIMARY" as const, force: true, empty: true };
  const refused = w.ask("propose", { partition: partitionId(id, 0), target: "", node, ...change })!;
  assert.deepEqual([refused.error, refused.detail.includes(former.name)], [Err.BUSY, true]);
});

Deno.test("an operator cannot force a primary while the dead one may serve", () => {
  const w = world(3);
  const id = w.table("t", 1, 1);
  const { primary } = w.stored(id);
  const node = [...w.nodes.keys()].find((name) => name !== primary)!;
  w.node(primary).up = false;
  // The others still have votes outstanding.
  for (let second = 0; second < 8; second++) {
    deafen(w, false);
    w.run(1000);
  }
  const change = { change: "ASSIGN_PRIMARY" as const, force: true, empty: true };
  const request = { partition: partitionId(id, 0), target: "", node, ...change };
  const refused = w.ask("propose", request)!;
  assert.deepEqual([refused.error, refused.detail.includes(primary)], [Err.BUSY, true]);
  assert.match(refused.detail, /permanently lost, start empty servers/);
  w.run(2000);
  w.ok("propose", request);
  w.run(3000);
  assert.equal(w.stored(id).primary, node);
});
