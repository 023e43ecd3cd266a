// Stories of a group whose members give way: a primary to another one, to disks without room, and damaged copies to
// whole ones.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { formed, Group, SETTINGS } from "./group.ts";

Deno.test("ReplicaCore ends what it has begun before it gives the partition away", () => {
  const group = formed();
  group.member("C").holdLog = true;
  group.put("A", "w1", "k", "v");
  group.run();
  group.propose("A", "DOWNGRADE_TO_SECONDARY", "A");
  group.put("A", "w2", "k", "w");
  group.run();
  assert.equal(group.core("A").status, "primary", "w1 is not answered yet");
  group.member("C").holdLog = false;
  group.run();
  assert.equal(group.reply("w1")?.error, Err.OK);
  assert.equal(group.core("A").status, "secondary");
  assert.equal(group.reply("w2")?.error, Err.INVALID_STATE, "certainly not done");
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.run();
  group.put("B", "w3", "k", "x");
  group.run();
  assert.equal(group.reply("w3")?.error, Err.OK);
});

Deno.test("ReplicaCore gives the partition away although a member hangs", () => {
  const group = formed();
  group.member("C").holdLog = true;
  group.put("A", "w1", "k", "v");
  group.run();
  group.propose("A", "DOWNGRADE_TO_SECONDARY", "A");
  group.pass(600);
  assert.equal(group.core("A").status, "secondary");
  assert.equal(group.reply("w1")?.error, Err.OUTCOME_UNKNOWN);
});

Deno.test("ReplicaCore completes a handover instead of removing its last secondary", () => {
  const group = formed();
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  group.run();
  group.member("C").holdLog = true;
  group.put("A", "w1", "k", "v");
  group.run();
  group.propose("A", "DOWNGRADE_TO_SECONDARY", "A");
  group.step("A", { kind: "peerDown", node: "C" });
  group.run();
  assert.deepEqual([group.config.primary, [...group.config.secondaries].sort()], ["", ["A", "C"]]);
  assert.equal(group.reply("w1")?.error, Err.OUTCOME_UNKNOWN);
});

Deno.test("ReplicaCore takes no writes while a member's disk is full, and reads go on", () => {
  const group = formed();
  group.put("A", "w1", "k", "v");
  group.run();
  for (const name of ["A", "B"]) {
    group.step(name, { kind: "disk", full: true });
    group.run();
    group.put("A", `full ${name}`, "k", "w");
    group.run();
    assert.equal(group.reply(`full ${name}`)?.error, Err.DISK_INSUFFICIENT, name);
    assert.equal(group.core("A").readable, true);
    group.step(name, { kind: "disk", full: false });
    group.run();
    group.put("A", `again ${name}`, "k", name);
    group.run();
    assert.equal(group.reply(`again ${name}`)?.error, Err.OK, name);
  }
  // A new primary hears of it with its first group check.
  group.step("C", { kind: "disk", full: true });
  group.crash("A");
  group.failOver("A", "B");
  group.run();
  group.put("B", "w9", "k", "w");
  group.run();
  assert.equal(group.reply("w9")?.error, Err.DISK_INSUFFICIENT);
});

Deno.test("ReplicaCore takes deletes while every full disk has space for them", () => {
  const group = formed();
  const remove = { kind: "remove", keys: [new Uint8Array([107])], returnCount: false } as const;
  let count = 0;
  const errorsWith = (name: string, takesDeletes: boolean) => {
    group.step(name, { kind: "disk", full: true, takesDeletes });
    group.run();
    const [put, del] = [`put ${++count}`, `del ${count}`];
    group.put("A", put, "k", "v");
    group.write("A", del, remove);
    group.run();
    return [put, del].map((token) => group.reply(token)?.error);
  };
  for (const name of ["B", "A"]) {
    assert.deepEqual(errorsWith(name, true), [Err.DISK_INSUFFICIENT, Err.OK], name);
    assert.deepEqual(errorsWith(name, false), [Err.DISK_INSUFFICIENT, Err.DISK_INSUFFICIENT], name);
    assert.deepEqual(errorsWith(name, true), [Err.DISK_INSUFFICIENT, Err.OK], name);
  }
});

