// Restores, bulk loads and compaction rules on random Redis keys, compared through the Redis port. docs/operate/redis-tables.md.

import assert from "node:assert/strict";
import { runBackup } from "../../roles/offline/backup_tool.ts";
import { runBulk } from "../../roles/tools/bulk/main_bulk.ts";
import { only, retimed, withRedisTables } from "../support/redis_tables.ts";
import { seeded } from "../support/seed.ts";
import { waitFor } from "../support/wait.ts";

const STORIES = {
  async "a restore changes the TTLs of keys and fields, and selects keys by name"(
    { tags, slots, shell, random, dir },
  ) {
    await slots.scramble(random);
    const before = await slots.snapshot();
    await shell("slots", "backup_app slots -b here");
    const [backedUpAt] = await tags.call("time");
    const restored = async (name, flags) => {
      const { result } = await shell("slots", `restore_app slots -b here -n ${name} ${flags}`);
      await tags.call("flushall");
      const { result: copied } = await shell(name, "check_redis_keys; copy_data tags");
      assert.equal(result.rows, copied.rows);
      return await tags.snapshot();
    };
    assert.deepEqual(await restored("none", "--ttl none"), retimed(before, () => -1));

    const names = ["user:{t}zset", "hash}user:", "user:stream"];
    Deno.writeTextFileSync(`${dir}/names`, names.join("\n"));
    const named = only(before, ({ key }) => names.includes(key));
    assert.deepEqual(await restored("named", `--hash_keys ${dir}/names`), named);
    const { result: rows } = await shell(
      "slots",
      `backup_get -b here -a slots '${names[0]}'`,
      Object.values(named).some(({ key }) => key === names[0]) ? 0 : 1,
    );
    assert.equal(
      rows.length,
      (await shell("named", `count_data -h exact -x '${names[0]}'`)).result.rows,
    );

    const from = ["--stores", `${dir}/stores.toml`, "-b", "here", "-c", "test"];
    assert.equal(await runBackup(["export", `${dir}/backup`, ...from]), 0);
    await shell("tags", `import ${dir}/backup/slots.jsonl`);
    assert.deepEqual(await tags.snapshot(), before);

    await waitFor("the backup to age", async () => (await tags.call("time"))[0] - backedUpAt >= 2);
    const shifted = await restored("shifted", "--ttl shift --partition_count 2");
    const [id] = Object.keys(before);
    const shiftMs = shifted[id].times[0] - before[id].times[0];
    assert.ok(shiftMs > 0);
    assert.deepEqual(shifted, retimed(before, (ms) => ms < 0 ? ms : ms + shiftMs));
  },

  async "a bulk load takes an export, unless it would corrupt or hide keys"(
    { tags, slots, shell, random, dir },
  ) {
    const make = async (name, ...flags) => {
      const paths = ["--input", `${dir}/rows.jsonl`, "--output", `${dir}/objects/bulk/${name}`];
      assert.equal(
        await runBulk(["make", ...paths, "--partitions", "2", "--workers", "1", ...flags]),
        0,
      );
    };
    const load = async (table, words, status = 0) =>
      (await shell(table, `bulk_load start ${table} here/${words} --wait`, status)).text;
    await tags.call("flushall");
    await tags.scramble(random);
    await shell(
      "tags",
      `export ${dir}/rows.jsonl; create empty -p 2 -r 1 -e redis.types=all,redis.colocate=user:`,
    );
    await make("plain");
    assert.match(await load("empty", "plain", 1), /--redis tags --colocate 'user:'/);
    await make("colocated", "--redis", "tags", "--colocate", "user:");
    await shell("empty", "set unrelated '' kept");
    await load("empty", "colocated");
    assert.equal((await shell("empty", "get unrelated ''")).result, "kept");
    await shell("empty", "check_redis_keys");
    assert.match(await load("tags", "plain", 1), /has Redis collections.*--replace/);
    assert.match(await load("slots", "plain --replace", 1), /--redis slots/);

    await tags.call("set", "large", "v".repeat(2 << 20));
    const before = await tags.snapshot();
    await shell("tags", `export ${dir}/rows.jsonl`);
    await make("slotted", "--redis", "slots", "--ttl", "50000");
    await load("slots", "slotted --replace");
    const after = await slots.snapshot();
    const [defaultMs] = after["0/large"].times;
    assert.ok(defaultMs > 0);
    assert.deepEqual(after, retimed(before, (ms, i) => i === 0 && ms < 0 ? defaultMs : ms));
  },

  async "compaction rules delete whole keys by name, and change the TTL that clients see"(
    { tags, shell, random },
  ) {
    await tags.scramble(random);
    const before = await tags.snapshot();
    const seconds = Number((await tags.call("time"))[0]) + 500_000;
    const rules = [
      "-o delete --hashkey_pattern user: --hashkey_match prefix",
      "-o delete --sortkey_pattern e --sortkey_match prefix",
      "-o delete --sortkey_pattern m --sortkey_match anywhere",

      `-o update-ttl -u timestamp -v ${seconds} --start_ttl 0 --stop_ttl 0`,
      `-o update-ttl -u timestamp -v ${seconds + 60} --start_ttl 1 --stop_ttl 400000`,
    ].map((rule) => `add_compaction_operation ${rule};`).join("");
    await shell("tags", "set native e1 v; set native other v");
    await shell("tags", `${rules} manual_compact tags --yes`);
    assert.equal((await shell("tags", "count native")).result, 1);
    const kept = only(before, ({ key, db }) => db !== 0 || !key.startsWith("user:"));
    assert.deepEqual(
      await tags.snapshot(),
      retimed(kept, (ms, i) => i > 0 ? ms : 1000 * (ms < 0 ? seconds : seconds + 60)),
    );

    const others = only(kept, ({ key }) => !key.startsWith("user:"));
    assert.notEqual(Object.keys(others).length, Object.keys(kept).length);
    await shell(
      "tags",
      "del_app_envs user_specified_compaction; add_compaction_operation -o delete " +
        "--hashkey_pattern user: --hashkey_match prefix --all_databases; manual_compact tags --yes",
    );
    assert.deepEqual(Object.keys(await tags.snapshot()).sort(), Object.keys(others).sort());
  },

  async "a restore reports exactly the listed keys that it has not found"(
    { tags, slots, shell, dir },
  ) {
    Deno.writeTextFileSync(`${dir}/some`, "{t}agged\nuser:h1\nelsewhere\nabsent");
    for (const port of [tags, slots]) {
      const table = port.name;
      await port.call("mset", "{t}agged", "v", "user:h1", "v", "elsewhere", "v");
      await port.call("move", "elsewhere", 3);
      const { text } = await shell(
        table,
        `backup_app ${table} -b here; restore_app ${table} -b here -n some_${table} --hash_keys ${dir}/some`,
      );
      assert.match(text, /no rows for 1 of 4 hash keys: "absent"/);
    }
  },
};

Deno.test("The servers' row tools treat a Redis key as a whole", (test) =>
  withRedisTables(async (tools) => {
    for (const [name, story] of Object.entries(STORIES)) {
      await test.step(name, async () => {
        await story({ ...tools, random: seeded(name) });
        await tools.shell("tags", "check_redis_keys; use slots; check_redis_keys");
      });
    }
  }));
