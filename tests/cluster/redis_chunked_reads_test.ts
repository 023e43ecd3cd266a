// What the native and Thrift protocols and the shell read of a chunked Redis string. docs/operate/redis-tables.md, "Encodings".

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { encodeKey, nextHashKey } from "../../src/schema/key_format.ts";
import { OriginalTable } from "../support/original_client.ts";
import { withRedisTables } from "../support/redis_tables.ts";

const VALUE = `${"x".repeat(20_000)}${"\0".repeat(30_000)}y`;
const TOO_LONG = /"sparse" has 33554433 bytes.*Redis client/;
const INVALID_ARGUMENT = 4;

const text = (bytes) => Buffer.from(bytes).toString("latin1");
const valuesOf = (rows) => rows.map(({ value }) => text(value));

/** The reads of a whole key, each of which returns its values. */
function nativeReads(client, key) {
  const table = client.table("tags");
  const check = { sortKey: "", type: "exist", returnValue: true };
  const all = async (scan) => valuesOf(await Array.fromAsync(scan));
  const range = async (options) => valuesOf((await table.multiGet(key, options)).rows);
  const hashKeyFilter = { type: "exact", pattern: key };
  return {
    get: async () => [text(await table.get(key, ""))],
    range: () => range({}),
    reverse: () => range({ reverse: true, countMax: 1 }),
    "without the chunks in range": () => range({ stop: "a" }),
    list: async () => valuesOf((await table.list(key)).rows),
    scan: () => all(table.scan(key)),
    versions: () => all(table.scan(key, { returnVersion: true })),
    heads: () =>
      all(table.fullScan({ hashKeyFilter, sortKeyFilter: { type: "exact", pattern: "" } })),
    transaction: () => client.transact(async (tx) => [text(await tx.table("tags").get(key, ""))]),
    "transaction range": () =>
      client.transact(async (tx) => valuesOf(await tx.table("tags").getRange(key, {}))),
    checkAndMutate: async () => [
      text((await table.checkAndMutate(key, check, [{ remove: "other" }])).value),
    ],
  };
}

async function chunked({ tags, client }, key) {
  await tags.call("set", key, "x".repeat(20_000));
  await tags.call("setrange", key, 50_000, "y");
  assert.ok(await client.table("tags").scan(key, { stored: true }).count() > 1);
}

