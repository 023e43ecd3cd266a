// A member that its primary has taken back after a restart, and that does not hold yet all that the primary took over:
// perhaps that was committed, and its disk is an older copy. docs/internals/replication.md, "Restart" (§12.3, §12.6).

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { formed, type Group } from "./group.ts";

/** Members that are in doubt, as meta hears of them. */
function inDoubt(group: Group): string[] {
  return [...group.members.values()].filter(({ core }) => core?.report().restarted).map((
    { name },
  ) => name);
}

/** B has lost w2, which all had logged; C leads, does not know that it was committed, and takes B back. */
function takenBack(): Group {
  const group = formed();
  group.put("A", "w1", "k", "1");
  group.pass(600);
  group.put("A", "w2", "k", "2");
  group.run();
  assert.equal(group.reply("w2")?.error, Err.OK);
  group.crash("A");
  group.crash("B");
  group.member("B").log.splice(-1);
  group.drop = (to, { kind }) => to === "B" && kind === "prepare";
  group.failOver("A", "C");
  group.restart("B");
  assert.deepEqual([group.config.primary, group.config.secondaries], ["C", ["B"]]);
  assert.equal(group.core("B").status, "secondary");
  return group;
}

Deno.test("ReplicaCore that is taken back is in doubt until it holds what its primary took over", () => {
  const group = takenBack();
  group.pass(400);
  assert.deepEqual(inDoubt(group), ["B"]);
  group.drop = () => false;
  group.pass(600);
  assert.deepEqual(inDoubt(group), []);
  group.crash("C");
  group.failOver("C", "B");
  assert.deepEqual([group.config.primary, group.row("B", "k")], ["B", "2"]);
});

Deno.test("ReplicaCore that is taken back does not lead before it has compared itself", () => {
  const group = takenBack();
  // C gives the partition away and ends; B is asked to lead.
  group.propose("C", "DOWNGRADE_TO_SECONDARY", "C");
  group.pass(600);
  assert.deepEqual([group.config.primary, group.config.secondaries], ["", ["B", "C"]]);
  group.drop = () => false;
  group.crash("C");
  group.notify();
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(1000);
  assert.equal(group.config.primary, "");
  group.restart("C");
  group.pass(600);
  group.propose("C", "UPGRADE_TO_PRIMARY", "C");
  group.pass(1000);
  assert.deepEqual([group.config.primary, group.row("C", "k")], ["C", "2"]);
});

Deno.test("ReplicaCore that is taken back is asked again what it holds by the next primary", () => {
  const group = takenBack();
  // A knows that w2 was committed, which B lacks.
  group.crash("C");
  group.restart("A");
  const { ballot } = group.config;
  group.config = { ...group.config, ballot: ballot + 1, primary: "", secondaries: ["A", "B"] };
  group.notify();
  assert.equal(group.core("B").transient, true);
  group.drop = () => false;
  group.propose("A", "UPGRADE_TO_PRIMARY", "A");
  group.pass(5000);
  assert.equal(group.config.primary, "A");
  assert.deepEqual([group.row("A", "k"), group.row("B", "k")], ["2", "2"]);
  assert.deepEqual(inDoubt(group), []);
});

Deno.test("ReplicaCore that lacks nothing is in doubt no longer than its primary takes to answer", () => {
  const group = formed();
  group.put("A", "w1", "k", "1");
  group.run();
  group.crash("B");
  group.drop = (_, { kind }) => kind === "rejoinReply";
  group.restart("B");
  assert.deepEqual(inDoubt(group), ["B"]);
  group.drop = () => false;
  group.pass(600);
  assert.deepEqual(inDoubt(group), []);
  // Nor when its server is cut off from meta before it has logged the answer, and nothing is written.
  group.crash("B");
  group.member("B").holdLog = true;
  group.restart("B");
  assert.equal(group.core("B").status, "secondary");
  group.step("B", { kind: "metaContact", connected: false });
  group.member("B").holdLog = false;
  group.run();
  group.step("B", { kind: "metaContact", connected: true });
  group.notify();
  group.pass(100);
  assert.deepEqual(inDoubt(group), []);
});

Deno.test("ReplicaCore that leads does not leave its group to a member that may lack something", () => {
  const group = takenBack();
  group.propose("C", "DOWNGRADE_TO_INACTIVE", "C");
  group.pass(600);
  assert.equal(group.config.primary, "C");
  group.drop = () => false;
  group.pass(1200);
  assert.deepEqual([group.config.primary, group.config.secondaries], ["", ["B"]]);
  assert.deepEqual(inDoubt(group), []);
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(600);
  assert.deepEqual([group.config.primary, group.row("B", "k")], ["B", "2"]);
});

Deno.test("ReplicaCore does not count because of an answer to an earlier process of its server", () => {
  const group = formed();
  const late: PeerMessage[] = [];
  group.drop = (_, message) => message.kind === "rejoinReply" && late.push(message) > 0;
  group.crash("B");
  group.restart("B");
  group.drop = () => false;
  group.pass(600);
  group.put("A", "w1", "k", "1");
  group.run();
  assert.equal(group.reply("w1")?.error, Err.OK);
  group.crash("B");
  group.member("B").log.splice(-1);
  group.drop = (_, { kind }) => kind === "rejoin";
  group.restart("B");
  assert.equal(late.length, 1);
  group.step("B", { kind: "message", message: late[0]! });
  assert.equal(group.core("B").status, "inactive");
  group.drop = () => false;
  group.pass(600);
  assert.deepEqual(group.config.secondaries, ["C"], "B lacks what it acknowledged, and learns");
});
