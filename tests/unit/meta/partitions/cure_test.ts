// Stories of MetaCore: partitions become healthy, survive deaths, come back after everybody was
// lost.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { Err, World } from "../world.ts";

Deno.test("MetaCore makes a table healthy and spreads its primaries", () => {
  const w = new World(3);
  const id = w.table("temp", 9);
  const primaries = new Map<string, number>();
  for (let i = 0; i < 9; i++) {
    const config = w.stored(id, i);
    assert.equal(config.secondaries.length, 2);
    assert.equal(config.ballot, 3);
    primaries.set(config.primary, (primaries.get(config.primary) ?? 0) + 1);
  }
  assert.deepEqual([...primaries.values()], [3, 3, 3]);
  const { tables, health } = w.ok("listTables", { status: undefined });
  assert.equal(tables[0]!.status, "available");
  assert.equal(health[0]!.healthy, 9);
  const { nodes } = w.ok("queryConfig", { table: "temp", indices: [], known: undefined });
  assert.deepEqual(nodes.map(({ shardPorts }) => shardPorts), [[7], [7], [7]]);
});

Deno.test("MetaCore fails over after one death of three, and takes the server back", () => {
  const w = new World(3);
  const id = w.table("temp");
  const before = w.stored(id);
  w.node(before.primary).up = false;
  w.run(5900);
  assert.equal(w.stored(id).primary, before.primary, "not before the grace period");
  w.run(1500);
  const after = w.stored(id);
  assert.notEqual(after.primary, before.primary);
  assert.ok(before.secondaries.includes(after.primary));
  assert.equal(after.ballot, before.ballot + 2);
  assert.deepEqual(after.lastDrops, [before.primary]);
  w.run(3000);
  assert.equal(w.stored(id).ballot, after.ballot, "no other server to add");
  w.node(before.primary).up = true;
  w.node(before.primary).incarnation++;
  w.run(2500);
  assert.equal(w.stored(id).secondaries.length, 2);
  assert.deepEqual(w.stored(id).lastDrops, []);
});

Deno.test("MetaCore replaces a member whose server has no disk left", () => {
  const w = new World(4, { replicaAssignDelayMs: 5000 });
  const id = w.table("temp");
  const lost = w.node(w.stored(id).secondaries[0]!);
  const nothing = { totalBytes: 0, freeBytes: 0, replicas: 0, primaries: 0, ahead: [] };
  lost.disks = [{ tag: "d", path: "/d", state: "bad", reason: "it burns", ...nothing }];
  w.sync(lost);
  lost.up = false;
  w.run(8000);
  lost.up = true;
  w.proposals.length = 0;
  w.run(10_000);
  assert.equal(w.stored(id).secondaries.length, 2);
  assert.ok(w.proposals.every(({ message }) => message.node !== lost.name));
});

Deno.test("MetaCore lets the primary remove a dead secondary", () => {
  const w = new World(3);
  const id = w.table("temp");
  const { primary, secondaries } = w.stored(id);
  w.node(secondaries[0]!).up = false;
  w.node(primary).obeys = false;
  w.proposals.length = 0;
  w.run(7500);
  assert.ok(w.proposals.length > 0);
  for (const { to, message } of w.proposals) {
    assert.equal(to, primary);
    assert.equal(message.change, "DOWNGRADE_TO_INACTIVE");
    assert.equal(message.node, secondaries[0]);
  }
  assert.equal(w.stored(id).secondaries.length, 2, "meta itself changes nothing");
  w.node(primary).obeys = true;
  w.run(1100);
  assert.deepEqual(w.stored(id).secondaries, [secondaries[1]]);
});

Deno.test("MetaCore keeps members that all died: they still count", () => {
  const w = new World(3);
  const id = w.table("temp");
  const before = w.stored(id);
  for (const node of w.nodes.values()) node.up = false;
  w.run(8000);
  assert.deepEqual(w.stored(id), before);
  w.node(before.secondaries[1]!).up = true;
  w.run(2000);
  assert.equal(w.stored(id).primary, "", "one of three is too few: frozen");
  w.node(before.secondaries[0]!).up = true;
  w.run(2000);
  assert.ok(before.secondaries.includes(w.stored(id).primary));
});

/** All members of a partition in a larger cluster were down; the first ones are back with what they say. */
function afterOutage(back: readonly { maxPrepared: number; mutationBallot: number }[]) {
  const w = new World(7);
  const id = w.table("temp");
  const { ballot, primary, secondaries } = w.stored(id);
  for (const name of [primary, ...secondaries]) w.node(name).up = false;
  w.run(8000);
  back.forEach((held, i) => {
    const node = w.node(secondaries[i]!);
    const partition = partitionId(id, 0);
    node.reports.set(partition, w.report(partition, ballot, { ...held, restarted: true }));
    node.incarnation++;
    node.up = true;
  });
  w.run(3000);
  return { w, id, primary, secondaries };
}

Deno.test("After an outage the most complete of most members leads", () => {
  const older = { maxPrepared: 90, mutationBallot: 3 };
  const newer = { maxPrepared: 80, mutationBallot: 4 };
  for (const [back, index] of [[[older, newer], 1], [[newer, older], 0]] as const) {
    const { w, id, secondaries } = afterOutage(back);
    assert.equal(w.stored(id).primary, secondaries[index]);
  }
});

