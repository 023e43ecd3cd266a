// The commit protocol of a Spark build, with real files and with attempts in the orders that Spark can produce.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../src/base/bytes.ts";
import { hashKeyIn } from "../../src/redis/evaluator/key_rows/names.ts";
import { checkSet } from "../../roles/tools/bulk/check_set.ts";
import { makeStore } from "../support/backup_store.ts";
import { batchOf, schemaOf, step } from "../support/spark_task.ts";

const schema = schemaOf("hash_key string, value string, ttl bigint");
const rowsOf = (count, value) =>
  Array.from({ length: count }, (_, i) => [`k${i}`, value, i % 2 * 60]);

async function begin(more = {}) {
  const { dir } = makeStore();
  const options = { stores: `${dir}/stores.toml`, dataset: "here/d", partitions: "3", ...more };
  const { result: job } = await step("begin", options, { schema });
  const path = `${dir}/objects/bulk/d`;
  return {
    options,
    path,
    async attempt(rows) {
      const { output } = await step("route", options, { job, source: 7 }, [batchOf(schema, rows)]);
      return (await step("build", options, { job }, output)).result;
    },
    commit: async (parts) => (await step("commit", options, { job, parts })).result,
    check: () => checkSet(path, () => {}),
    [Symbol.dispose]: () => Deno.removeSync(dir, { recursive: true }),
  };
}

Deno.test("only the committed attempt counts, whenever other attempts finish", async () => {
  using build = await begin({ ttl: "600" });
  await build.attempt(rowsOf(50, "failed"));
  const parts = await build.attempt(rowsOf(1000, "committed"));
  await build.attempt(rowsOf(60, "speculative"));
  await assert.rejects(build.check(), /is not a dataset/);
  const set = await build.commit(parts);
  const start = Math.ceil(set.madeAt / 1000);
  assert.deepEqual(set.ends, [[start + 60, 500], [start + 600, 500]]);
  assert.equal([...Deno.readDirSync(`${build.path}/0`)].length, 2);
  const late = await build.attempt(rowsOf(70, "late"));
  await assert.rejects(build.commit(late), /already exists, with "set.json"/);
  await assert.rejects(step("abort", build.options), /already exists/);
  await assert.rejects(step("begin", build.options, { schema }), /already exists/);
  assert.deepEqual(await build.check(), set);
});

Deno.test("an aborted build leaves nothing, and its results cannot be committed", async () => {
  using build = await begin();
  const parts = await build.attempt(rowsOf(10, "v"));
  await step("abort", build.options);
  assert.throws(() => Deno.statSync(build.path), Deno.errors.NotFound);
  await assert.rejects(build.commit(parts), /lacks "\d\/\d+.ldb".*share the repository/);
  await assert.rejects(build.commit([]), /has no rows/);
});

Deno.test("a build replaces what a killed driver left, and partitions may be empty", async () => {
  using build = await begin();
  await build.commit(await build.attempt(rowsOf(10, "old")));
  Deno.removeSync(`${build.path}/set.json`);
  await step("begin", build.options, { schema });
  await build.commit(await build.attempt(rowsOf(1, "new")));
  assert.deepEqual((await build.check()).parts.map(({ rows }) => rows).sort(), [0, 0, 1]);
});

Deno.test("a build for a Redis table stores keys under their encoded names", async () => {
  using build = await begin({ redis: "slots", database: "3" });
  const [{ tables }] = await build.attempt([["{tag}a", "v"]]);
  const hashKey = hashKeyIn({ isSlotted: true }, { database: 3, key: utf8("{tag}a") });
  assert.ok(tables[0].smallest.includes(toHex(hashKey)));
  await assert.rejects(
    step("begin", { ...build.options, redis: "no" }, { schema }),
    /"database" requires/,
  );
});

Deno.test("a build stores a row for each value of a typed column, and an expired one for each null", async () => {
  using build = await begin({ key: "hash_key" });
  const set = await build.commit(await build.attempt([["a", "v", 1], ["b", null, 2], ["c"]]));
  assert.deepEqual([set.rows, set.ends.map(([, rows]) => rows)], [2 + 2 + 3, [3]]);
});

Deno.test("duplicate keys and oversized rows fail an attempt", async () => {
  using build = await begin();
  await assert.rejects(
    build.attempt([["a", "1"], ["b", "2"], ["a", "3"]]),
    /row 1 of DataFrame partition 7 and row 3 .* same key \("a", ""\): duplicates="newest"/,
  );
  await assert.rejects(build.attempt([["h".repeat(65_535), ""]]), /hash key has 65535 bytes/);
});
