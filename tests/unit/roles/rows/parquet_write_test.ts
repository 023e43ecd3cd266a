// Parquet files that are written: what stands in them, that memory and encodings are bounded, and folders that are whole.

import assert from "node:assert/strict";
import * as zlib from "node:zlib";
import { parquetMetadata } from "hyparquet";
import { concatBytes, utf8 } from "../../../../src/base/bytes.ts";
import { type Library, parquetCodecs } from "../../../../roles/rows/parquet_codecs.ts";
import { ParquetFolder } from "../../../../roles/rows/parquet_folder.ts";
import {
  ParquetFile,
  type ParquetOptions,
  type ParquetRow,
} from "../../../../roles/rows/parquet_write.ts";

function rowOf(i: number, bytes = 10): ParquetRow {
  return { hashKey: utf8(`h${i % 7}`), sortKey: utf8(`${i}`), value: new Uint8Array(bytes) };
}

async function write(rows: readonly ParquetRow[], options?: ParquetOptions): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  const file = new ParquetFile((bytes) => {
    parts.push(bytes.slice());
    return Promise.resolve();
  }, options);
  await file.add(rows);
  await file.finish();
  return concatBytes(parts);
}

Deno.test("a row group ends by rows or bytes, is compressed, and has no late encodings", async () => {
  const many = Array.from({ length: 20_001 }, (_, i) => ({ ...rowOf(i), expireTs: i % 3 }));
  const { row_groups: groups } = parquetMetadata(await write(many));
  assert.deepEqual(groups.map(({ num_rows }) => num_rows), [20_000n, 1n]);
  for (const { columns } of groups) {
    for (const { meta_data: column } of columns) {
      assert.equal(column!.codec, "ZSTD");
      const others = column!.encodings.filter((name) =>
        !["PLAIN", "RLE_DICTIONARY"].includes(name)
      );
      assert.deepEqual(others, [], column!.path_in_schema.join("."));
    }
  }
  const large = Array.from({ length: 5 }, (_, i) => rowOf(i, 4 * 1024 * 1024));
  const sizes = parquetMetadata(await write(large)).row_groups.map(({ num_rows }) => num_rows);
  assert.deepEqual(sizes, [2n, 2n, 1n]);
});

Deno.test("the footer tells where the rows are from, also without any", async () => {
  const about = { table: "orders", partition: "3" };
  const { key_value_metadata: said, num_rows } = parquetMetadata(await write([], { about }));
  assert.equal(num_rows, 0n);
  assert.deepEqual(said.slice(0, -1), [
    { key: "pegasus.table", value: "orders" },
    { key: "pegasus.partition", value: "3" },
  ]);
});

Deno.test("columns of text refuse a row that is none, with its place", async () => {
  const { schema } = parquetMetadata(await write([rowOf(0)], { isText: true }));
  assert.equal(schema[1]!.converted_type, "UTF8");
  const bad = { ...rowOf(1), value: new Uint8Array([0xff]) };
  await assert.rejects(
    write([rowOf(0), bad], { isText: true }),
    /^Error: Row 2: its value is not valid/,
  );
});

Deno.test("a folder is whole when _SUCCESS is there, and has nothing of the export before", async () => {
  const dir = await Deno.makeTempDir();
  const names = (path: string) => [...Deno.readDirSync(path)].map(({ name }) => name).sort();
  const some = async function* () {
    yield [rowOf(0)];
  };
  try {
    const first = await ParquetFolder.open(dir, "t");
    await Promise.all([0, 1, 2].map((i) => first.write(i, some())));
    assert.deepEqual(names(`${dir}/t`), ["partition=0", "partition=1", "partition=2"]);
    await first.complete();
    assert.equal(names(`${dir}/t`)[0], "_SUCCESS");
    const second = await ParquetFolder.open(dir, "t");
    assert.equal(names(`${dir}/t`).includes("_SUCCESS"), false);
    const broken = async function* () {
      yield [rowOf(0)];
      throw new Error("gone");
    };
    await assert.rejects(second.write(0, broken()), /gone/);
    assert.deepEqual(names(`${dir}/t/partition=0`), ["part-00000.parquet"]);
    await second.write(0, some());
    await second.complete();
    assert.deepEqual(names(`${dir}/t/partition=2`), []);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("where the runtime has no zstd, gzip is written, and zstd is not promised to readers", () => {
  // As `import * as zlib` has it in Deno 2.4: undefined.
  const { zstdCompressSync: _, ...old } = zlib;
  const { written, compressors, decompressors } = parquetCodecs(old as unknown as Library);
  assert.equal(written, "GZIP");
  assert.deepEqual(Object.keys(decompressors), ["GZIP", "BROTLI"]);
  assert.deepEqual(decompressors[written]!(compressors[written]!(utf8("row"))), utf8("row"));
});

Deno.test("the footer refers to no memory of the rows of a finished group", async () => {
  const parts: Uint8Array[] = [];
  const file = new ParquetFile((bytes) => Promise.resolve(void parts.push(bytes.slice())));
  const buffer = new Uint8Array(8 * 1024 * 1024).fill(97);
  const key = buffer.subarray(0, 2);
  await file.add([{ hashKey: key, sortKey: key, value: buffer }]);
  buffer.fill(98);
  await file.finish();
  const [hashKey, , value] = parquetMetadata(concatBytes(parts)).row_groups[0]!.columns
    .map(({ meta_data }) => meta_data!.statistics);
  assert.deepEqual([hashKey?.min_value, value?.min_value], ["aa", undefined]);
});