Deno.test("ReplicaCore refuses TTL changes while any member keeps its space for deletes", () => {
  for (const name of ["A", "B"]) {
    const [group, key] = [formed(), new Uint8Array([107])];
    for (const refusesTtls of [false, true]) {
      group.step(name, { kind: "disk", full: true, takesDeletes: true, refusesTtls });
      group.run();
    }
    group.write("A", "ttl", { kind: "expire", key, expireTs: 1 });
    group.write("A", "del", { kind: "remove", keys: [key], returnCount: false });
    group.run();
    assert.deepEqual(["ttl", "del"].map((token) => group.reply(token)?.error), [
      Err.DISK_INSUFFICIENT,
      Err.OK,
    ]);
  }
});

Deno.test("ReplicaCore refuses what is queued when its disk gets full", () => {
  const group = formed();
  group.put("A", "w1", "k", "v");
  group.step("A", { kind: "disk", full: true });
  group.run();
  assert.equal(group.reply("w1")?.error, Err.DISK_INSUFFICIENT);
});

/** Everybody asks meta, as a damaged replica does. */
function syncConfigs(group: Group): void {
  for (const name of group.members.keys()) {
    group.step(name, { kind: "config", config: group.config });
  }
  group.run();
}

const DAMAGED = { kind: "damaged", reason: "a test" } as const;

Deno.test("ReplicaCore gives a damaged secondary up when its primary has removed it", () => {
  const group = formed();
  group.put("A", "w1", "k", "v");
  group.step("C", DAMAGED);
  assert.equal(group.core("C").status, "secondary", "Until then it is a member");
  group.run();
  syncConfigs(group);
  assert.equal(group.core("C").status, "error");
  assert.deepEqual([group.config.primary, group.config.secondaries], ["A", ["B"]]);
  assert.equal(group.reply("w1")?.error, Err.OK);
});

Deno.test("ReplicaCore gives a damaged primary up after it has answered its clients", () => {
  const group = formed();
  group.member("B").holdLog = true;
  group.put("A", "w1", "k", "v");
  group.run();
  group.step("A", DAMAGED);
  group.run();
  assert.equal(group.config.primary, "A", "It waits for the write");
  group.member("B").holdLog = false;
  group.run();
  group.step("A", DAMAGED);
  group.run();
  assert.equal(group.reply("w1")?.error, Err.OK);
  assert.equal(group.core("A").status, "error");
  assert.deepEqual([group.config.primary, group.config.secondaries], ["", ["B", "C"]]);
});

Deno.test("A corrupt primary that gets no acknowledgments steps down when meta asks it to", () => {
  const group = formed();
  group.member("B").holdLog = group.member("C").holdLog = true;
  group.step("A", DAMAGED);
  group.run();
  group.propose("A", "DOWNGRADE_TO_SECONDARY", "A");
  group.step("A", DAMAGED);
  group.run();
  assert.deepEqual([group.config.primary, group.config.secondaries], ["", ["B", "C", "A"]]);
});

Deno.test("ReplicaCore keeps one of three copies that are found damaged at the same moment", () => {
  for (const order of ["ABC", "ACB", "BAC", "BCA", "CAB", "CBA"]) {
    const group = formed();
    for (let round = 0; round < 20; round++) {
      for (const name of order) group.step(name, DAMAGED);
      group.run();
      const { primary, secondaries } = group.config;
      if (primary === "") group.propose(secondaries[0]!, "UPGRADE_TO_PRIMARY", secondaries[0]!);
      group.run();
      syncConfigs(group);
    }
    const { primary, secondaries } = group.config;
    assert.deepEqual(secondaries, [], order);
    assert.equal(group.core(primary).status, "primary", order);
    assert.equal(group.core(primary).readable, true, order);
    const others = [...order].filter((name) => name !== primary);
    for (const name of others) assert.equal(group.core(name).status, "error", order);
  }
});

