// Closed and idle sessions leave the window of every member: docs/internals/replication.md §16.8.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { SessionExpiry } from "../../../../src/replication/window/session_expiry.ts";
import { SESSION_IDLE_MS } from "../../../../src/schema/session_lifetime.ts";
import { formed, SETTINGS } from "../group.ts";

const op = { kind: "incr", key: utf8("n"), increment: 1n, expireTs: 0 };
const MINUTE = 60_000;

/** A group in which each of `count` clients has written once. */
function start(count, shareBytes, idleMs = SESSION_IDLE_MS) {
  const limits = { sessionsMax: 1000, sessionResultsMax: 1000 };
  const group = formed({ ...SETTINGS, ...limits, sessionExpiry: { idleMs, shareBytes } });
  const send = (to, op, session, sequence) => {
    group.replies.clear();
    group.write(to, "w", op, session, sequence, { user: "ada" });
    group.run();
    return group.reply("w");
  };
  const incr = (to, session, sequence = 1) => send(to, op, session, sequence)?.error;
  const sessions = Array.from({ length: count }, () => {
    const { decree } = send("A", { kind: "openSession" }, 0, 0);
    incr("A", decree);
    return decree;
  });
  const close = (session, user = "ada") =>
    group.step("A", { kind: "sessionClosed", session, user });
  const bytes = (names = "ABC") =>
    Math.max(...[...names].map((name) => group.core(name).sessionBytes));
  return { group, sessions, incr, close, bytes };
}

Deno.test("Idle sessions outlast the retry window, and then shrink to their share despite a failover", () => {
  const { group, sessions, incr, bytes } = start(50, 5000);
  group.pass(14 * MINUTE);
  for (const session of sessions) assert.equal(incr("A", session), Err.OK);
  assert.equal(incr("A", sessions[0], 2), Err.OK);
  group.crash("A");
  group.failOver("A", "B");
  group.pass(2 * MINUTE);
  assert(bytes("BC") <= 5000);
  assert.deepEqual(group.core("B").sessionsImage, group.core("C").sessionsImage);
  assert.deepEqual([0, 1, 49].map((i) => incr("B", sessions[i])), [
    Err.OK,
    Err.SESSION_EXPIRED,
    Err.OK,
  ]);
  assert.equal(group.row("B", "n"), "51");
});

Deno.test("A step of the wall clock expires no session", () => {
  const { group, sessions, incr } = start(1, 0);
  group.pass(MINUTE);
  group.time = () => ({ mono: group.now, wall: 4e12 });
  group.pass(MINUTE);
  assert.equal(incr("A", sessions[0]), Err.OK);
});

Deno.test("Sessions from a checkpoint expire after the idle time", () => {
  const { group, bytes } = start(5, 0, MINUTE);
  group.pass(1000);
  group.step("B", { kind: "checkpointDue" });
  group.run();
  group.crash("B");
  group.restart("B");
  group.crash("A");
  group.failOver("A", "B");
  group.pass(MINUTE - 5000);
  assert(bytes("B") > 0);
  group.pass(15_000);
  assert.equal(bytes("BC"), 0);
});

Deno.test("Only its owner closes a session, and closed sessions end in batches within the share", () => {
  const { group, sessions, close, bytes } = start(100, Infinity);
  const { applied } = group.core("A");
  for (const session of sessions.slice(1)) close(session);
  close(sessions[0], "eve");
  group.pass(3000);
  assert.equal(group.core("A").applied, applied);
  close(sessions[0]);
  group.pass(3000);
  assert.deepEqual([bytes(), group.core("A").applied], [0, applied + 1]);
});

Deno.test("A write is neither applied nor expired while the end of its session is uncommitted", () => {
  const { group, sessions: [session], incr, close } = start(1, 0);
  group.pass(3000);
  group.drop = (_, { kind }) => kind === "prepare";
  close(session);
  group.pass(200);
  assert.equal(incr("A", session, 2), Err.TRY_AGAIN);
  group.crash("A");
  group.drop = () => false;
  group.failOver("A", "B");
  assert.equal(incr("B", session, 2), Err.OK);
  assert.equal(group.row("B", "n"), "2");
});

Deno.test("A session with a write in flight does not end, whether it is closed or idle", () => {
  const window = {
    ...{ decree: 9, heldBytes: 400, bytesOf: () => 100 },
    ...{ isOpenTo: () => true, unusedAfter: () => [3, 4] },
  };
  const expiry = new SessionExpiry(window);
  for (const session of [1, 2]) expiry.close(session, "ada");
  assert.deepEqual(expiry.due(0, new Map([[1, 1], [3, 1]])), [2, 4]);
  assert.deepEqual(expiry.due(0, new Map()), [1, 2, 3, 4]);
});
