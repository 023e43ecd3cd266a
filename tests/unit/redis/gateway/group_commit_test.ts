// Which MSET commands of different connections share a transaction, and which failures they share.
// The fake table has four partitions, chosen by the last character of a key.

import assert from "node:assert/strict";
import { sleep } from "../../../../src/base/async.ts";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { Talk } from "./talk.ts";

/** A gateway with `count` stuck writes to partitions "c" and "d". `fail` returns the error of an attempt, if it has one. */
async function gateway(count, fail = () => undefined, { attemptMs = 1, stuckKeys = 10 } = {}) {
  const { host } = new Talk();
  const [table] = host.tables;
  const transact = table.transact.bind(table);
  const unstuck = Promise.withResolvers();
  const attempts = [];
  const attempt = async (calls, suffix) => {
    const keys = calls.map(({ args }) => fromUtf8(args[0]));
    if (keys[0].startsWith("stuck")) await unstuck.promise;
    else {
      attempts.push(keys.join(" ") + suffix);
      await sleep(keys.length > 1 ? attemptMs : 1);
      const error = fail(keys);
      if (error !== undefined) throw error;
    }
    return transact(calls);
  };
  table.transact = (calls) => attempt(calls, "");
  table.tryTransact = (calls, prepareMs) =>
    attempt(calls, prepareMs > 0 ? ", once" : ", unlimited");
  const send = (...lines) => Promise.all(lines.map((line) => new Talk(host).say(line)));
  const pairsOf = (i) =>
    Array.from({ length: stuckKeys }, (_, j) => `stuck${i}.${j}${"cd"[j % 2]} 1`);
  const stuck = send(...Array.from({ length: count }, (_, i) => `MSET ${pairsOf(i).join(" ")}`));
  await sleep(1);
  const finish = () => (unstuck.resolve(), stuck);
  return { send, attempts, finish };
}

const WRITES = ["MSET 1a 1 1b 1", "MSET 2b 2 2a 2", "MSET 3a 3 3c 3", "MSET 4b 4 4c 4"];

Deno.test("Unrelated writes do not wait for each other while few writes or few keys are in progress", async () => {
  for (const [count, stuckKeys] of [[50, 20], [200, 2]]) {
    const { send, attempts, finish } = await gateway(count, undefined, { stuckKeys });
    assert.deepEqual(await send(...WRITES), Array(4).fill("+OK"));
    assert.deepEqual(attempts, ["1a", "2b", "3a", "4b"]);
    await finish();
  }
});

Deno.test("Many concurrent writes share a transaction if their lowest partition is the same", async () => {
  const { send, attempts, finish } = await gateway(64);
  assert.deepEqual(await send(...WRITES), Array(4).fill("+OK"));
  assert.deepEqual(attempts.splice(0), ["1a, once", "4b, once", "2b 3a, once"]);
  assert.deepEqual(await send("DEL 1a xb", "DEL 2a 2b", "DEL ya yb", "DEL za 3c"), [
    ":1",
    ":2",
    ":0",
    ":1",
  ]);
  assert.deepEqual(attempts.splice(0), ["1a, once", "2a ya za, once"]);
  await finish();
  await send(...WRITES);
  assert.deepEqual(attempts, ["1a", "2b", "3a", "4b"]);
});

Deno.test("A locked key fails only the write that names it", async () => {
  const locked = (keys) => keys.includes("2b") ? new StoreError(Err.CONFLICT) : undefined;
  const { send, attempts, finish } = await gateway(64, locked);
  const replies = await send(...WRITES);
  assert.deepEqual(replies.map((reply) => reply.split(" ")[0]), ["+OK", "-TRYAGAIN", "+OK", "+OK"]);
  assert.deepEqual(attempts, ["1a, once", "4b, once", "2b 3a, once", "2b", "3a"]);
  await finish();
});

Deno.test("A shared transaction that may have committed is not repeated", async () => {
  const timeout = (keys) => keys.length > 1 ? new StoreError(Err.TIMEOUT) : undefined;
  const { send, attempts, finish } = await gateway(64, timeout);
  const replies = await send(...WRITES);
  assert.deepEqual(replies.map((one) => one.split(" ")[0]), ["+OK", "-UNKNOWN", "-UNKNOWN", "+OK"]);
  assert.deepEqual(attempts, ["1a, once", "4b, once", "2b 3a, once"]);
  await finish();
});

Deno.test("A write that joins by a key does not join the writes of that key's coordinator", async () => {
  const { send, attempts, finish } = await gateway(64);
  await send("MSET 1a 1 1b 1", "MSET 2a 2 2b 2", "MSET 5c 5 1a 5", "MSET 3a 3 3b 3");
  assert.deepEqual(attempts, ["1a, once", "5c", "2a 3a, once"]);
  await finish();
});

Deno.test("After a shared transaction has failed, writes run separately for a while", async () => {
  const slow = (keys) => keys.length > 1 ? new StoreError(Err.CANCELLED) : undefined;
  const { send, attempts, finish } = await gateway(64, slow, { attemptMs: 500 });
  assert.deepEqual(await send(...WRITES), Array(4).fill("+OK"));
  attempts.length = 0;
  await send(...WRITES);
  assert.deepEqual(attempts, ["1a", "2b", "3a", "4b"]);
  await finish();
});
