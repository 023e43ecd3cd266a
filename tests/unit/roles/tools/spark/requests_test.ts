// Wrong options, columns, rows and frames are refused with a message that names them.

import assert from "node:assert/strict";
import { readFrames, writeFrame } from "../../../../../roles/tools/spark/frames.ts";
import { RecordDecoder } from "../../../../../roles/tools/spark/input_rows.ts";
import { mappingOf } from "../../../../../roles/tools/spark/mapping.ts";
import { hashKeysOf, readOptions } from "../../../../../roles/tools/spark/options.ts";
import { batchOf, schemaOf, step } from "../../../../support/spark_task.ts";

const LIVE = { meta: "127.0.0.1:1", table: "t" };
const read = (kind, options) => readOptions(kind, { options, filesDir: import.meta.dirname });
const map = (schema, use, options = {}) =>
  mappingOf(schemaOf(schema), { ...read("write", LIVE), ...options }, use);

Deno.test("a wrong option is named, and a password is not repeated", () => {
  for (
    const [kind, options, message] of [
      ["scan", { table: "t" }, /"meta" is required for reading a live table/],
      ["scan", { ...LIVE, tables: "t" }, /Unknown option "tables".*"table"/],
      ["scan", { ...LIVE, hash_key: "" }, /"hash_key" is invalid/],
      ["scan", { ...LIVE, password: "hunter2" }, /^(?!.*hunter2).*"password_file"/s],
      ["backup", { ...LIVE, store: "s" }, /"meta" for reading a backup.*\n.*"stores" is required/],
      ["scan", { ...LIVE, layout: "json" }, /"layout" requires the option "key"/],
      ["write", { ...LIVE, hash_key: "id" }, /Unknown option "hash_key"/],
      ["scan", { ...LIVE, tll: "5" }, /Unknown option "tll"/],
      ["write", { ...LIVE, task_rows_per_second: "-1" }, /"task_rows_per_second" is invalid/],
      [
        "build",
        { dataset: "a/../b", stores: "s", partitions: "0" },
        /"dataset" is .*\n.*"partitions" is/,
      ],
    ]
  ) assert.throws(() => read(kind, options), message);
  for (const hash_keys of ["a,b", '"a"', "[1.5]", "[null]", '[{"base64":"!"}]']) {
    assert.throws(() => hashKeysOf(read("scan", { ...LIVE, hash_keys })), /"hash_keys" is invalid/);
  }
});

Deno.test("a relative path names a shipped file if there is one", () => {
  const options = read("scan", { ...LIVE, "tls-ca": "requests_test.ts", passwordfile: "other" });
  assert.equal(options.tlsCa, import.meta.filename);
  assert.equal(options.passwordFile, `${Deno.cwd()}/other`);
});

Deno.test("a wrong column is named", () => {
  for (
    const [schema, message] of [
      [
        "hash_key string, values string",
        /Unknown column "values".*"value".*\nColumn "value" is missing/,
      ],
      [
        "hash_key double, value string",
        /"hash_key" has the type double, which cannot be a key/,
      ],
      ["hash_key string, value string, expire_ts bigint", /"expire_ts" has the type bigint/],
      ["hash_key string, value string, expires_at timestamp_ntz", /"expires_at" has the type/],
      ["hashKey string, hash_key string, value string", /"hashKey" and "hash_key" mean the same/],
      ["id int, name string", /Name the key column in the option "key", such as key="id"/],
      ["hash_key string, value variant", /"value" has the type variant, which is not supported/],
      ["hash_key string, value string, version int", /Unknown column "version"/],
    ]
  ) assert.throws(() => map(schema, "write"), message);
  assert.throws(
    () => map("hash_key int, value int", "versioned write"),
    /"version" is missing/,
  );
});

Deno.test("a SQL view has the options of reads and writes", () => {
  const options = { ...LIVE, ttl: "5", on_mismatch: "skip" };
  assert.equal(read("scan", options).onMismatch, "skip");
  assert.equal(read("write", options).ttl, 5);
});

Deno.test("integers in a list of hash keys keep their digits", () => {
  const keys = hashKeysOf(read("scan", { ...LIVE, hash_keys: "[9007199254740993]" }));
  assert.equal(new TextDecoder().decode(keys[0]), "9007199254740993");
});

Deno.test("options that do not suit the columns are named", async () => {
  const schema = "id int, day date, name string, score double";
  for (
    const [options, message, use = "write"] of [
      [{ key: "idd" }, /"key" names the missing column "idd".*"id"/],
      [{ key: "score" }, /"score" has the type double, which cannot be a key/],
      [{ key: "id,day" }, /Two key columns require layout="json"/],
      [{ key: "id,id", layout: "json" }, /already a key/],
      [{ key: "id,day,name", layout: "json" }, /takes a hash key and a sort key/],
      [{ key: "id", layout: "value" }, /one column besides the keys, found 3/],
      [{ key: "id", expiryColumn: "day" }, /"day" has the type date, expected one of timestamp/],
      [{ key: "id", versionColumn: "score" }, /layout="json"/, "versioned write"],
      [{ key: "id", layout: "json" }, /"version_column"/, "versioned write"],
    ]
  ) assert.throws(() => map(schema, use, options), message);
  assert.throws(() => map("id int, a int, a int", "write", { key: "id" }), /Several.*"a"/);
  await assert.rejects(step("plan_read", { ...LIVE, key: "id" }), /requires a schema/);
});

Deno.test("a wrong row is named by its key, which keeps all its digits", () => {
  const schema = "hash_key bigint, value string, ttl bigint, version bigint";
  const decoder = new RecordDecoder(map(schema, "versioned write"), "");
  for (
    const [row, message] of [
      [[null, "v", 0, 1], /"hash_key" is null/],
      [[2n ** 62n + 1n, null, 0, 1], /Row \("4611686018427387905", ""\): Column "value" is null/],
      [[1, "v", -5, 1], /The ttl is "-5"/],
      [[1, "v", 0, null], /The version is "null"/],
    ]
  ) {
    assert.throws(
      () => decoder.forEach(batchOf(schemaOf(schema), [row]), () => {}),
      message,
    );
  }
});

Deno.test("an adapter of another version is refused", async () => {
  await assert.rejects(step("plan_read", {}, { protocol: 0 }), /does not match this executable/);
});

Deno.test("input that is cut off anywhere is an error", async () => {
  const sent = [];
  const frames = [Uint8Array.of(1, 2), Uint8Array.of(3)];
  const writer = { write: async (bytes) => (sent.push(bytes[0]), 1) };
  for (const frame of [...frames, new Uint8Array()]) await writeFrame(writer, frame);
  const receive = (left) =>
    Array.fromAsync(
      readFrames({ read: async (into) => left.length === 0 ? null : (into[0] = left.shift(), 1) }),
    );
  for (const cut of sent.keys()) await assert.rejects(receive(sent.slice(0, cut)), /stopped/);
  assert.deepEqual(await receive(sent), frames);
});
