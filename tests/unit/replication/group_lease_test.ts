// The group lease, by which a partition serves while no meta server leads (docs/internals/replication.md, §21.5 to §21.9).

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { Group, SETTINGS } from "./group.ts";

const LEASE = { leaseMs: 5000, safetyMs: 250 };

function formed(names = ["A", "B", "C"]): Group {
  const group = new Group(names, SETTINGS, LEASE);
  group.form();
  return group;
}

/** The servers gain the outage lease, and then the lease from meta expires. */
function loseMeta(group: Group, names = [...group.members.keys()]): Group {
  for (const name of names) group.step(name, { kind: "outage", active: true });
  group.pass(500);
  for (const name of names) group.step(name, { kind: "metaContact", connected: false });
  return group;
}

function regainMeta(group: Group, name: string): void {
  group.step(name, { kind: "metaContact", connected: true });
  group.step(name, { kind: "config", config: group.config });
  group.step(name, { kind: "outage", active: false });
}

function serves(group: Group, name = "A"): boolean {
  const core = group.core(name);
  return core.readable && core.holdsGroupLease(group.time());
}

function isolate(group: Group, name: string): void {
  group.drop = (to, { body }) => to === name || body.from === name;
}

/** Repeats meta's proposal until B leads, and checks that A never serves at the same time. @returns How long it took. */
function takeOver(group: Group): number {
  const since = group.now;
  group.failOver("A", "B");
  while (group.config.primary !== "B") {
    assert.ok(group.now - since < 2 * LEASE.leaseMs, "B never leads");
    group.pass(50);
    group.propose("B", "UPGRADE_TO_PRIMARY", "B");
    group.run();
  }
  assert.equal(serves(group), false);
  return group.now - since;
}

Deno.test("a group serves reads and writes through a long outage, and keeps its ballot", () => {
  const group = loseMeta(formed());
  const { ballot } = group.config;
  for (let second = 0; second < 30; second++) {
    assert.ok(serves(group));
    group.put("A", `w${second}`, "k", `${second}`);
    group.pass(1000);
    assert.equal(group.reply(`w${second}`)?.error, Err.OK);
  }
  for (const name of ["A", "B", "C"]) regainMeta(group, name);
  const { status, isUnconfirmed } = group.core("A");
  assert.deepEqual([status, isUnconfirmed, group.config.ballot], ["primary", false, ballot]);
});

Deno.test("a primary without secondaries needs only the outage lease", () => {
  const group = loseMeta(formed(["A"]));
  group.pass(20_000);
  assert.ok(serves(group));
  group.step("A", { kind: "outage", active: false });
  assert.equal(group.core("A").readable, false);
});

Deno.test("a silent member stops its partition, is named, and is waited for instead of removed", () => {
  const group = loseMeta(formed());
  const updates = group.updates.length;
  isolate(group, "C");
  group.put("A", "w", "k", "v");
  group.pass(LEASE.leaseMs);
  assert.equal(group.core("A").readable, false);
  assert.equal(group.reply("w")?.error, Err.OUTCOME_UNKNOWN);
  assert.match(group.core("A").outageProblem, /No meta server leads.*\(C\)/);
  group.drop = () => false;
  group.pass(1000);
  assert.ok(serves(group));
  assert.deepEqual([group.row("A", "k"), group.updates.length], ["v", updates]);
});

Deno.test("a member that failed just before the outage was noticed is named too", () => {
  const group = formed();
  group.metaDown = true;
  isolate(group, "C");
  group.put("A", "w", "k", "v");
  group.pass(SETTINGS.prepareTimeoutMs + 1000);
  assert.match(group.updates.at(-1)!, /^DOWNGRADE_TO_INACTIVE/);
  loseMeta(group).pass(500);
  assert.match(group.core("A").outageProblem, /No meta server leads.*\(C\)/);
});

Deno.test("a primary starts no reconfiguration during an outage, even while its lease from meta lasts", () => {
  const group = formed();
  for (const name of ["A", "B", "C"]) group.step(name, { kind: "outage", active: true });
  const updates = group.updates.length;
  group.propose("A", "PRIMARY_FORCE_UPDATE_BALLOT", "A");
  assert.deepEqual([group.core("A").status, group.updates.length], ["primary", updates]);
});

