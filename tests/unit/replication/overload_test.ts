// A primary whose group is slower than its clients.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { WriteWindow } from "../../../src/base/write_window.ts";
import { Group, SETTINGS } from "./group.ts";

function put(group: Group, key: string, startInMs: number, timeoutMs: number): void {
  const { now } = group;
  const op = { kind: "put", rows: [{ key: utf8(key), value: utf8("v"), expireTs: 0 }] } as const;
  const times = { queuedAt: now, startBy: now + startInMs, deadline: now + timeoutMs };
  const request = { token: key, op, session: 0, sequence: 0, answeredBelow: 0, bytes: 20, times };
  group.step("A", { kind: "write", request });
  group.run();
}

Deno.test("A write that has waited too long for the window is refused and not executed", () => {
  const group = new Group(["A", "B", "C"], { ...SETTINGS, inflightMutationsMax: 1 });
  group.form();
  group.member("B").holdLog = true;
  put(group, "first", 100, 200);
  const queuedAt = group.now;
  put(group, "late", 100, 5000);
  put(group, "patient", 2000, 5000);
  group.pass(300);
  assert.equal(group.core("A").queuedSince, queuedAt);
  group.member("B").holdLog = false;
  group.pass(100);
  const keys = ["first", "late", "patient"];
  assert.deepEqual(keys.map((key) => group.reply(key)?.error), [Err.OK, Err.BUSY, Err.OK]);
  assert.deepEqual(keys.map((key) => group.row("A", key)), ["v", undefined, "v"]);
  assert.equal(group.core("A").queuedSince, Infinity);
});

Deno.test("A member stays while its acknowledgements advance, and is removed when they stop", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  const first = group.core("A").committed + 1;
  group.drop = (_to, { kind, body }) => kind !== "prepare" && "from" in body && body.from === "B";
  for (const key of ["a", "b", "c"]) put(group, key, 60_000, 60_000);
  const { partition, ballot } = group.config;
  for (const decree of [first, first + 1]) {
    group.pass(2000);
    const head = { partition, ballot, from: "B", incarnation: group.member("B").incarnation };
    const body = { ...head, signature: 0, error: Err.OK, decree, loggedUs: 0, diskUs: 0 };
    group.step("A", { kind: "message", message: { kind: "prepareAck", body } });
  }
  group.pass(2000);
  assert.deepEqual([...group.config.secondaries].sort(), ["B", "C"]);
  group.pass(1500);
  assert.deepEqual(group.config.secondaries, ["C"]);
});

Deno.test("WriteWindow follows what the group commits", () => {
  const window = new WriteWindow(250, 1000);
  const idle = window.bytes(0);
  window.completed(10 * idle, 100);
  assert.deepEqual([window.bytes(200), window.bytes(400)], [10 * idle, 10 * idle]);
  window.completed(2 * idle, 400);
  assert.deepEqual([window.bytes(600), window.bytes(2000)], [2 * idle, idle]);
});

Deno.test("A secondary whose engine is far behind slows the primary down, and stays a member", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  group.stalledEngine = "B";
  const write = (key: string) => {
    group.put("A", key, key, "v".repeat(500_000));
    group.run();
    return group.reply(key)?.error;
  };
  let count = 0;
  while (count < 40 && write(`k${count}`) === Err.OK) count++;
  assert.ok(count > 4 && count < 40, `${count} writes were acknowledged at once`);
  group.pass(5000);
  assert.equal(group.reply(`k${count}`)?.error, Err.OK);
  assert.equal(group.config.secondaries.length, 2);
});