const STORIES = {
  async "native reads return the value in one row, or name the limit"(world) {
    const { tags, client } = world;
    await chunked(world, "log");
    await tags.call("pexpire", "log", 9_000_500);
    for (const [name, read] of Object.entries(nativeReads(client, "log"))) {
      const values = await read();
      assert.ok(values.length === 1 && values[0] === VALUE, name);
    }
    assert.equal(await client.table("tags").sortKeyCount("log"), 1);
    await tags.call("setbit", "sparse", 2 ** 28, 1);
    for (const [name, read] of Object.entries(nativeReads(client, "sparse"))) {
      await assert.rejects(read, TOO_LONG, name);
    }
    const exists = { sortKey: "", type: "exist" };
    assert.ok(
      (await client.table("tags").checkAndMutate("sparse", exists, [{ remove: "a" }])).passed,
    );
  },

  async "a string that is too long for a row does not stop a scan of the table"(world) {
    const { tags, client, shell } = world;
    const table = client.table("tags");
    await tags.call("setrange", "{t}log", 0, VALUE);
    for (const bit of [2 ** 28, 2 ** 20, 1]) await tags.call("setbit", "{t}bits", bit, 1);
    await tags.call("set", "{t}behind", "v");
    const hashKeyFilter = { type: "anywhere", pattern: "{t}" };
    const scan = (more) =>
      Array.fromAsync(table.fullScan({ hashKeyFilter, batchSize: 1, ...more }));
    const rows = await scan();
    const stored = (await scan({ stored: true })).filter((row) =>
      text(row.hashKey).endsWith("bits")
    );
    assert.equal(stored.length, 4);
    assert.deepEqual(valuesOf(rows), [VALUE, ...valuesOf(stored), "v"]);
    const { partitionCount } = await client.admin.tableConfig("tags");
    for (const [i, { hashKey, sortKey }] of rows.entries()) {
      const rest = Array.from(
        { length: partitionCount },
        (_, index) => scan({ partitions: [index], after: { hashKey, sortKey } }),
      );
      assert.deepEqual(valuesOf((await Promise.all(rest)).flat()), valuesOf(rows.slice(i + 1)));
    }
    await tags.call("setbit", "active", 2 ** 28, 1);
    for (const command of ["redis_keys", "redis_keys --match active", "redis_value active"]) {
      assert.match(
        JSON.stringify((await shell("tags", command)).result),
        /"size":33554433/,
        command,
      );
    }
    await shell("tags", "full_scan; rows; rows active; count_data -v prefix -z v");
  },

  async "native rows of a table with slots can be read together with the empty sort key"(
    { client },
  ) {
    const table = client.table("slots");
    await table.set("native", "a", "v");
    const keys = ["", "a"].map((sortKey) => ({ hashKey: "native", sortKey }));
    assert.deepEqual(valuesOf((await table.multiGet("native", ["", "a"])).rows), ["v"]);
    assert.deepEqual(valuesOf(await table.batchGet(keys)), ["v"]);
    await assert.rejects(table.multiGet("native", [""]), /another hash key/);
    await table.del("native", "a");
  },

  async "conditions compare the value, and a TTL can be set"(world) {
    const { tags, client } = world;
    const table = client.table("tags");
    await chunked(world, "log");
    const equals = (operand) => ({ sortKey: "", type: "bytes_equal", operand });
    const write = (check) =>
      client.write([{
        table: "tags",
        hashKey: "log",
        checks: [check],
        changes: [{ remove: "a" }],
      }]);
    await write(equals(VALUE));
    await write({ sortKey: "", type: "match_postfix", operand: "y" });
    await assert.rejects(write(equals("x")));
    await assert.rejects(table.incr("log", "", 1), { codeName: "INVALID_ARGUMENT" });
    await client.transact(async (tx) => {
      tx.table("tags").set("copy", "", await tx.table("tags").get("log", ""));
    });
    assert.equal(await tags.call("strlen", "copy"), VALUE.length);

    assert.ok(await table.expire("log", "", 5000));
    assert.ok(await tags.call("ttl", "log") > 4000);
    assert.ok(text(await table.get("log", "")) === VALUE);
    await chunked(world, "log");
    assert.ok((await table.checkAndSet("log", equals(VALUE), { value: "new" })).passed);
    assert.equal(await tags.call("get", "log"), "new");
  },

  async "a scan reads the chunks of its own snapshot"(world) {
    const { tags, client } = world;
    const keys = ["{s}1", "{s}2", "{s}3"];
    for (const key of keys) await tags.call("setrange", key, 0, VALUE);
    const hashKeyFilter = { type: "anywhere", pattern: "{s}" };
    const values = [];
    for await (const row of client.table("tags").fullScan({ hashKeyFilter, batchSize: 1 })) {
      values.push(text(row.value));
      for (const key of keys) await tags.call("setrange", key, 9000, "changed");
    }
    assert.deepEqual(values.map((value) => value === VALUE), [true, true, true]);
  },

  async "Thrift reads return the value, or fail"(world) {
    await chunked(world, "log");
    await world.tags.call("setbit", "sparse", 2 ** 28, 1);
    const table = await OriginalTable.open(world.metas[0], "tags", 1);
    const reads = (name) => {
      const hash_key = utf8(name);
      const key = encodeKey(hash_key, EMPTY);
      const range = { start_key: key, start_inclusive: true, stop_key: nextHashKey(hash_key) };
      const check = { hash_key, check_sort_key: EMPTY, check_type: 3, return_check_value: true };
      const set = { set_diff_sort_key: true, set_sort_key: utf8("a"), set_value: EMPTY };
      return [
        ["GET", key],
        ["MULTI_GET", { hash_key, start_inclusive: true }],
        ["GET_SCANNER", range],
        ["CHECK_AND_SET", { ...check, ...set }],
      ];
    };
    try {
      for (const [name, request] of reads("log")) {
        const { kvs, value, check_value } = (await table.call(name, "log", request)).response;
        const values = valuesOf(kvs ?? [{ value: value ?? check_value }]);
        assert.ok(values.length === 1 && values[0] === VALUE, name);
      }
      for (const [name, request] of reads("sparse")) {
        const { response } = await table.call(name, "sparse", request);
        assert.equal(response.error, INVALID_ARGUMENT, name);
      }
    } finally {
      await table.close();
    }
  },

  async "the shell prints values, and its tools move strings of any length"(world) {
    const { tags, slots, shell, dir } = world;
    await tags.call("setrange", "log", 0, "z".repeat(20_000));
    await tags.call("setbit", "sparse", 2 ** 28, 1);
    for (const command of ["hash_scan log", "multi_get_range log '' ''", "full_scan -x log"]) {
      assert.match((await shell("tags", command)).text, /"z{20000}"/, command);
    }
    assert.match((await shell("tags", "hash_scan sparse", 1)).text, /33554433 bytes/);
    // A name of an earlier step may still have chunks that the sweeper has not removed.
    await tags.call("setbit", "unused", 2 ** 28, 1);
    assert.equal((await shell("tags", "hash_scan unused --stored")).result.length, 2);
    for (const copy of ["copy_data slots", `export ${dir}/keys; use slots; import ${dir}/keys`]) {
      await slots.call("flushall");
      await shell(
        "tags",
        `check_redis_keys; count_data -a; top_rows largest; top_rows oldest; ${copy}`,
      );
      assert.equal(await slots.call("bitpos", "sparse", 1), 2 ** 28);
    }
    assert.ok(await tags.call("memory", "usage", "sparse") > 0);
    await shell("tags", "clear_data -h anywhere -x s -f; clear_data -v prefix -z zz -f");
    assert.equal(await tags.call("exists", "sparse", "log"), 0);
  },
};

Deno.test("Other protocols on chunked strings", (t) =>
  withRedisTables(async (world) => {
    for (const [name, story] of Object.entries(STORIES)) {
      await world.tags.call("flushall");
      await world.shell("tags", "clear_data -f");
      await t.step(name, () => story(world));
    }
  }));