Deno.test("After an outage a member leads as soon as enough have said what they hold", () => {
  // Whole partitions are looked at once a minute: this one is none of them.
  const w = new World(7, { cureIntervalMs: 60_000 });
  const id = w.table("temp");
  const { ballot, primary, secondaries } = w.stored(id);
  for (const name of [primary, ...secondaries]) w.node(name).up = false;
  w.run(8000);
  const held = { maxPrepared: 9, mutationBallot: 3, restarted: true };
  for (const name of secondaries) {
    const node = w.node(name);
    node.reports.set(partitionId(id, 0), w.report(partitionId(id, 0), ballot, held));
    node.incarnation++;
    Object.assign(node, { up: true, syncs: false });
  }
  w.run(3000);
  assert.equal(w.stored(id).primary, primary, "no server has said anything");
  for (const name of secondaries) w.sync(w.node(name));
  w.run(1000);
  assert.ok(secondaries.includes(w.stored(id).primary));
});

Deno.test("After an outage one member alone waits for the others, or for an operator", () => {
  const { w, id, primary, secondaries: [back, away] } = afterOutage([
    { maxPrepared: 9, mutationBallot: 3 },
  ]);
  assert.equal(w.stored(id).primary, primary, "the dead primary may be the one that comes back");
  const [lost] = w.ok("dddDiagnose", { tableId: 0 }).partitions;
  assert.match(
    lost!.reason,
    new RegExp(`only ${back} is back, and ${primary}, ${away} may have newer data`),
  );
  assert.equal(lost!.choice, back);
  w.ok("propose", {
    ...{ partition: partitionId(id, 0), change: "ASSIGN_PRIMARY", target: "", node: back! },
    ...{ force: false, empty: false },
  });
  w.run(1000);
  assert.equal(w.stored(id).primary, back);
});

/**
 * The successor of a dead primary has started again before it led: its disk may hold less.
 *
 * @param isSeen By the leader of meta that took the primary out; else another one leads since.
 */
function endedSuccessor(isSeen: boolean) {
  const w = new World(5);
  const id = w.table("temp", 1, 2);
  const { primary, secondaries: [successor] } = w.stored(id);
  const partition = partitionId(id, 0);
  w.node(successor!).obeys = false;
  const backWith = (name: string, maxPrepared: number, isDamaged = false) => {
    const node = w.node(name);
    const { ballot } = w.stored(id);
    const status = isDamaged ? "error" as const : "inactive" as const;
    const held = { maxPrepared, mutationBallot: 2, restarted: true, status };
    node.reports.set(partition, w.report(partition, ballot, held));
    node.incarnation++;
    node.up = true;
    w.beacon(node);
  };
  w.node(primary).up = false;
  w.event({ kind: "ended", node: primary, incarnation: 1, ranAt: w.mono });
  assert.deepEqual([w.stored(id).primary, w.stored(id).secondaries], ["", [successor]]);
  w.node(successor!).obeys = true;
  if (!isSeen) w.restartMeta();
  backWith(successor!, 40);
  w.run(8000);
  assert.equal(w.stored(id).primary, "", "its disk may lack what the other one holds");
  const [lost] = w.ok("dddDiagnose", { tableId: id }).partitions;
  assert.match(
    lost!.reason,
    new RegExp(`only ${successor} is back, and ${primary} may have newer data`),
  );
  return { w, id, primary, successor, backWith };
}

Deno.test("A dead primary is a member again if its successor ended before it led", () => {
  for (const isSeen of [true, false]) {
    const { w, id, primary, backWith } = endedSuccessor(isSeen);
    backWith(primary, 50);
    w.run(3000);
    assert.equal(w.stored(id).primary, primary);
  }
});

Deno.test("What only the damaged replica of a dead primary holds is not given up without an operator", () => {
  for (const isSeen of [true, false]) {
    for (const [maxPrepared, leads] of [[41, false], [40, true]] as const) {
      const { w, id, primary, successor, backWith } = endedSuccessor(isSeen);
      backWith(primary, maxPrepared, true);
      w.run(3000);
      if (leads) {
        assert.equal(w.stored(id).primary, successor);
        continue;
      }
      assert.deepEqual([w.stored(id).primary, w.stored(id).secondaries], ["", [successor]]);
      const [lost] = w.ok("dddDiagnose", { tableId: id }).partitions;
      assert.match(lost!.reason, /corrupt replica that is newer than the others; an operator must/);
      const choice = { change: "ASSIGN_PRIMARY" as const, target: successor!, node: successor! };
      w.ok("propose", { ...choice, partition: partitionId(id, 0), force: false, empty: false });
      w.run(3000);
      assert.equal(w.stored(id).primary, successor);
    }
  }
});