Deno.test("replicas that lost contact before the outage was confirmed resume", () => {
  const group = formed();
  for (const name of ["A", "B", "C"]) group.step(name, { kind: "metaContact", connected: false });
  assert.equal(group.core("A").status, "inactive");
  loseMeta(group);
  assert.ok(serves(group));
  assert.ok(group.core("A").isUnconfirmed);
});

Deno.test("a member that reaches meta, has restarted or has asked to lead grants nothing", () => {
  const reaches = loseMeta(formed(), ["A", "B"]);
  const restarted = formed();
  restarted.member("C").incarnation++;
  restarted.open("C", true);
  const asked = formed();
  asked.metaDown = true;
  asked.failOver("A", "C");
  for (const group of [reaches, loseMeta(restarted), loseMeta(asked)]) {
    group.pass(1000);
    assert.equal(serves(group), false);
  }
});

Deno.test("a primary that was replaced gets no lease from members of a later ballot", () => {
  const group = formed();
  isolate(group, "A");
  group.step("A", { kind: "metaContact", connected: false });
  group.failOver("A", "B");
  group.drop = () => false;
  loseMeta(group).pass(2000);
  assert.deepEqual([group.core("A").readable, serves(group, "B")], [false, true]);
});

Deno.test("a primary with an open request to meta does not resume, because a split may have been stored", () => {
  const group = formed();
  group.metaDown = true;
  group.step("A", { kind: "proposal", change: "SPLIT", node: "A", config: group.config, count: 2 });
  group.pass(200);
  assert.match(group.updates.at(-1)!, /^SPLIT/);
  loseMeta(group).pass(2000);
  assert.deepEqual([group.core("A").status, group.core("A").readable], ["inactive", false]);
  assert.match(group.core("A").outageProblem, /configuration was being changed/);
});

Deno.test("a request that never got a connection is withdrawn, unless one transmission is in doubt", () => {
  for (const first of [Err.CONNECT_FAILED, Err.TIMEOUT]) {
    const group = formed();
    group.metaDown = true;
    group.propose("A", "DOWNGRADE_TO_SECONDARY", "A");
    // Assignment and two promotions came before.
    const fail = (error: number) =>
      group.step("A", { kind: "configReply", attempt: 4, error, config: undefined });
    fail(first);
    group.pass(1000);
    fail(Err.CONNECT_FAILED);
    loseMeta(group).pass(500);
    assert.equal(serves(group), first === Err.CONNECT_FAILED);
  }
});

Deno.test("a split that has not been registered is abandoned, and the partition continues", () => {
  const group = formed();
  group.member("C").holdCuts = true;
  group.step("A", { kind: "proposal", change: "SPLIT", node: "A", config: group.config, count: 2 });
  loseMeta(group);
  group.member("C").holdCuts = false;
  group.step("C", { kind: "childCut", cut: group.member("C").cuts.at(-1)!.cut, problem: "" });
  group.pass(1000);
  group.put("A", "w", "k", "v");
  group.pass(100);
  assert.deepEqual([serves(group), group.reply("w")?.error], [true, Err.OK]);
  assert.match(group.member("A").notes.join("\n"), /givenUp/);
});

Deno.test("a secondary does not ask to lead before its promise has expired", () => {
  const group = loseMeta(formed());
  isolate(group, "A");
  for (const name of ["B", "C"]) regainMeta(group, name);
  assert.ok(serves(group));
  assert.ok(takeOver(group) > 4000);
});

Deno.test("a restarted secondary waits for the promises that it has forgotten", () => {
  const group = loseMeta(formed());
  isolate(group, "A");
  regainMeta(group, "C");
  group.restart("B");
  assert.ok(takeOver(group) >= LEASE.leaseMs);
});

Deno.test("a rejoin ends the forgotten promises, and the grants that rest on them", () => {
  const group = loseMeta(formed());
  regainMeta(group, "C");
  group.restart("B");
  assert.deepEqual([group.core("B").status, serves(group)], ["secondary", false]);
  isolate(group, "A");
  assert.equal(takeOver(group), 0);
});

