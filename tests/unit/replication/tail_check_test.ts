// Stories of replicas that compare themselves with the others before they lead (docs/internals/replication.md, §12.6).

import assert from "node:assert/strict";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { Group } from "./group.ts";

/** Three members that hold `writes` writes to one key. */
function formed(writes: number): Group {
  const group = new Group(["A", "B", "C"]);
  group.form();
  for (let i = 1; i <= writes; i++) {
    group.put("A", `w${i}`, "k", `${i}`);
    group.run();
  }
  return group;
}

Deno.test("ReplicaCore does not lead again when its log lost what the others hold", () => {
  for (const told of [false, true]) {
    const group = formed(3);
    // The others may know or not that it was committed: neither condemns itself for it, neither drops it.
    if (told) group.pass(3000);
    group.crash("A");
    group.member("A").log.splice(-1);
    group.restart("A", { tornTail: true });
    group.pass(200);
    assert.deepEqual([group.config.primary, group.config.secondaries], ["", ["B", "C", "A"]]);
    group.propose("C", "UPGRADE_TO_PRIMARY", "C");
    group.pass(200);
    assert.equal(group.row("C", "k"), "3");
    assert.equal(group.core("B").status, "secondary");
  }
});

Deno.test("ReplicaCore does not lead with an older copy of its disk, whose log is clean", () => {
  const group = formed(3);
  const { log } = group.member("A");
  const copy = [...log];
  for (let i = 4; i <= 9; i++) group.put("A", `w${i}`, "k", `${i}`);
  group.pass(100);
  group.crash("A");
  log.splice(0, log.length, ...copy);
  group.restart("A");
  group.pass(200);
  assert.equal(group.config.primary, "");
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(3000);
  assert.deepEqual([group.row("B", "k"), group.row("A", "k")], ["9", "9"]);
});

Deno.test("ReplicaCore keeps the committed hint when its last member returns with an older disk", () => {
  const group = formed(3);
  const { log } = group.member("A");
  const copy = [...log];
  for (let i = 4; i <= 9; i++) group.put("A", `w${i}`, "k", `${i}`);
  group.pass(100);
  for (const name of ["B", "C"]) {
    group.propose("A", "DOWNGRADE_TO_INACTIVE", name);
    group.pass(100);
  }
  const { committedHint, secondaries } = group.config;
  assert.deepEqual(secondaries, []);
  group.crash("A");
  log.splice(0, log.length, ...copy);
  group.restart("A");
  group.pass(200);
  assert.deepEqual([group.config.primary, group.config.committedHint], ["", committedHint]);
});

Deno.test("ReplicaCore leads again when one member holds no more than its torn log", () => {
  const group = formed(3);
  group.crash("A");
  group.crash("C");
  group.restart("A", { tornTail: true });
  group.pass(200);
  assert.equal(group.config.primary, "A");
  assert.equal(group.core("A").tailTorn, false);
  group.pass(5000);
  assert.equal(group.row("A", "k"), "3");
});

Deno.test("ReplicaCore that hears no member after a restart lets others lead", () => {
  const group = formed(1);
  group.crash("A");
  group.drop = (_to, message) => message.kind === "tailQuery";
  group.restart("A");
  const { ballot } = group.config;
  group.pass(2000);
  assert.equal(group.config.ballot, ballot, "it waits");
  group.drop = () => false;
  // A question that was lost is asked again.
  group.pass(600);
  assert.deepEqual([group.config.primary, group.config.ballot], ["A", ballot + 1]);

  const alone = formed(1);
  for (const name of ["A", "B", "C"]) alone.crash(name);
  alone.restart("A");
  alone.pass(5900);
  assert.equal(alone.config.ballot, ballot);
  alone.pass(1000);
  assert.deepEqual([alone.config.primary, alone.config.secondaries], ["", ["B", "C", "A"]]);
  // Chosen, it waits as well, until it has heard most members.
  alone.propose("A", "UPGRADE_TO_PRIMARY", "A");
  alone.pass(5000);
  assert.equal(alone.config.primary, "");
  alone.restart("B");
  alone.propose("A", "UPGRADE_TO_PRIMARY", "A");
  alone.pass(4000);
  assert.equal(alone.config.primary, "A");
  assert.equal(alone.row("A", "k"), "1");
});

