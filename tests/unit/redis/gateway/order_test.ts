// How an ordered pipeline is divided into requests and transactions, and what happens when they fail.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { virtualTest } from "../../../support/virtual_time.ts";
import { Talk } from "./talk.ts";

function test(title, body) {
  virtualTest(title, () => {
    const talk = new Talk();
    const [table] = talk.host.tables;
    table.policy.pipelines = "ordered";
    return body(talk, table);
  });
}

/** Neighboring keys are in different partitions. */
const INCREMENTS = [..."abcdabcd"].map((key) => `INCR ${key}`);
const COUNTS = ":1 :1 :1 :1 :2 :2 :2 :2";

test(
  "Pipelined reads take one request for each partition, and those after a changed key are repeated",
  async (talk, table) => {
    const reads = [..."abcdefgh"].map((key) => `EXISTS ${key}`);
    await talk.say(...reads);
    assert.equal(table.requests.splice(0).length, 4);
    table.hotKeys = ["f"];
    assert.equal(await talk.say(...reads), ":0 :0 :0 :0 :0 :0 :0 :0");
    assert.deepEqual([table.requests.length, table.transactions], [4 + 2, []]);
  },
);

test(
  "MGET of a key that keeps changing becomes a transaction, if the table has any",
  async (talk, table) => {
    table.hotKeys = ["b"];
    assert.equal(await talk.say("SET a 1", "MGET a b", "SET a 2"), "+OK *2 $1 1 $-1 +OK");
    table.policy.hasTransactions = false;
    assert.equal(await talk.say("MGET a b"), "*2 $1 2 $-1");
    assert.deepEqual(table.transactions, [["mget"]]);
  },
);

test(
  "A result that a pipeline stores and deletes stays within one transaction",
  async (talk, table) => {
    await talk.say("SADD a 1 2");
    await talk.say("SADD b 2 3");
    assert.equal(await talk.say("SINTERSTORE c a b", "SCARD c", "DEL c"), ":1 :1 :1");
    assert.equal(await talk.say("SINTERSTORE c a b", "SCARD c", "DEL d"), ":1 :1 :0");
    assert.deepEqual(table.transactions, [["sinterstore", "scard", "del"], ["sinterstore"]]);
  },
);

test("Pipelines that wait for a transaction share the next one", async (talk, table) => {
  const talks = [talk, new Talk(talk.host), new Talk(talk.host)];
  const replies = await Promise.all(talks.map((one) => one.say(...INCREMENTS)));
  assert.deepEqual(replies, [COUNTS, ":3 :3 :3 :3 :4 :4 :4 :4", ":5 :5 :5 :5 :6 :6 :6 :6"]);
  assert.deepEqual(table.transactions.map(({ length }) => length), [8, 16]);
});

test(
  "After a conflict a pipeline runs command by command, and transactions pause",
  async (talk, table) => {
    const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
    let attempts = 0;
    table.tryTransact = async () => {
      attempts++;
      await sleep(10);
      throw new StoreError(Err.CONFLICT, "conflict");
    };
    assert.equal(await talk.say(...INCREMENTS), COUNTS);
    await talk.say(...INCREMENTS);
    assert.equal(attempts, 1);
    await sleep(100);
    await talk.say(...INCREMENTS);
    assert.equal(attempts, 2);
  },
);

test("A pipeline whose transaction may have committed is not repeated", async (talk, table) => {
  table.transactionFailure = new StoreError(Err.TIMEOUT, "late");
  assert.equal((await talk.say(...INCREMENTS)).match(/-UNKNOWN/g)?.length, 8);
  assert.deepEqual(table.requests, []);
});

test("A pipeline waits only once for a partition that does not respond", async (talk, table) => {
  table.failure = new StoreError(Err.TIMEOUT, "late");
  const replies = await talk.say("INCR a", "INCR b", "INCR a", "INCR b");
  assert.deepEqual(replies.match(/-[A-Z]+/g), ["-UNKNOWN", "-UNKNOWN", "-TRYAGAIN", "-TRYAGAIN"]);
});

test(
  "Commands of one partition keep their order when a split divides them",
  async (talk, table) => {
    const { run } = table.parts();
    table.parts().run = (...request) => (table.partitions = 8, run(...request));
    await talk.say("SET a 1", "INCR e", "DECR a");
    assert.deepEqual(table.requests, [["set"], ["incr"], ["decr"]]);
  },
);

test(
  "With redis-multi=ordered, commands beyond the transaction limits run key by key and are counted",
  async (talk, table) => {
    table.transactionFailure = new StoreError(Err.INVALID_DATA, "too large");
    talk.host.multi = "ordered";
    const counted = [];
    talk.host.counts.ranKeyByKey = (name) => counted.push(name);
    for (const mode of ["ordered", "concurrent"]) {
      table.policy.pipelines = mode;
      assert.equal(await talk.say("MSET a 1 b 1", "DEL a b"), "+OK :2");
      assert.match(await talk.say("MSETNX a 1 b 1", "EXISTS a b"), /^-CROSSSLOT .* :0$/);
      assert.deepEqual(counted.splice(0), ["mset", "del"]);
    }
  },
);

test(
  "On a full disk, DEL does not fail with an MSET that shares its transaction",
  async (talk, table) => {
    await talk.say("MSET a 1 b 1");
    const transact = table.transact.bind(table);
    table.transact = (calls) =>
      calls.some(({ name }) => name === "mset")
        ? Promise.reject(new StoreError(Err.DISK_INSUFFICIENT, "full"))
        : transact(calls);
    const pipelines = [["MSET a 2 b 2"], ["MSET a 3 b 3"], ["MSET a 4 b 4", "DEL a b"]];
    const replies = await Promise.all(pipelines.map((lines) => new Talk(talk.host).say(...lines)));
    assert.deepEqual(replies, ["-MISCONF full", "-MISCONF full", "-MISCONF full :2"]);
  },
);

test(
  "A wide read-only MULTI needs a transaction only if a key changes or a read fails",
  async (talk, table) => {
    const keys = Array.from({ length: 120 }, (_, i) => `k${i}`);
    await talk.say(...keys.map((key, i) => `HSET ${key} f ${i % 10}`));
    const exec = async (...more) => {
      table.transactions.length = table.requests.length = 0;
      const said = await talk.say("MULTI", ...keys.map((key) => `HGET ${key} f`), ...more, "EXEC");
      assert.ok(said.includes(keys.map((_, i) => `$1 ${i % 10}`).join(" ")), said);
      return table.transactions.length;
    };
    assert.equal(await exec(), 0);
    assert.equal(table.requests.length, 4);
    assert.equal(await exec("GET k1"), 1);
    assert.equal(await exec("SET other 1"), 1);
    table.hotKeys = ["k77"];
    assert.equal(await exec(), 1);
  },
);