Deno.test("ReplicaCore does not learn on top of damaged rows", () => {
  const group = formed();
  group.crash("C");
  group.step("A", { kind: "peerDown", node: "C" });
  group.run();
  group.restart("C");
  group.step("C", DAMAGED);
  assert.equal(group.core("C").status, "inactive", "No member: nothing to give up");
  group.propose("A", "ADD_SECONDARY", "C");
  group.run();
  assert.equal(group.core("C").status, "error", "A new replica learns instead");
});

Deno.test("ReplicaCore of the last copy refuses only the write that needs a damaged row", () => {
  const group = new Group(["A"]);
  group.config = { ...group.config, maxReplicaCount: 1 };
  group.form();
  group.write("A", "open", { kind: "openSession" });
  group.run();
  const session = group.reply("open")!.decree;
  const member = group.member("A");
  member.damagedKey = "k";
  const incr = (token: string, key: string, inSession = 0, sequence = 0) => {
    const op = { kind: "incr", key: utf8(key), increment: 1n, expireTs: 0 } as const;
    group.write("A", token, op, inSession, sequence);
  };
  // One batch: what is before and behind it is in the same mutation.
  group.put("A", "w1", "x", "1");
  incr("w2", "k");
  incr("w3", "k", session, 1);
  group.put("A", "w4", "y", "1");
  group.run();
  const errors = ["w1", "w2", "w3", "w4"].map((token) => group.reply(token)?.error);
  assert.deepEqual(errors, [Err.OK, Err.INVALID_STATE, Err.INVALID_STATE, Err.OK]);
  assert.equal(group.reply("w1")!.decree, group.reply("w4")!.decree);
  assert.deepEqual([group.core("A").status, group.core("A").readable], ["primary", true]);
  member.damage = new StoreError(Err.EVALUATION_FAILED);
  incr("bug", "k", session, 1);
  group.run();
  assert.equal(group.reply("bug")?.error, Err.EVALUATION_FAILED);
  // Nothing is remembered of what was not done.
  member.damagedKey = undefined;
  incr("w3 again", "k", session, 1);
  group.run();
  assert.equal(group.reply("w3 again")?.result, "1");
});

const FAILED = [
  { kind: "applyFailed", reason: "a test" },
  { kind: "checkpointFailed", reason: "a test" },
] as const;

Deno.test("ReplicaCore of the last copy serves reads and takes no writes when its engine has failed", () => {
  for (const failed of FAILED) {
    const group = new Group(["A"]);
    group.config = { ...group.config, maxReplicaCount: 1 };
    group.form();
    group.member("A").holdLog = true;
    group.put("A", "logged", "k", "v");
    group.step("A", { kind: "flush" });
    group.put("A", "queued", "k", "w");
    group.step("A", failed);
    group.put("A", "late", "k", "x");
    const errors = ["logged", "queued", "late"].map((token) => group.reply(token)?.error);
    assert.deepEqual(errors, [Err.OUTCOME_UNKNOWN, Err.INVALID_STATE, Err.DISK_IO_ERROR]);
    group.member("A").holdLog = false;
    group.run();
    // Meta is away for a while; then it leads as before.
    group.step("A", { kind: "metaContact", connected: false });
    group.step("A", failed);
    group.step("A", { kind: "metaContact", connected: true });
    group.notify();
    group.step("A", failed);
    assert.deepEqual([group.core("A").status, group.core("A").readable], ["primary", true]);
    assert.equal(group.row("A", "k"), "v", "it may have happened, and has");
    group.restart("A");
    assert.equal(group.row("A", "k"), "v");
    group.put("A", "new life", "k", "y");
    group.run();
    assert.equal(group.reply("new life")?.error, Err.OK);
  }
});