Deno.test("ReplicaCore leads alone after a restart when an operator says so", () => {
  const group = formed(1);
  for (const name of ["A", "B", "C"]) group.crash(name);
  group.restart("A");
  group.pass(7000);
  group.propose("A", "ASSIGN_PRIMARY", "A");
  group.pass(100);
  assert.equal(group.config.primary, "A");
});

Deno.test("ReplicaCore declines to take over with a torn log that lacks what another one holds", () => {
  const group = formed(2);
  for (const name of ["A", "B", "C"]) group.crash(name);
  group.member("B").log.splice(-1);
  group.restart("C");
  group.restart("B", { tornTail: true });
  const { ballot } = group.config;
  group.config = { ...group.config, ballot: ballot + 1, primary: "", secondaries: ["B", "C"] };
  for (const name of ["B", "C"]) group.step(name, { kind: "config", config: group.config });
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(200);
  assert.equal(group.config.primary, "");
  group.propose("C", "UPGRADE_TO_PRIMARY", "C");
  group.pass(200);
  assert.equal(group.config.primary, "C");
  assert.equal(group.row("C", "k"), "2");
});

Deno.test("ReplicaCore that has learned anew leads, whatever its log had lost before", () => {
  const group = formed(2);
  group.crash("B");
  group.propose("A", "REMOVE", "B");
  group.run();
  group.restart("B", { tornTail: true });
  assert.equal(group.core("B").tailTorn, true);
  // A write is on its way while it learns, and reaches the others only: no client is told that it is done.
  group.drop = (to, { kind }) => (to === "B" && kind === "prepare") || kind === "prepareAck";
  group.put("A", "w3", "k", "3");
  group.run();
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(200);
  assert.equal(group.core("B").status, "secondary");
  group.crash("A");
  const { config } = group;
  group.config = { ...config, ballot: config.ballot + 1, primary: "", secondaries: ["B", "C"] };
  for (const name of ["B", "C"]) group.step(name, { kind: "config", config: group.config });
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(200);
  assert.equal(group.config.primary, "B");
  assert.deepEqual([group.reply("w3"), group.row("B", "k")], [undefined, "2"]);
});

Deno.test("ReplicaCore whose process never ended asks no member before it leads", () => {
  const group = formed(1);
  const kinds = new Set<string>();
  group.drop = (_to, message) => {
    kinds.add(message.kind);
    return false;
  };
  group.crash("A");
  const { config } = group;
  group.config = { ...config, ballot: config.ballot + 1, primary: "", secondaries: ["B", "C"] };
  for (const name of ["B", "C"]) group.step(name, { kind: "config", config: group.config });
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(200);
  assert.equal(group.config.primary, "B");
  assert.deepEqual([kinds.has("prepare"), kinds.has("tailQuery")], [true, false]);
});

Deno.test("ReplicaCore asks spectators nothing and gets no answer from them", () => {
  const group = formed(1);
  group.step("C", {
    kind: "message",
    message: {
      kind: "removeReplica",
      body: { partition: group.config.partition, from: "A", incarnation: 1, ballot: 9 },
    },
  });
  assert.equal(group.core("C").status, "inactive");
  const answers: string[] = [];
  group.drop = (_to, message) => {
    if (message.kind === "tailReport") answers.push(message.body.from);
    return false;
  };
  group.crash("A");
  group.restart("A", { tornTail: true });
  group.pass(600);
  assert.deepEqual([...new Set(answers)], ["B"]);
});

Deno.test("ReplicaCore does not lead because of an answer to an earlier comparison", () => {
  const group = formed(1);
  const late: PeerMessage[] = [];
  group.drop = (_to, message) => message.kind === "tailReport" && late.push(message) > 0;
  group.crash("A");
  group.restart("A");
  const [earlier] = late;
  group.drop = () => false;
  group.pass(600);
  assert.equal(group.config.primary, "A");
  group.put("A", "w2", "k", "2");
  group.run();
  group.crash("A");
  group.member("A").log.splice(-1);
  group.drop = (_to, { kind }) => kind === "tailQuery";
  group.restart("A");
  const { ballot } = group.config;
  group.step("A", { kind: "message", message: earlier! });
  assert.equal(group.config.ballot, ballot, "A does not ask to lead");
  group.drop = () => false;
  group.pass(600);
  assert.equal(group.config.primary, "");
});