Deno.test("A new member that has started again since it learned does not lead alone", () => {
  for (const restarted of [true, false]) {
    const w = new World(5);
    const id = w.table("temp", 1, 2);
    const { primary, secondaries: [name] } = w.stored(id);
    for (const node of w.nodes.values()) node.obeys = false;
    w.ok("updateConfig", w.request(w.stored(id), "DOWNGRADE_TO_INACTIVE", name!, primary));
    // Its primary asks for it when it has learned, and is answered late.
    const late = w.request(w.stored(id), "UPGRADE_TO_SECONDARY", name!, primary);
    const member = w.node(name!);
    const partition = partitionId(id, 0);
    const { ballot } = w.stored(id);
    member.reports.set(partition, w.report(partition, ballot, { maxPrepared: 4, restarted }));
    member.incarnation++;
    w.beacon(member);
    w.ok("updateConfig", late);
    w.node(primary).up = false;
    w.event({ kind: "ended", node: primary, incarnation: 1, ranAt: w.mono });
    assert.equal(w.stored(id).primary, restarted ? primary : "");
    // It has shown since that it lacks nothing, and is asked with its next beacon.
    const { syncHint } = member;
    w.beacon(member);
    assert.equal(member.syncHint !== syncHint, true);
    member.reports.set(partition, w.report(partition, ballot + 1, { maxPrepared: 5 }));
    w.sync(member);
    w.run(1000);
    assert.equal(w.stored(id).primary, "");
  }
});

Deno.test("A dead primary that an operator has forgotten is not waited for", () => {
  for (const isSeen of [true, false]) {
    const { w, id, primary, successor } = endedSuccessor(isSeen);
    w.ok("forgetNode", { node: primary });
    w.run(1000);
    assert.equal(w.stored(id).primary, successor);
  }
});

Deno.test("A dead primary is no member again before its successor has said what it holds", () => {
  for (const hasReplica of [true, false]) {
    const w = new World(5);
    const id = w.table("temp", 1, 2);
    const { primary, secondaries: [name] } = w.stored(id);
    const successor = w.node(name!);
    successor.obeys = false;
    w.node(primary).up = false;
    w.run(8000);
    successor.syncs = false;
    successor.incarnation++;
    w.beacon(successor);
    w.node(primary).up = true;
    w.run(3000);
    assert.deepEqual([w.stored(id).primary, w.stored(id).secondaries], ["", [name]]);
    successor.syncs = true;
    if (hasReplica) {
      successor.obeys = true;
      w.run(3000);
    } else {
      w.ok("updateConfig", w.request(w.stored(id), "DOWNGRADE_TO_INACTIVE", name!, name!));
      comeBack(w, primary, id, [7, 7]);
      assert.equal(w.stored(id).primary, primary, "it led last");
    }
    assert.notEqual(w.stored(id).primary, "");
  }
});

Deno.test("MetaCore asks only alive secondaries to lead", () => {
  const w = new World(5);
  const id = w.table("temp");
  const { primary, secondaries: [first, second] } = w.stored(id);
  w.node(primary).up = false;
  w.node(first!).up = false;
  w.run(7500);
  assert.equal(w.stored(id).primary, second);
});

Deno.test("MetaCore prefers the lost server until the delay is over", () => {
  const w = new World(4, { replicaAssignDelayMs: 20_000 });
  const id = w.table("temp");
  const before = w.stored(id);
  const lost = before.secondaries[0]!;
  w.node(lost).up = false;
  w.run(15_000);
  assert.equal(w.stored(id).secondaries.length, 1, "it is expected back");
  w.node(lost).up = true;
  w.run(3000);
  assert.deepEqual(w.stored(id).secondaries, [before.secondaries[1]!, lost]);
  w.node(lost).up = false;
  w.run(30_000);
  const { secondaries } = w.stored(id);
  assert.equal(secondaries.length, 2);
  assert.ok(!secondaries.includes(lost), "another server has its place");
});

Deno.test("MetaCore asks another server when the first one never does what it should", () => {
  const w = new World(4);
  for (const node of w.nodes.values()) node.obeys = false;
  const { tableId } = w.ok("createTable", {
    name: "temp",
    partitionCount: 1,
    maxReplicaCount: 1,
    envs: new Map(),
    successIfExists: false,
  });
  w.run(1000);
  const first = w.proposals.at(-1)!.to;
  for (const node of w.nodes.values()) node.obeys = node.name !== first;
  w.run(12_000);
  assert.notEqual(w.stored(tableId).primary, "");
  assert.notEqual(w.stored(tableId).primary, first);
});

Deno.test("MetaCore tries every secondary when several decline to lead", () => {
  for (const able of [0, 1, 2]) {
    const w = new World(5);
    const id = w.table("temp", 1, 4);
    const { primary, secondaries } = w.stored(id);
    for (const node of w.nodes.values()) node.obeys = node.name === secondaries[able];
    w.node(primary).up = false;
    w.run(40_000);
    assert.equal(w.stored(id).primary, secondaries[able]);
  }
});

Deno.test("MetaCore tries every server for a new partition, and then starts over", () => {
  const w = new World(4);
  for (const node of w.nodes.values()) node.obeys = false;
  w.table("temp", 1, 1);
  w.run(90_000);
  const asked = w.proposals.map(({ to }) => to).filter((to, i, all) => to !== all[i - 1]);
  assert.equal(new Set(asked.slice(0, 4)).size, 4);
  assert.deepEqual(asked.slice(4, 8), asked.slice(0, 4));
});

Deno.test("MetaCore tries every server when several never catch up as a new secondary", () => {
  for (const able of [0, 1, 2]) {
    const w = new World(5, { replicaAssignDelayMs: 0 });
    const id = w.table("temp", 1, 2);
    const { primary, secondaries: [lost] } = w.stored(id);
    const spares = [...w.nodes.keys()].filter((name) => name !== primary && name !== lost);
    for (const name of spares) w.node(name).obeys = name === spares[able];
    w.node(lost!).up = false;
    w.run(80_000);
    assert.deepEqual(w.stored(id).secondaries, [spares[able]]);
  }
});

