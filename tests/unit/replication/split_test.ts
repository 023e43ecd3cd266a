// How a primary brings its members to hold the child of its partition, and when it gives up. Beyond the simulator, which
// judges what follows from it (docs/internals/replication.md, §18).

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { encodeKey, partitionIndexOf } from "../../../src/schema/key_format.ts";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { mergeOf } from "../../../roles/replica/services/duplication/dup_receiver.ts";
import { formed, type Group } from "./group.ts";

const COUNT = 2;

/** A key of the parent (0) or of the child (1). */
function keyOf(index: number): string {
  for (let i = 0;; i++) {
    if (partitionIndexOf(utf8(`k${i}`), EMPTY, COUNT) === index) return `k${i}`;
  }
}

function put(group: Group, token: string, index: number): void {
  const row = { key: encodeKey(utf8(keyOf(index)), EMPTY), value: utf8("v"), expireTs: 0 };
  group.write("A", token, { kind: "put", rows: [row] });
}

function ask(group: Group): void {
  const { config } = group;
  group.step("A", { kind: "proposal", change: "SPLIT", node: "A", config, count: COUNT });
}

/** The decree of the last cut that each member was asked for. */
function cutsOf(group: Group): (number | undefined)[] {
  return ["A", "B", "C"].map((name) => group.member(name).cuts.at(-1)?.decree);
}

/** A group that is asked for a split, and whose member C has made ready what it can and now stands still. */
function stuck(): Group {
  const group = formed();
  group.member("C").holdCuts = true;
  ask(group);
  group.run();
  endCut(group);
  return group;
}

function endCut(group: Group): void {
  group.step("C", { kind: "childCut", cut: group.member("C").cuts.at(-1)!.cut, problem: "" });
  group.run();
}

Deno.test("A partition is cut at one decree everywhere, and takes nothing for its child after that", () => {
  const group = formed();
  group.member("C").holdCuts = true;
  ask(group);
  put(group, "prepared", 1);
  group.run();
  assert.equal(group.reply("prepared")?.error, Err.OK, "Links are made while writes go on");
  const { applied } = group.core("A");
  endCut(group);
  put(group, "child", 1);
  put(group, "parent", 0);
  group.run();
  assert.deepEqual([group.reply("child"), group.reply("parent")], [undefined, undefined]);
  endCut(group);
  assert.deepEqual(cutsOf(group), [applied, applied, applied]);
  assert.equal(group.config.count, COUNT);
  assert.equal(group.reply("child")?.error, Err.PARENT_PARTITION_MISUSED);
  assert.equal(group.reply("parent")?.error, Err.OK);
});

Deno.test("What another cluster ships for a partition that becomes two meanwhile is refused, and not taken for one half", () => {
  const group = stuck();
  const source = { cluster: 2, table: 1, index: 0, count: 1 };
  // No row of the child among them: the position counts.
  const ship = (ownCount: number) => mergeOf({ source, step: "ship", ownCount });
  for (const ownCount of [1, COUNT]) group.write("A", `for ${ownCount}`, ship(ownCount));
  group.run();
  assert.equal(group.reply("for 1"), undefined);
  endCut(group);
  assert.equal(group.config.count, COUNT);
  assert.equal(group.reply("for 1")?.error, Err.PARENT_PARTITION_MISUSED);
  assert.notEqual(group.reply(`for ${COUNT}`)?.error, Err.PARENT_PARTITION_MISUSED);
});

Deno.test("A cut that a member does not end is given up in time, and a later one makes it", () => {
  const group = stuck();
  put(group, "held", 0);
  group.run();
  assert.equal(group.reply("held"), undefined);
  group.pass(group.settings.splitPauseMs + 100);
  assert.equal(group.reply("held")?.error, Err.OK);
  assert.equal(
    group.core("A").report().splitProblem,
    "no response in time from C; if this repeats, raise split-pause",
  );
  group.member("C").holdCuts = false;
  ask(group);
  group.pass(100);
  assert.equal(group.config.count, 0, "Not at once");
  group.pass(1000);
  ask(group);
  group.pass(500);
  assert.equal(group.config.count, COUNT);
  assert.equal(group.core("A").report().splitProblem, "");
});

