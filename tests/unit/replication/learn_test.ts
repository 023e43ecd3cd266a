// Stories of learners, told through group.ts: where a learner gets what it lacks, and when it counts. docs/internals/replication.md,
// "Learning" (§11).

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { formed, Group, SETTINGS } from "./group.ts";

Deno.test("ReplicaCore teaches a learner by log and cache while writes go on", () => {
  const group = formed();
  // More than the cache holds, so that the learner needs the log first.
  for (let i = 0; i < 100; i++) {
    group.put("A", `w${i}`, `k${i}`, "v");
    group.run();
  }
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  group.run();
  for (let i = 100; i < 200; i++) {
    group.put("A", `w${i}`, `k${i}`, "v");
    group.run();
  }
  group.restart("B");
  group.propose("A", "ADD_SECONDARY", "B");
  for (let i = 200; i < 230; i++) {
    group.put("A", `w${i}`, `k${i}`, "v");
    group.pass(100);
  }
  assert.deepEqual(group.config.secondaries, ["C", "B"]);
  group.pass(1000);
  for (let i = 0; i < 230; i++) {
    assert.equal(group.reply(`w${i}`)?.error, Err.OK, `w${i}`);
    assert.equal(group.row("B", `k${i}`), "v", `k${i}`);
  }
  const sources = group.member("B").notes.filter((n) => n.includes('"source"')).join();
  assert(sources.includes("log") && sources.includes("cache"), sources);
});

Deno.test("ReplicaCore keeps a quarter of its cache unless a learner lags", () => {
  const group = formed({ ...SETTINGS, cacheMutationsMax: 1000, cacheBytesMax: 8000 });
  const firstSource = (name: string) =>
    group.member(name).notes.find((each) => each.includes('"source"'));
  // More than a quarter of the cache, and less than half of it.
  const write = () => {
    for (let i = 0; i < 10; i++) {
      group.put("A", `w${i}`, `k${i}`, "v".repeat(250));
      group.run();
    }
  };
  const leave = (name: string) => {
    group.crash(name);
    group.member(name).notes.length = 0;
    group.step("A", { kind: "peerDown", node: name });
    group.run();
  };
  leave("B");
  write();
  group.restart("B");
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(500);
  assert.deepEqual(group.config.secondaries, ["C", "B"]);
  assert(firstSource("B")!.includes("log"), firstSource("B"));
  // As much is written in each round: the log would never bring it to the end.
  leave("C");
  group.restart("C");
  group.drop = (_to, { kind }) => kind === "learn";
  group.propose("A", "ADD_SECONDARY", "C");
  for (let round = 1; round <= 12; round++) {
    write();
    let asked = 0;
    group.drop = (_to, { kind }) => kind === "learn" && ++asked > 1;
    group.pass(1000);
    const sources = group.member("C").notes.filter((each) => each.includes('"source"'));
    assert.equal(sources.some((each) => each.includes("cache")), round > 8, `round ${round}`);
  }
  assert.deepEqual(group.config.secondaries, ["B", "C"]);
});

Deno.test("ReplicaCore takes an image where the log of its primary cannot be read", () => {
  const group = formed();
  group.isLogLost = true;
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  group.run();
  // More than the cache holds.
  for (let i = 0; i < 100; i++) {
    group.put("A", `w${i}`, `k${i}`, "v");
    group.run();
  }
  group.restart("B");
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(2000);
  assert.deepEqual(group.config.secondaries, ["C", "B"]);
  assert.equal(group.row("B", "k99"), "v");
});

Deno.test("ReplicaCore counts a learner's log before it is a member", () => {
  const group = new Group(["A", "B"]);
  group.propose("A", "ASSIGN_PRIMARY", "A");
  group.run();
  group.config = { ...group.config, maxReplicaCount: 2 };
  group.step("A", { kind: "config", config: group.config });
  group.drop = (_to, message) => message.kind === "learnCompletion";
  group.propose("A", "ADD_SECONDARY", "B");
  group.run();
  group.pass(200);
  group.member("B").holdLog = true;
  group.put("A", "w1", "k", "v");
  group.run();
  assert.equal(group.reply("w1"), undefined);
  group.member("B").holdLog = false;
  group.run();
  assert.equal(group.reply("w1")?.error, Err.OK);
});