Deno.test("a primary that has contact again releases the promises, but a late release ends no newer one", () => {
  const released = loseMeta(formed());
  for (const name of ["A", "B", "C"]) regainMeta(released, name);
  const release = released.inbox.find(({ to }) => to === "B")!.message;
  released.run();
  assert.equal(takeOver(released), 0);

  const group = loseMeta(formed());
  for (const name of ["A", "B", "C"]) regainMeta(group, name);
  loseMeta(group);
  isolate(group, "A");
  group.step("B", { kind: "message", message: release });
  regainMeta(group, "B");
  assert.ok(takeOver(group) > 4000);
});

Deno.test("a group lease counts from the request, and expires on either clock", () => {
  const group = formed();
  const late: PeerMessage[] = [];
  group.drop = (_, message) => message.kind === "leaseGrant" && late.push(message) > 0;
  const sent = group.time();
  for (const name of ["B", "C", "A"]) group.step(name, { kind: "outage", active: true });
  group.run();
  group.now += 3000;
  for (const message of late) group.step("A", { kind: "message", message });
  const holds = (mono: number, wall: number) =>
    group.core("A").holdsGroupLease({ mono: sent.mono + mono, wall: sent.wall + wall });
  assert.deepEqual([holds(4749, 4749), holds(4750, 0), holds(0, 4750)], [true, false, false]);
});

Deno.test("a role that no config sync confirms ends with the outage", () => {
  const group = loseMeta(formed());
  group.step("A", { kind: "metaContact", connected: true });
  assert.ok(group.core("A").isUnconfirmed);
  group.step("A", { kind: "outage", active: false });
  assert.equal(group.core("A").readable, false);
});

/** The network drops everything until A has asked meta to remove B. Then the servers reach each other, but not meta. */
function afterNetworkOutage(): Group {
  const group = formed();
  group.metaDown = true;
  group.drop = () => true;
  group.put("A", "lost", "k", "1");
  group.pass(4000);
  assert.match(group.updates.at(-1)!, /^DOWNGRADE_TO_INACTIVE B/);
  for (const name of "ABC") group.step(name, { kind: "metaContact", connected: false });
  group.drop = () => false;
  loseMeta(group).pass(500);
  return group;
}

Deno.test("a primary resumes with all members although meta may have its request to remove one", () => {
  const group = afterNetworkOutage();
  group.member("B").holdLog = true;
  group.put("A", "w", "k", "2");
  group.pass(500);
  assert.deepEqual([serves(group), group.reply("w")], [true, undefined]);
  group.member("B").holdLog = false;
  group.run();
  assert.equal(group.reply("w")?.error, Err.OK);
});

Deno.test("a withdrawn removal that meta has stored loses no write, whoever leads next", () => {
  for (const next of ["A", "C"]) {
    const group = afterNetworkOutage();
    group.config = { ...group.config, ballot: group.config.ballot + 1, secondaries: ["C"] };
    group.put("A", "w", "k", "2");
    group.run();
    assert.equal(group.reply("w")?.error, Err.OK);
    group.metaDown = false;
    regainMeta(group, "C");
    if (next === "A") regainMeta(group, "A");
    else {
      isolate(group, "A");
      group.failOver("A", "C");
      assert.equal(group.config.primary, "", "C has promised not to lead");
      group.pass(LEASE.leaseMs);
      group.propose("C", "UPGRADE_TO_PRIMARY", "C");
    }
    group.pass(100);
    assert.deepEqual([group.core(next).readable, group.row(next, "k")], [true, "2"]);
    assert.equal(serves(group), false);
  }
});

Deno.test("a suspend ends the group lease although the system clock does not show it", () => {
  const group = new Group(["A", "B", "C"], SETTINGS, LEASE);
  const time = group.time.bind(group);
  let suspended = 60_000;
  group.time = () => ({ ...time(), suspended });
  group.form();
  assert.ok(serves(loseMeta(group)));
  suspended += LEASE.leaseMs;
  assert.equal(serves(group), false);
});
