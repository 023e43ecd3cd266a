// The steps of the Spark data source against a real cluster, without Spark.

import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import { hashKeyIn } from "../../src/redis/evaluator/key_rows/names.ts";
import { openCluster } from "../../src/client/mod.ts";
import { writeLive } from "../../roles/tools/spark/live_writer.ts";
import { readOptions } from "../../roles/tools/spark/options.ts";
import { WebHdfsStandIn } from "../conformance/webhdfs_stand_in.ts";
import { backUp, makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { batchOf, readSlices, schemaOf, step } from "../support/spark_task.ts";
import { waitFor } from "../support/wait.ts";

const schema = schemaOf("hash_key string, sort_key string, value string, expires_at bigint");
const EXPIRY = 4_000_000_000;
const ROWS = Array.from(
  { length: 300 },
  (_, i) => [i < 30 ? "" : `h${i % 50}`, `s${i}`, "v".repeat(i % 3), i % 2 ? EXPIRY : null],
).sort();

const plan = async (options) => (await step("plan_read", options)).result;
const asWritten = (rows) =>
  rows.map(([hash, sort, value, us]) => [hash, sort, value, us && us / 1e6]);

async function write(options, rows) {
  const { result: job } = await step("plan_write", options, { schema });
  await step("write", options, { job }, [batchOf(schema, rows)]);
}

async function checkFilters(source, partitions) {
  for (const [keys, tasks] of [[["h7", "h7"], 1], [["", "h7", "h8"], partitions], [[], 0]]) {
    const options = { ...source, hash_keys: JSON.stringify(keys) };
    const slices = await plan(options);
    assert.equal(slices.length, tasks);
    assert.deepEqual(
      asWritten(await readSlices(options, slices)),
      ROWS.filter(([hash]) => keys.includes(hash)),
    );
  }
}

async function checkRateLimit(client, live) {
  const options = { ...live, task_rows_per_second: "100" };
  const { result: job } = await step("plan_write", options, { schema });
  const rows = Array.from({ length: 30 }, (_, i) => ["paced", `${i}`, "v"]);
  const progress = [];
  let now = 0;
  await writeLive(readOptions("write", { options, filesDir: "/" }), job, [
    batchOf(schema, rows),
  ], {
    now: () => now,
    sleep: async (ms) => progress.push([now += ms, await client.table("t").scan("paced").count()]),
  });
  assert.deepEqual(progress, [[100, 0], [200, 10], [300, 20]]);
}

async function checkRedisTable(cluster, client, live, backup) {
  const envs = { "redis.types": "all" };
  await client.admin.createTable("r", { partitionCount: 2, replicaCount: 1, envs });
  await assert.rejects(write({ ...live, table: "r" }, ROWS), /is a Redis table.*"import"/);
  for (const key of ["{tag}a", "{tag}b"]) {
    await client.table("r").set(
      hashKeyIn({ isSlotted: false }, { database: 3, key: utf8(key) }),
      "",
      key,
    );
  }
  await backUp(cluster, ["r"]);
  for (const source of [live, backup]) {
    const options = { ...source, table: "r", hash_key: "{tag}a" };
    const rows = await readSlices(options, await plan(options));
    assert.deepEqual(rows.map((row) => row[2]), ["{tag}a"]);
  }
}

async function checkTypedColumns(cluster, client, live, backup) {
  await client.admin.createTable("typed", { partitionCount: 2, replicaCount: 1 });
  const schema = schemaOf("id int, name string, score double, ends bigint");
  const mapping = { table: "typed", key: "id", key_prefix: "u:", expiry_column: "ends" };
  const options = { ...live, ...mapping, compression: "zstd" };
  const { result: job } = await step("plan_write", options, { schema });
  const old = Array.from({ length: 1500 }, (_, id) => [id, `n${id}`, id / 4, null]);
  const changed = [[0, null, 1.5, EXPIRY], [1, null, null, null]];
  await step("write", options, { job }, [batchOf(schema, old), batchOf(schema, changed)]);
  await client.table("typed").set("other", "score", "high");
  await backUp(cluster, ["typed"]);
  for (const source of [live, backup]) {
    const read = async (more) => {
      const options = { ...source, ...mapping, compression: "zstd", ...more };
      return await readSlices(
        options,
        (await step("plan_read", options, { schema })).result,
        schema,
      );
    };
    assert.deepEqual(await read({}), [...changed, ...old.slice(2)].sort());
    assert.deepEqual(await read({ hash_keys: '[0, "07"]' }), [changed[0], old[7]]);
    await assert.rejects(read({ hash_key: "x" }), /does not fit "id"/);
    await assert.rejects(read({ compression: "none" }), /Key "u:\d+" does not fit/);
    await assert.rejects(read({ database: "1" }), /"database" requires a Redis table/);
  }
}

async function checkDeletes(client, live) {
  const create = (name, envs) =>
    client.admin.createTable(name, { partitionCount: 1, replicaCount: 1, envs });
  await create("d", {});
  const table = client.table("d", { codec: "text" });
  const save = async (more, columns, ...rows) => {
    const [options, schema] = [{ ...live, table: "d", ...more }, schemaOf(columns)];
    const { result: job } = await step("plan_write", options, { schema });
    await step("write", options, { job }, [batchOf(schema, rows)]);
  };
  await table.batchSet(
    [..."1234567"].flatMap((hashKey) =>
      ["", "a"].map((sortKey) => ({ hashKey, sortKey, value: "v" }))
    ),
  );
  const [operation, expiring] = ["delete", { key: "id", expiry_column: "ends" }];
  await save({ operation, key: "id" }, "id int, other string", [1, "x"], [9, null]);
  await save({ operation, key: "id", layout: "json" }, "id int", [2]);
  await save({ operation, key: "id,name" }, "id int, name string", [3, "a"]);
  await save({ operation }, "hash_key int, sort_key string", [4, "a"]);
  await save(expiring, "id int, ends timestamp", [5, 10n ** 15n], [6, 253_402_214_400_000_000n]);
  const expire = (id, us) => save(expiring, "id int, a string, ends timestamp", [id, "x", us]);
  await assert.rejects(expire(6, 0n), /ambiguous/);
  await expire(7, 1_000_000n);
  const left = await Array.fromAsync(table.fullScan(), (row) => row.hashKey + row.sortKey);
  assert.deepEqual(left.sort(), ["2a", "3", "4", "6", "6a", "6id", "7"]);
  await assert.rejects(save({ operation, key: "id" }, "id string", [""]), /is empty/);
  await assert.rejects(save({ operation: "merge", key: "id" }, "id int", [1]), /Redis table/);
  await create("strings", { "redis.types": "strings" });
  await client.table("strings").set("1", "", "v");
  await save({ operation, key: "id", table: "strings" }, "id int", [1]);
  assert.equal(await client.table("strings").exist("1", ""), false);
}

Deno.test("Spark tasks write and read a table and its backups", async (t) => {
  const { dir, settings } = makeStore();
  const stores = `${dir}/stores.toml`;
  await using hdfs = new WebHdfsStandIn({ isHttpFs: false, token: "token" });
  Deno.writeTextFileSync(`${dir}/token`, "token");
  Deno.writeTextFileSync(
    stores,
    `[here]\nurl = "${hdfs.endpoint.replace("http", "webhdfs")}/b"\ntoken-file = "${dir}/token"\n`,
  );
  const backup = { stores, store: "here", cluster: "test", table: "t" };
  let stored, firstBackup;
  await withCluster({ replicas: 1, settings }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const live = { meta: cluster.metas.join(), table: "t" };
    const create = (name, envs = {}) =>
      client.admin.createTable(name, { partitionCount: 2, replicaCount: 1, envs });
    await create("t", { default_ttl: "1000" });
    const slices = await plan(live);

    await t.step("rows keep their expiry times, and expired rows are absent", async () => {
      await write(live, [["gone", "", "old"], ...ROWS, ["gone", "", "v", 5]]);
      stored = await readSlices(live, slices);
      assert.deepEqual(asWritten(stored), ROWS);
      await checkFilters(live, 2);
    });
    await t.step("tasks that were planned before a split read every row once", async () => {
      await client.admin.splitTable("t", "start", 4);
      await waitFor("the split", async () => (await plan(live)).length === 4, {
        timeoutMs: 120_000,
      });
      await cluster.waitForTable("t", 1);
      assert.deepEqual(await readSlices(live, slices), stored);
      await backUp(cluster, ["t"]);
      firstBackup = await plan(backup);
    });
    await t.step("a rate limit spreads the rows over time", async () => {
      await checkRateLimit(client, live);
      await backUp(cluster, ["t"]);
    });
    await t.step("a missing or replaced table is an error", async () => {
      await client.admin.dropTable("t");
      await assert.rejects(plan(live), /"t"/);
      await create("t");
      await assert.rejects(readSlices(live, slices), /has been replaced/);
    });
    await t.step(
      "a Redis table refuses writes of stored rows, and is filtered by key name",
      () => checkRedisTable(cluster, client, live, backup),
    );
    await t.step(
      "typed columns are read from a table and its backup, and a null deletes a value",
      () => checkTypedColumns(cluster, client, live, backup),
    );
    await t.step("records and rows are deleted", () => checkDeletes(client, live));
    await t.step("values are compressed on request", async () => {
      const zstd = { ...live, compression: "zstd" };
      const rows = [["h", "s", "v".repeat(1000), null]];
      await write(zstd, rows);
      assert.ok((await client.table("t").get("h", "s")).length < 100);
      assert.deepEqual(asWritten(await readSlices(zstd, await plan(zstd))), rows);
    });
  });
  await t.step("backups are read without the cluster, and a plan keeps its backup", async () => {
    assert.deepEqual(await readSlices(backup, firstBackup), stored);
    assert.equal((await readSlices(backup, await plan(backup))).length, ROWS.length + 30);
    await checkFilters(backup, 4);
    await assert.rejects(plan({ ...backup, table: "other" }), /"other"/);
  });
  Deno.removeSync(dir, { recursive: true });
});
