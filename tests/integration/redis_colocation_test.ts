// redis.colocate from the gateway to the replicas.

import assert from "node:assert/strict";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

const envs = { "redis.types": "all", "redis.colocate": "bull:*:" };
const TAKE =
  "return redis.call('hget', 'bull:q:' .. redis.call('rpoplpush', KEYS[1], KEYS[2]), 'data')";

Deno.test("The keys of a queue need no transaction, and its jobs are single rows", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    await client.admin.createTable("jobs", { partitionCount: 4, envs });
    const transactions = [];
    intercept(({ name }) => void (name.startsWith("transaction") && transactions.push(name)));
    const redis = new FrontClient(frontOf(client, "jobs"));
    await redis.say("get", "warm");
    for (const id of "1234") {
      await redis.pipeline([["multi"], ["hset", `bull:q:${id}`, "data", id], [
        "lpush",
        "bull:q:wait",
        id,
      ], ["exec"]]);
      assert.deepEqual((await redis.say("eval", TAKE, "2", "bull:q:wait", "bull:q:active")).words, [
        id,
      ]);
    }
    await redis.say("mset", "bull:q:a", "1", "bull:q:b", "2");
    assert.deepEqual(transactions, []);
    const rows = await Array.fromAsync(client.table("jobs").fullScan());
    assert.equal(
      rows.filter(({ hashKey }) => new TextDecoder().decode(hashKey).endsWith("q:1")).length,
      1,
    );

    await redis.say("rename", "bull:q:1", "bull:other:1");
    assert.notDeepEqual(transactions, []);
    assert.deepEqual((await redis.say("keys", "*:1")).words, ["bull:other:1"]);

    await assert.rejects(client.table("jobs").set("bull:q:a", "", "hidden"), /would not find/);
    await assert.rejects(
      client.admin.updateEnvs("jobs", { set: { "redis.colocate": "rq:" } }),
      /only by create/,
    );
    await assert.rejects(
      client.admin.createTable("both", { envs: { ...envs, "redis.slots": "true" } }),
      /cannot be combined/,
    );
  }));
