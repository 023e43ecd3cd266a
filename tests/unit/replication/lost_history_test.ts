// Stories of what must be impossible, and is noticed: a member finds that something committed is gone, a word comes from
// a process that has died since, a ballot was promised before a crash. docs/internals/replication.md, §6, §10.5, §12.2, I6.

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { encodeMutation } from "../../../src/schema/mutation.ts";
import type { PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import { formed, type Group, PARTITION, SETTINGS } from "./group.ts";

type PrepareAck = Extract<PeerMessage, { kind: "prepareAck" }>;

/** A leads B and C; B has committed one write and holds another. */
function halfCommitted(): Group {
  const group = formed();
  group.put("A", "w1", "k", "1");
  group.pass(600);
  group.put("A", "w2", "k", "2");
  group.run();
  const { committed, maxPrepared } = group.core("B").report();
  assert.equal(maxPrepared, committed + 1);
  return group;
}

/** How A begins what it says to B. */
const NO_CUT = {
  count: 0,
  cut: 0,
  cutCount: 0,
  cutDecree: 0,
  archived: 0,
  holds: [],
  serial: undefined,
};

function fromA(group: Group) {
  const { ballot, reconcileEnd } = group.core("A");
  return { partition: PARTITION, from: "A", incarnation: 1, ballot, reconcileEnd: reconcileEnd! };
}

function hears(group: Group, name: string, message: PeerMessage): void {
  group.step(name, { kind: "message", message });
}

/** A group check of A that names `committed`. */
function checkOf(group: Group, committed: number): PeerMessage {
  const body = {
    ...fromA(group),
    role: "secondary" as const,
    signature: 0,
    committed,
    sent: 0,
    ...NO_CUT,
  };
  return { kind: "groupCheck", body };
}

function assertMissing(group: Group, decree: number): void {
  const { notes } = group.member("B");
  assert.equal(group.core("B").status, "error");
  assert.match(notes.findLast((line) => line.startsWith("condemned"))!, new RegExp(`${decree} is`));
}

Deno.test("ReplicaCore that has committed more than its new primary held gives itself up and drops nothing", () => {
  const group = halfCommitted();
  const { committed, maxPrepared, ballot } = group.core("B").report();
  const body = { ...fromA(group), from: "C", ballot: ballot + 1, reconcileEnd: committed - 1 };
  const role = "secondary" as const;
  const check = { ...body, role, signature: 0, committed: 0, sent: 0, ...NO_CUT };
  hears(group, "B", { kind: "groupCheck", body: check });
  group.run();
  assert.equal(group.core("B").status, "error");
  assert.equal(group.core("B").report().maxPrepared, maxPrepared);
  const drops = group.member("B").log.some((record) =>
    record.kind === "ballot" && record.ballot > ballot && record.reconcileEnd < maxPrepared
  );
  assert(!drops, "Nor does a restart");
});

Deno.test("ReplicaCore that was restarted before it heard how much its new primary held gives itself up, too", () => {
  const group = halfCommitted();
  const { committed, ballot } = group.core("B").report();
  const reconcileEnd = committed - 1;
  const hearsVerdict = (accepted: boolean) => {
    const head = { ...fromA(group), from: "C", ballot: ballot + 1, reconcileEnd };
    const body = { ...head, accepted, committed: reconcileEnd, asker: 0 };
    hears(group, "B", { kind: "rejoinReply", body });
    group.run();
  };
  group.drop = (_to, { kind }) => kind === "rejoin";
  for (const accepted of [false, true]) {
    group.crash("B");
    group.restart("B");
    hearsVerdict(accepted);
  }
  assert.equal(group.core("B").status, "error");
  assert.match(group.member("B").notes.at(-1)!, /held only/);
});

Deno.test("ReplicaCore gives itself up when a prepare says that what it lacks is committed", () => {
  const group = halfCommitted();
  const { maxPrepared, ballot } = group.core("B").report();
  const mutation = encodeMutation({
    ...{ ballot, decree: maxPrepared + 3, lastCommitted: maxPrepared + 1 },
    ...{ timestampUs: 1, body: new Uint8Array(0) },
  });
  const body = { ...fromA(group), role: "secondary" as const, signature: 0, committed: 0 };
  hears(group, "B", { kind: "prepare", body: { ...body, mutation } });
  assertMissing(group, maxPrepared + 1);
});

Deno.test("ReplicaCore gives itself up when a group check says that what it lacks is committed", () => {
  const group = halfCommitted();
  const { maxPrepared } = group.core("B").report();
  hears(group, "B", checkOf(group, maxPrepared + 1));
  assertMissing(group, maxPrepared + 1);
});

Deno.test("ReplicaCore gives itself up when its log reaches the hole in what is committed", () => {
  const group = formed();
  group.member("B").holdLog = true;
  group.put("A", "w", "k", "v");
  group.run();
  const { maxPrepared } = group.core("B").report();
  hears(group, "B", checkOf(group, maxPrepared + 1));
  assert.equal(group.core("B").status, "secondary", "So far only its own log is late");
  group.sync(group.member("B"));
  assertMissing(group, maxPrepared + 1);
});

Deno.test("ReplicaCore gives itself up when it rejoins and lacks what is committed", () => {
  const group = halfCommitted();
  group.crash("B");
  group.drop = (_to, { kind }) => kind === "rejoin";
  group.restart("B");
  const { maxPrepared } = group.core("B").report();
  const body = { ...fromA(group), accepted: true, committed: maxPrepared + 1, asker: 0 };
  hears(group, "B", { kind: "rejoinReply", body });
  assert.equal(group.core("B").status, "error");
});

Deno.test("ReplicaCore counts no acknowledgement of a process whose successor has spoken", () => {
  const group = formed();
  const late: PrepareAck[] = [];
  group.drop = (to, message) => {
    if (message.kind === "prepareAck" && message.body.from === "B") return late.push(message) > 0;
    // What the new process is sent again does not arrive either.
    return to === "B" && message.kind === "prepare" && late.length > 0;
  };
  group.put("A", "w", "k", "v");
  group.run();
  const old = late.at(-1)!;
  assert.equal(old.body.decree, group.core("A").report().maxPrepared);
  group.crash("B");
  const lost = group.member("B").log.pop();
  assert.equal(lost?.kind, "mutation");
  group.restart("B");
  assert.equal(group.core("B").status, "secondary", "Nothing that was committed is missing");
  hears(group, "A", old);
  group.run();
  assert.equal(group.reply("w"), undefined, "B does not hold it any more");
  group.drop = () => false;
  group.pass(600);
  assert.equal(group.reply("w")?.error, Err.OK);
  assert.equal(group.core("B").report().maxPrepared, group.core("A").report().maxPrepared);
});

Deno.test("ReplicaCore does not take a late group check of its own primary for a lost history", () => {
  const group = formed({ ...SETTINGS, checkpointDecrees: 1 });
  group.crash("B");
  group.step("A", { kind: "peerDown", node: "B" });
  group.run();
  group.restart("B");
  const late: PeerMessage[] = [];
  group.drop = (_to, message) => message.kind === "groupCheck" && late.push(message) > 0;
  group.propose("A", "ADD_SECONDARY", "B");
  group.run();
  const [old] = late;
  assert(old?.kind === "groupCheck" && old.body.role === "learner");
  for (const token of ["w1", "w2", "w3"]) {
    group.put("A", token, token, "v");
    group.run();
  }
  // B learns them, is not made a member, and starts again.
  group.drop = (_to, { kind }) => kind === "learnCompletion";
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(600);
  assert.equal(group.core("B").status, "learner");
  group.crash("B");
  group.restart("B");
  const { committed, ballot } = group.core("B").report();
  assert(committed > Math.max(old.body.committed, old.body.reconcileEnd));
  assert.equal(ballot, old.body.ballot);
  hears(group, "B", old);
  assert.equal(group.core("B").status, "inactive");
  group.drop = () => false;
  group.run();
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(600);
  assert.deepEqual([group.config.secondaries, group.row("B", "w3")], [["C", "B"], "v"]);
});

Deno.test("ReplicaCore keeps a ballot that it heard of from meta alone through a crash", () => {
  const group = formed();
  const ballot = group.config.ballot + 1;
  group.step("B", { kind: "config", config: { ...group.config, ballot } });
  group.sync(group.member("B"));
  group.crash("B");
  group.open("B", true);
  assert.equal(group.core("B").ballot, ballot);
});

/**
 * A has taken writes alone and is gone; B, which lacks them, was made to lead by hand and has gone on for `more` writes,
 * beyond what A holds.
 */
function forked(more: number): Group {
  const group = formed({ ...SETTINGS, minReplicaCount: 1 });
  for (const node of ["B", "C"]) {
    group.crash(node);
    group.step("A", { kind: "peerDown", node });
    group.run();
  }
  assert.deepEqual(group.config.secondaries, []);
  for (let i = 0; i < 5; i++) {
    group.put("A", `lost${i}`, `lost${i}`, "v");
    group.run();
  }
  group.crash("A");
  group.restart("B");
  group.config = { ...group.config, ballot: group.config.ballot + 1, primary: "", secondaries: [] };
  group.propose("B", "ASSIGN_PRIMARY", "B");
  group.run();
  for (let i = 0; i < more; i++) {
    group.put("B", `w${i}`, `k${i}`, "v");
    group.pass(100);
    assert.equal(group.reply(`w${i}`)?.error, Err.OK);
  }
  group.restart("A");
  group.propose("B", "ADD_SECONDARY", "A");
  group.pass(3000);
  return group;
}

for (const [where, more] of [["less", 1], ["memory", 10], ["the log", 60]] as const) {
  Deno.test(`ReplicaCore keeps what its primary never had aside, seen in ${where}`, () => {
    const group = forked(more);
    assert.deepEqual(group.config.secondaries, []);
    const { notes } = group.member("A");
    assert.match(notes.join(), /close (Applied|Committed) \d+, which B never had/);
    assert.deepEqual([group.core("A").status, group.row("A", "lost0")], ["error", "v"]);
    const sources = notes.filter((line) => line.includes('"source"')).join();
    assert.equal(sources.includes('"log"'), where === "the log", sources);
  });
}

Deno.test("A replica that starts learning right after a restart keeps its committed log entries", () => {
  const group = halfCommitted();
  const { committed } = group.core("B");
  group.crash("B");
  group.open("B", true);
  const { body } = checkOf(group, committed);
  hears(group, "B", { kind: "groupCheck", body: { ...body, role: "learner", signature: 99 } });
  group.run();
  assert.equal(
    group.member("B").log.findLast(({ kind }) => kind === "ballot").reconcileEnd,
    committed,
  );
});

Deno.test("A delayed prepare of an earlier ballot does not get a healthy member removed", () => {
  const group = halfCommitted();
  const { ballot } = group.config;
  const mutation = encodeMutation({
    ballot: ballot - 1,
    decree: 1,
    lastCommitted: 0,
    timestampUs: 1,
    body: new Uint8Array(0),
  });
  const body = {
    ...fromA(group),
    ballot: ballot - 1,
    role: "secondary",
    signature: 0,
    committed: 0,
    mutation,
  };
  hears(group, "B", { kind: "prepare", body });
  assert.equal(group.inbox.at(-1).message.body.error, Err.VERSION_OUTDATED);
  group.run();
  assert.deepEqual([group.config.ballot, group.core("A").status], [ballot, "primary"]);
});
