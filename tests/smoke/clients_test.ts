// The main job, end to end: a real Redis client and transactions on a replicated cluster whose servers are killed.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";

const ELEMENTS = Array.from({ length: 1000 }, (_, i) => `element ${i}`);

Deno.test("Redis data and transactions survive a killed server and a restart of the cluster", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("cache", 4, 3, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("cache", 3);
    await cluster.createTable("accounts", 4, 3);
    const flags = ["--redis-tables=cache", "--redis-timeout=30s"];
    await using gateway = await new Front(cluster, flags).start();
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const redis = new Redis(`redis://${gateway.address}`);
    const balances = () =>
      Promise.all(["a", "b"].map(async (account) => {
        return Number(fromUtf8((await client.table("accounts").get(account, "balance"))!));
      }));
    const transfer = () =>
      client.transact(async (tx) => {
        const accounts = tx.table("accounts");
        const balance = Number(fromUtf8((await accounts.get("a", "balance"))!));
        accounts.set("a", "balance", String(balance - 10));
        accounts.incr("b", "balance", 10);
      });
    try {
      await client.table("accounts").set("a", "balance", "100");
      await transfer();
      await redis.rpush("queue", ...ELEMENTS);
      await redis.set("session", "token", "EX", 3600);

      await cluster.kill("r1");
      await Promise.all([transfer(), transfer()]);
      const replies = await redis.multi().rename("queue", "renamed").incr("count").exec();
      assert.deepEqual(replies, [[null, "OK"], [null, 1]]);

      await cluster.start("r1");
      for (const table of ["cache", "accounts"]) await cluster.waitForTable(table, 3);
      await cluster.killAll();
      await cluster.startAll();
      for (const table of ["cache", "accounts"]) await cluster.waitForTable(table, 3);
      assert.deepEqual(await balances(), [70, 30]);
      assert.deepEqual(await redis.lrange("renamed", 0, -1), ELEMENTS);
      assert.deepEqual(await redis.mget("session", "count", "queue"), ["token", "1", null]);
      assert.ok(await redis.ttl("session") > 0);
    } finally {
      redis.disconnect();
    }
  });
});
