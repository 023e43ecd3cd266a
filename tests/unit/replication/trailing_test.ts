// Trailing learners (docs/internals/replication.md, §11.10), and members behind a long transfer (§5.8).

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { LagLimit } from "../../../src/replication/window/lag_limit.ts";
import { formed, Group, SETTINGS } from "./group.ts";

function trail(group, primary = "A") {
  const change = "DOWNGRADE_TO_INACTIVE";
  group.step(primary, { kind: "proposal", change, node: "C", config: group.config, trails: true });
  group.pass(100);
}

/** A leads B, and C trails. */
function trailing(settings = {}) {
  const lease = { leaseMs: 5000, safetyMs: 250 };
  const group = new Group([..."ABC"], { ...SETTINGS, excludedLagMaxMs: 2000, ...settings }, lease);
  group.form();
  group.propose("A", "REMOVE", "C");
  group.run();
  trail(group);
  return group;
}

/** @returns Whether the write is acknowledged without any time passing. */
function write(group, value) {
  group.put(group.config.primary, value, "k", value);
  group.run();
  return group.reply(value)?.error === Err.OK;
}

Deno.test("a trailing learner follows within a tick, delays no commit, and is not promoted", () => {
  const group = trailing();
  assert.ok(write(group, "first"));
  group.pass(50);
  assert.equal(group.row("C", "k"), "first");
  group.member("C").holdLog = true;
  for (let i = 0; i < 50; i++, group.pass(50)) assert.ok(write(group, `v${i}`));
  group.member("C").holdLog = false;
  group.pass(60_000);
  assert.deepEqual([group.row("C", "k"), group.config.secondaries], ["v49", ["B"]]);
  assert.equal(group.core("A").hasLearners, false, "log retention applies as usual");
  group.propose("A", "ADD_SECONDARY", "C");
  group.run();
  assert.deepEqual(group.config.secondaries, ["B", "C"]);
});

Deno.test("a trailing learner joins a new primary only with everything that it had missed", () => {
  const group = trailing();
  assert.ok(write(group, "missed"));
  group.crash("A");
  group.failOver("A", "B");
  group.member("C").holdLog = true;
  group.propose("B", "ADD_SECONDARY", "C");
  // A delayed proposal does not keep it from a partition that cannot accept writes.
  trail(group, "B");
  assert.deepEqual(group.config.secondaries, []);
  group.member("C").holdLog = false;
  group.pass(100);
  assert.deepEqual([group.config.secondaries, group.row("C", "k")], [["C"], "missed"]);
});

Deno.test("a learner that commits were waiting for starts to trail", () => {
  const group = trailing();
  group.drop = (_to, { kind }) => kind === "learnCompletion";
  group.propose("A", "ADD_SECONDARY", "C");
  group.run();
  group.member("C").holdLog = true;
  assert.equal(write(group, "w"), false);
  trail(group);
  assert.equal(group.reply("w").error, Err.OK);
});

Deno.test("writes wait at the lag limit, until the learner advances or has stalled", () => {
  for (const advances of [true, false]) {
    const group = trailing({ inflightBytesMax: 300 });
    group.member("C").holdLog = true;
    let count = 0;
    while (write(group, `v${count}`)) assert.ok(++count < 20);
    group.pass(1000);
    assert.equal(group.reply(`v${count}`), undefined);
    group.member("C").holdLog = !advances;
    group.pass(advances ? 150 : 1100);
    assert.equal(group.reply(`v${count}`)?.error, Err.OK);
  }
});

Deno.test("a bulk load does not wait for a trailing learner, which then fetches an image", () => {
  const group = trailing();
  for (const name of "AB") group.step(name, { kind: "partReady", load: 7 });
  group.run();
  group.step("A", { kind: "ingest", ingest: { load: 7, replace: false } });
  group.pass(1200);
  assert.deepEqual([group.row("A", "load"), group.row("C", "load")], ["7", "7"]);
});