Deno.test("MetaCore repeats a proposal that got lost", () => {
  const w = new World(1);
  w.node("n1:1").obeys = false;
  const { tableId } = w.ok("createTable", {
    name: "temp",
    partitionCount: 1,
    maxReplicaCount: 1,
    envs: new Map(),
    successIfExists: false,
  });
  w.run(3000);
  assert.ok(w.proposals.length >= 3 && w.proposals.length <= 4, `${w.proposals.length}`);
  w.node("n1:1").obeys = true;
  w.run(1100);
  assert.equal(w.stored(tableId).primary, "n1:1");
});

/** A partition that lost its members one after another: first the secondary, then the primary, which led alone. */
function lostAll(w: World): { id: number; previous: string; recent: string } {
  const id = w.table("temp", 1, 2);
  const { primary, secondaries } = w.stored(id);
  const previous = secondaries[0]!;
  w.node(previous).up = false;
  w.run(8000);
  w.node(primary).up = false;
  w.run(8000);
  const config = w.stored(id);
  assert.deepEqual(config.lastDrops, [primary], "the other one lacks what was written since");
  assert.equal(config.primary, "");
  return { id, previous, recent: primary };
}

/** A server is back and says what it holds: highest commit point and prepared decree; nothing = no replica. */
function comeBack(
  w: World,
  name: string,
  id: number,
  held?: readonly [number, number],
  status: "inactive" | "error" = "inactive",
): void {
  const node = w.node(name);
  const partition = partitionId(id, 0);
  if (held !== undefined) {
    const [committed, maxPrepared] = held;
    const { ballot } = w.stored(id);
    node.reports.set(partition, w.report(partition, ballot, { committed, maxPrepared, status }));
  }
  node.up = true;
  w.beacons();
  w.sync(node);
  w.run(200);
}

Deno.test("DDD: a server that led alone to the end leads again as soon as it is back", () => {
  for (const metaRestarts of [false, true]) {
    const w = new World(4);
    const { id, recent } = lostAll(w);
    w.run(40_000);
    assert.equal(w.stored(id).primary, "", "no other server has the data");
    if (metaRestarts) w.restartMeta();
    comeBack(w, recent, id, [5, 6]);
    assert.equal(w.stored(id).primary, recent, "the one before it may be gone for good");
  }
});

Deno.test("DDD: a former member does not lead for one that came back without its replica", () => {
  const w = new World(4);
  const { id, previous, recent } = lostAll(w);
  comeBack(w, previous, id, [5, 6]);
  comeBack(w, recent, id);
  w.run(20_000);
  assert.equal(w.stored(id).primary, "");
  const [lost] = w.ok("dddDiagnose", { tableId: id }).partitions;
  assert.match(lost!.reason, /came back without its replica/);
  assert.equal(lost!.choice, previous, "an operator may decide so");
  comeBack(w, recent, id, [9, 9], "error");
  w.run(20_000);
  assert.equal(w.stored(id).primary, "");
  const [damaged] = w.ok("dddDiagnose", { tableId: id }).partitions;
  assert.match(damaged!.reason, /came back with a corrupt replica/);
  assert.deepEqual([damaged!.choice, damaged!.lost], [previous, 3]);
  comeBack(w, recent, id, [9, 9]);
  assert.equal(w.stored(id).primary, recent, "its disk was mounted");
});

Deno.test("DDD: the last member leads unless it shows a loss", () => {
  // Commit point and highest prepared decree of the one before the last, and of the last.
  const stories = [
    { name: "knows less committed, holds all of it", a: [9, 9], b: [5, 9], leads: true },
    { name: "the former member holds a tail", a: [5, 9], b: [6, 8], leads: true },
    { name: "lost what the other one knows committed", a: [9, 9], b: [6, 8], leads: false },
  ] as const;
  for (const { name, a, b, leads } of stories) {
    const w = new World(5);
    const { id, previous, recent } = lostAll(w);
    comeBack(w, previous, id, a);
    comeBack(w, recent, id, b);
    assert.equal(w.stored(id).primary, leads ? recent : "", name);
    if (!leads) assert.ok(w.notes.some(({ event }) => event === "noCandidate"), name);
  }
});

Deno.test("DDD: who led last leads again if the last member lost its copy and has led nothing", () => {
  const w = new World(5);
  const id = w.table("temp", 1, 2);
  const { primary, secondaries: [secondary] } = w.stored(id);
  w.node(secondary!).obeys = false;
  w.node(primary).up = false;
  w.run(8000);
  w.ok("updateConfig", w.request(w.stored(id), "DOWNGRADE_TO_INACTIVE", secondary!, secondary!));
  assert.deepEqual(w.stored(id).lastDrops, [primary, secondary]);
  comeBack(w, primary, id, [7, 7]);
  assert.equal(w.stored(id).primary, primary);
});

