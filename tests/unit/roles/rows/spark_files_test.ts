// Files that Spark 4.1 wrote are read, or refused with their format and a remedy.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { openRows } from "../../../../roles/rows/read_rows.ts";

const fixture = (name) => Deno.readFileSync(new URL(`./spark_files/${name}`, import.meta.url));

async function read(bytes, options = {}) {
  const file = { size: bytes.length, read: async (at, length) => bytes.slice(at, at + length) };
  const { records } = await openRows(ReadableStream.from([bytes]), options, file);
  return await Array.fromAsync(
    records,
    ({ rows: [row], problem }) => problem || [row.hashKey, row.sortKey, row.value].map(fromUtf8),
  );
}

Deno.test("Parquet files in both LZ4 formats are read", async () => {
  const rows = Array.from({ length: 300 }, (_, i) => [`u${i}`, "f", `{"a": "é, x\\y", "n":${i}}`]);
  assert.deepEqual(await read(fixture("lz4.parquet")), rows);
  assert.deepEqual(await read(fixture("lz4_raw.parquet")), rows);
});

Deno.test("text with Hadoop's default compression is read, unless it is truncated", async () => {
  const bytes = fixture("rows.json.deflate");
  assert.deepEqual(await read(bytes), [0, 1, 2].map((i) => [`k${i}`, "", `v${i}.`.repeat(1000)]));
  await assert.rejects(read(bytes.slice(0, -10)), /corrupt or truncated/);
});

Deno.test("unsupported formats and columns are named with a remedy", async () => {
  await assert.rejects(read(fixture("array.parquet")), /Column "value" is nested .* to_json/);
  await assert.rejects(read(fixture("rows.orc")), /is ORC.*convert it to Parquet/);
  await assert.rejects(read(utf8("Obj\x01\x04\x16avro.schema")), /is Avro.*convert it to Parquet/);
  for (const name of ["rows.json.lz4", "rows.json.snappy"]) {
    await assert.rejects(read(fixture(name)), /Hadoop's LZ4 or Snappy.*gzip/);
  }
});

Deno.test("a CSV file may start with the letters ORC", async () => {
  assert.deepEqual(await read(utf8("ORC1,s,1\nORC2,s,2\n")), [["ORC1", "s", "1"], [
    "ORC2",
    "s",
    "2",
  ]]);
});

Deno.test("an INT96 timestamp of the year 290000 is refused, with or without a time of day", async () => {
  const [first, second, valid] = await read(fixture("int96_overflow.parquet"), { key: "id" });
  for (const problem of [first, second]) assert.match(problem, /outside the range of INT96/);
  assert.deepEqual(valid, ["3", "t", "1970-01-01T00:00:00.000005Z"]);
});
