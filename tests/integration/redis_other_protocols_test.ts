// What native clients see of Redis keys, and what Redis clients see of native rows.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

function test(name, envs, run) {
  Deno.test(name, () =>
    withSimulatedCluster(async ({ client }) => {
      await client.admin.createTable("keys", {
        partitionCount: 2,
        envs: { "redis.types": "all", ...envs },
      });
      const redis = new FrontClient(frontOf(client, "keys"));
      await run({ redis, client, table: client.table("keys") });
    }));
}

// The simulator's checker knows only stored rows, so this test needs a real server.
Deno.test("Point reads return a chunked string whole, or fail", async () => {
  await using gateway = await Gateway.start();
  const [redis, table] = [await gateway.connect(), gateway.cluster.table("first")];
  await redis.say(`SET log ${"x".repeat(20_000)}`);
  await redis.say("SETRANGE log 50000 y");
  assert.ok(await table.scan("log", { stored: true }).count() > 1);
  const expected = `${"x".repeat(20_000)}${"\0".repeat(30_000)}y`;
  const many = Array.from({ length: 300 }, (_, i) => i === 0 ? "" : `absent${i}`);
  const values = [
    await table.get("log", ""),
    (await table.multiGet("log", [""])).rows[0].value,
    (await table.multiGet("log", many)).rows[0].value,
    (await table.batchGet([{ hashKey: "log", sortKey: "" }]))[0].value,
  ];
  for (const value of values) assert.ok(fromUtf8(value) === expected);

  await redis.say(`SETBIT sparse ${2 ** 28} 1`);
  await assert.rejects(table.get("sparse", ""), /33554433 bytes.*Redis client/);
});

test(
  "A point read of a key that is stored elsewhere fails",
  { "redis.colocate": "rq:" },
  async ({ redis, client, table }) => {
    await redis.say("mset", "rq:a", "1", "other", "2");
    const reads = [
      () => table.get("rq:a", ""),
      () => table.exist("rq:a", ""),
      () => table.multiGet("rq:a", [""]),
      () => table.batchGet([{ hashKey: "rq:a", sortKey: "" }]),
      () => client.transact((tx) => tx.table("keys").get("rq:a", "")),
    ];
    for (const read of reads) await assert.rejects(read, /another hash key/);
    assert.equal(fromUtf8(await table.get("other", "")), "2");
    assert.equal(await table.get("absent", ""), undefined);
    assert.equal(await table.get("rq:a", "native"), undefined);
  },
);

Deno.test("SCAN returns every Redis key beside native rows, and no row that GET cannot find", async () => {
  await using gateway = await Gateway.start();
  const [redis, table] = [await gateway.connect("admin", 1), gateway.cluster.table("second")];
  const keys = Array.from({ length: 60 }, (_, i) => `session:${10_000 + i}`);
  assert.equal(await redis.say(`MSET ${keys.join(" 1 ")} 1`), "+OK");
  await Promise.all(keys.map((_, i) => table.set(`{u${100 + i}}:a`, "", "native")));
  const found = [];
  for (let cursor, page = 0; cursor !== "0"; page++) {
    // A page with other options cannot use the keys that the gateway has read ahead.
    const options = page % 2 === 0 ? "COUNT 5" : "COUNT 5 TYPE string";
    const words = (await redis.say(`SCAN ${cursor ?? 0} ${options}`)).split(" ");
    assert.equal(words[0], "*2", words.join(" "));
    cursor = words[2];
    found.push(...words.slice(4).filter((word) => !word.startsWith("$")));
  }
  assert.deepEqual(found, keys);
  assert.match(await redis.say("KEYS *"), /^\*60 /);
  assert.equal(await redis.say("DBSIZE"), ":60");
  await redis.say("FLUSHDB");
  assert.equal(await table.fullScan().count(), 60);
});