Deno.test("a trailing learner leaves room for a replacement, and is dropped when that has joined", () => {
  const group = new Group(["A", "B", "C", "D"]);
  group.propose("A", "ASSIGN_PRIMARY", "A");
  group.run();
  for (const name of "BD") {
    group.propose("A", "ADD_SECONDARY", name);
    group.pass(100);
    if (name === "B") trail(group);
  }
  group.pass(1100);
  assert.deepEqual([group.config.secondaries, group.core("C").status], [["B", "D"], "inactive"]);
});

/** Clients offer 100 mutations of 1 kB in each 100 ms, and the learner logs `speed(now)`. @returns The state after 2 minutes. */
function race(speed, lagMaxMs = 2000) {
  const limit = new LagLimit(0, lagMaxMs, 10_000);
  let [committed, reached, lastSecond] = [0, 0, 0];
  for (let now = 0; now < 120_000; now += 100) {
    limit.reached(reached = Math.min(committed, reached + speed(now)), now);
    for (let i = 0; i < 100 && !limit.isExceeded(now); i++) {
      limit.committed(++committed, 1000);
      if (now >= 119_000) lastSecond++;
    }
  }
  return { lag: committed - reached, lastSecond };
}

Deno.test("the lag converges to what the learner logs in the configured time, also after a stall", () => {
  assert.deepEqual(race(() => 10), { lag: 200, lastSecond: 100 });
  assert.deepEqual(race((now) => now < 6000 ? 0 : 10), { lag: 200, lastSecond: 100 });
  assert.equal(race(() => 200).lastSecond, 1000);
  assert.equal(race(() => 10, 0).lastSecond, 1000);
});

Deno.test("a member is not timed out during a transfer, unless that stops or never helps", () => {
  for (const [transferMs, removedAt] of [[0, 4000], [10_000, 13_000], [Infinity, 61_000]]) {
    const group = formed();
    group.drop = (to) => to === "C";
    write(group, "large");
    let ms = 0;
    for (; group.config.secondaries.includes("C") && ms < 100_000; ms += 1000) {
      if (ms < transferMs) group.step("A", { kind: "peerTransfer", node: "C" });
      group.pass(1000);
    }
    assert.equal(ms, removedAt);
  }
});

Deno.test("a learner does not repeat its request while the response may be in transit", () => {
  const group = trailing();
  let requests = 0;
  group.drop = (_to, { kind }) => kind === "learn" && ++requests > 0;
  for (let i = 0; i < 10; i++, group.pass(500)) {
    group.step("C", { kind: "peerTransfer", node: "A" });
  }
  assert.equal(requests, 0);
  group.pass(1000);
  assert.equal(requests, 1);
});

Deno.test("a learner gives its place to another server only if it does not respond", () => {
  for (const responds of [false, true]) {
    const group = new Group(["A", "B", "C", "D"]);
    group.drop = (to, { kind }) => to === "C" && (!responds || kind === "learnReply");
    group.propose("A", "ASSIGN_PRIMARY", "A");
    group.run();
    for (const name of "BCDDDDD") {
      group.propose("A", "ADD_SECONDARY", name);
      group.pass(1000);
    }
    assert.deepEqual(group.config.secondaries, responds ? ["B"] : ["B", "D"]);
  }
});

Deno.test("a learner trails during a meta outage, also if its lease expired first", () => {
  const events = [{ kind: "outage", active: true }, { kind: "metaContact", connected: false }];
  for (const order of [events, events.toReversed()]) {
    const group = trailing();
    for (const event of order) {
      for (const name of "ABC") group.step(name, event);
      group.pass(500);
    }
    group.pass(order === events ? 0 : 12_000);
    assert.ok(write(group, "during"));
    group.pass(100);
    assert.equal(group.row("C", "k"), "during");
    group.step("C", { kind: "outage", active: false });
    assert.equal(group.core("C").status, "inactive");
  }
});