Deno.test("DDD: where meta has not seen who led last, the last two must be alive and have reported", () => {
  const w = new World(5);
  const id = w.table("temp", 1, 2);
  const { primary, secondaries: [secondary] } = w.stored(id);
  w.ok("dropTable", { name: "temp", reserveSeconds: 1000, successIfNotExists: false });
  for (const name of [primary, secondary!]) w.node(name).up = false;
  w.run(8000);
  w.ok("recallTable", { tableId: id, newName: "" });
  assert.deepEqual(w.stored(id).lastDrops, [secondary, primary]);
  comeBack(w, primary, id, [5, 6]);
  assert.equal(w.stored(id).primary, "", "the last one alone is not trusted");
  w.node(secondary!).syncs = false;
  w.node(secondary!).up = true;
  w.run(2000);
  assert.equal(w.stored(id).primary, "", "the other one has not reported");
  comeBack(w, secondary!, id);
  assert.equal(w.stored(id).primary, primary, "it has no replica, which is an answer");
});

Deno.test("DDD: an operator may choose where the rules do not", () => {
  const w = new World(5);
  const { id, previous } = lostAll(w);
  w.node(previous).up = true;
  w.beacons();
  w.ok("propose", {
    partition: partitionId(id, 0),
    change: "ASSIGN_PRIMARY",
    target: "",
    node: previous,
    force: true,
    empty: false,
  });
  w.run(1000);
  assert.equal(w.stored(id).primary, previous);
});

Deno.test("MetaCore does not promote a secondary that lost committed mutations", () => {
  const w = new World(3);
  const id = w.table("temp");
  const before = w.stored(id);
  const partition = partitionId(id, 0);
  const hint = w.request(before, "PRIMARY_FORCE_UPDATE_BALLOT", before.primary, before.primary, 50);
  w.ok("updateConfig", hint);
  for (const node of w.nodes.values()) node.up = false;
  w.run(8000);
  const { ballot } = w.stored(id);
  const [lossy, whole] = before.secondaries as [string, string];
  for (const [name, maxPrepared] of [[lossy, 40], [whole, 50]] as const) {
    const node = w.node(name);
    const report = w.report(partition, ballot, { maxPrepared, restarted: true });
    node.reports.set(partition, report);
    node.incarnation++;
    node.up = true;
    w.beacon(node);
  }
  w.run(1000);
  assert.equal(w.stored(id).primary, whole);
});

Deno.test("Freeze: two deaths of three stop cures, but not the removal of dead primaries", () => {
  const w = new World(3);
  const id = w.table("temp", 3);
  const [a, b] = ["n1:1", "n2:1"];
  w.node(a).up = false;
  w.node(b).up = false;
  w.run(10_000);
  for (let i = 0; i < 3; i++) assert.ok(["", "n3:1"].includes(w.stored(id, i).primary));
  assert.equal(w.ok("clusterInfo", {}).level, "freezed");
  const own = [0, 1, 2].map((i) => w.stored(id, i)).find(({ primary }) => primary === "n3:1")!;
  const request = w.request(own, "DOWNGRADE_TO_INACTIVE", a, "n3:1");
  assert.equal(w.ok("updateConfig", request).error, Err.STATE_FREEZED);
});

Deno.test("A function level below freezed keeps even dead primaries", () => {
  const w = new World(3);
  const id = w.table("temp");
  const { primary } = w.stored(id);
  w.ok("controlMeta", { level: "blind" });
  w.node(primary).up = false;
  w.run(10_000);
  assert.equal(w.stored(id).primary, primary);
  w.ok("controlMeta", { level: "steady" });
  w.run(1000);
  assert.notEqual(w.stored(id).primary, primary);
});

Deno.test("MetaCore adds a member above the count on an operator's proposal, and removes another", () => {
  const w = new World(4);
  const id = w.table("temp");
  const before = w.stored(id);
  const outside = [...w.nodes.keys()].find((name) =>
    name !== before.primary && !before.secondaries.includes(name)
  )!;
  w.ok("propose", {
    partition: partitionId(id, 0),
    change: "ADD_SECONDARY_FOR_LB",
    target: "",
    node: outside,
    force: false,
    empty: false,
  });
  const after = w.stored(id);
  assert.equal(after.ballot, before.ballot + 2, "added, and one too many removed");
  assert.equal(after.secondaries.length, 2);
  assert.ok(after.secondaries.includes(outside), "the one with fewest replicas stays");
});

Deno.test("MetaCore counts partitions as unwritable by the rule by which replicas refuse writes", () => {
  for (
    const [wanted, alive, unwritable] of [[1, 1, 0], [2, 1, 0], [3, 2, 0], [3, 1, 1], [5, 3, 0], [
      5,
      2,
      1,
    ]] as const
  ) {
    const w = new World(wanted);
    const id = w.table("temp", 1, wanted);
    w.run(5000);
    const { secondaries } = w.stored(id);
    assert.equal(secondaries.length, wanted - 1);
    for (const node of secondaries.slice(alive - 1)) w.node(node).up = false;
    w.run(8000);
    const [health] = w.ok("listTables", { status: undefined }).health;
    const counts = [health!.healthy, health!.writeUnhealthy, health!.readUnhealthy];
    assert.deepEqual(counts, [alive === wanted ? 1 : 0, unwritable, 0], `${alive} of ${wanted}`);
  }
});

