// A restore replays a parent's log and then its child's into one engine. Both list the locks that were open at the split.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey, partitionIndexOf } from "../../../../src/schema/key_format.ts";
import { userDataOf } from "../../../../src/schema/value_format.ts";
import { OpenLocks } from "../../../../storage/objects/open_locks.ts";
import { transactionId } from "../../../../storage/objects/transaction_history.ts";
import { StorageTranslator } from "../../../../storage/rows/translate.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { applyWithList } from "../../../support/lock_lists.ts";
import { translateInto } from "../../../support/batch_ops.ts";

const KEYS = Array.from({ length: 20 }, (_, i) => utf8(`key ${i}`));
const [OF_PARENT, OF_CHILD] = [0, 1].map((index) =>
  KEYS.find((key) => partitionIndexOf(key, EMPTY, 2) === index)
);
const nameOf = (mark) => ({ table: 2, hashKey: utf8("c"), session: 1, sequence: mark, mark });
const commit = (mark, hashKey) => ({
  kind: "settle",
  hashKey,
  name: nameOf(mark),
  isCommitted: true,
});

function lock(mark, hashKey, value?) {
  const put = { kind: "put", sortKey: EMPTY, expireTs: 0, increment: 0n };
  const changes = value === undefined ? [] : [{ ...put, value: utf8(value) }];
  const part = { hashKey, checks: [], changes, reads: [] };
  return { kind: "lock", parts: [part], name: nameOf(mark), user: "" };
}

/** The row operations of each step. */
function logOf(steps, layout) {
  const engine = new MemoryEngine();
  const translator = new StorageTranslator(engine);
  return steps.map((step, i) => {
    const ops = [];
    translateInto(translator, { kind: "transaction", step }, i + 1, ops);
    if (layout === "list") return applyWithList(engine, translator, ops);
    engine.writeNow(ops);
    return ops;
  });
}

/** Restores the logs in both layouts, which must agree. */
async function restore(logs) {
  const restored = await restoreAt("slots", logs);
  assert.deepEqual(await restoreAt("list", logs), restored);
  return restored;
}

async function restoreAt(layout, { before, parent, child, committed, aborted }) {
  const engine = new MemoryEngine();
  const ids = (marks) => marks.map((mark) => transactionId(nameOf(mark)));
  const outcomes = { committed: ids(committed), aborted: ids(aborted), defaultExpireTs: 0 };
  const locks = new OpenLocks(engine, outcomes);
  const replay = (steps, from) => {
    for (const batch of logOf(steps, layout).slice(from)) engine.writeNow(batch);
  };
  replay(before, 0);
  locks.save(1);
  replay([...before, ...parent], before.length);
  await locks.settle(100);
  await locks.inherit(1);
  replay([...before, ...child], before.length);
  await locks.settle(100, { index: 1, partCount: 1 });
  const rows = [OF_PARENT, OF_CHILD].map((key) => engine.get(encodeKey(key, EMPTY)));
  return [...rows.map((row) => row && fromUtf8(userDataOf(row))), locks.undecided];
}

Deno.test("A lock that a child inherited for its parent's key restores no later transaction's changes", async () => {
  const logs = {
    before: [lock(1, OF_PARENT, "committed")],
    parent: [commit(1, OF_PARENT), lock(2, OF_PARENT, "aborted")],
    child: [lock(3, OF_CHILD, "child")],
  };
  const restored = await restore({ ...logs, committed: [1, 3], aborted: [2] });
  assert.deepEqual(restored, ["committed", "child", 0]);
});

Deno.test("Changes that are added to a lock after a split are restored", async () => {
  const logs = { before: [lock(1, OF_CHILD)], parent: [], child: [lock(1, OF_CHILD, "added")] };
  assert.deepEqual(await restore({ ...logs, committed: [1], aborted: [] }), [
    undefined,
    "added",
    0,
  ]);
  assert.deepEqual(await restore({ ...logs, committed: [], aborted: [] }), [
    undefined,
    undefined,
    1,
  ]);
});

Deno.test("A child inherits the locks of the split point, whatever its parent has put into their slots", async () => {
  const logs = {
    before: [lock(1, OF_CHILD, "inherited")],
    parent: [{ kind: "shed", hashKeys: [OF_CHILD] }, lock(2, OF_PARENT, "parent")],
    child: [],
  };
  const restored = await restore({ ...logs, committed: [1, 2], aborted: [] });
  assert.deepEqual(restored, ["parent", "inherited", 0]);
});