Deno.test("ReplicaCore makes no member of a learner that late questions have left behind", () => {
  const group = formed();
  const write = (from: number, count: number) => {
    for (let i = from; i < from + count; i++) {
      group.put("A", `w${i}`, `k${i}`, "v");
      group.run();
    }
  };
  // More than the cache holds: the first question is answered with the log, the last one with the cache.
  write(0, 100);
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  group.run();
  write(100, 100);
  const questions: PeerMessage[] = [];
  let completion: PeerMessage | undefined;
  group.drop = (_to, message) => {
    if (message.kind === "learn") questions.push(message);
    if (message.kind !== "learnCompletion") return false;
    completion = message;
    return true;
  };
  group.restart("B");
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(200);
  assert(completion !== undefined && questions.length > 1);
  const hear = (message: PeerMessage) => {
    group.step("A", { kind: "message", message });
    group.run();
  };
  // From now on B hears nothing. The first question ends its round, and writes go on without it.
  group.drop = (to) => to === "B";
  hear(questions[0]!);
  write(200, 5);
  assert.equal(group.reply("w204")?.error, Err.OK);
  hear(questions.at(-1)!);
  hear(completion);
  assert.deepEqual(group.config.secondaries, ["C"]);
  group.drop = () => false;
  group.pass(5000);
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(1000);
  assert.deepEqual([group.config.secondaries, group.row("B", "k204")], [["C", "B"], "v"]);
});

/** B returns after more writes than the cache holds. Its transfers from A neither end nor fail by themselves. */
function fetching(): { group: Group; sources: () => string[]; signature: number } {
  const group = formed();
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  for (let i = 0; i < 100; i++, group.run()) group.put("A", `w${i}`, `k${i}`, "v");
  group.restart("B");
  group.member("B").notes.length = 0;
  group.failsCopy = () => true;
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(100);
  const sources = () =>
    group.member("B").notes.flatMap((n) => /"source":"(\w+)/.exec(n)?.[1] ?? []);
  return { group, sources, signature: group.core("A").learnerSignature("B") };
}

Deno.test("ReplicaCore retains log for a learner and serves it during a reconfiguration", () => {
  const { group, signature } = fetching();
  const primary = group.core("A");
  group.step("A", { kind: "proposal", change: "REMOVE", node: "C", config: group.config });
  assert.equal(primary.status, "inactive");
  assert.equal(primary.learnerSignature("B"), signature);
  assert.equal(primary.learnersNeedFrom, group.core("B").applied + 1);
  group.run();
  group.step("A", { kind: "peerDown", node: "B" });
  assert.equal(primary.learnersNeedFrom, Infinity);
});

Deno.test("ReplicaCore copies no snapshot because a connection broke, and uses the log after one", () => {
  const { group, sources, signature } = fetching();
  for (const isInterrupted of [true, false]) {
    group.step("B", { kind: "fetchFailed", signature, local: false, reason: "", isInterrupted });
    group.pass(2000);
  }
  const image = { decree: 10, sessions: new Uint8Array(0), timestampUs: 0 };
  group.step("B", { kind: "imageInstalled", signature, ...image });
  group.run();
  assert.deepEqual(sources(), ["log", "log", "image", "log"]);
});

Deno.test("Secondaries and a reconfiguring primary report where their log starts", () => {
  const group = formed();
  for (let i = 0; i < 10; i++) group.put("A", `w${i}`, `k${i}`, "v");
  group.pass(1000);
  const { logStart } = group.core("A").report();
  assert.ok(logStart > 0);
  assert.equal(group.core("C").report().logStart, logStart);
  group.metaDown = true;
  group.propose("A", "DOWNGRADE_TO_INACTIVE", "B");
  group.run();
  const report = group.core("A").report();
  assert.deepEqual([report.status, report.logStart], ["inactive", logStart]);
});

Deno.test("A member of an idle partition returns without a snapshot to a primary that was rebuilt from one", () => {
  const group = formed();
  const rejoin = (primary, name) => {
    group.member(name).notes.length = 0;
    group.restart(name);
    group.propose(primary, "ADD_SECONDARY", name);
    group.pass(3000);
    assert.ok(group.config.secondaries.includes(name));
    return group.member(name).notes.filter((note) => note.includes('"source"')).join();
  };
  group.crash("B");
  group.propose("A", "DOWNGRADE_TO_INACTIVE", "B");
  group.run();
  for (let i = 0; i < 100; i++) {
    group.put("A", `w${i}`, `k${i}`, "v");
    group.run();
  }
  group.step("A", { kind: "checkpointDue" });
  group.pass(1000);
  group.member("A").logFirstDecree = group.member("A").durable + 1;
  assert.match(rejoin("A", "B"), /image/);
  group.member("B").logFirstDecree = group.member("B").durable + 1;
  group.crash("A");
  group.failOver("A", "B");
  assert.doesNotMatch(rejoin("B", "A"), /image/);
  assert.equal(group.row("A", "k99"), "v");
});
