// Large transactions and values of Redis programs, through ioredis on a table of 8 partitions with default settings.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { Redis } from "ioredis";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { IS_SOAK } from "../support/soak.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";
import { openCluster } from "../../src/client/mod.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { markOf } from "../../src/redis/evaluator/formats/marks.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";

const MIB = 1024 * 1024;
/** One MSET always has 10,000 keys. The other commands have that many in the nightly run. */
const KEYS = IS_SOAK ? 10_000 : 500;
const keysOf = (name, count) => Array.from({ length: count }, (_, i) => `${name}:${i}`);

/** The replies of MULTI ... EXEC with one command for each key. */
async function forEach(redis, keys, command, ...args) {
  const results = await redis.multi(keys.map((key) => [command, key, ...args])).exec();
  return results.map(([error, reply]) => error ?? reply);
}

const distinct = (replies) => [...new Set(replies.map((one) => JSON.stringify(one)))];

async function manyKeys(redis) {
  const strings = keysOf("string", 10_000);
  const value = "v".repeat(1700);
  assert.equal(await redis.mset(strings.flatMap((key) => [key, value])), "OK");
  assert.deepEqual(distinct(await forEach(redis, strings.slice(-KEYS), "get")), [`"${value}"`]);
  assert.equal(
    await redis.msetnx([...keysOf("new", KEYS - 1), strings[77]].flatMap((key) => [key, 1])),
    0,
  );
  assert.equal(await redis.exists("new:0", `new:${KEYS - 2}`), 0);

  const hashes = keysOf("hash", KEYS);
  assert.deepEqual(distinct(await forEach(redis, hashes, "hset", "f", "1")), ["1"]);
  const script = "for _, key in ipairs(KEYS) do redis.call('hincrby', key, 'f', 1) end";
  await assert.rejects(redis.eval(`${script} error('late')`, hashes.length, hashes), /late/);
  await redis.eval(script, hashes.length, hashes);
  assert.deepEqual(distinct(await forEach(redis, hashes, "hgetall")), ['{"f":"2"}']);

  const tooMany = keysOf("many", 100_001).flatMap((key) => [key, ""]);
  await assert.rejects(redis.msetnx(tooMany), /100000 keys/);
}

/** The second round finds the rows of the first one in the database. */
async function repeatedRanges(redis) {
  const run = async (count, commandsOf) => {
    const commands = Array.from({ length: count }, (_, i) => commandsOf(i)).flat();
    return (await redis.multi(commands).exec()).map(([error, reply]) => error ?? reply);
  };
  const members = keysOf("member", 3000);
  for (const round of [0, 1]) {
    for (const keys of [["log"], ["log:a", "log:b"]]) {
      await run(2000, (i) => keys.map((key) => ["xadd", key, "maxlen", 1000, "*", round, i]));
      const [[, oldest]] = await redis.xrange(keys.at(-1), "-", "+", "count", 1);
      assert.deepEqual(oldest, [`${round}`, "1000"]);
    }
    await redis.zadd("queue", members.flatMap((member, i) => [i, member]));
    const popped = await run(2500, () => [["zpopmin", "queue"]]);
    assert.deepEqual(popped.map(([member]) => member), members.slice(0, 2500));
  }
}

async function repeatedRewrites(redis) {
  await redis.setbit("bloom", 8 * MIB, 1);
  const bits = Array.from({ length: 40 }, (_, i) => ["setbit", "bloom", i % 20, i < 20 ? 1 : 0]);
  const results = await redis.multi([...bits, ["setbit", "bloom", 99, 1]]).exec();
  assert.equal(results.map(([, bit]) => bit).join(""), `${"0".repeat(20)}${"1".repeat(20)}0`);
  const script = "for i = 1, 30 do redis.call('setbit', KEYS[1], i, 1) end";
  await redis.multi().setbit("bloom", 98, 1).eval(`${script} error('late')`, 1, "bloom").exec();
  assert.equal(await redis.bitcount("bloom"), 3);
  await redis.eval(script, 1, "bloom");
  assert.equal(await redis.bitcount("bloom"), 33);

  const users = keysOf("user", 6000);
  await redis.pfadd("at once", users);
  await redis.pfadd("visitors", users.slice(0, 3000));
  await redis.multi(users.slice(3000).map((user) => ["pfadd", "visitors", user])).exec();
  assert.deepEqual(await redis.getBuffer("visitors"), await redis.getBuffer("at once"));
}

/** Each case runs on one partition and across several, with rows that are not in memory yet. */
async function ranksAndDraws(redis) {
  const members = keysOf("player", 10_000);
  const ranks = Array.from({ length: 300 }, (_, i) => i * 7919 % 7000);
  for (const others of [[], keysOf("other", 4).map((key) => ["get", key])]) {
    const run = async (commandOf) =>
      (await redis.multi([...others, ...ranks.map(commandOf)]).exec()).slice(others.length)
        .map(([error, reply]) => error ?? reply);
    await redis.del("board", "pool", "jobs");
    await redis.zadd("board", members.flatMap((member, i) => [i, member]));
    assert.deepEqual(await run((i) => ["zcount", "board", i, i]), ranks.map(() => 1));
    const script =
      "local n = 0 for i = 7001, 9999, 10 do n = n + redis.call('zcount', KEYS[1], i, i) end return n";
    assert.equal(await redis.eval(script, 1, "board"), 300);
    assert.deepEqual(await run((i) => ["zrevrank", "board", members[9999 - i]]), ranks);
    assert.deepEqual(await run((i) => ["zcount", "board", i, i + 2999]), ranks.map(() => 3000));
    assert.deepEqual(await run((i) => ["zrange", "board", i, i]), ranks.map((i) => [members[i]]));
    // Both ranks together cover the same range of which ZRANGE reads only the first row.
    const mixed = redis.multi([...others]).zadd("board", 9, "late", 1, "early");
    const replies = await mixed.zrank("board", "late").zrevrank("board", "early").zrange(
      "board",
      0,
      0,
    ).exec();
    assert.deepEqual(replies.slice(-3).map(([, reply]) => reply), [10, 10_000, [members[0]]]);
    await redis.sadd("pool", members);
    const popped = await run(() => ["spop", "pool"]);
    assert.deepEqual([...popped, ...await redis.smembers("pool")].sort(), members.toSorted());
    await redis.rpush("jobs", members);
    assert.deepEqual(await run((i) => ["lpos", "jobs", members[i]]), ranks);
    await run((_, n) => ["lrem", "jobs", 1, members[n < 5 ? 1000 + n : n - 5]]);
    assert.deepEqual(await redis.lrange("jobs", 0, -1), members.toSpliced(1000, 5).slice(295));
  }
}