Deno.test("A server that crashes again and again is taken back at once where no other server could be", () => {
  const w = new World(3);
  const id = w.table("temp");
  const [name] = w.stored(id).secondaries;
  const node = w.node(name!);
  for (let i = 0; i < 6; i++) {
    node.up = false;
    w.run(8000);
    assert.equal(w.stored(id).secondaries.length, 1);
    node.incarnation++;
    node.up = true;
    w.run(3000);
    assert.equal(w.stored(id).secondaries.length, 2, `after restart ${i + 1}`);
  }
});

Deno.test("MetaCore adds no secondary while servers may receive none", () => {
  const w = new World(3, { addSecondaryMax: 0 });
  const id = w.table("temp", 1);
  w.run(20_000);
  const { primary, secondaries } = w.stored(id);
  assert.notEqual(primary, "");
  assert.deepEqual(secondaries, []);
});

Deno.test("MetaCore asks a server for a few new partitions at a time, and for the others when they are there", () => {
  const w = new World(3, { addSecondaryMax: 5 });
  const names = [...w.nodes.keys()];
  for (const name of names) w.node(name).obeys = false;
  const id = w.table("temp", 60);
  w.run(3000);
  const asked = new Map<string, Set<number>>();
  for (const { to, message: { change, config } } of w.proposals) {
    assert.equal(change, "ASSIGN_PRIMARY");
    asked.set(to, (asked.get(to) ?? new Set()).add(config.partition));
  }
  assert.deepEqual([...asked.values()].map(({ size }) => size), [5, 5, 5]);
  for (const name of names) w.node(name).obeys = true;
  w.run(20_000);
  for (let i = 0; i < 60; i++) {
    assert.equal(w.stored(id, i).secondaries.length, 2, `partition ${i}`);
  }
});

Deno.test("A closed replica leaves a single member behind only if that member lacks nothing", () => {
  const cases = [
    { other: { restarted: true, maxPrepared: 49 }, leaves: false },
    { other: { restarted: true, maxPrepared: 60, mutationBallot: 1 }, leaves: false },
    { other: { restarted: true, maxPrepared: 50 }, leaves: true },
    { other: { restarted: true, maxPrepared: 51 }, leaves: true },
    { other: { restarted: false, maxPrepared: 49 }, leaves: true },
    { other: { restarted: true, maxPrepared: 49 }, replicas: 3, leaves: true },
  ];
  for (const one of cases) {
    const w = new World(3);
    const id = w.table("temp", 1, one.replicas ?? 2);
    const config = w.stored(id);
    const { partition, ballot, primary, secondaries: [secondary] } = config;
    const reportOf = (values) =>
      w.report(partition, ballot, { mutationBallot: 2, status: "inactive", ...values });
    w.node(secondary).reports.set(partition, reportOf(one.other));
    w.sync(w.node(secondary));
    const closed = reportOf({ restarted: true, maxPrepared: 50 });
    const request = w.request(config, "DOWNGRADE_TO_INACTIVE", primary, primary);
    const { error } = w.ok("updateConfig", { ...request, closed });
    assert.equal(error, one.leaves ? Err.OK : Err.STATE_FREEZED, JSON.stringify(one));
    assert.equal(w.stored(id).ballot > ballot, one.leaves);
  }
});

for (const role of ["primary", "secondary"]) {
  Deno.test(`A closed ${role} is not given up for a member whose crash meta has not noticed`, () => {
    for (const hasCrashed of [false, true]) {
      const w = new World(2);
      const id = w.table("temp", 1, 2);
      const config = w.stored(id);
      const { partition, ballot, primary, secondaries: [secondary] } = config;
      const [leaver, other] = role === "primary" ? [primary, secondary] : [secondary, primary];
      const reportOf = (values) =>
        w.report(partition, ballot, { mutationBallot: 2, status: "inactive", ...values });
      w.node(other).reports.set(partition, reportOf({ restarted: false }));
      w.sync(w.node(other));
      w.node(other).up = w.node(other).obeys = !hasCrashed;
      const request = w.request(config, "DOWNGRADE_TO_INACTIVE", leaver, leaver);
      w.ok("updateConfig", { ...request, closed: reportOf({ maxPrepared: 50 }) });
      if (!hasCrashed) {
        assert.ok(w.stored(id).ballot > ballot, "It has left at once");
        assert.equal(w.stored(id).primary, other);
        continue;
      }
      w.node(other).reports.set(partition, reportOf({ restarted: true, maxPrepared: 49 }));
      w.node(other).incarnation++;
      w.node(other).up = true;
      w.run(3000);
      assert.ok([w.stored(id).primary, ...w.stored(id).secondaries].includes(leaver));
    }
  });
}

Deno.test("The last closed secondary stays until the dead primary is back with as much", () => {
  for (const maxPrepared of [49, 50]) {
    const w = new World(5);
    const id = w.table("temp", 1, 2);
    const { partition, primary, secondaries: [secondary] } = w.stored(id);
    w.node(secondary).obeys = w.node(primary).up = false;
    w.event({ kind: "ended", node: primary, incarnation: 1, ranAt: w.mono });
    const config = w.stored(id);
    const closed = w.report(partition, config.ballot, { maxPrepared: 50, status: "inactive" });
    const request = w.request(config, "DOWNGRADE_TO_INACTIVE", secondary, secondary);
    assert.equal(w.ok("updateConfig", { ...request, closed }).error, Err.STATE_FREEZED);
    w.node(primary).reports.set(partition, { ...closed, maxPrepared, restarted: true });
    w.node(primary).incarnation++;
    w.node(primary).up = true;
    w.run(2000);
    w.ok("updateConfig", { ...request, closed });
    assert.equal(w.stored(id).primary, maxPrepared === 50 ? primary : "");
  }
});

