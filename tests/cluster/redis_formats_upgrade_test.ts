// The Redis formats of cluster versions 3 and 4 beside the last releases without them: its data, servers, gateways and clusters.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { runShell } from "../../roles/shell/main_shell.ts";
import { openCluster } from "../../src/client/mod.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  run,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { addDelayed, MOVE_DUE, moveDue } from "../support/redis_backlog.ts";
import { checkMirror } from "../support/feed_mirror.ts";
import { Front } from "../support/redis_front.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { memoryIo } from "../unit/roles/shell/fake_shell.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { inputCalls } from "../../src/redis/evaluator/commands/large_writes/edit_input.ts";
import { REDIS_LIMIT } from "../../src/redis/evaluator/values/limits.ts";
import { OWN_VERSION, Version } from "../../src/schema/cluster_version.ts";

const COLOCATED = "-e redis.types=all,redis.colocate=rq:";
const MEMBERS = Array.from({ length: 12_000 }, (_, i) => [i, `m${i}`]).flat();

/** A meta server and a replica server. */
async function startCluster(stack, dir, name, program) {
  const [meta, replica] = ["meta", "replica"].map((role) =>
    new Server(role, `${name}-${role}`, dir)
  );
  stack.defer(() => Promise.all([meta.kill(), replica.kill()]));
  const restart = async (program, ...servers) => {
    for (const server of servers) {
      await server.stop();
      await server.start(program, [
        "--lease=20s",
        "--grace=22s",
        ...server === meta ? [] : [`--meta=${meta.address}`],
      ]);
    }
  };
  await restart(program, meta, replica);
  const client = stack.use(openCluster({ meta: [meta.address], timeoutMs: 60_000 }));
  await waitFor("a server", async () => (await client.admin.listNodes()).length > 0);
  const shell = async (line, expected = 0) => {
    const { io, printed } = memoryIo();
    const status = await runShell([`--meta=${meta.address}`, "--timeout=60000", "-e", line], {
      io,
    });
    assert.equal(status, expected, `${line}: ${printed.out}${printed.err}`);
    return printed.out + printed.err;
  };
  const connect = async (program, ...more) => {
    const flags = ["--redis-tables=t,queues", "--redis-timeout=60s", ...more];
    const main = program === ROOT ? undefined : `${program}/roles/main.ts`;
    const gateway = stack.use(new Front({ metas: [meta.address] }, flags, {}, main));
    return stack.adopt(new Redis((await gateway.start()).address), (redis) => redis.disconnect());
  };
  const isBasic = async (key, table = "t") => {
    const head =
      (await client.table(table).multiGet(key, { countMax: 1, stored: true })).rows[0].value;
    return head[0] !== 0xff || head[2] === 0;
  };
  /** Creates the hash "probe", and returns whether it is inline. */
  const inlines = async (redis) => {
    await redis.multi().del("probe").hset("probe", "f", 1).exec();
    return !await isBasic("probe");
  };
  return { client, meta, replica, restart, shell, connect, isBasic, inlines };
}

function story(title, body, release = RELEASES[4]) {
  Deno.test(title, needs("git", releasesMissing), () =>
    withPrevious(async (dir, old) => {
      await using stack = new globalThis.AsyncDisposableStack();
      await body((name, program) => startCluster(stack, dir, name, program), old);
    }, release));
}

