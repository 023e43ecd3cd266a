// Typed columns survive every layout, and stored values that do not fit a schema are handled as the options say.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { toCodec } from "../../../../../src/client/typed/codecs.ts";
import { decodeBatch } from "../../../../../roles/tools/spark/arrow.ts";
import { columnType, Mismatch } from "../../../../../roles/tools/spark/column_types.ts";
import { RecordDecoder } from "../../../../../roles/tools/spark/input_rows.ts";
import { withAdjacentKeys } from "../../../../../roles/tools/spark/live_source.ts";
import { storeRecords } from "../../../../../roles/tools/spark/live_writer.ts";
import { mappingOf } from "../../../../../roles/tools/spark/mapping.ts";
import { readOptions } from "../../../../../roles/tools/spark/options.ts";
import { BatchBuilder, rowBatches } from "../../../../../roles/tools/spark/output_rows.ts";
import { batchOf, schemaOf } from "../../../../support/spark_task.ts";

const optionsOf = (more) =>
  readOptions("scan", { options: { meta: "127.0.0.1:1", table: "t", ...more }, filesDir: "/" });
const arrayOf = (elementType, containsNull = true) => ({
  type: "array",
  elementType,
  containsNull,
});
const mapOf = (keyType, valueType) => ({
  type: "map",
  keyType,
  valueType,
  valueContainsNull: true,
});
const structOf = (fields) => ({
  type: "struct",
  fields: Object.entries(fields).map(([name, type]) => ({ name, type, nullable: true })),
});
const rowOf = (hashKey, sortKey, value) => ({
  hashKey: utf8(hashKey),
  sortKey: utf8(sortKey),
  value: utf8(value),
});

function store(schema, more, records) {
  const options = optionsOf(more);
  const rows = [];
  new RecordDecoder(mappingOf(schema, options, "write"), options.keyPrefix).forEach(
    batchOf(schema, records),
    ({ hashKey, cells }) =>
      rows.push(...cells.filter(({ value }) => value).map((cell) => ({ hashKey, ...cell }))),
  );
  return rows;
}

function batchesOf(schema, more, rows) {
  const options = optionsOf(more);
  const builder = new BatchBuilder(mappingOf(schema, options, "read"), options);
  return Array.fromAsync(rowBatches(builder, rows.map((row) => [row])), decodeBatch);
}

function recordsOf(batches) {
  return batches.flatMap(({ rows, columns }) =>
    Array.from({ length: rows }, (_, i) => columns.map((column) => column[i]))
  );
}

const load = async (...args) => recordsOf(await batchesOf(...args));

/** Types with values and their stored text. */
const SAMPLES = [
  ["long", [-(2n ** 63n), "-9223372036854775808"], [2n ** 53n + 1n, "9007199254740993"], [7n, "7"]],
  ["byte", [-128, "-128"]],
  ["boolean", [false, "false"], [true, "true"]],
  ["float", [Math.fround(0.1), "0.1"], [NaN, "NaN"]],
  ["double", [2 ** 60, "1152921504606847000"], [-Infinity, "-Infinity"], [5e-324, "5e-324"]],
  ["decimal(38,2)", [1n - 10n ** 38n, `-${"9".repeat(36)}.99`], [5n, "0.05"]],
  ["date", [-86_400_000, "1969-12-31"], [253_402_300_800_000, "+010000-01-01"]],
  ["timestamp", [-1n, "1969-12-31T23:59:59.999999Z"], [
    253_402_300_799_000_001n,
    "9999-12-31T23:59:59.000001Z",
  ]],
  ["timestamp_ntz", [250_000n, "1970-01-01T00:00:00.25"]],
  ["string", [utf8('\ufeffé"\n'), '\ufeffé"\n'], [EMPTY, ""]],
  ["binary", [Uint8Array.of(0, 1), "\0\x01"]],
  [arrayOf("long"), [[1n, null, 2n ** 62n], '[1,null,"4611686018427387904"]'], [[], "[]"]],
  [mapOf("integer", arrayOf("binary")), [[[1, [Uint8Array.of(255)]]], '{"1":["/w=="]}']],
  [mapOf("string", "date"), [[[utf8("__proto__"), null]], '{"__proto__":null}']],
  [structOf({ constructor: "string", n: "decimal(3,1)" }), [
    { constructor: null, n: 15n },
    '{"constructor":null,"n":"1.5"}',
  ]],
];