Deno.test("ReplicaCore gives a copy up whose engine has failed as soon as another one counts", () => {
  for (const failed of FAILED) {
    const group = formed();
    group.step("C", failed);
    group.step("A", failed);
    assert.deepEqual(["A", "B", "C"].map((name) => group.core(name).status), [
      ...["error", "secondary", "error"],
    ]);
    const pair = new Group(["A", "B"]);
    pair.propose("A", "ASSIGN_PRIMARY", "A");
    pair.run();
    pair.step("A", failed);
    assert.equal(pair.core("A").status, "primary");
    pair.propose("A", "ADD_SECONDARY", "B");
    pair.run();
    pair.pass(100);
    assert.deepEqual(pair.config.secondaries, ["B"]);
    pair.step("A", failed);
    assert.equal(pair.core("A").status, "error");
  }
});

Deno.test("ReplicaCore leaves it to the word about the damage whether a primary gives way", () => {
  const group = formed();
  group.member("A").damagedKey = "k";
  group.write("A", "w", { kind: "incr", key: utf8("k"), increment: 1n, expireTs: 0 });
  group.run();
  assert.deepEqual([group.core("A").status, group.reply("w")?.error], [
    "primary",
    Err.INVALID_STATE,
  ]);
  group.step("A", DAMAGED);
  group.run();
  assert.equal(group.core("A").status, "error");
  assert.deepEqual([group.config.primary, group.config.secondaries], ["", ["B", "C"]]);
});

Deno.test("ReplicaCore that is cut off names all members silent, also the one that it heard last", () => {
  const group = formed();
  const asked: (readonly string[])[] = [];
  const update = group.update.bind(group);
  group.update = (from, effect) => {
    asked.push(effect.silent);
    update(from, effect);
  };
  // The disk of B is slow: it answers, and has not logged the write.
  group.member("B").holdLog = true;
  group.drop = (to, { body }) => to === "C" || body.from === "C";
  group.put("A", "w", "k", "v");
  group.pass(0.7 * SETTINGS.prepareTimeoutMs);
  group.drop = () => true;
  group.pass(SETTINGS.prepareTimeoutMs);
  assert.deepEqual(asked[0], ["B", "C"]);
});

Deno.test("ReplicaCore that is cut off names a member silent that had acknowledged everything", () => {
  const group = formed();
  const asked: (readonly string[])[] = [];
  const update = group.update.bind(group);
  group.update = (from, effect) => {
    asked.push(effect.silent);
    update(from, effect);
  };
  group.drop = (to) => to === "B";
  group.put("A", "w", "k", "v");
  group.run();
  group.drop = () => true;
  group.pass(1.5 * SETTINGS.prepareTimeoutMs);
  assert.deepEqual(asked[0], ["B", "C"]);
});

Deno.test("ReplicaCore withdraws the removal of a member that reconnects, once until the next commit", () => {
  const group = formed();
  let request;
  group.update = (_from, effect) => request = effect;
  const isWithdrawnBy = (node) => {
    group.step("A", { kind: "peerReconnected", node });
    group.pass(2 * SETTINGS.reconfigureResendMs);
    assert.deepEqual([request.node, request.config.ballot], ["B", group.config.ballot + 1]);
    return request.withdrawn === true;
  };
  const refuse = () => {
    group.config = { ...group.config, ballot: request.config.ballot };
    const reply = { attempt: request.attempt, error: Err.INVALID_VERSION, config: group.config };
    group.step("A", { kind: "configReply", ...reply });
    group.pass(1.5 * SETTINGS.prepareTimeoutMs);
  };
  const stall = (write) => {
    group.drop = (to) => to === "B";
    group.put("A", write, "k", "v");
    group.pass(1.5 * SETTINGS.prepareTimeoutMs);
  };
  stall("w1");
  assert.equal(isWithdrawnBy("C"), false);
  assert.equal(isWithdrawnBy("B"), true);
  refuse();
  assert.equal(isWithdrawnBy("B"), false);
  group.drop = () => false;
  refuse();
  assert.equal(group.reply("w1")?.error, Err.OK);
  stall("w2");
  assert.equal(isWithdrawnBy("B"), true);
});