story(
  "New Redis formats wait for the upgrade, serve an old gateway, and can be rolled back",
  async (start, old) => {
    const { meta, replica, restart, shell, connect, isBasic, inlines } = await start("one", old);
    await shell("create t -p 4 -r 1 -e redis.types=all");
    const [earlier, redis] = await Promise.all([connect(old), connect(ROOT)]);
    await earlier.hset("old", "a", 1);
    await earlier.zadd("scores", MEMBERS);
    await restart(ROOT, meta);
    assert.equal(await inlines(redis), false);
    assert.match(await shell(`create queues -r 1 ${COLOCATED}`, 1), /finish the upgrade/);
    await restart(ROOT, replica);
    const index = () =>
      waitFor(
        "a rank index",
        async () => await redis.zrank("scores", "m6000") === 6000 && !await isBasic("scores"),
      );
    await index();
    assert.equal(await inlines(redis), false, "an existing table keeps its encodings");
    await shell("use t; set_app_envs redis.encodings compact");
    await waitFor("inline hashes", () => inlines(redis));

    await redis.multi().hset("small", "a", 1, "b", 2, "c", 3).hset("old", "b", 2).setbit(
      "bits",
      800_000,
      1,
    ).exec();
    const areBasic = () =>
      Promise.all(["small", "bits", "scores", "old"].map((key) => isBasic(key)));
    assert.deepEqual(await areBasic(), [false, false, false, true]);
    assert.equal((await earlier.getBuffer("bits")).length, 100_001);
    assert.deepEqual(
      (await earlier.mgetBuffer("bits", "small", "scores")).map((value) => value?.length),
      [100_001, undefined, undefined],
    );
    await assert.rejects(earlier.get("small"), /WRONGTYPE/);
    assert.deepEqual((await earlier.keys("s*")).sort(), ["scores", "small"]);
    const replies = await earlier.multi().hvals("small").hdel("small", "a").hincrby("small", "b", 5)
      .bitcount("bits").zadd("scores", 1e6, "last").exec();
    assert.deepEqual(replies, [["1", "2", "3"], 1, 7, 1, 1].map((reply) => [null, reply]));
    assert.deepEqual(await redis.hgetall("small"), { b: "7", c: "3" });
    await index();

    await shell(`create queues -p 4 -r 1 ${COLOCATED}`);
    await Promise.all([earlier.select(1), redis.select(1)]);
    await redis.set("rq:a", 1);
    await assert.rejects(earlier.get("rq:a"), /redis.colocate/);
    await assert.rejects(earlier.mset("rq:a", 2, "rq:b", 2));
    assert.deepEqual(await redis.keys("*"), ["rq:a"]);
    await Promise.all([earlier.select(0), redis.select(0)]);

    await redis.hset("fresh", "f", 1);
    await shell("use t; set_app_envs redis.encodings basic");
    await waitFor("the setting", async () => !await inlines(redis));
    assert.match(await shell("use t; check_redis_keys --repair"), /3 repaired/);
    await restart(old, replica, meta);
    assert.deepEqual(
      await Promise.all([
        earlier.hgetall("fresh"),
        earlier.bitpos("bits", 1),
        earlier.zrank("scores", "last"),
      ]),
      [{ f: "1" }, 800_000, 12_000],
    );
  },
);

story(
  "add_dup converts Redis keys for a follower of an earlier build, and for a second master",
  async (start, old) => {
    const [west, east] = [await start("west", ROOT), await start("east", old)];
    // A meta server without tables does not serve routes during its first grace period.
    await east.shell("create other -p 1 -r 1");
    await west.shell("create t -p 1 -r 1 -e redis.types=all");
    const [redis, follower] = await Promise.all([west.connect(ROOT), east.connect(ROOT)]);
    await waitFor("inline hashes", () => west.inlines(redis));
    await redis.hset("h", "f", 1);
    await west.shell(`add_cluster west 1 --self; add_cluster east 2 -m ${east.meta.address}`);
    assert.match(await west.shell("add_dup t east --wait"), /Converted 2 Redis keys/);
    assert.equal(await west.inlines(redis), false);
    await waitFor("the converted hash", () => east.isBasic("h"));
    assert.deepEqual(await follower.hgetall("h"), { f: "1" });
    await east.restart(ROOT, east.meta, east.replica);
    await waitFor("inline hashes again", () => west.inlines(redis));
    await waitFor("the inline hash", async () => !await east.isBasic("probe"));
    assert.equal(await follower.hget("probe", "f"), "1");

    // Two masters keep each other's fields of a hash that was inline.
    await west.shell("create queues -p 1 -r 1 -e redis.types=all");
    await redis.select(1);
    await redis.hset("h", "a", 1, "b", 1);
    assert.match(await west.shell("add_dup queues east --peer --wait"), /Converted 1 Redis key/);
    await follower.select(1);
    await waitFor("the converted hash", () => east.isBasic("h", "queues"));
    await Promise.all([redis.hset("h", "a", 2), follower.hset("h", "b", 2)]);
    for (const master of [redis, follower]) {
      await waitFor("both fields", async () => (await master.hvals("h")).join() === "2,2");
    }
  },
);

