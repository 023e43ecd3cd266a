// The steps by which servers finish open transactions, without a driver.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import {
  effectOf,
  expedite,
  finishTask,
  isResult,
  recoveryOf,
  startTask,
  stepTask,
} from "../../../src/txn/resolver.ts";

const name = { table: 1, hashKey: utf8("c"), session: 7, sequence: 1, mark: 9 };
const voter = { table: 2, hashKey: utf8("p"), session: 8, sequence: 2 };
const user = "u";
const TIMEOUT = new StoreError(Err.TIMEOUT);
const EXPIRED = new StoreError(Err.SESSION_EXPIRED);

/** Gives a task one list of replies for each effect, and returns its effects and its result as text. */
function run(task, ...rounds) {
  const lines = [];
  for (const replies of rounds) {
    const { kind, requests, step, fence } = effectOf(task);
    const slot = fence && `at ${fence.session}.${fence.sequence} of ${fence.user}`;
    const words = requests?.map((one) => one.kind) ?? [step?.kind ?? kind, step?.isCommitted, slot];
    lines.push(words.filter((word) => word !== undefined).join(" "));
    task = stepTask(task, [replies].flat());
  }
  assert.ok(isResult(task), `${task.state} is not the end`);
  return [...lines, task.answer ?? task.state].join("; ");
}

Deno.test("A commit record is removed only when every participant has resolved its lock", () => {
  const task = { state: "notify", name, participants: [voter, voter] };
  assert.equal(run(task, ["yes", "removed"], "yes"), "commit commit; removeLazily; true");
  assert.equal(run(task, ["yes", TIMEOUT]), "commit commit; failed");
  assert.equal(run(task, ["dropped", TIMEOUT]), "commit commit; failed");
  assert.equal(run(task, ["yes", "dropped"]), "commit commit; parked");
  assert.equal(run({ state: "close", name, isLazy: false }, "yes"), "close; true");
});

Deno.test("A coordinator commits with all votes, aborts with one refusal, and otherwise waits", () => {
  const task = recoveryOf({ hashKey: name.hashKey, name, user, voters: [voter, voter] });
  assert.equal(run(task, ["yes", "yes"], "yes"), "vote vote; settle true; true");
  assert.equal(run(task, ["yes", TIMEOUT]), "vote vote; failed");
  assert.equal(run(task, ["yes", EXPIRED]), "vote vote; failed");
  for (const refusal of ["no", "dropped", "removed"]) {
    assert.equal(run(task, [TIMEOUT, refusal], "yes"), "vote vote; settle false; false");
  }
});

Deno.test("A participant resolves its lock only as the coordinator says", () => {
  const task = recoveryOf({ hashKey: voter.hashKey, name, user, voters: [] });
  assert.equal(run(task, "yes", "yes"), "query; settle true; true");
  assert.equal(run(task, "no", "yes"), "query; settle false; false");
  assert.equal(run(task, "dropped", "yes"), "query; settle false; false");
  assert.equal(run(task, TIMEOUT), "query; failed");
  assert.equal(run(task, "yes", TIMEOUT), "query; settle true; failed");
});

Deno.test("A query reports an abort only after the commit's slot is fenced", () => {
  const task = { state: "findRecord", name, user };
  const fenced = "find; giveUp at 7.1 of u";
  assert.equal(run(task, "yes"), "find; true");
  assert.equal(run(task, "undecided"), "find; undecided");
  assert.equal(run(task, "no", "no"), `${fenced}; false`);
  assert.equal(run(task, "no", TIMEOUT), `${fenced}; failed`);
  for (const taken of ["yes", EXPIRED]) {
    assert.equal(run(task, "no", taken, "yes"), `${fenced}; find; true`);
    assert.equal(run(task, "no", taken, "no"), `${fenced}; find; false`);
    assert.equal(run(task, "no", taken, "undecided"), `${fenced}; find; undecided`);
  }
});

Deno.test("A vote fences the prepare's slot, and only the lock itself makes it a yes", () => {
  const task = { state: "fencePrepare", name, voter, user };
  assert.equal(run(task, "no"), "vote at 8.2 of u; false");
  assert.equal(run(task, TIMEOUT), "vote at 8.2 of u; failed");
  for (const taken of ["yes", EXPIRED]) {
    assert.equal(run(task, taken, "yes"), "vote at 8.2 of u; vote; true");
    assert.equal(run(task, taken, "no"), "vote at 8.2 of u; vote; false");
  }
});

Deno.test("The schedule leaves a new lock to its client, and runs one task for it at a time", () => {
  const lock = {};
  const starts = (...times) => times.map((now) => startTask(lock, now));
  assert.deepEqual(starts(0, 999, 1000, 9000), [false, false, true, false]);
  expedite(lock);
  assert.deepEqual(starts(9000), [false]);
  finishTask(lock, { state: "failed", error: TIMEOUT }, 9000);
  assert.deepEqual(starts(9100, 9200), [false, true]);
  finishTask(lock, { state: "parked" }, 10_000);
  assert.deepEqual(starts(15_000), [false]);
  expedite(lock);
  assert.deepEqual(starts(15_000), [true]);
});
