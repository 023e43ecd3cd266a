// The distribution of random members, which a comparison of single replies cannot check.

import assert from "node:assert/strict";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

/** Names of very different density, in their stored order. */
const NAMES = Array.from({ length: 13_000 }, (_, i) => i < 11_000 ? `a${100_000 + i}` : `z${i}`);
const RANKS = new Map(NAMES.map((name, i) => [name, i]));

/** A chi-squared test over ten ranges of ranks. A uniform draw exceeds the bound once in a million times. */
function assertUniform(drawn, what) {
  const counts = Array(10).fill(0);
  for (const name of drawn) counts[Math.floor(10 * RANKS.get(name) / NAMES.length)]++;
  assert.equal(counts.reduce((a, b) => a + b), drawn.length, what);
  const expected = drawn.length / 10;
  const chiSquared = counts.reduce((sum, count) => sum + (count - expected) ** 2 / expected, 0);
  assert.ok(chiSquared < 45, `${what}: ${counts}`);
}

Deno.test("Random members of a large collection are uniform, whatever their names", () =>
  withSimulatedCluster(async ({ client }) => {
    await client.admin.createTable("keys", { partitionCount: 1, envs: { "redis.types": "all" } });
    const redis = new FrontClient(frontOf(client, "keys"));
    const deleted = NAMES.slice(0, 500).map((name) => `m${name}`);
    for (const some of [NAMES, deleted]) {
      await redis.say("sadd", "set", ...some);
      await redis.say("hset", "hash", ...some.flatMap((name) => [name, "v"]));
      await redis.say("zadd", "zset", ...some.flatMap((name, i) => [String(i), name]));
    }
    await redis.pipeline(
      [["srem", "set"], ["hdel", "hash"], ["zrem", "zset"]].map((words) => [...words, ...deleted]),
    );
    for (const words of [["srandmember", "set"], ["hrandfield", "hash"], ["zrandmember", "zset"]]) {
      assertUniform(await redis.pipeline(Array(200).fill(words)), words[0]);
      for (const count of ["100", "-100", "500"]) {
        assertUniform((await redis.say(...words, count)).words, `${words[0]} ${count}`);
      }
    }
    const [pairs] = await redis.pipeline([["zrandmember", "zset", "20", "withscores"]]);
    for (let i = 0; i < 40; i += 2) assert.equal(Number(pairs[i + 1]), RANKS.get(pairs[i]));
    const script = "return redis.call('zrandmember', KEYS[1], 100)";
    assertUniform((await redis.say("eval", script, "1", "zset")).words, "a script");
    assertUniform(await redis.pipeline(Array(200).fill(["spop", "set"])), "spop");
  }));
