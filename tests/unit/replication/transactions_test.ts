// When a primary lets transactions over several hash keys begin, and what waits for their end.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import type { TransactionStep, WriteOp } from "../../../storage/rows/write_op.ts";
import { formed, type Group } from "./group.ts";

const HOLD_MS = 300;
const name = { table: 1, hashKey: utf8("h"), session: 1, sequence: 1, mark: 5 };
const part = { hashKey: utf8("h"), checks: [], changes: [], reads: [] };

function write(group: Group, token: string, step: TransactionStep): void {
  const op: WriteOp = { kind: "transaction", step };
  group.write("A", token, op);
  group.run();
}

const lock: TransactionStep = { kind: "lock", parts: [part], name, user: "" };

/** Decree of the last answer to a hold, or what is wrong. */
function answer({ told }: Group): number | string | undefined {
  const held = told.findLast(({ kind }) => kind === "held");
  return held?.kind !== "held" ? undefined : held.problem || held.decree;
}

Deno.test("Writes are held for a cut when no transaction is open, and none begins before", () => {
  const group = formed();
  const member = group.member("A");
  Object.assign(member, { isSettled: false, needsDrain: true });
  group.step("A", { kind: "hold", cut: 1, holdMs: HOLD_MS, token: 1 });
  group.pass(50);
  assert.equal(answer(group), undefined, "a transaction is open");
  const before = group.core("A").report().maxPrepared;
  write(group, "lock", lock);
  assert.notEqual(group.reply("lock")?.result, undefined, "it counts as locked");
  write(group, "settle", { kind: "settle", hashKey: utf8("h"), name, isCommitted: true });
  assert.equal(group.reply("settle")?.error, Err.OK);
  member.isSettled = true;
  group.pass(50);
  assert.equal(answer(group), group.core("A").report().maxPrepared);
  assert.ok(group.core("A").report().maxPrepared > before);
  group.put("A", "later", "k", "v");
  group.run();
  assert.equal(group.reply("later"), undefined, "held");
});

Deno.test("A transaction that does not end makes the hold fail, and writes go on", () => {
  const group = formed();
  group.member("A").isSettled = false;
  group.step("A", { kind: "hold", cut: 1, holdMs: HOLD_MS, token: 1 });
  group.put("A", "w", "k", "v");
  group.run();
  assert.equal(group.reply("w")?.error, Err.OK);
  group.pass(HOLD_MS + 100);
  assert.match(String(answer(group)), /not committed in time/);
});

Deno.test("What gives a transaction up takes the place of its commit, and gets the same answer", () => {
  const group = formed();
  group.write("A", "session", { kind: "openSession" });
  group.run();
  const session = group.reply("session")!.decree;
  const head = { session, sequence: 4 };
  const own = { ...name, ...head };
  const commit: TransactionStep = { kind: "commit", parts: [part], parties: [], name: own };
  const once = (token: string, step: TransactionStep) => {
    group.write("A", token, { kind: "transaction", step }, head.session, head.sequence);
    group.run();
    return group.reply(token);
  };
  const givenUp = once("question", { kind: "giveUp", name: own });
  assert.equal(givenUp?.error, Err.OK);
  assert.deepEqual(once("late commit", commit), givenUp);
  // The same of a prepare that its home asks for.
  const vote: TransactionStep = { kind: "vote", hashKey: utf8("h"), name: own };
  const prepare: TransactionStep = { ...lock, name: own, voters: [] };
  head.sequence = 5;
  const refused = once("vote", vote);
  assert.equal(refused?.error, Err.OK);
  assert.deepEqual(once("late prepare", prepare), refused);
  head.sequence = 4;
  // Another transaction of this sequence, after a partition has lost its history.
  const other = { ...own, mark: 6 };
  assert.equal(once("other", { ...commit, name: other })?.error, Err.SESSION_EXPIRED);
});