Deno.test("every type survives every layout, and is stored as the manual says", async () => {
  for (const [type, ...samples] of SAMPLES) {
    const schema = [["id", "long"], ["v", type]];
    for (const layout of ["columns", "json", "value"]) {
      const options = { key: "id", layout, key_prefix: "p:" };
      const values = [...samples.map(([value]) => value), ...layout === "value" ? [] : [null]];
      const records = values.map((value, i) => [BigInt(i), value]);
      const rows = store(schema, options, records);
      const written = recordsOf([decodeBatch(batchOf(schema, records))]);
      assert.deepEqual(await load(schema, options, rows), written);
      for (const [i, [, text]] of samples.entries()) {
        assert.equal(fromUtf8(rows[i].hashKey), `p:${i}`);
        if (layout === "json") assert.ok("v" in toCodec("json").decode(rows[i].value));
        else assert.deepEqual(rows[i].value, utf8(text));
      }
    }
  }
});

Deno.test("what other programs write is read exactly, or not at all", () => {
  for (
    const [type, text, expected] of [
      ["int", "1e3", 1000],
      ["int", "2147483648"],
      ["int", "1.5"],
      ["int", ""],
      ["int", "0x10"],
      ["decimal(4,2)", "-1.5", -150n],
      ["decimal(4,2)", "1.505"],
      ["decimal(4,2)", "100"],
      ["float", "1e39"],
      ["double", " "],
      ["boolean", "True", true],
      ["date", "2026-02-30"],
      ["timestamp", "1970-01-01 05:30:01+05:30", 1_000_000n],
      ["timestamp", "1970-01-01T00:00:00"],
      ["timestamp_ntz", "1970-01-01T00:00:00Z"],
      [arrayOf("long"), "[9007199254740993]", [2n ** 53n + 1n]],
      [arrayOf("decimal(20,19)"), "[0.1000000000000000001]", [10n ** 18n + 1n]],
      [arrayOf("long", false), "[null]"],
      [arrayOf("string"), "[1]"],
      [arrayOf("string"), '["\\ud800"]'],
      [structOf({ a: "int" }), "12345678901234567"],
    ]
  ) {
    const read = () => columnType(type).fromBytes(utf8(text));
    if (expected === undefined) assert.throws(read, Mismatch, text);
    else assert.deepEqual(read(), expected);
  }
  assert.throws(() => columnType("string").fromBytes(Uint8Array.of(255)), Mismatch);
  assert.throws(() => columnType("timestamp").toBytes(2n ** 63n - 1n), /year/);
  assert.throws(() => columnType(mapOf("double", "int")), /a map with double keys/);
});

Deno.test("a value that does not fit names its key, becomes null or is skipped", async () => {
  const schema = schemaOf("id int, a int, b int");
  for (
    const [layout, bad, message, nulled] of [
      ["columns", [rowOf("2", "a", "x"), rowOf("2", "b", "5")], /"2".*column "a".*"x"/, [
        2,
        null,
        5,
      ]],
      ["columns", [rowOf("x", "a", "4")], /Key "x".*column "id"/, [null, 4, null]],
      ["json", [rowOf("2", "", '{"a":{},"b":5}')], /"2".*"a".*an object/, [2, null, 5]],
      ["json", [rowOf("2", "", "{")], /"2".*expected JSON/, [2, null, null]],
      ["json", [rowOf("2", "s", "{}")], /"2", sort key "s"/, [2, null, null]],
    ]
  ) {
    const options = { key: "id", layout };
    const rows = [...store(schema, options, [[1, 2, 3]]), ...bad];
    await assert.rejects(load(schema, options, rows), message);
    const read = (more) => load(schema, { ...options, ...more }, rows);
    assert.deepEqual(await read({ on_mismatch: "null" }), [[1, 2, 3], nulled]);
    assert.deepEqual(await read({ on_mismatch: "skip" }), [[1, 2, 3]]);
    assert.deepEqual(await read({ key_pattern: "[01]" }), [[1, 2, 3]]);
  }
});

