// The steps of the Spark data source on Redis tables, compared with what a Redis client sees.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { Prng } from "../../src/base/prng.ts";
import { backUp } from "../support/backup_store.ts";
import { withRedisTables } from "../support/redis_tables.ts";
import { batchOf, readSlices, schemaOf, step } from "../support/spark_task.ts";
import { waitFor } from "../support/wait.ts";

const EXPIRY = 4_000_000_000;
const HASH = schemaOf("id string, a string, b bigint, ends bigint");
const STRING = schemaOf("id string, v string, ends bigint");
/** Too long for an inline hash. */
const LONG = "x".repeat(3000);
const HASHES = [["1", "one", 1, EXPIRY], ["{t}2", LONG, null, null], ["3", null, null, null]];
const STRINGS = [["1", "one", EXPIRY], ["{t}2", "", null]];
const KEYED = { key: "id", expiry_column: "ends" };

async function read(options, schema) {
  return await readSlices(options, (await step("plan_read", options, { schema })).result, schema);
}

async function write(options, schema, rows) {
  const { result: job } = await step("plan_write", options, { schema });
  await step("write", options, { job }, [batchOf(schema, rows)]);
}

async function build(options, schema, rows) {
  const { result: job } = await step("begin", options, { schema });
  const { output } = await step("route", options, { job, source: 0 }, [batchOf(schema, rows)]);
  const { result: parts } = await step("build", options, { job }, output);
  await step("commit", options, { job, parts });
}

async function checkWritten(port) {
  assert.deepEqual(await port.call("hmget", "user:h1", "a", "b", "ends"), ["one", "1", null]);
  assert.equal(await port.call("expiretime", "user:h1"), EXPIRY);
  assert.equal(await port.call("hstrlen", "user:h{t}2", "a"), LONG.length);
  assert.equal(await port.call("hlen", "user:h{t}2"), 1);
  assert.deepEqual(await port.call("hkeys", "user:h3"), ["id"]);
  assert.equal(await port.call("ttl", "user:h3"), -1);
}