/** A partition of 8 GB on four servers that has lost secondaries. */
function absent(count: number, settings = {}) {
  const w = new World(4, settings);
  const id = w.table("temp");
  const { partition, ballot, primary, secondaries } = w.stored(id);
  const report = (name: string, values): void => {
    w.node(name).reports.set(partition, w.report(partition, ballot, values));
    w.sync(w.node(name));
  };
  report(primary, { status: "primary", bytes: 8e9, logStart: 500 });
  for (const name of secondaries.slice(0, count)) w.node(name).up = false;
  const spare = [...w.nodes.keys()].find((name) => ![primary, ...secondaries].includes(name))!;
  return { w, id, primary, lost: secondaries[0]!, spare, report };
}

function waitsForSharedOutage(hasOutdatedReplica, logStart) {
  const { w, id, primary, spare, report } = absent(0);
  report(primary, { status: "primary", bytes: 8e9, logStart });
  if (hasOutdatedReplica) report(spare, { committed: 100, maxPrepared: 100, bytes: 8e9 });
  for (const name of w.stored(id).secondaries) {
    const disk = { tag: "data", path: "/data", totalBytes: 1e12, freeBytes: 1e12, replicas: 0 };
    w.node(name).disks = [{ ...disk, primaries: 0, state: "bad" }];
    w.node(name).reports.clear();
    w.sync(w.node(name));
    w.ok("updateConfig", w.request(w.stored(id), "DOWNGRADE_TO_INACTIVE", name, primary));
  }
  w.run(8000);
  assert.deepEqual(w.stored(id).secondaries, []);
  w.run(4000);
  assert.deepEqual(w.stored(id).secondaries, [spare]);
}

Deno.test("MetaCore waits 10 s for two members whose disks have failed together", () =>
  waitsForSharedOutage(false, 500));

Deno.test("MetaCore waits for them too if another server has an outdated replica", () =>
  waitsForSharedOutage(true, 500));

Deno.test("MetaCore waits for them too if the primary has not reported where its log starts", () =>
  waitsForSharedOutage(true, undefined));

Deno.test("MetaCore prefers an older replica to a lost member only after the primary has reported its log", () => {
  const { w, id, primary, spare, report } = absent(1);
  report(primary, { status: "primary", bytes: 8e9 });
  report(spare, { committed: 499, maxPrepared: 503, bytes: 8e9 });
  w.run(15_000);
  assert.equal(w.stored(id).secondaries.length, 1);
  report(primary, { status: "primary", bytes: 8e9, logStart: 500, ballot: w.stored(id).ballot });
  w.run(2000);
  assert.ok(w.stored(id).secondaries.includes(spare));
});

Deno.test("MetaCore copies no snapshot because of a log start that was reported before the loss", () => {
  const { w, id, primary, spare, report } = absent(1);
  report(spare, { committed: 499, maxPrepared: 503, bytes: 8e9 });
  w.run(15_000);
  report(primary, { status: "primary", bytes: 8e9, logStart: 600, ballot: w.stored(id).ballot });
  w.run(15_000);
  assert.equal(w.stored(id).secondaries.length, 1);
});

Deno.test("MetaCore waits out a reboot for a large replica, unless writes have stopped", () => {
  const one = absent(1);
  one.w.run(6 * 60_000);
  assert.equal(one.w.stored(one.id).secondaries.length, 1);
  one.w.run(2 * 60_000);
  assert.ok(one.w.stored(one.id).secondaries.includes(one.spare));
  const two = absent(2);
  for (const name of ["n5:1", "n6:1"]) two.w.addNode(name);
  two.w.run(15_000);
  assert.deepEqual(two.w.stored(two.id).secondaries.map((name) => two.w.node(name).up), [true]);
});

Deno.test("MetaCore abandons a copy for a returning member only if the log still reaches it", () => {
  for (const committed of [499, 498]) {
    const { w, primary, lost, spare, report } = absent(1, { replicaAssignDelayMs: 20_000 });
    w.run(15_000);
    w.node(primary).obeys = false;
    w.run(20_000);
    const copy = { phase: "snapshot", bytesDone: 5, bytesAll: 9, bytesPerSecond: 2 };
    report(spare, { status: "learner", copy });
    const [shown] = w.ok("balance", { action: "status" }).copies!;
    assert.deepEqual(shown, { partition: shown!.partition, from: primary, to: spare, ...copy });
    w.node(lost).up = true;
    w.run(1000);
    report(lost, { committed, maxPrepared: 503, bytes: 8e9 });
    w.run(3000);
    w.node(spare).obeys = false;
    w.node(primary).obeys = true;
    w.run(2000);
    const expected = committed === 499
      ? [`ADD_SECONDARY_FOR_LB ${lost} 0`, `DOWNGRADE_TO_INACTIVE ${spare}`]
      : [`ADD_SECONDARY ${spare} 2`, `ADD_SECONDARY ${spare} 2`];
    assert.deepEqual(lastProposals(w, 2), expected);
  }
});

