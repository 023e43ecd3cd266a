// Large transactions and values of Redis programs, through ioredis on a table of 8 partitions with default settings.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { Redis } from "ioredis";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";

const MIB = 1024 * 1024;
const keysOf = (name, count) => Array.from({ length: count }, (_, i) => `${name}:${i}`);

async function withRedis(replicas, test) {
  await withCluster({ replicas }, async (cluster) => {
    await cluster.probe.createTable("t", 8, replicas, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", replicas);
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=60s"])
      .start();
    const clients = [];
    try {
      await test(cluster, () => {
        clients.push(new Redis(`redis://${front.address}`));
        return clients.at(-1);
      });
    } finally {
      for (const client of clients) client.disconnect();
    }
  });
}

/** The replies of MULTI ... EXEC with one command for each key. */
async function forEach(redis, keys, command, ...args) {
  const results = await redis.multi(keys.map((key) => [command, key, ...args])).exec();
  return results.map(([error, reply]) => error ?? reply);
}

const distinct = (replies) => [...new Set(replies.map((one) => JSON.stringify(one)))];

Deno.test("MULTI, MSET and scripts take 10,000 keys and 16 MiB", () =>
  withRedis(1, async (_, connect) => {
    const redis = connect();
    const strings = keysOf("string", 10_000);
    const value = "v".repeat(1700);
    assert.equal(await redis.mset(strings.flatMap((key) => [key, value])), "OK");
    assert.deepEqual(distinct(await forEach(redis, strings, "get")), [`"${value}"`]);
    assert.equal(
      await redis.msetnx([...keysOf("new", 9999), strings[77]].flatMap((key) => [key, 1])),
      0,
    );
    assert.equal(await redis.exists("new:0", "new:9998"), 0);

    const hashes = keysOf("hash", 10_000);
    assert.deepEqual(distinct(await forEach(redis, hashes, "hset", "f", "1")), ["1"]);
    const script = "for _, key in ipairs(KEYS) do redis.call('hincrby', key, 'f', 1) end";
    await assert.rejects(redis.eval(`${script} error('late')`, hashes.length, hashes), /late/);
    await redis.eval(script, hashes.length, hashes);
    assert.deepEqual(distinct(await forEach(redis, hashes, "hgetall")), ['{"f":"2"}']);

    const tooMany = keysOf("many", 100_001).flatMap((key) => [key, ""]);
    await assert.rejects(redis.msetnx(tooMany), /100000 keys/);
  }));

Deno.test("Strings and elements of 16 MiB work, and larger ones get an error", () =>
  withRedis(2, async (_, connect) => {
    const redis = connect();
    const value = Buffer.alloc(16 * MIB, "0123456789abcdefg");
    assert.equal(await redis.set("string", value), "OK");
    assert.equal(await redis.rename("string", "renamed"), "OK");
    assert.ok(value.equals(await redis.getBuffer("renamed")));
    const script = "redis.call('rpush', KEYS[2], redis.call('get', KEYS[1]))";
    await redis.eval(script, 2, "renamed", "list");
    assert.ok(value.equals(await redis.lpopBuffer("list")));
    await assert.rejects(redis.append("renamed", "x"), /exceeds maximum allowed size/);
    await assert.rejects(redis.hset("hash", "f", Buffer.alloc(17 * MIB)), /exceeds the size limit/);
    await assert.rejects(redis.set("string", Buffer.alloc(25 * MIB)), /exceeds the size limit/);
    assert.equal(await redis.exists("string", "hash"), 0);
  }));

Deno.test("Large transactions stay whole beside small ones while servers are killed", () =>
  withRedis(3, async (cluster, connect) => {
    const keys = keysOf("counter", 500);
    const [large, small] = [connect(), connect()];
    const done = { large: 0, small: 0 };
    const round = () =>
      Promise.all([
        forEach(large, keys, "hincrby", "large", 1).then((replies) => {
          assert.deepEqual(distinct(replies), [String(++done.large)]);
        }),
        forEach(small, keys.slice(0, 3), "hincrby", "small", 1).then((replies) => {
          assert.deepEqual(distinct(replies), [String(++done.small)]);
        }),
      ]);
    await round();
    let isKilled = false;
    const killing = cluster.kill("r1").then(() => isKilled = true);
    while (!isKilled || done.large < 5) await round();
    await killing;
    assert.deepEqual(distinct(await forEach(small, keys, "hget", "large")), [`"${done.large}"`]);
  }));
