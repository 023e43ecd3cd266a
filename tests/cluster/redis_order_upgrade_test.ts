// A table of the last release without ordered pipelines keeps its behavior through an upgrade and a restore, and a new one is ordered.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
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

const KEYS = [..."abcdefgh"];

async function modeOf(redis, database) {
  await redis.select(database);
  await redis.get("a");
  return /pipelines:(\w+)/.exec(await redis.info("server"))[1];
}

async function useSeveralKeys(redis) {
  const replies = await redis.pipeline(KEYS.map((key) => ["incr", key])).exec();
  assert.deepEqual(replies, KEYS.map(() => [null, 1]));
  assert.deepEqual(await redis.mget(KEYS), KEYS.map(() => "1"));
  assert.equal(await redis.del(KEYS), KEYS.length);
}

Deno.test(
  "Only tables that are created after the upgrade are ordered",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const [meta, replica] = ["meta", "replica"].map((role) => new Server(role, role, dir));
      await using _servers = {
        [Symbol.asyncDispose]: () => Promise.all([meta.kill(), replica.kill()]),
      };
      Deno.mkdirSync(`${dir}/backups`);
      Deno.writeTextFileSync(`${dir}/backups/pegasus-store`, "");
      Deno.writeTextFileSync(`${dir}/stores.toml`, `[here]\nurl = "file://${dir}/backups"\n`, {
        mode: 0o600,
      });
      const restart = async (server, program) => {
        await server.stop();
        await server.start(program, [
          `--backup-stores=${dir}/stores.toml`,
          ...server === meta ? [] : [`--meta=${meta.address}`],
        ]);
      };
      const shell = (line) =>
        run(ROOT, "shell", `--meta=${meta.address}`, "--timeout=60000", "-e", line);
      const create = (name) =>
        waitFor(name, () => shell(`create ${name} -p 4 -r 1`).then(() => true, () => false));
      await restart(meta, old);
      await restart(replica, old);
      await create("old");
      await restart(meta, ROOT);
      await create("new");
      const flags = ["--redis-tables=old,new,old_copy,new_copy", "--redis-timeout=60s"];
      await using gateway = await new Front({ metas: [meta.address] }, flags).start();
      const redis = new Redis(`redis://${gateway.address}`);
      using _connection = { [Symbol.dispose]: () => redis.disconnect() };
      for (const [database, mode] of ["legacy", "ordered"].entries()) {
        assert.equal(await modeOf(redis, database), mode);
        await useSeveralKeys(redis);
      }

      await restart(replica, ROOT);
      await useSeveralKeys(redis);
      await shell(
        ["old", "new"].map((name) =>
          `backup_app ${name} -b here; restore_app ${name} -b here -n ${name}_copy`
        ).join("; "),
      );
      assert.deepEqual([await modeOf(redis, 2), await modeOf(redis, 3)], ["legacy", "ordered"]);

      const value = "x".repeat(7 * 1024 * 1024);
      const oversized = KEYS.slice(4).flatMap((key) => [key, value]);
      assert.equal(await redis.mset(oversized), "OK");
      assert.equal(await redis.exists(KEYS), KEYS.length - 4);
      // Together, these values exceed what a transaction may read.
      for (const key of KEYS) await redis.set(key, value);
      assert.equal(await redis.del(KEYS), KEYS.length);
      await redis.select(0);
      assert.equal(await redis.mset(oversized), "OK");
    }, RELEASES[4]),
);

Deno.test(
  "add_dup creates its table in a cluster that does not know redis.pipelines",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const servers = [];
      await using _servers = {
        [Symbol.asyncDispose]: () => Promise.all(servers.map((server) => server.kill())),
      };
      const start = async (name, program) => {
        const [meta, replica] = ["meta", "replica"].map((role) =>
          new Server(role, `${name}-${role}`, dir)
        );
        servers.push(meta, replica);
        await meta.start(program, []);
        await replica.start(program, [`--meta=${meta.address}`]);
        const shell = (line) =>
          run(ROOT, "shell", `--meta=${meta.address}`, "--timeout=60000", "-e", line);
        await waitFor(name, () => shell(`create ${name} -p 1 -r 1`).then(() => true, () => false));
        return { shell, address: meta.address };
      };
      const east = await start("other", old);
      const west = await start("plain", ROOT);
      await west.shell(
        `add_cluster west 1 --self; add_cluster east 2 -m ${east.address}; use plain; set h s one; ` +
          "create tuned -p 1 -r 1; use tuned; set_app_envs redis.pipelines concurrent; set h s two; " +
          "add_dup plain east --wait; add_dup tuned east --wait",
      );
      assert.match(await east.shell("use plain; get h s; use tuned; get h s"), /\bone\b.*\btwo\b/s);
    }, RELEASES[4]),
);
