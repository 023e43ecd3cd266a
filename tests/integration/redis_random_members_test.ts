// The distribution of random members and keys, which a comparison of single replies cannot check. The simulator seeds the draws.

import assert from "node:assert/strict";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

/** Names of very different density, in their stored order. */
function namesOf(length) {
  return Array.from({ length }, (_, i) => i < 0.85 * length ? `a${1e6 + i}` : `z${1e6 + 7 * i}`);
}

/** A chi-squared test over ten ranges of ranks. A uniform draw exceeds the bound once in a million times. */
function uniformityOf(names) {
  const ranks = new Map(names.map((name, i) => [name, i]));
  return (drawn, length, what) => {
    const counts = Array(10).fill(0);
    for (const name of drawn) counts[Math.floor(10 * ranks.get(name) / names.length)]++;
    assert.equal(counts.reduce((a, b) => a + b), length, `${what}: ${String(drawn).slice(0, 200)}`);
    const chiSquared = counts.reduce((sum, n) => sum + (n - length / 10) ** 2 / (length / 10), 0);
    assert.ok(chiSquared < 45, `${what}: ${counts}`);
  };
}

const TYPES = {
  set: { add: "sadd", remove: "srem", draw: "srandmember", item: (name) => [name] },
  hash: { add: "hset", remove: "hdel", draw: "hrandfield", item: (name) => [name, `v${name}`] },
  zset: { add: "zadd", remove: "zrem", draw: "zrandmember", item: (name) => [name.slice(1), name] },
};
const REPEAT = `local all = {}
for i = 1, ARGV[2] do all[i] = redis.call(ARGV[1], KEYS[1]) end
return all`;

function test(name, envs, run) {
  Deno.test(name, () =>
    withSimulatedCluster(async ({ client }) => {
      await client.admin.createTable("keys", {
        partitionCount: 2,
        envs: { "redis.types": "all", ...envs },
      });
      const redis = new FrontClient(frontOf(client, "keys"));
      const call = async (...words) => (await redis.pipeline([words.map(String)]))[0];
      await run({ redis, call, table: client.table("keys"), admin: client.admin });
    }));
}

/** Leaves a key with `names`, after others between them were removed. */
async function fill(call, type, names) {
  const { add, remove, item } = TYPES[type];
  const removed = names.slice(0, 1000).map((name) => `${name}0`);
  const all = [...names, ...removed];
  for (let at = 0; at < all.length; at += 5000) {
    await call(add, type, ...all.slice(at, at + 5000).flatMap(item));
  }
  await call(TYPES[type].draw, type);
  assert.equal(await call(remove, type, ...removed), removed.length);
}

/** The results of 200 single commands on each route. Writes to other keys make MULTI a cross-partition transaction. */
async function singleDraws({ redis, call }, name, key) {
  const commands = Array(200).fill([name, key]);
  const others = ["a", "b", "c", "d"].map((other) => ["incr", other]);
  const multi = async (...inner) =>
    (await redis.pipeline([["multi"], ...inner, ["exec"]])).at(-1).slice(0, 200);
  return Object.entries({
    pipeline: await redis.pipeline(commands),
    script: await call("eval", REPEAT, 1, key, name, 200),
    multi: await multi(...commands),
    transaction: await multi(...commands, ...others),
  });
}

for (const [type, { draw }] of Object.entries(TYPES)) {
  test(`Random members of a large ${type} are uniform on every route`, {}, async (world) => {
    const { call } = world;
    const names = namesOf(14_000);
    const assertUniform = uniformityOf(names);
    await fill(call, type, names);
    for (const [route, drawn] of await singleDraws(world, draw, type)) {
      assertUniform(drawn, 200, route);
    }
    for (const count of [100, -100, 1000, 11_000, -11_000]) {
      const drawn = await call(draw, type, count);
      assertUniform(drawn, Math.abs(count), count);
      assertUniform(drawn.slice(0, 100), 100, `the first of ${count}`);
      assert.ok(count < 0 || new Set(drawn).size === count);
    }
    const script = "return redis.call(ARGV[1], KEYS[1], 1000)";
    assertUniform(await call("eval", script, 1, type, draw), 1000, "1000 in a script");
    if (type !== "set") {
      const pairs = await call(draw, type, 20, type === "hash" ? "withvalues" : "withscores");
      for (let i = 0; i < 40; i += 2) {
        assert.equal(pairs[i + 1], type === "hash" ? `v${pairs[i]}` : pairs[i].slice(1));
      }
      return;
    }
    const popped = [];
    for (const [route, drawn] of await singleDraws(world, "spop", type)) {
      assertUniform(drawn, 200, `spop: ${route}`);
      popped.push(...drawn);
    }
    for (const count of [500, 10_500]) {
      const drawn = await call("spop", type, count);
      assertUniform(drawn, count, `spop ${count}`);
      popped.push(...drawn);
    }
    assert.equal(await call("scard", type), names.length - popped.length);
    const left = await call("smembers", type);
    assert.equal(new Set([...popped, ...left]).size, names.length);
    assert.equal(popped.length + left.length, names.length);
  });
}

test(
  "Without an index, random members are counted",
  { "redis.encodings": "basic" },
  async (world) => {
    const names = namesOf(13_000);
    await fill(world.call, "set", names);
    for (const name of ["srandmember", "spop"]) {
      for (const [route, drawn] of await singleDraws(world, name, "set")) {
        uniformityOf(names)(drawn, 200, `${name}: ${route}`);
      }
    }
    assert.equal(await world.table.scan("set", { stored: true }).count(), 13_000 - 800 + 1);
  },
);

test("A table that cannot be written counts its random members", {}, async (world) => {
  const names = namesOf(13_000);
  await world.call("sadd", "set", ...names);
  await world.admin.updateEnvs("keys", {
    set: { "replica.deny_client_request": "reconfig*write" },
  });
  await sleep(15_000);
  const assertUniform = uniformityOf(names);
  assertUniform(
    await world.redis.pipeline(Array(100).fill(["srandmember", "set"])),
    100,
    "pipeline",
  );
  assertUniform(await world.call("eval_ro", REPEAT, 1, "set", "srandmember", 200), 200, "script");
  assertUniform(await world.call("srandmember", "set", 1000), 1000, "1000");
  assert.equal(await world.table.scan("set", { stored: true }).count(), 13_001);
});

test("RANDOMKEY is uniform, however the keys are spread over partitions", {}, async (world) => {
  const names = Array.from({ length: 100 }, (_, i) => `{${i < 90 ? "a" : "d"}}${100 + i}`);
  await world.call("mset", ...names.flatMap((name) => [name, 1]));
  const script = ["eval", "return redis.call('randomkey')", "0"];
  for (const words of [["randomkey"], script]) {
    uniformityOf(names)(await world.redis.pipeline(Array(200).fill(words)), 200, words[0]);
  }
});