async function largeValues(redis) {
  const value = Buffer.alloc(16 * MIB, "0123456789abcdefg");
  assert.equal(await redis.set("string", value), "OK");
  if (IS_SOAK) {
    assert.equal(await redis.rename("string", "renamed"), "OK");
    assert.equal(await redis.rename("renamed", "string"), "OK");
  }
  const script = "redis.call('rpush', KEYS[2], redis.call('get', KEYS[1]))";
  await redis.eval(script, 2, "string", "list");
  assert.ok(value.equals(await redis.lpopBuffer("list")));
  assert.equal(await redis.zadd("sorted", 1, value, 2, "small"), 2);
  if (IS_SOAK) {
    const [cursor, [first]] = await redis.zscanBuffer("sorted", 0);
    assert.ok(value.equals(first));
    assert.deepEqual(await redis.zscan("sorted", cursor), ["0", ["small", "2"]]);
    await redis.restore("restored", 0, await redis.dumpBuffer("sorted"));
    assert.equal(await redis.rename("restored", "sorted"), "OK");
  }
  assert.ok(value.equals((await redis.zpopminBuffer("sorted"))[0]));
  await assert.rejects(redis.setrange("string", 512 * MIB, "x"), /exceeds maximum allowed size/);
  await assert.rejects(redis.hset("hash", "f", Buffer.alloc(17 * MIB)), /exceeds the size limit/);
  await assert.rejects(redis.set("other", Buffer.alloc(25 * MIB)), /exceeds the size limit/);
  assert.equal(await redis.exists("other", "hash"), 0);
}

async function failover(cluster, large, small) {
  const keys = keysOf("counter", IS_SOAK ? 500 : 150);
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
}

async function killDuringLargeWrites(cluster, redis, other) {
  const size = IS_SOAK ? 300_000 : 20_000;
  for (let at = 0; at < size; at += 5000) {
    const members = Array.from({ length: 5000 }, (_, i) => at + i);
    await Promise.all([
      redis.zadd("{k}scores", members.flatMap((i) => [i, i])),
      other.sadd("from", members),
    ]);
  }
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  const table = client.table("t3");
  const routes = await table.loadRoutes();
  const hashKey = hashKeyFor(utf8("{k}scores"), routes);
  const { primary } = routes.routes[partitionIndexOf(hashKey, utf8(""), 8)];
  let isOver = false;
  const replies = Promise.all([
    redis.zremrangebyscore("{k}scores", 2, size - 2).finally(() => isOver = true),
    other.rename("from", "{k}to"),
  ]);
  while (!isOver && markOf(await table.get(hashKey, "")) === undefined);
  const victim = ["r1", "r2", "r3"].find((name) => cluster.addressOf(name) === primary);
  await cluster.kill(victim);
  assert.deepEqual(await replies, [size - 3, "OK"]);
  assert.deepEqual(await other.zrange("{k}scores", 0, -1), ["0", "1", String(size - 1)]);
  assert.deepEqual([await redis.exists("from"), new Set(await redis.smembers("{k}to")).size], [
    0,
    size,
  ]);
  await cluster.start(victim);
  await cluster.waitForTable("t3", 3);
}

Deno.test("Large transactions and values through a gateway", (test) =>
  withCluster({ replicas: 3 }, async (cluster) => {
    // Database 0 has one replica of each partition, database 1 has two, and database 2 has three.
    await Promise.all([1, 2, 3].map(async (replicas) => {
      await cluster.probe.createTable(
        `t${replicas}`,
        8,
        replicas,
        new Map([["redis.types", "all"]]),
      );
      await cluster.waitForTable(`t${replicas}`, replicas);
    }));
    await using front = await new Front(cluster, [
      "--redis-tables=t1,t2,t3",
      "--redis-timeout=60s",
    ])
      .start();
    const [single, double, large, small] = [0, 1, 2, 2].map((db) =>
      new Redis(`redis://${front.address}/${db}`)
    );
    try {
      await test.step("MULTI, MSET and scripts take 10,000 keys and 16 MiB", () =>
        manyKeys(single));
      await test.step("MULTI takes thousands of pops and capped appends on one key", () =>
        repeatedRanges(single));
      await test.step("MULTI and scripts may rewrite a large value many times", () =>
        repeatedRewrites(single));
      await test.step("MULTI takes hundreds of ranks, draws and searches in 10,000 members", () =>
        ranksAndDraws(single));
      await test.step("Strings and elements of 16 MiB work, and larger ones get an error", () =>
        largeValues(double));
      await test.step("A large removal and a large RENAME survive the kill of their primary", () =>
        killDuringLargeWrites(cluster, large, small));
      await test.step("Large transactions stay atomic beside small ones while a server is killed", () =>
        failover(cluster, large, small));
    } finally {
      for (const client of [single, double, large, small]) client.disconnect();
    }
  }));
