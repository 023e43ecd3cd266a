// The steps of a commit, without a driver.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import {
  Commit,
  isInterrupted,
  OPTIMISTIC_ATTEMPTS_MAX,
  stepCommit,
} from "../../../src/txn/coordinator.ts";

const MAP = { store: "s", tableId: 1 };
const CHANGE = { kind: "remove", sortKey: utf8("s") };
const result = (state, part = 0) => ({ state, part, index: 0, values: [] });
const [DONE, LOCKED, FAILED] = ["done", "locked", "failed"].map((state) => result(state));
const TIMEOUT = new StoreError(Err.TIMEOUT);
const BUSY = new StoreError(Err.BUSY);

/** Each letter is in a partition of its own. */
function part(id, changes = [CHANGE], map = MAP) {
  return { id, map, index: id.charCodeAt(0), parts: [{ hashKey: utf8(id), checks: [], changes }] };
}

/** Starts an attempt and reserves its slots. `take` returns the notices and the next action as text. */
function begin(parts, options = {}) {
  const all = { mark: 9, deadline: 5000, attempt: 1, locksFirst: false, ...options };
  const commit = new Commit(parts, all);
  const run = {
    action: undefined,
    take(kind, fields = {}) {
      const notices = [];
      const action = run.action = stepCommit(commit, { kind, ...fields }, notices);
      const detail = action.parts?.map(({ id }) => id).join() ?? action.outcome?.state ??
        action.error?.outcome;
      const last = [action.kind, detail ?? []].flat().join(" ");
      return [...notices.map(({ kind, part }) => `${kind} ${part.id}`), last].join("; ");
    },
  };
  run.take("start");
  const count = run.action.kind === "reservePrepares" ? parts.length : 1;
  const slots = Array.from({ length: count }, (_, i) => ({ session: 7, sequence: i + 1 }));
  return Object.assign(run, { first: run.take("reserved", { slots }) });
}

const ABC = ["a", "b", "c"].map((id) => part(id));

Deno.test("A commit within one partition takes no lock, and names the part that failed", () => {
  const run = begin([{ ...part("a"), parts: [...part("a").parts, ...part("a2").parts] }]);
  assert.deepEqual([run.first, run.take("approved")], ["approve", "send"]);
  assert.deepEqual(run.action.fields[0].parties, []);
  assert.equal(run.take("responded", { responses: [result("failed", 1)] }), "finish failed");
  assert.equal(run.action.outcome.member, 1);
});

Deno.test("A parallel commit gives the coordinator the slot of every voter", () => {
  const run = begin(ABC);
  run.take("approved");
  const [{ name, voters }, second] = run.action.fields;
  assert.deepEqual([fromUtf8(name.hashKey), name.sequence, name.mark], ["a", 1, 9]);
  assert.deepEqual(voters.map((one) => fromUtf8(one.hashKey) + one.sequence), ["b2", "c3"]);
  assert.deepEqual(second, { name, place: { session: 7, sequence: 2 }, voters: [] });
});

Deno.test("A parallel commit releases locks only after a refusal, for all combinations of responses", () => {
  const choices = [DONE, LOCKED, BUSY, TIMEOUT, new TypeError("bug")];
  const refuses = (response) => response === LOCKED || response === BUSY;
  for (
    const responses of choices.flatMap((a) => choices.flatMap((b) => choices.map((c) => [a, b, c])))
  ) {
    const run = begin(ABC);
    run.take("approved");
    const text = run.take("responded", { responses });
    if (responses.every((one) => one === DONE)) assert.equal(text, "confirm a; finish done");
    else if (!responses.some(refuses)) assert.match(text, /^fail( unknown)?$/);
    else {
      const released = ABC.filter((_, i) => !refuses(responses[i])).map(({ id }) =>
        `release ${id}`
      );
      const last = responses.find(refuses) === BUSY ? "fail not done" : "finish locked";
      assert.equal(text, [...released, last].join("; "));
    }
  }
});

Deno.test("A two-phase commit keeps its locks unless the commit was refused", () => {
  const cases = [
    [DONE, "finish done"],
    [TIMEOUT, "fail unknown"],
    [FAILED, "release b; release c; finish failed"],
    [BUSY, "release b; release c; fail not done"],
  ];
  for (const [response, expected] of cases) {
    const run = begin(ABC, { attempt: 2 });
    assert.equal(run.first, "prepare b,c");
    assert.equal(run.take("prepared", { responses: [DONE, DONE] }), "approve");
    run.take("approved");
    assert.deepEqual(run.action.fields[0].parties.map((one) => fromUtf8(one.hashKey)), ["b", "c"]);
    assert.equal(run.take("responded", { responses: [response] }), expected);
  }
});

Deno.test("A prepare without a response is released, and the attempt is certainly not done", () => {
  const run = begin(ABC, { attempt: 2 });
  const text = run.take("prepared", { responses: [TIMEOUT, LOCKED] });
  assert.equal(text, "release b; fail not done");
  assert.ok(isInterrupted(run.action.error));
});

Deno.test("An error releases the locks before the commit is sent, but not afterwards", () => {
  for (const isSent of [false, true]) {
    const run = begin(ABC, { attempt: 2 });
    run.take("prepared", { responses: [DONE, DONE] });
    if (isSent) run.take("approved");
    const text = run.take("error", { error: new TypeError("bug") });
    assert.equal(text, isSent ? "fail" : "release b; release c; fail");
  }
});

Deno.test("A lock conflict that the servers report ends the attempt, however late it is", () => {
  for (const attempt of [OPTIMISTIC_ATTEMPTS_MAX, OPTIMISTIC_ATTEMPTS_MAX + 1]) {
    const run = begin(ABC, { attempt });
    assert.equal(run.take("prepared", { responses: [DONE, LOCKED] }), "release b; finish locked");
    assert.equal(run.action.outcome.part.id, "c");
  }
});

function lockedFirst() {
  const run = begin(["h", "a", "b", "c"].map((id) => part(id, [])), { locksFirst: true });
  assert.equal(run.first, "prepare a");
  assert.equal(run.take("prepared", { responses: [DONE] }), "prepare b,c");
  assert.equal(run.take("prepared", { responses: [DONE, DONE] }), "build");
  return run;
}

Deno.test("Parts that are built under locks replace, add and release locks", () => {
  const run = lockedFirst();
  const parts = [part("a"), part("b", []), part("d", [])];
  assert.equal(run.take("built", { parts }), "release c; prepare a,d");
  assert.equal(run.take("prepared", { responses: [DONE, DONE] }), "approve");
  assert.equal(run.take("declined"), "release a; release b; release d; finish failed");
});

Deno.test("A transaction is aborted if a table name changes its meaning under the locks", () => {
  const parts = [part("a", [CHANGE], { ...MAP, tableId: 2 })];
  const text = lockedFirst().take("built", { parts });
  assert.equal(text, "release a; release b; release c; finish failed");
});
