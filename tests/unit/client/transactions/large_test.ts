// Transactions with more than 100 hash keys: their cost, and their progress under contention.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { beside, failure, sleep, text, withSimulatedCluster } from "./simulated_cluster.ts";

const KEYS = Array.from(
  { length: 300 },
  (_, i) => ({ table: i % 2 ? "a" : "b", hashKey: `k${i * 7919}` }),
);
const ROWS = KEYS.map((key) => ({ ...key, sortKeys: ["n"] }));
const counting = (keys, sortKey = "n") =>
  keys.map((key) => ({ ...key, changes: [{ incr: sortKey }] }));
const numberOf = (value) => Number(text(value) ?? 0);
const call = (name, ...args) => ({ name, args: args.map(utf8) });

const addOne = (cluster) =>
  cluster.transact((tx) =>
    Promise.all(KEYS.map(async ({ table, hashKey }) => {
      const before = numberOf(await tx.table(table).get(hashKey, "n"));
      tx.table(table).set(hashKey, "n", String(before + 1));
    }))
  );

Deno.test("The requests of a large transaction follow its partitions, not its keys", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    let requests = 0;
    const costOf = async (work) => {
      await sleep(100);
      requests = 0;
      await work();
      return requests;
    };
    await client.write(counting(KEYS));
    intercept(({ name }) => void (requests += Number(/^(transaction|structure)_/.test(name))));
    // Four partitions: a lock in each and the confirmation, after a round of reads if there is one.
    assert.equal(await costOf(() => client.write(counting(KEYS))), 5);
    assert.equal(await costOf(() => addOne(client)), 9);
    assert.equal(await costOf(() => client.read(ROWS)), 8);
    assert.deepEqual([...new Set((await client.read(ROWS)).map(([value]) => text(value)))], ["3"]);

    const envs = { "redis.types": "all" };
    await client.admin.createTable("redis", { partitionCount: 2, replicaCount: 2, envs });
    const redis = (calls) => client.table("redis").structuresApart(calls);
    await redis(KEYS.map(({ hashKey }) => call("hset", hashKey, "f", "v")));
    const reads = KEYS.map(({ hashKey }) => call("hgetall", hashKey));
    // A few rounds in two partitions: heads, fields, and the versions again.
    assert.ok(await costOf(() => redis(reads)) <= 12);
  }));

Deno.test("A failed check of a large transaction names its row, and nothing is written", () =>
  withSimulatedCluster(async ({ client }) => {
    const parts = counting(KEYS);
    parts[201].checks = [{ sortKey: "missing", type: "exist" }];
    const error = await failure(client.write(parts));
    assert.equal(error.code, Err.CONFLICT);
    assert.ok(error.message.includes(`"${KEYS[201].hashKey}" "missing"`), error.message);
    assert.ok((await client.read(ROWS)).every(([value]) => value === undefined));
  }));

Deno.test("A large transaction commits beside small ones that never pause", () =>
  withSimulatedCluster(async ({ client, other }) => {
    let small = 0;
    const writers = Array.from({ length: 6 }, (_, i) => async () => {
      await other.write(counting(KEYS.slice(4 * i, 4 * i + 2)));
      small += 2;
    });
    await beside(writers, async () => {
      await client.write(counting(KEYS));
      await addOne(client);
    });
    const sum = (await client.read(ROWS)).reduce((all, [value]) => all + numberOf(value), 0);
    assert.equal(sum, 2 * KEYS.length + small);
  }));

Deno.test("Small transactions, writes and reads proceed beside large ones that never pause", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const done = [0, 0];
    // They overlap without having the same first hash keys, so they deadlock.
    const writers = [KEYS, KEYS.slice(20)].map((keys, i) => async () => {
      await other.transact((tx) =>
        keys.forEach(({ table, hashKey }) => tx.table(table).incr(hashKey, "n"))
      );
      done[i]++;
    });
    const [{ table, hashKey }, second] = KEYS.slice(100);
    await beside(writers, async () => {
      for (let i = 1; i <= 2; i++) {
        await client.write(counting([{ table, hashKey }, second], "small"));
        assert.equal(await client.table(table).incr(hashKey, "small"), BigInt(2 * i));
        assert.equal(text(await client.table(table).get(hashKey, "small")), String(2 * i));
      }
    });
    assert.ok(done.every((count) => count > 0), String(done));
  }));

Deno.test("A split waits for a lock on several hash keys, and its transaction stays whole", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    await client.write(counting(KEYS));
    let splitting;
    // A busy hash key makes it a commit in two rounds, which leaves table "b" locked while the commit is delayed.
    intercept(({ name }) => {
      if (name !== "transaction_commit" || splitting !== undefined) return undefined;
      splitting = other.admin.splitTable("b", "start", 4);
      return sleep(900);
    });
    await client.write(counting([...KEYS, { table: "a", hashKey: "home", busy: true }]));
    await splitting;
    while ((await other.admin.tableConfig("b")).partitionCount < 4) await sleep(100);
    assert.deepEqual([...new Set((await other.read(ROWS)).map(([value]) => text(value)))], ["2"]);
  }));
