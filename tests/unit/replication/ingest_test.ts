// Stories of a group that takes in tables from outside, told through group.ts. docs/internals/replication.md, "§20 Bulk load"
// (§20).

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { ingestIn } from "../../../src/schema/ingest_body.ts";
import { applyOps } from "../../../storage/rows/apply.ts";
import { formed, type Group } from "./group.ts";
import { newest } from "./member.ts";

const LOAD = 41;

function makeReady(group: Group, load: number, ...names: string[]): void {
  for (const name of names) group.step(name, { kind: "partReady", load });
  group.run();
}

function ingest(group: Group, to: string, load = LOAD): void {
  group.step(to, { kind: "ingest", ingest: { load, replace: false } });
  group.run();
}

function taken(group: Group, name: string): string[] {
  return group.member(name).notes.filter((note) => note.startsWith("take in"));
}

Deno.test("All members take a part in at one decree, once, and later writes see its rows", () => {
  const group = formed();
  group.put("A", "w1", "load", "7");
  group.run();
  ingest(group, "A");
  assert.deepEqual(taken(group, "A"), [], "no member has the part");
  makeReady(group, LOAD, "A", "B");
  ingest(group, "A");
  assert.deepEqual(taken(group, "A"), [], "one has not");
  makeReady(group, LOAD, "C");
  group.holdsTakeIn = true;
  ingest(group, "A");
  // It waits for the rows of the part: 41 + 1, not 7 + 1.
  group.write(
    "A",
    "incr",
    { kind: "incr", key: utf8("load"), increment: 1n, expireTs: 0 } as never,
  );
  group.run();
  assert.equal(group.reply("incr"), undefined);
  const { maxPrepared } = group.core("A").report();
  group.holdsTakeIn = false;
  for (const finish of group.heldTakeIns.splice(0)) finish();
  group.run();
  assert.deepEqual(group.reply("incr"), { error: Err.OK, decree: maxPrepared + 1, result: "42" });
  group.pass(1000);
  ingest(group, "A");
  for (const name of ["A", "B", "C"]) {
    assert.deepEqual(taken(group, name), [`take in ${LOAD} at ${maxPrepared}`]);
    assert.equal(group.row(name, "load"), "42");
    assert.deepEqual(group.core(name).ingested, { load: LOAD, decree: maxPrepared });
  }
});

Deno.test("A member that has lost its part does not log INGEST, and learns by an image", () => {
  const group = formed();
  makeReady(group, LOAD, "A", "B", "C");
  // The primary has not heard of it yet.
  group.drop = (_to, message) => message.kind === "groupCheckReply";
  group.step("B", { kind: "partReady", load: 0 });
  ingest(group, "A");
  group.drop = () => false;
  group.pass(1000);
  assert.deepEqual([group.config.secondaries, taken(group, "B")], [["C"], []]);
  assert.deepEqual(taken(group, "A"), taken(group, "C"));
  const { decree } = group.core("A").ingested;
  assert.equal(newest(group.member("B").log, decree), undefined);
  for (let i = 0; i < 5; i++) group.put("A", `w${i}`, `k${i}`, "v");
  group.run();
  group.notify();
  group.member("B").notes.length = 0;
  group.propose("A", "ADD_SECONDARY", "B");
  group.pass(1000);
  assert.deepEqual(group.config.secondaries, ["C", "B"]);
  const [source] = group.member("B").notes.filter((note) => note.includes('"source"'));
  assert.match(source!, /"source":"image"/, "the cache has everything but the rows of the part");
  assert.equal(group.row("B", "load"), String(LOAD));
  // What it has learned says that the load is done.
  group.failOver("A", "B");
  group.pass(1000);
  makeReady(group, LOAD, "B", "C");
  ingest(group, "B");
  assert.deepEqual(taken(group, "B"), []);
});

Deno.test("A new primary finishes what its predecessor began, and no learner is taught meanwhile", () => {
  const group = formed();
  makeReady(group, LOAD, "A", "B", "C");
  group.drop = (_to, message) => message.kind === "prepareAck";
  ingest(group, "A");
  assert.deepEqual(taken(group, "A"), []);
  group.drop = () => false;
  group.crash("A");
  group.holdsTakeIn = true;
  group.failOver("A", "B");
  group.pass(200);
  assert.equal(group.core("B").readable, false);
  group.restart("A");
  group.notify();
  group.member("A").notes.length = 0;
  group.propose("B", "ADD_SECONDARY", "A");
  group.pass(2000);
  assert.deepEqual(group.config.secondaries, ["C"], "it waits for an image with the part");
  group.holdsTakeIn = false;
  for (const finish of group.heldTakeIns.splice(0)) finish();
  group.pass(3000);
  assert.deepEqual(group.config.secondaries, ["C", "A"]);
  ingest(group, "B");
  assert.equal(taken(group, "B").length, 1);
  for (const name of ["A", "B", "C"]) assert.equal(group.row(name, "load"), String(LOAD));
});

Deno.test("A restarted member takes the part in again from its log, and none is asked by its former life", () => {
  const group = formed();
  makeReady(group, LOAD, "A", "B", "C");
  group.crash("C");
  group.member("C").incarnation++;
  group.open("C", true);
  group.notify();
  group.pass(200);
  // The new process has said nothing of a part: it may be of an older version.
  ingest(group, "A");
  assert.deepEqual(taken(group, "A"), []);
  makeReady(group, LOAD, "C");
  for (let i = 0; i < 2; i++) ingest(group, "A");
  group.pass(1000);
  assert.equal(taken(group, "C").length, 1);
  const member = group.member("B");
  // Its manifest did not name the new engine yet.
  Object.assign(member, { durable: 0, durableUs: 0, durableRows: new Map() });
  member.durableSessions = new Uint8Array(0);
  group.crash("B");
  group.restart("B");
  group.pass(1000);
  assert.equal(taken(group, "B").length, 2);
  assert.equal(group.row("B", "load"), String(LOAD));
});

Deno.test("A program that does not know INGEST cannot apply it", () => {
  const group = formed();
  makeReady(group, LOAD, "A", "B", "C");
  ingest(group, "A");
  const { decree } = group.core("A").ingested;
  const mutation = newest(group.member("B").log, decree)!;
  assert.deepEqual(ingestIn(mutation.body), { load: LOAD, replace: false });
  assert.throws(() => applyOps([mutation], decree - 1), { kind: "corruption" });
});
