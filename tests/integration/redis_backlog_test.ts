// Scripts beyond the base limits, through a real gateway and LevelDB. The evaluator gets a clock that the test controls.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { memoryOf } from "../../src/redis/evaluator/view/evaluation_memory.ts";
import { limitsFor } from "../../src/redis/evaluator/values/limits.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { addDelayed, backlogScripts, MOVE_DUE, moveDue } from "../support/redis_backlog.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";

const MIB = 1024 * 1024;
const JOBS = 101_000;
const LIST = "return #redis.call('lrange', KEYS[1], 0, ARGV[1])";
const LOOP = "local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + 1 end return n";

/** @param msPerReading How far the clock advances whenever the evaluator reads it. */
function setLimits({ bytes = 800 * MIB, msPerReading = 0 } = {}) {
  const memory = memoryOf(threadMemory);
  let now = 0;
  memory.now = () => now += msPerReading;
  memory.limits = limitsFor(bytes, 1000, 48 * MIB);
}

const STORIES = {
  async "a script runs beyond a million steps until its time has passed"(redis) {
    assert.equal(await redis.eval(LOOP, 0, 2_000_000), 2_000_000);
    setLimits({ msPerReading: 100 });
    await assert.rejects(redis.eval(LOOP, 0, 2_000_000), /aborted after 1\d{6} steps/);
    const [[error], [, stored]] = await redis.multi().eval("while true do end", 1, "a").set("a", 1)
      .exec();
    assert.deepEqual([/aborted after/.test(error.message), stored], [true, "OK"]);
  },

  async "a script gets no more steps than its memory allows"(redis) {
    assert.equal(await redis.eval(LOOP, 0, 3_000_000), 3_000_000);
    setLimits({ bytes: 40 * MIB });
    await assert.rejects(redis.eval(LOOP, 0, 3_000_000), /aborted after 2\d{6} steps/);
  },

  async "the clock and the memory never refuse what is within the base limits"(redis) {
    setLimits({ bytes: MIB, msPerReading: 1e6 });
    assert.equal(await redis.eval(LIST, 1, "wait", 99_999), 100_000);
    await assert.rejects(redis.eval(LIST, 1, "wait", -1), /more than 100000 members/);
  },

  async "a request that runs out of time changes nothing"(redis) {
    setLimits({ msPerReading: 1e6 });
    const script = `redis.call('lpop', KEYS[1]) ${LIST}`;
    await assert.rejects(redis.eval(script, 1, "wait", -1), /needs over a second/);
    assert.equal(await redis.llen("wait"), JOBS);
  },

  async "a request waits while another one has the memory for large reads"(redis) {
    for (let i = 0; i < 70; i++) await redis.rpush("large", "v".repeat(MIB));
    const memory = memoryOf(threadMemory);
    let attempts = 0;
    memory.tryLargeRead = () => ++attempts > 1;
    const length = await redis.eval(LIST, 1, "large", -1).finally(() => delete memory.tryLargeRead);
    assert.equal(length, 70);
    assert.ok(attempts > 1, `The request asked for the memory ${attempts} times`);
    const across = "return #redis.call('lrange', KEYS[1], 0, -1) + redis.call('llen', KEYS[2])";
    assert.equal(await redis.eval(across, 2, "large", "none"), 70);
    assert.ok(memory.tryLargeRead(this), "both requests have released the memory");
    memory.endLargeRead(this);
    setLimits({ bytes: MIB });
    await assert.rejects(redis.eval(across, 2, "large", "none"), /it reads more/);
  },

  async "a transaction changes more than 100,000 rows of one key"(redis) {
    const copy = `local all = redis.call('lrange', KEYS[1], 0, -1)
      for i = 1, #all, 1000 do redis.call('rpush', KEYS[2], unpack(all, i, i + 999)) end`;
    await redis.eval(copy, 2, "wait", "copy");
    assert.deepEqual(await redis.lrange("copy", 0, -1), await redis.lrange("wait", 0, -1));
  },

  async "more than 100,000 jobs can be found, removed and listed"(redis) {
    for (const [title, key, script, expected] of backlogScripts({ waiting: "wait" }, JOBS)) {
      if (key !== undefined) assert.equal(await redis.eval(script, 1, key), expected, title);
    }
  },

  async "more than 24 MiB of due jobs move, within a partition and across partitions"(redis) {
    for (const [delayed, ready] of [["{q}:later", "{q}"], ["later", "ready"]]) {
      const backlog = { jobs: 11_000, due: 10_500, bytes: 2400 };
      await addDelayed(redis, delayed, backlog.jobs, backlog.bytes);
      setLimits({ bytes: MIB });
      await assert.rejects(redis.eval(MOVE_DUE, 2, delayed, ready, backlog.due - 1), /MiB|bytes/);
      setLimits();
      await moveDue(redis, delayed, ready, backlog);
    }
  },

  async "removing most of a sorted set by score keeps the members on both sides"(redis) {
    await addDelayed(redis, "old", 5400, 2400);
    setLimits({ bytes: MIB });
    const remove = "return redis.call('zremrangebyscore', KEYS[1], '(1', 5397)";
    assert.equal(await redis.eval(remove, 1, "old"), 5396);
    const left = await redis.zrange("old", 0, -1, "withscores");
    assert.deepEqual(left.filter((_, i) => i % 2 === 1), ["0", "1", "5398", "5399"]);
  },
};

Deno.test("scripts on a backlog", async (test) => {
  await using gateway = await Gateway.start({ redisTimeoutMs: 300_000 });
  await gateway.connect();
  const redis = new Redis(gateway.address, { username: "admin", password: "admin password" });
  using _connection = { [Symbol.dispose]: () => redis.disconnect() };
  for (let at = 0; at < JOBS; at += 1000) {
    await redis.lpush("wait", Array.from({ length: 1000 }, (_, i) => at + i));
  }
  for (const [name, story] of Object.entries(STORIES)) {
    setLimits();
    await test.step(name, () => story.call(STORIES, redis));
  }
});

Deno.test("transactions that together exceed their share of the memory take turns", () =>
  withSimulatedCluster(async ({ client }) => {
    await client.admin.createTable("t", { partitionCount: 8, envs: { "redis.types": "all" } });
    const send = async (...words) =>
      (await new FrontClient(frontOf(client, "t")).pipeline([words]))[0];
    for (let i = 0; i < 4; i++) await send("rpush", "large", "v".repeat(MIB / 2));
    const across = "return #redis.call('lrange', KEYS[1], 0, -1) + redis.call('incr', KEYS[2])";
    const run = (key) => send("eval", across, "2", key, "count");
    const [memory, other] = [memoryOf(threadMemory), {}];
    setLimits();
    assert.ok(memory.tryLargeRead(other));
    assert.equal(await run("large"), 5);
    memory.fetchedBytes += memory.scriptBytesMax;
    assert.equal(await run("small"), 2);
    assert.match(String(await run("large")), /TRYAGAIN Another request/);
    const waiting = run("large");
    await sleep(10_000);
    assert.equal(await send("get", "count"), "2");
    memory.endLargeRead(other);
    assert.equal(await waiting, 7);
    assert.equal(memory.fetchedBytes -= memory.scriptBytesMax, 0);
  }));
