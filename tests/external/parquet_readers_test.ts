// Parquet files of ours are read by two programs that know nothing of each other, row by row the same, and files of others
// by ours. DuckDB runs in a process of its own, with a package that no program of ours needs.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { toHex, utf8 } from "../../src/base/bytes.ts";
import { EPOCH_2016_SECONDS } from "../../src/schema/value_format.ts";
import type { FileRow } from "../../roles/rows/fields.ts";
import { placedFile } from "../../roles/rows/input_files.ts";
import { ParquetFolder } from "../../roles/rows/parquet_folder.ts";
import type { ParquetRow } from "../../roles/rows/parquet_write.ts";
import { openRows, type ReadOptions } from "../../roles/rows/read_rows.ts";

const PACKAGE = "@duckdb/node-api@1.5.6-r.1";
const PROGRAM = `
import { DuckDBInstance } from "npm:${PACKAGE}";
const connection = await (await DuckDBInstance.create(":memory:")).connect();
await connection.run("set TimeZone = 'UTC'");
for (const query of Deno.args) {
  const result = await connection.runAndReadAll(query);
  console.log(JSON.stringify(result.getRowsJson()));
}`;

/** Returns the results of queries in DuckDB. */
async function duckdb(dir: string, ...queries: string[]): Promise<unknown[][][]> {
  const path = `${dir}/queries.ts`;
  await Deno.writeTextFile(path, PROGRAM);
  const args = ["run", "--no-config", "--no-lock", "--no-prompt", "--allow-all", path, ...queries];
  const env = { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" };
  const child = new Deno.Command(Deno.execPath(), { args, cwd: dir, env });
  const { code, stdout, stderr } = await child.output();
  const said = new TextDecoder().decode(stderr);
  if (code === 0) {
    return new TextDecoder().decode(stdout).trim().split("\n").map((line) => JSON.parse(line));
  }
  throw new Error(said);
}

async function rowsOf(path: string, options?: ReadOptions): Promise<FileRow[]> {
  const file = placedFile(path, (await Deno.stat(path)).size);
  const rows: FileRow[] = [];
  for await (const record of (await openRows(ReadableStream.from([]), options, file)).records) {
    assert.equal(record.problem, "", `row ${record.line}`);
    rows.push(...record.rows);
  }
  return rows;
}

/** More than one group, each kind of byte, long and empty parts, ends and none. */
function sampleRows(): ParquetRow[] {
  return Array.from({ length: 45_000 }, (_, i) => ({
    hashKey: i % 1000 === 0 ? new Uint8Array() : utf8(`user${i % 300}`),
    sortKey: new Uint8Array([i >>> 16, i >>> 8, i]),
    value: i % 9000 === 7
      ? new Uint8Array(1024 * 1024).fill(i)
      : new Uint8Array(i % 40).map((_, k) => i * k),
    expireTs: i % 3 === 0 ? 350_000_000 + i : 0,
    timestampUs: i % 5 === 0 ? 0 : 1_797_818_400_123_456 + i,
  }));
}

async function inFolder(work: (dir: string) => Promise<void>): Promise<void> {
  const dir = await Deno.makeTempDir();
  try {
    await work(dir);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
}

Deno.test("two readers and the rows that were written agree, row by row", () =>
  inFolder(async (dir) => {
    const rows = sampleRows();
    const folder = await ParquetFolder.open(dir, "t");
    await folder.write(3, ReadableStream.from([rows]), { about: { table: "t" } });
    await folder.complete();
    const read = await rowsOf(`${dir}/t/partition=3/part-00000.parquet`);
    assert.equal(read.length, rows.length);
    for (const [i, { hashKey, sortKey, value, expiresAt }] of read.entries()) {
      const written = rows[i]!;
      const expected = [written.hashKey, written.sortKey, written.value];
      assert([hashKey, sortKey, value].every((part, k) => Buffer.compare(part, expected[k]) === 0));
      const { expireTs = 0 } = written;
      assert.equal(expiresAt, expireTs === 0 ? 0 : expireTs + EPOCH_2016_SECONDS);
    }
    const from = `from read_parquet('${dir}/t/**/*.parquet', hive_partitioning = true)`;
    const columns = "hex(hash_key), hex(sort_key), md5(value), octet_length(value), " +
      "epoch_ms(expire_ts)::varchar, epoch_us(write_ts)::varchar, partition::varchar";
    const answers = await duckdb(dir, `select ${columns} ${from}`);
    const { createHash } = await import("node:crypto");
    const expected = rows.map(({ hashKey, sortKey, value, expireTs = 0, timestampUs = 0 }) => [
      toHex(hashKey).toUpperCase(),
      toHex(sortKey).toUpperCase(),
      createHash("md5").update(value).digest("hex"),
      String(value.length),
      expireTs === 0 ? null : String((expireTs + EPOCH_2016_SECONDS) * 1000),
      timestampUs === 0 ? null : String(timestampUs),
      "3",
    ]);
    assert.deepEqual(
      answers[0]!.map((row) => row.map((x) => x === null ? x : String(x))),
      expected,
    );
  }));

Deno.test("files that another program wrote are read, with its types and compressions", () =>
  inFolder(async (dir) => {
    const table = "select 'u' || (i % 50) as user_id, i::int as sort_key, " +
      "case when i % 2 = 0 then (i / 4.0)::decimal(12, 2) else 7 end as value, " +
      "case when i % 4 = 0 then null else 60 end as ttl from range(10000) t(i)";
    const codecs = ["snappy", "zstd", "gzip", "brotli", "uncompressed"];
    const copies = codecs.map((codec) =>
      `copy (${table}) to '${dir}/${codec}.parquet' (compression ${codec}, row_group_size 2048)`
    );
    const ends = "select 'h' as hash_key, 'v' as value, 1.5::float as sort_key, " +
      "timestamptz '2030-01-31 12:00:00.25+00' as expires_at";
    await duckdb(dir, ...copies, `copy (${ends}) to '${dir}/ends.parquet'`);
    const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
    for (const codec of codecs) {
      const renamed = new Map([["user_id", "hash_key"]]);
      const rows = await rowsOf(`${dir}/${codec}.parquet`, { renamed });
      assert.equal(rows.length, 10_000, codec);
      for (const [i, row] of rows.entries()) {
        assert.equal(text(row.hashKey), `u${i % 50}`);
        assert.equal(text(row.sortKey), String(i));
        assert.equal(text(row.value), i % 2 === 0 ? (i / 4).toFixed(2) : "7.00");
        assert.equal(row.ttl, i % 4 === 0 ? 0 : 60);
      }
    }
    const [row] = await rowsOf(`${dir}/ends.parquet`);
    assert.deepEqual([text(row!.sortKey), row!.expiresAt], ["1.5", 1_896_091_201]);
  }));