Deno.test("the fields of stored rows can have types", async () => {
  const schema = schemaOf("value double, hash_key long");
  assert.deepEqual(await load(schema, {}, [rowOf("7", "s", "1.5")]), [[1.5, 7n]]);
});

Deno.test("a batch is bounded, and holds only the columns of the schema", async () => {
  const value = "v".repeat(1024 * 1024);
  const rows = [0, 1, 2, 3].flatMap((id) => [rowOf(`${id}`, "a", value), rowOf(`${id}`, "b", "1")]);
  const sizes = async (schema) =>
    (await batchesOf(schemaOf(schema), { key: "id" }, rows)).map((batch) => batch.rows);
  assert.deepEqual(await sizes("id int, a string"), [2, 2]);
  assert.deepEqual(await sizes("id int, b string"), [4]);
});

Deno.test("the rows of a hash key stay adjacent if a split interrupts them", async () => {
  const [b1, b2, c1, d1] = ["b1", "b2", "c1", "d1"].map(([hash, sort]) => rowOf(hash, sort, ""));
  const scan = {
    pin: { partitionCount: 1 },
    async *batches() {
      yield [b1];
      scan.pin = { partitionCount: 2 };
      yield [c1];
      yield [b2, d1];
    },
  };
  const batches = await Array.fromAsync(withAdjacentKeys(scan, (row) => row === b1 ? [[b2]] : []));
  assert.deepEqual(batches.flat(), [b1, b2, c1, d1]);
});

Deno.test("a record is never divided between two requests", async () => {
  for (const [value, count, sizes] of [["", 700, [1998, 102]], ["v".repeat(30_000), 2, [3, 3]]]) {
    const requests = [];
    await storeRecords(
      {
        loadRoutes: async () => ({ partitionCount: 1 }),
        batchSet: async (rows) => requests.push(rows.length),
      },
      Array.from({ length: count }, (_, i) => [..."abc"].map((name) => rowOf(`${i}`, name, value))),
    );
    assert.deepEqual(requests, sizes);
  }
});

Deno.test("a read that finds no column fails, unless it is to read nulls", async () => {
  const [json, cell] = [rowOf("1", "", '{"age":1}'), rowOf("1", "age", "1")];
  const read = (columns, more, ...rows) =>
    load(schemaOf(`id int, ${columns}`), { key: "id", ...more }, rows);
  await assert.rejects(read("age int", {}, json), /set layout="json"/);
  await assert.rejects(read("AGE int", {}, cell), /"AGE" is stored as "age"/);
  await assert.rejects(read("AGE int", { layout: "json" }, json), /"AGE" is stored as "age"/);
  await assert.rejects(read("sparse int", {}, cell), /names such as "age".*"on_mismatch"/);
  await assert.rejects(read("sparse int", { on_mismatch: "skip" }, cell), /names such as "age"/);
  for (const columns of ["AGE int", "sparse int"]) {
    assert.deepEqual(await read(columns, { on_mismatch: "null" }, cell), [[1, null]]);
  }
  assert.deepEqual(await read("age int, sparse int", {}, json, cell), [[1, 1, null]]);
});

Deno.test("the expiry timestamp 0 is refused, because it could mean no expiry or a deletion", () => {
  const write = (type, expiry) =>
    store(schemaOf(`id int, age int, until ${type}`), { key: "id", expiryColumn: "until" }, [[
      1,
      36,
      expiry,
    ]]);
  assert.throws(() => write("timestamp", 0n), /ambiguous: use null/);
  for (const expiry of [null, 1_000_000n]) assert.equal(write("timestamp", expiry).length, 1);
  assert.equal(write("bigint", 0n).length, 1);
});