Deno.test("MetaCore waits for a lost member if another server has only prepared what the log starts with", () => {
  for (const committed of [499, 498]) {
    const { w, id, primary, spare, report } = absent(1);
    report(spare, { committed, maxPrepared: 503, bytes: 8e9 });
    w.run(13_000);
    report(primary, { status: "primary", bytes: 8e9, logStart: 500, ballot: w.stored(id).ballot });
    w.run(2000);
    assert.equal(w.stored(id).secondaries.includes(spare), committed === 499);
  }
});

/** Each with its server and priority. */
function lastProposals(w: World, count = 1): string[] {
  return w.proposals.slice(-count).map(({ message: { change, node, order } }) =>
    `${change} ${node} ${order?.priority ?? ""}`.trim()
  );
}

const COPY = { phase: "snapshot", bytesDone: 5, bytesAll: 9, bytesPerSecond: 2 };
const waitOf = (w: World) => w.ok("listTables", { status: undefined }).health[0]!.waits![0]!;

Deno.test("A new meta leader continues the wait for a lost server, shows it, and can drain that server", () => {
  const { w, id, primary, lost, spare, report } = absent(1);
  w.run(15_000);
  report(primary, { status: "primary", bytes: 8e9, shortMs: 300_000 });
  w.restartMeta();
  w.run(20_000);
  const { reason, waitedMs, leftMs } = waitOf(w);
  assert.deepEqual([reason, waitedMs, leftMs], [`${lost} is expected back`, 320_000, 100_000]);
  assert.equal(w.ok("balance", { action: "status" }).pendingBytes, 8e9);
  w.ok("drain", { node: lost, drained: true });
  w.run(2000);
  assert.ok(w.stored(id).secondaries.includes(spare));
});

Deno.test("A new meta leader adopts a running repair, and moves it elsewhere when it stalls", () => {
  const { w, id, spare, report } = absent(1);
  w.run(15_000);
  w.node(spare).obeys = false;
  report(spare, { status: "learner", copy: COPY });
  w.addNode("n5:1");
  w.restartMeta();
  w.run(60_000);
  assert.deepEqual([waitOf(w).reason, waitOf(w).leftMs], [`${spare} is receiving a copy`, 2000]);
  report(spare, { status: "learner", copy: { ...COPY, isStalled: true } });
  w.run(2000);
  assert.ok(lastProposals(w, 3).includes(`DOWNGRADE_TO_INACTIVE ${spare}`));
  assert.ok(w.stored(id).secondaries.includes("n5:1"));
});

Deno.test("A learner that was expected to need only the log is shown with the copy that it reports", () => {
  const { w, id, primary, lost, report } = absent(0);
  w.node(lost).obeys = false;
  report(lost, { status: "inactive", committed: 600, maxPrepared: 600 });
  w.ok("updateConfig", w.request(w.stored(id), "DOWNGRADE_TO_INACTIVE", lost, primary));
  w.run(1000);
  assert.equal(waitOf(w).reason, `${lost} is catching up from the log`);
  report(lost, { status: "learner", committed: 600, maxPrepared: 600, copy: COPY });
  assert.equal(waitOf(w).reason, `${lost} is receiving a copy`);
});

Deno.test("A repair takes the place of a move, and a new table waits for neither", () => {
  const w = new World(3, { addSecondaryMax: 1, replicaAssignDelayMs: 0 });
  const ids = ["moved", "repaired"].map((name) => w.table(name));
  w.addNode("n4:1");
  w.node("n4:1").obeys = false;
  for (const { partition, ballot, primary } of ids.map((id) => w.stored(id))) {
    w.node(primary).reports.set(
      partition,
      w.report(partition, ballot, { status: "primary", bytes: 8e9 }),
    );
    w.sync(w.node(primary));
  }
  w.run(2000);
  const [moved, repaired] = ids.map((id) => w.stored(id));
  w.ok("moveReplica", {
    move: {
      partition: moved.partition,
      kind: "copySecondary",
      from: moved.secondaries[0],
      to: "n4:1",
    },
  });
  assert.deepEqual(lastProposals(w), ["ADD_SECONDARY_FOR_LB n4:1 3"]);
  const [node] = repaired.secondaries;
  w.ok("blackList", { action: "add", node });
  w.ok("updateConfig", w.request(repaired, "DOWNGRADE_TO_INACTIVE", node, node));
  assert.deepEqual(lastProposals(w, 2), ["ADD_SECONDARY n4:1 2", "DOWNGRADE_TO_INACTIVE n4:1"]);
  const { copies } = w.ok("balance", { action: "status" });
  assert.deepEqual(copies!.map(({ partition }) => partition), [repaired.partition]);
  w.table("new");
  w.run(15_000);
  assert.ok(lastProposals(w, 4).includes("ADD_SECONDARY n4:1 0"));
});

Deno.test("A primary that steps down unasked is not chosen again", () => {
  const w = new World(2);
  const id = w.table("temp", 1, 2);
  for (let i = 0; i < 2; i++) {
    const { primary, secondaries } = w.stored(id);
    w.ok("updateConfig", w.request(w.stored(id), "DOWNGRADE_TO_SECONDARY", primary, primary));
    assert.equal(w.stored(id).primary, secondaries[0]);
    w.table(`other${i}`, 1, 1);
  }
});
