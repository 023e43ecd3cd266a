// Wrong options, columns, rows and frames are refused with a message that names them.

import assert from "node:assert/strict";
import { readFrames, writeFrame } from "../../../../../roles/tools/spark/frames.ts";
import { RowDecoder } from "../../../../../roles/tools/spark/input_rows.ts";
import { hashKeysOf, readOptions } from "../../../../../roles/tools/spark/options.ts";
import { batchOf, schemaOf, step } from "../../../../support/spark_task.ts";

const LIVE = { meta: "127.0.0.1:1", table: "t" };
const read = (kind, options) => readOptions(kind, { options, filesDir: import.meta.dirname });

Deno.test("a wrong option is named, and a password is not repeated", () => {
  for (
    const [kind, options, message] of [
      ["scan", { table: "t" }, /"meta" is required for reading a live table/],
      ["scan", { ...LIVE, tables: "t" }, /Unknown option "tables".*"table"/],
      ["scan", { ...LIVE, hash_key: "" }, /"hash_key" is invalid/],
      ["scan", { ...LIVE, password: "hunter2" }, /^(?!.*hunter2).*"password_file"/s],
      ["backup", { ...LIVE, store: "s" }, /"meta" for reading a backup.*\n.*"stores" is required/],
      ["write", { ...LIVE, task_rows_per_second: "-1" }, /"task_rows_per_second" is invalid/],
      [
        "build",
        { dataset: "a/../b", stores: "s", partitions: "0" },
        /"dataset" is .*\n.*"partitions" is/,
      ],
    ]
  ) assert.throws(() => read(kind, options), message);
  for (const hash_keys of ["a,b", '"a"', "[1]", "[null]", '[{"base64":"!"}]']) {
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
        "hash_key double, value array<float>",
        /"hash_key" has the type double.*\n.*"value".*to_json/,
      ],
      ["hash_key string, value string, expire_ts bigint", /"expire_ts" has the type bigint/],
      ["hash_key string, value string, expires_at timestamp_ntz", /"expires_at" has the type/],
      ["hashKey string, hash_key string, value string", /"hashKey" and "hash_key" mean the same/],
      ["hash_key string, value string, version int", /Unknown column "version"/],
    ]
  ) assert.throws(() => new RowDecoder(schemaOf(schema), false), message);
  assert.throws(
    () => new RowDecoder(schemaOf("hash_key int, value int"), true),
    /"version" is missing/,
  );
});

Deno.test("a wrong row is named by its key, which keeps all its digits", () => {
  const schema = schemaOf("hash_key bigint, value string, ttl bigint, version bigint");
  for (
    const [row, message] of [
      [[null, "v", 0, 1], /"hash_key" is null/],
      [[2n ** 62n + 1n, null, 0, 1], /Row \("4611686018427387905", ""\): Column "value" is null/],
      [[1, "v", -5, 1], /The ttl is "-5"/],
      [[1, "v", 0, null], /The version is "null"/],
    ]
  ) {
    assert.throws(
      () => new RowDecoder(schema, true).forEach(batchOf(schema, [row]), () => {}),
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
