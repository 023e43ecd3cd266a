// Sorted sets and strings in the basic encoding: their conversion to rank indexes and chunks, and the tools.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { openCluster } from "../../src/client/mod.ts";
import { makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { ROOT, run } from "../support/previous_version.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";

/** More than a script may count. */
const MEMBERS = 105_000;
const TEXT = "abc".repeat(100_000);
const TABLES = ["old", "restored", "imported", "plain"];

async function connect(stack, { metas }) {
  const client = stack.use(openCluster({ meta: metas, timeoutMs: 60_000 }));
  const create = (name, envs = {}) =>
    client.admin.createTable(name, {
      partitionCount: 1,
      replicaCount: 1,
      envs: { "redis.types": "all", ...envs },
    });
  await waitFor(
    "a table",
    () => create("old", { "redis.encodings": "basic" }).then(() => true, () => false),
  );
  const gateway = stack.use(
    new Front({ metas }, [`--redis-tables=${TABLES}`, "--redis-timeout=60s"]),
  );
  const redis = new Redis(`redis://${(await gateway.start()).address}`);
  stack.defer(() => redis.disconnect());
  const shell = (line) =>
    run(ROOT, "shell", `--meta=${metas}`, "--timeout=60000", "--yes", "-e", line);
  return { client, create, redis, shell };
}

Deno.test(
  "Basic sorted sets and strings convert when they are read, and pass through the tools",
  async () => {
    const { dir, settings } = makeStore();
    await withCluster(
      { replicas: 1, settings: { ...settings, lease: "9s", grace: "10s" } },
      async (cluster) => {
        await using stack = new globalThis.AsyncDisposableStack();
        const { client, create, redis, shell } = await connect(stack, cluster);
        const headBytes = async (key, table = "old") =>
          (await client.table(table).multiGet(key, { countMax: 1, stored: true })).rows[0].value
            .length;
        const pairs = (from) => Array.from({ length: 10_000 }, (_, i) => from + (i >> 1));
        for (let i = 0; i < MEMBERS; i += 5000) await redis.zadd("large", pairs(i));
        await redis.zadd("z", pairs(0));
        await redis.set("s", TEXT, "EX", 90_000);

        await client.admin.updateEnvs("old", { set: { "redis.encodings": "rows" } });
        await waitFor("an index", async () => {
          assert.equal(await redis.zrank("z", 4000), 4000);
          return await headBytes("z") === 31;
        });
        assert.equal(
          await redis.eval("return redis.call('zrevrank', KEYS[1], 0)", 1, "large"),
          MEMBERS - 1,
        );
        await redis.del("large");
        await redis.append("s", "!");
        assert.ok(await headBytes("s") > TEXT.length);
        await client.admin.updateEnvs("old", { set: { "redis.encodings": "compact" } });
        await waitFor(
          "chunks",
          async () => await redis.getbit("s", 1) === 1 && await headBytes("s") === 31,
        );

        await create("imported", { "redis.encodings": "compact" });
        await create("plain", { "redis.encodings": "rows" });
        await shell("use old; copy_data plain");
        assert.ok(await headBytes("s", "plain") > TEXT.length);
        await redis.setbit("sparse", 2 ** 32 - 1, 1);
        const output = await shell(
          "use old; check_redis_keys; redis_value s; backup_app old -b here; restore_app old -b here -n restored --ttl shift; " +
            `export ${dir}/rows.jsonl; use imported; import ${dir}/rows.jsonl; check_redis_keys; use restored; check_redis_keys`,
        );
        assert.match(output, /abcabc/);
        assert.equal(await headBytes("z", "restored"), 31);

        for (const [database, table] of TABLES.entries()) {
          await redis.select(database);
          assert.deepEqual(await redis.zrange("z", 2500, 2501), ["2500", "2501"]);
          assert.ok(await redis.get("s") === `${TEXT}!` && await redis.ttl("s") > 80_000, table);
          assert.equal(await redis.bitpos("sparse", 1), table === "plain" ? -1 : 2 ** 32 - 1);
        }
      },
    );
    Deno.removeSync(dir, { recursive: true });
  },
);