story(
  "Released strings convert to chunks, and leases are written only between the upgrade and a rollback",
  async (start, old) => {
    const { client, meta, replica, restart, shell, connect, isBasic, inlines } = await start(
      "one",
      old,
    );
    await shell("create t -p 1 -r 1 -e redis.types=all");
    const [earlier, redis] = await Promise.all([connect(old), connect(ROOT)]);
    const [table, text] = [client.table("t"), "abc".repeat(100_000)];
    // Each key is converted by another kind of command, and starts with or without a header.
    const conversions = {
      written: ["setrange", 1, "b"],
      read: ["getbit", 1],
      native: ["expire", 90_000],
    };
    const names = Object.keys(conversions);
    await earlier.set("written", text);
    await earlier.set("read", text, "EX", 90_000);
    await table.set("native", "", text);
    await earlier.zadd("scores", MEMBERS);
    const convert = () =>
      Promise.all(
        Object.entries(conversions).map(async ([key, [name, ...args]]) => {
          await redis.call(name, key, ...args);
          return !await isBasic(key);
        }),
      );
    /** The generation of a draft has its top bit set. */
    const copiesByDraft = async () => {
      assert.equal(await redis.copy("scores", "copy", "REPLACE"), 1);
      return (await table.get("copy", ""))[11] >= 0x80;
    };
    /** Leaves a lease and an input row, as a gateway that dies before its commit does. */
    const abandon = async () => {
      const calls = [...inputCalls(utf8("scores"), 2n ** 63n, [[utf8("m0")]])];
      return (await table.structure(utf8("scores"), calls))[0].kind !== "error";
    };

    await restart(ROOT, replica);
    assert.deepEqual([await copiesByDraft(), await abandon()], [false, false]);
    await restart(ROOT, meta);
    await waitFor("a lease", abandon);
    assert.ok(await copiesByDraft());
    assert.equal(
      await redis.zrem("copy", Array.from({ length: 100_001 }, (_, i) => `m${i + 11_000}`)),
      1000,
    );
    assert.deepEqual(await convert(), [false, false, false]);
    await shell("use t; set_app_envs redis.encodings compact");
    await waitFor("chunks", async () => (await convert()).every(Boolean));
    const check = async (gateway) => {
      assert.ok((await gateway.mget(names)).every((value) => value === text));
      assert.deepEqual(
        await Promise.all(names.map(async (key) => await gateway.ttl(key) > 80_000)),
        [false, true, true],
      );
      assert.equal((await gateway.zrange("scores", 0, -1)).length, 12_000);
      assert.equal((await gateway.zrange("copy", 0, -1)).length, 11_000);
    };
    await check(redis);
    await check(earlier);

    assert.ok(await abandon());
    await shell("use t; set_app_envs redis.encodings basic");
    await waitFor("the setting", async () => !await inlines(redis));
    await shell("use t; check_redis_keys --repair");
    await restart(old, replica, meta);
    await check(earlier);
    assert.equal((await table.get("native", "")).length, 11 + text.length);
  },
);

