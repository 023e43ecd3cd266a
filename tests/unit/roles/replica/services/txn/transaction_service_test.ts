// When the handlers of transaction requests pass a step on for evaluation.

import assert from "node:assert/strict";
import { registerTransactions } from "../../../../../../roles/replica/services/txn/transaction_service.ts";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { TransactionLock } from "../../../../../../src/schema/messages/transaction_rpc.ts";
import { Locks } from "../../../../../../storage/rows/locks.ts";

/** Sends a lock that meets no conflict. Resolves to whether a timer that was due ran before the lock was evaluated. */
function runsTimersFirst(count, wait) {
  const { promise, resolve, reject } = Promise.withResolvers();
  let hasTimerRun = false;
  const replica = {
    locks: new Locks({ get: () => undefined }),
    core: { readable: true },
    appliedUs: 0,
    onApplied: () => () => {},
  };
  const admission = {
    driverOf: () => undefined,
    find: () => replica,
    write(_partition, _request, token) {
      token.reply({ decree: 1, result: undefined });
    },
    flush() {},
  };
  const handlers = new Map();
  const clock = { now: () => ({ mono: 0 }) };
  registerTransactions({ handle: (rpc, run) => handlers.set(rpc, run) }, { admission, clock });
  const changes = Array.from(
    { length: count },
    (_, i) => ({ kind: "put", sortKey: utf8(String(i)), value: EMPTY, expireTs: 0, increment: 0n }),
  );
  const request = {
    partition: 1,
    parts: [{ hashKey: utf8("key"), checks: [], changes, reads: [] }],
    name: { mark: 1 },
    wait,
    extraMs: 0,
  };
  const timer = setTimeout(() => hasTimerRun = true, 0);
  handlers.get(TransactionLock)(request, {
    deadline: 60_000,
    reply: () => resolve(hasTimerRun),
    fail: (code, detail) => reject(new Error(`${code} ${detail}`)),
  });
  return promise.finally(() => clearTimeout(timer));
}

const WAITS = [undefined, { since: 1, waitMs: 5000 }];

Deno.test("A small lock is evaluated in the turn in which it arrives", async () => {
  for (const wait of WAITS) assert.equal(await runsTimersFirst(1000, wait), false);
});

Deno.test("Heartbeats can be sent between the arrival of a large lock and its evaluation", async () => {
  for (const wait of WAITS) assert.equal(await runsTimersFirst(30_000, wait), true);
});