Deno.test("ReplicaCore that is refused by everybody takes no member out before it has waited", () => {
  const group = formed();
  const asked: (readonly string[])[] = [];
  const update = group.update.bind(group);
  group.update = (from, effect) => {
    asked.push(effect.silent);
    update(from, effect);
  };
  group.drop = () => true;
  group.put("A", "w", "k", "v");
  for (const node of ["B", "C"]) group.step("A", { kind: "peerDown", node });
  group.run();
  assert.deepEqual(asked, []);
  assert.equal(group.core("A").status, "primary");
  group.pass(2 * SETTINGS.prepareTimeoutMs);
  assert.deepEqual(asked[0], ["B", "C"]);
});

Deno.test("ReplicaCore takes out who refuses it as soon as another member answers", () => {
  const group = formed();
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  assert.equal(group.core("A").status, "primary");
  group.run();
  assert.deepEqual(group.config.secondaries, ["C"]);
});

Deno.test("ReplicaCore keeps a member that refused it and is back", () => {
  const group = formed();
  group.drop = () => true;
  group.step("A", { kind: "peerDown", node: "B" });
  group.run();
  group.drop = () => false;
  group.step("A", { kind: "peerReconnected", node: "B" });
  group.put("A", "w", "k", "v");
  group.pass(SETTINGS.groupCheckIntervalMs);
  assert.equal(group.reply("w")?.error, Err.OK);
  assert.deepEqual(group.config.secondaries, ["B", "C"]);
});

Deno.test("ReplicaCore names a learner silent that it took out for another reason", () => {
  const group = formed();
  group.propose("A", "DOWNGRADE_TO_INACTIVE", "B");
  group.run();
  const asked: (readonly string[])[] = [];
  group.update = (_from, { silent }) => void asked.push(silent);
  group.drop = () => true;
  group.propose("A", "ADD_SECONDARY", "B");
  group.put("A", "w", "k", "v");
  group.pass(1.5 * SETTINGS.prepareTimeoutMs);
  assert.deepEqual(asked[0], ["C", "B"]);
});

Deno.test("ReplicaCore repeats its request as soon as meta wants the same", () => {
  const group = formed();
  let asked = 0;
  group.update = () => void asked++;
  group.propose("A", "DOWNGRADE_TO_INACTIVE", "B");
  group.propose("A", "DOWNGRADE_TO_INACTIVE", "C");
  group.step("A", { kind: "tick" });
  assert.equal(asked, 1);
  group.propose("A", "DOWNGRADE_TO_INACTIVE", "B");
  group.step("A", { kind: "tick" });
  assert.equal(asked, 2);
});

/** C is lost, and A, the former primary, is a corrupt secondary of B. */
function withCorruptSecondary(): Group {
  const group = formed();
  group.crash("C");
  group.step("A", { kind: "peerDown", node: "C" });
  group.run();
  group.step("A", DAMAGED);
  group.run();
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.run();
  group.step("A", DAMAGED);
  group.run();
  return group;
}

Deno.test("A corrupt member keeps its group writable until it is replaced, and serves no reads", () => {
  const group = withCorruptSecondary();
  group.member("A").holdLog = true;
  group.put("B", "w", "k", "v");
  group.step("B", { kind: "flush" });
  group.run();
  assert.equal(group.reply("w"), undefined, "The corrupt member must log the write");
  group.member("A").holdLog = false;
  group.run();
  assert.equal(group.reply("w")?.error, Err.OK);
  assert.equal(group.core("A").freshAt, -Infinity);
  group.restart("C");
  group.propose("B", "ADD_SECONDARY", "C");
  group.pass(3000);
  assert.deepEqual([group.config.primary, group.config.secondaries], ["B", ["C"]]);
});

Deno.test("A corrupt member whose log or engine fails does not count", () => {
  for (const kind of ["appendFailed", "applyFailed"]) {
    const group = withCorruptSecondary();
    group.step("A", { kind, reason: "broken" });
    group.pass(100);
    assert.equal(group.core("A").status, "error");
    group.put("B", "w", "k", "v");
    group.run();
    assert.notEqual(group.reply("w")?.error, Err.OK);
  }
});