Deno.test("A cut whose last answer comes after the pause is given up, and its primary says so", () => {
  const group = stuck();
  group.now += group.settings.splitPauseMs + 1;
  endCut(group);
  assert.equal(group.config.count, 0);
  assert.equal(
    group.core("A").report().splitProblem,
    "the last response arrived too late; if this repeats, raise split-pause",
  );
});

Deno.test("A log hold that begins during a cut counts as kept only when the cut is over", () => {
  const name = "feed/index";
  for (const isSplit of [true, false]) {
    const group = stuck();
    const hold = { name, from: 1, bytesMax: 9, timestampUs: 1, id: 1 };
    group.step("A", { kind: "holdLog", name, hold });
    // All members have it on disk before the pause for the cut is over, and their children do not.
    group.pass(group.settings.splitPauseMs - 100);
    assert.equal(group.core("C").holds[0]?.name, name);
    assert(!group.core("A").areHoldsKept);
    if (isSplit) endCut(group);
    group.pass(1000);
    assert.equal(group.config.count, isSplit ? COUNT : 0);
    assert(group.core("A").areHoldsKept);
  }
});

Deno.test("What a member says of one cut does not count for the next", () => {
  const answers: PeerMessage[] = [];
  const group = formed();
  group.drop = (to, message) => {
    if (to === "A" && message.kind === "groupCheckReply") answers.push(message);
    return false;
  };
  group.member("C").holdCuts = true;
  ask(group);
  group.run();
  endCut(group);
  // All answers come once more.
  for (const message of answers.splice(0)) group.step("A", { kind: "message", message });
  group.run();
  assert.equal(group.config.count, 0);
  endCut(group);
  assert.equal(group.config.count, COUNT);
});

Deno.test("A partition with a learner is not split: it would have no child", () => {
  const group = formed();
  group.step("A", {
    kind: "proposal",
    change: "DOWNGRADE_TO_INACTIVE",
    node: "C",
    config: group.config,
  });
  group.run();
  group.drop = (to) => to === "C";
  group.propose("A", "ADD_SECONDARY", "C");
  ask(group);
  group.run();
  assert.deepEqual(cutsOf(group), [undefined, undefined, undefined]);
});

Deno.test("A learner from before a split gets an image, also where the cache leads over it", () => {
  const sources: string[] = [];
  const group = formed();
  group.drop = (to, message) => {
    if (to === "C" && message.kind === "learnReply") sources.push(message.body.source);
    return false;
  };
  put(group, "child's", 1);
  put(group, "parent's", 0);
  group.run();
  ask(group);
  group.run();
  assert.equal(group.config.count, COUNT);
  const { config } = group;
  group.step("A", { kind: "proposal", change: "DOWNGRADE_TO_INACTIVE", node: "C", config });
  group.run();
  group.crash("C");
  group.open("C", false);
  group.propose("A", "ADD_SECONDARY", "C");
  group.run();
  assert.deepEqual(sources.slice(0, 1), ["image"]);
});

Deno.test("A backup that waits for open transactions lets no write pass the cut of a split", () => {
  const group = stuck();
  const { applied } = group.core("A");
  Object.assign(group.member("A"), { isSettled: false, needsDrain: true });
  group.step("A", { kind: "hold", cut: 1, holdMs: 300, token: 1 });
  put(group, "child", 1);
  group.run();
  assert.equal(group.reply("child"), undefined, "its row would be in neither half");
  endCut(group);
  assert.deepEqual(cutsOf(group), [applied, applied, applied]);
  assert.equal(group.reply("child")?.error, Err.PARENT_PARTITION_MISUSED);
});

Deno.test("A retry of a split allows more time for its preparation", () => {
  const group = stuck();
  group.pass(group.settings.splitPauseMs + 1200);
  group.member("C").cuts.length = 0;
  ask(group);
  group.pass(90_000);
  endCut(group);
  endCut(group);
  assert.equal(group.config.count, COUNT);
});
