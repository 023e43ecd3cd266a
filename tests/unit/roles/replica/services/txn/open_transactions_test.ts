// What a server asks and decides about open transactions while its partitions change.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../../../src/base/errors.ts";
import { decode, encode } from "../../../../../../src/schema/codec/codec.ts";
import { transactionResult } from "../../../../../../src/schema/messages/transaction_records.ts";
import { StorageTranslator } from "../../../../../../storage/rows/translate.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import {
  OpenTransactions,
  type TransactionHost,
} from "../../../../../../roles/replica/services/txn/open_transactions.ts";
import { backgroundErrors } from "../../../../../../src/observe/background.ts";
import { translateInto } from "../../../../../support/batch_ops.ts";

Deno.test("A partition that is split while it asks writes nothing for the other half", async () => {
  let isOwn = true;
  const proposed: string[] = [];
  const propose = (op) => {
    if (!isOwn) return Promise.reject(new StoreError(Err.PARENT_PARTITION_MISUSED));
    proposed.push(op.step.kind);
    isOwn = false;
    const result = encode(transactionResult, { state: "givenUp", part: 0, index: 0, values: [] });
    return Promise.resolve({ result });
  };
  const driver = { guard: { ownsKey: () => isOwn }, propose };
  const open = new OpenTransactions({
    admission: { driverOf: () => driver },
    clock: { now: () => ({ mono: 0, wall: 0 }) },
    metas: ["127.0.0.1:1"],
    address: "127.0.0.1:2",
  } as unknown as TransactionHost);
  const name = { table: 1, hashKey: utf8("h"), session: 1, sequence: 1, mark: 1 };
  await assert.rejects(
    open.query({ partition: 65536, name, user: "" }),
    (error) => error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED,
  );
  assert.deepEqual(proposed, ["find"]);
  open.close();
});

/** The primary of partition 1.0, whose steps are applied at once, with a meta server that lists `tables`. */
function coordinator(tables, options) {
  const translator = new StorageTranslator(new MemoryEngine(), options);
  const { locks } = translator;
  const now = { mono: 0, wall: 0 };
  const guard = { ownsKey: () => true };
  const driver = {
    partition: 65536,
    locks,
    guard,
    core: { readable: true },
    appliedUs: Infinity,
    propose: (op) => Promise.resolve(translate(op)),
  };
  const translate = (op) => translateInto(translator, op, 1, []);
  const open = new OpenTransactions({
    admission: { driverOf: () => driver },
    drivers: new Map([[driver.partition, driver]]),
    client: {
      start: (to, _rpc, _request, _ms, done) =>
        to === "127.0.0.1:1" ? done(Err.OK, { tables }, "") : done(Err.INVALID_STATE),
    },
    clock: { now: () => now },
    metas: ["127.0.0.1:1"],
    address: "127.0.0.1:2",
  });
  const name = { table: 1, hashKey: utf8("h"), session: 1, sequence: 1, mark: 1 };
  const part = { hashKey: name.hashKey, checks: [], changes: [], reads: [] };
  const step = (step) => {
    const { result } = translate({ kind: "transaction", step: { name, ...step } });
    return decode(transactionResult, result, "result").state;
  };
  return {
    open,
    locks,
    step,
    lock: () => step({ kind: "lock", parts: [part], user: "" }),
    commit: (parties) => step({ kind: "commit", parts: [part], parties }),
    async pass(ms) {
      now.mono += ms;
      open.tick();
      await new Promise((resolve) => setTimeout(resolve, 0));
      assert.equal(backgroundErrors.get("resolve_transaction"), undefined);
    },
  };
}

const PARTIES = [{ table: 2, hashKey: utf8("p") }];

Deno.test("A commit record is kept for a dropped participant until its table is removed", async () => {
  const tables = [{ tableId: 2, status: "dropped" }, { tableId: 3, status: "available" }];
  const { open, locks, step, commit, pass } = coordinator(tables);
  assert.equal(commit(PARTIES), "done");
  for (let i = 0; i < 3; i++) await pass(60_000);
  assert.equal(step({ kind: "find" }), "done");
  assert.ok(locks.isSettled, "backups do not wait for it");
  tables.shift();
  await pass(60_000);
  assert.equal(step({ kind: "find" }), "givenUp");
  open.close();
});

Deno.test("A draining partition lets open transactions finish and refuses new ones for a while", async () => {
  const { open, step, lock, commit, pass } = coordinator([]);
  assert.equal(lock(), "done");
  const responses = [];
  const drain = (waitMs) =>
    open.drain({ partitions: [65536, 65537], waitMs }, (one) => responses.push(one));
  drain(100);
  drain(500);
  await pass(100);
  assert.deepEqual(responses.splice(0), [{ drained: 0, open: 1 }]);
  step({ kind: "settle", hashKey: utf8("h"), isCommitted: true });
  await pass(100);
  assert.deepEqual(responses, [{ drained: 1, open: 0 }]);
  assert.deepEqual([lock(), commit(PARTIES), commit([])], ["locked", "locked", "done"]);
  await pass(60_000);
  assert.equal(lock(), "done", "the table was not dropped after all");
  open.close();
});