async function checkWrites(port, live, shell) {
  const hashes = { ...live, ...KEYED, key_prefix: "user:h" };
  await port.call("rpush", "user:h1", "old");
  await port.call("hset", "user:h{t}2", "b", "5", "c", LONG);
  await write(hashes, HASH, HASHES);
  await checkWritten(port);
  assert.deepEqual(await read(hashes, HASH), HASHES.toSorted());
  assert.deepEqual(await read({ ...hashes, hash_key: "{t}2" }, HASH), [HASHES[1]]);

  const strings = { ...live, ...KEYED, key_prefix: "s:", layout: "value" };
  await write({ ...strings, ttl: "1000" }, STRING, STRINGS);
  assert.deepEqual(await port.call("mget", "s:1", "s:{t}2"), ["one", ""]);
  assert.equal(await port.call("expiretime", "s:1"), EXPIRY);
  assert.ok(Math.abs(await port.call("ttl", "s:{t}2") - 750) <= 251);
  await write(strings, STRING, STRINGS.map(([id]) => [id, "", 1]));
  assert.equal(await port.call("exists", "s:1", "s:{t}2"), 0);

  await write({ ...strings, database: "3" }, STRING, STRINGS);
  assert.deepEqual((await port.snapshot())["3/s:1"].contents, ["one"]);
  assert.deepEqual(await read(strings, STRING), []);
  await assert.rejects(read({ ...strings, key_prefix: "" }, STRING), /"user:h.*is a Redis hash/);
  await shell(port.name, "check_redis_keys");
}

async function checkMerges(port, live) {
  const merge = { ...live, ...KEYED, key_prefix: "m:", operation: "merge" };
  await port.call("hset", "m:1", "a", "old", "b", "5", "c", "kept");
  await port.call("expireat", "m:1", EXPIRY);
  await write(merge, HASH, [["1", "first", 1], ["1", "new", null], ["{t}2", LONG, 2, EXPIRY + 1], [
    "3",
  ]]);
  assert.deepEqual(await port.call("hmget", "m:1", "a", "b", "c"), ["new", null, "kept"]);
  assert.deepEqual(await read(merge, HASH), [["1", "new", null, EXPIRY], [
    "{t}2",
    LONG,
    2,
    EXPIRY + 1,
  ]]);
  await assert.rejects(read(merge, schemaOf("id string, A string, ends bigint")), /stored as "a"/);
  await write(merge, schemaOf("id string, ends timestamp"), [["1", 253_402_214_400_000_000n]]);
  assert.equal(new Date(await port.call("pexpiretime", "m:1")).getUTCFullYear(), 2152);
  await port.call("rpush", "m:list", "x");
  await assert.rejects(write(merge, HASH, [["list", "a", 1, 1]]), /"m:list": WRONGTYPE/);
  assert.equal(await port.call("llen", "m:list"), 1);
  await write({ ...merge, database: "3" }, HASH, [["1", "three", 3, EXPIRY]]);
  await write({ ...merge, operation: "delete" }, [HASH[0]], [["1"], ["{t}2"], ["list"], ["none"]]);
  assert.equal(await port.call("exists", "m:1", "m:{t}2", "m:list"), 0);
  assert.deepEqual(await read({ ...merge, database: "3" }, HASH), [["1", "three", 3, EXPIRY]]);
}

/** Compares reads of every database with the keys that Redis commands have made. */
async function checkReads(port, sources) {
  const keys = Object.values(await port.snapshot());
  const text = (latin) => new TextDecoder().decode(Buffer.from(latin, "latin1"));
  const seconds = (ms) => ms < 0 ? null : Math.ceil(ms / 1000);
  for (const source of sources) {
    for (const db of [0, 3, 15]) {
      const options = { ...source, ...KEYED, database: `${db}`, on_mismatch: "skip" };
      const own = (type) => keys.filter((key) => key.db === db && key.type === type);
      const hashes = own("hash").map(({ key, contents: [, names, values], times }) => [
        text(key),
        ...["a", "b"].map((name) =>
          names.includes(name) ? text(values[names.indexOf(name)]) : null
        ),
        seconds(times[0]),
      ]);
      assert.ok(hashes.length > 0);
      const schema = schemaOf("id binary, a binary, b binary, ends bigint");
      assert.deepEqual(await read(options, schema), hashes.sort());
      const names = await read({ ...options, layout: "value", key_pattern: "*user:*" }, [
        schema[0],
        schema[3],
      ]);
      assert.deepEqual(
        names,
        own("string").filter(({ key }) => key.includes("user:"))
          .map(({ key, times }) => [text(key), seconds(times[0])]).sort(),
      );
    }
  }
}

Deno.test("Spark tasks read and write whole Redis keys", (t) =>
  withRedisTables(async ({ tags, slots, shell, dir, metas }) => {
    const stores = `${dir}/stores.toml`;
    const liveOf = ({ name }) => ({ meta: metas.join(), table: name });
    await shell("tags", "set_app_envs redis.encodings compact");
    for (const port of [tags, slots]) {
      await t.step(
        `${port.name}: writes replace keys`,
        () => checkWrites(port, liveOf(port), shell),
      );
      await t.step(
        `${port.name}: hashes are merged and deleted`,
        () => checkMerges(port, liveOf(port)),
      );
    }
    await t.step("a dataset has hashes", async () => {
      const dataset = { stores, dataset: "here/d", partitions: "4", redis: "slots" };
      await build({ ...dataset, ...KEYED, key_prefix: "user:h" }, HASH, HASHES);
      await slots.call("flushall");
      await shell("slots", "bulk_load start slots here/d --replace --wait; check_redis_keys");
      await checkWritten(slots);
    });
    await t.step("chunked strings are whole, and expired fields are null", async () => {
      await tags.call("setrange", "chunks", 20_000, "end");
      const options = { ...liveOf(tags), ...KEYED, layout: "value", hash_key: "chunks" };
      assert.deepEqual(await read(options, STRING), [[
        "chunks",
        `${"\0".repeat(20_000)}end`,
        null,
      ]]);
      await tags.call("hpexpire", "user:h1", 1, "fields", 1, "a");
      await waitFor("the expiry", async () => await tags.call("hget", "user:h1", "a") === null);
      assert.deepEqual(await read({ ...liveOf(tags), ...KEYED, hash_key: "user:h1" }, HASH), [
        ["user:h1", null, 1, EXPIRY],
      ]);
    });
    await t.step("a table and its backup are read as Redis clients see them", async () => {
      await tags.call("hset", "user:h{t}2", "a", "short");
      const random = new Prng(1);
      for (let round = 0; round < 3; round++) await tags.scramble(random);
      await backUp({ metas }, ["tags"]);
      await checkReads(tags, [liveOf(tags), {
        stores,
        store: "here",
        cluster: "test",
        table: "tags",
      }]);
    });
  }));
