// Sorted sets and strings of the last release without rank indexes and chunks: their conversion, the tools, and a rollback.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { openCluster } from "../../src/client/mod.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  run,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { Front } from "../support/redis_front.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

/** More than a script may count. */
const MEMBERS = 105_000;
const TEXT = "abc".repeat(100_000);
const TABLES = ["old", "restored", "imported", "plain"];

async function startCluster(stack, dir, program) {
  const [meta, replica] = ["meta", "replica"].map((role) => new Server(role, role, dir));
  stack.defer(() => Promise.all([meta.kill(), replica.kill()]));
  Deno.mkdirSync(`${dir}/backups`);
  Deno.writeTextFileSync(`${dir}/backups/pegasus-store`, "");
  Deno.writeTextFileSync(`${dir}/stores.toml`, `[here]\nurl = "file://${dir}/backups"\n`, {
    mode: 0o600,
  });
  const restart = async (program, servers = [meta, replica]) => {
    for (const server of servers) {
      await server.stop();
      const flags = [`--backup-stores=${dir}/stores.toml`, "--lease=9s", "--grace=10s"];
      await server.start(program, server === meta ? flags : [...flags, `--meta=${meta.address}`]);
    }
  };
  await restart(program);
  const client = stack.use(openCluster({ meta: [meta.address], timeoutMs: 60_000 }));
  const create = (name, envs = {}) =>
    client.admin.createTable(name, {
      partitionCount: 1,
      replicaCount: 1,
      envs: { "redis.types": "all", ...envs },
    });
  await waitFor("a table", () => create("old").then(() => true, () => false));
  const gateway = stack.use(
    new Front({ metas: [meta.address] }, [`--redis-tables=${TABLES}`, "--redis-timeout=60s"]),
  );
  const redis = new Redis(`redis://${(await gateway.start()).address}`);
  stack.defer(() => redis.disconnect());
  const shell = (line) =>
    run(ROOT, "shell", `--meta=${meta.address}`, "--timeout=60000", "--yes", "-e", line);
  return { replica, restart, client, create, redis, shell };
}

Deno.test(
  "Released sorted sets and strings convert when they are read, pass through the tools, and survive a rollback",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      await using stack = new globalThis.AsyncDisposableStack();
      const { replica, restart, client, create, redis, shell } = await startCluster(
        stack,
        dir,
        old,
      );
      const headBytes = async (key, table = "old") =>
        (await client.table(table).multiGet(key, { countMax: 1, stored: true })).rows[0].value
          .length;
      const pairs = (from) => Array.from({ length: 10_000 }, (_, i) => from + (i >> 1));
      for (let i = 0; i < MEMBERS; i += 5000) await redis.zadd("large", pairs(i));
      await redis.zadd("z", pairs(0));
      await redis.set("s", TEXT, "EX", 90_000);

      await restart(ROOT);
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

      await restart(old, [replica]);
      await assert.rejects(redis.zadd("z", 1, "new"), /later version/);
      await assert.rejects(redis.get("s"), /later version/);
      await restart(ROOT, [replica]);
      for (const [database, table] of TABLES.entries()) {
        await redis.select(database);
        assert.deepEqual(await redis.zrange("z", 2500, 2501), ["2500", "2501"]);
        assert.ok(await redis.get("s") === `${TEXT}!` && await redis.ttl("s") > 80_000, table);
        assert.equal(await redis.bitpos("sparse", 1), table === "plain" ? -1 : 2 ** 32 - 1);
      }
    }, RELEASES[4]),
);