story(
  "Rank indexes of sets and hashes wait for the upgrade, serve old programs, and can be rolled back",
  async (start, old) => {
    const { client, meta, replica, restart, shell, connect, isBasic } = await start("one", old);
    await shell("create t -p 4 -r 1 -e redis.types=all");
    const [earlier, redis] = await Promise.all([connect(old), connect(ROOT)]);
    await earlier.sadd("set", MEMBERS);
    await earlier.hset("hash", MEMBERS);
    const draw = () => Promise.all([redis.srandmember("set", 20), redis.hrandfield("hash", 20)]);
    const areBasic = async () => (await Promise.all([isBasic("set"), isBasic("hash")])).join();
    const index = () =>
      waitFor("rank indexes", async () => await draw() && await areBasic() === "false,false");
    await restart(ROOT, replica);
    for (let i = 0; i < 10; i++) await draw();
    assert.equal(await areBasic(), "true,true");
    await restart(ROOT, meta);
    await index();

    assert.equal((await earlier.smembers("set")).length, 24_000);
    assert.equal((await earlier.hkeys("hash")).length, 12_000);
    assert.equal(await earlier.copy("set", "copy"), 1);
    await redis.setrange("sparse", 0, "x".repeat(40_000));
    const library = await import(`${old}/src/client/mod.ts`);
    await using oldClient = library.openCluster({ meta: [meta.address], timeoutMs: 60_000 });
    await checkMirror(oldClient.table("t"), client.table("t"), "s", async () => {
      await redis.setbit("sparse", 2 ** 28, 1);
      await redis.sadd("set", "added");
      await redis.srem("set", "added");
    });
    await shell("create other -p 1 -r 1 -e redis.types=all");
    await run(
      old,
      "shell",
      `--meta=${meta.address}`,
      "-e",
      "use t; check_redis_keys; copy_data other",
    );
    assert.match(await shell("use other; check_redis_keys"), /4 keys checked/);
    const replies = await earlier.multi().srem("set", "m1").hdel("hash", "1").del("copy").exec();
    assert.deepEqual(replies, [[null, 1], [null, 1], [null, 1]]);
    await index();
    await shell("use t; check_redis_keys");

    await redis.multi().setbit("bits", 2 ** 28, 1).hset("small", "f", 1).exec();
    await restart(old, meta);
    await waitFor(
      "the lower version",
      async () => (await client.admin.tableConfig("t")).clusterVersion === Version.REDIS_FORMATS,
    );
    assert.match(await shell("use t; check_redis_keys --repair"), /2 inconsistent, 2 repaired/);
    await shell("use t; check_redis_keys");
    await restart(old, replica);
    assert.deepEqual([await earlier.setbit("more", 2 ** 28, 1), await isBasic("small")], [
      0,
      false,
    ]);
    assert.deepEqual([await earlier.scard("set"), await earlier.hlen("hash")], [23_999, 11_999]);
  },
  RELEASES[5],
);

story(
  "A script beyond the base limits changes nothing until the last server is upgraded",
  async (start, old) => {
    const { client, meta, replica, restart, shell, connect } = await start("one", old);
    await shell("create t -p 4 -r 1 -e redis.types=all");
    const redis = await connect(ROOT, "--memory-limit=8GiB");
    const backlog = { jobs: 1400, due: 1300, bytes: 20_000 };
    await addDelayed(redis, "delayed", backlog.jobs, backlog.bytes);
    for (const server of [meta, replica]) {
      await assert.rejects(
        redis.eval(MOVE_DUE, 2, "delayed", "ready", backlog.due - 1),
        ({ message }) => REDIS_LIMIT.test(message),
      );
      assert.deepEqual([await redis.zcard("delayed"), await redis.llen("ready")], [1400, 0]);
      await restart(ROOT, server);
    }
    const version = async () => (await client.admin.tableConfig("t")).clusterVersion;
    await waitFor("the cluster version", async () => await version() === OWN_VERSION);
    await moveDue(redis, "delayed", "ready", backlog);
  },
  RELEASES[5],
);
