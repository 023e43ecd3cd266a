// Sets made of files, with real threads and the real engine: every row is there under its key, what is wrong is told by file
// and row, and nothing that looks whole stays behind a failure.

import assert from "node:assert/strict";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { fromUtf8, toHex, utf8 } from "../../src/base/bytes.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { decodeValue, EPOCH_2016_SECONDS } from "../../src/schema/value_format.ts";
import { inputFiles } from "../../roles/rows/input_files.ts";
import { makeSet, type SetPlan } from "../../roles/tools/bulk/make_set.ts";
import { checkSet } from "../../roles/tools/bulk/check_set.ts";
import { ParquetFolder } from "../../roles/rows/parquet_folder.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { joinAnyTables } from "../../storage/leveldb/joined_tables.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { inspectSlowly } from "../../storage/leveldb/table_run.ts";

async function inFolder(work: (dir: string) => Promise<void>): Promise<void> {
  const dir = await Deno.makeTempDir();
  try {
    await work(dir);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
}

async function make(
  dir: string,
  change: Partial<SetPlan> = {},
  signal = new AbortController().signal,
) {
  const plan: SetPlan = {
    files: change.files ?? inputFiles([`${dir}/in`], false),
    output: `${dir}/set`,
    partitions: 3,
    read: {},
    ttl: 0,
    duplicates: "refuse",
    threads: 2,
    memoryBytes: 2 ** 28,
    table: "t",
    ...change,
  };
  return await makeSet(plan, { signal, note: () => {}, progress: () => {} });
}

/** Rows of a part as a server has them once it has taken it in, by key. */
async function rowsOf(
  dir: string,
  index: number,
): Promise<Map<string, { text: string; end: number }>> {
  const part = `${dir}/set/${index}`;
  const names = [...Deno.readDirSync(part)].map(({ name }) => name).filter((x) =>
    x !== "part.json"
  );
  const run = await inspectSlowly(part, names.sort(), () => true);
  await Deno.mkdir(`${dir}/db${index}`);
  await joinAnyTables(undefined, { dir: part, run }, `${dir}/db${index}`);
  const engine = await openLevelEngine(`${dir}/db${index}`);
  const rows = new Map<string, { text: string; end: number }>();
  const iterator = engine.range({});
  for (const [key, stored] of await iterator.next(100_000)) {
    const { userData, expireTs } = decodeValue(stored, 1)!;
    rows.set(toHex(key), { text: fromUtf8(userData), end: expireTs });
  }
  await iterator.close();
  await engine.close();
  return rows;
}

Deno.test("rows of JSON, CSV and Parquet stand in their partitions, also with an empty hash key", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    const expected = Array.from({ length: 3000 }, (_, i) => ({
      hashKey: i % 3 === 0 ? "" : `user${i % 100}`,
      sortKey: `s${i}`,
      value: `value ${i}`,
    }));
    const lines = expected.slice(0, 1000).map((row) =>
      JSON.stringify({ hash_key: row.hashKey, sort_key: row.sortKey, value: row.value })
    );
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, lines.join("\n"));
    // As a spreadsheet saves it.
    const cells = expected.slice(1000, 2000).map((row) =>
      `${row.hashKey};${row.sortKey};"${row.value}"\r\n`
    );
    await Deno.writeTextFile(
      `${dir}/in/b.csv`,
      `\ufeffhash_key;sort_key;value\r\n${cells.join("")}`,
    );
    const others = expected.slice(2000).map((row) => ({
      hashKey: utf8(row.hashKey),
      sortKey: utf8(row.sortKey),
      value: utf8(row.value),
    }));
    await (await ParquetFolder.open(`${dir}/in`, "c")).write(0, ReadableStream.from([others]));
    const files = inputFiles([`${dir}/in`], true);
    const set = await make(dir, { files, ttl: 3600 });
    assert.deepEqual([set.rows, set.parts.length, set.endless], [3000, 3, 0]);
    assert.deepEqual(await checkSet(`${dir}/set`, () => {}), set);
    const parts = await Promise.all([0, 1, 2].map((index) => rowsOf(dir, index)));
    assert.equal(parts.reduce((sum, { size }) => sum + size, 0), 3000);
    const end = Math.ceil(set.madeAt / 1000) + 3600 - EPOCH_2016_SECONDS;
    for (const { hashKey, sortKey, value } of expected) {
      const [hash, sort] = [utf8(hashKey), utf8(sortKey)];
      const found = parts[partitionIndexOf(hash, sort, 3)]!.get(toHex(encodeKey(hash, sort)));
      assert.deepEqual(found, { text: value, end });
    }
  }));

Deno.test("a key that is there twice is refused with both places, or the largest version stays", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    await Deno.writeTextFile(`${dir}/in/a.csv`, "hash_key,value,version\nx,old,1\ny,b,1\n");
    await Deno.writeTextFile(`${dir}/in/b.csv`, "hash_key,value,version\nz,c,1\nx,new,2\n");
    const ignored = { read: { ignored: ["version"] } };
    await assert.rejects(
      make(dir, ignored),
      /in\/a.csv", line 2 and ".*in\/b.csv", line 3 have the same key \("x", ""\)/,
    );
    assert.deepEqual([...Deno.readDirSync(dir)].map(({ name }) => name), ["in"]);
    const newest = { duplicates: "newest", read: { isVersioned: true }, partitions: 1 } as const;
    assert.equal((await make(dir, newest)).rows, 3);
    assert.equal((await rowsOf(dir, 0)).get(toHex(encodeKey(utf8("x"), utf8(""))))?.text, "new");
  }));

Deno.test("bad records are told with their file and line, and nothing stays behind", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    await Deno.writeTextFile(
      `${dir}/in/a.jsonl`,
      '{"hash_key":"a","value":"1"}\n{"hash_key":"b"}\n',
    );
    await Deno.writeTextFile(`${dir}/in/b.parquet`, "PAR1 and no more");
    const said = await make(dir).then(() => "", (error: Error) => error.message);
    assert.match(said, /a.jsonl", line 2: Field "value" is missing/);
    assert.match(said, /b.parquet": The file is truncated/);
    const large = JSON.stringify({ hash_key: "h".repeat(65_535), value: "" });
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, large);
    await Deno.remove(`${dir}/in/b.parquet`);
    await assert.rejects(make(dir), /line 1: The hash key has 65535 bytes/);
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, "");
    await assert.rejects(make(dir), /The input has no rows/);
    assert.deepEqual([...Deno.readDirSync(dir)].map(({ name }) => name), ["in"]);
  }));

Deno.test("rows of exactly the limits are made and read", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    const [hash, sort] = ["h".repeat(65_534), "s".repeat(10_000)];
    const value = "v".repeat(2 ** 20 - 75_534);
    const line = JSON.stringify({ hash_key: hash, sort_key: sort, value });
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, `${line}\n{"hash_key":"a","value":""}\n`);
    await make(dir, { partitions: 1 });
    const rows = await rowsOf(dir, 0);
    assert.ok(rows.get(toHex(encodeKey(utf8(hash), utf8(sort))))?.text === value);
    assert.equal(rows.get(toHex(encodeKey(utf8("a"), utf8(""))))?.text, "");
  }));

Deno.test("a making that is stopped leaves nothing; what is there is not replaced", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, '{"hash_key":"a","value":"1"}\n');
    const abort = new AbortController();
    abort.abort(new Error("Ctrl-C"));
    await assert.rejects(make(dir, {}, abort.signal), /Ctrl-C/);
    assert.deepEqual([...Deno.readDirSync(dir)].map(({ name }) => name), ["in"]);
    await make(dir);
    await assert.rejects(make(dir), /set" already exists/);
  }));

Deno.test("what a killed making left is removed; one that runs is not disturbed", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, '{"hash_key":"a","value":"1"}\n');
    await Deno.mkdir(`${dir}/set.making/set/0`, { recursive: true });
    await Deno.writeTextFile(`${dir}/set.making/set/0/000001.ldb`, "half of a table");
    await Deno.writeTextFile(`${dir}/set.making/spill.0`, "rows");
    const running = diskFiles.lockDir(`${dir}/set.making`);
    await assert.rejects(make(dir), /being built by another process/);
    assert.equal((await Deno.stat(`${dir}/set.making/spill.0`)).size, 4);
    running.release();
    await make(dir, { partitions: 1 });
    assert.deepEqual([...Deno.readDirSync(`${dir}/set/0`)].length, 2);
    assert.deepEqual([...Deno.readDirSync(dir)].map(({ name }) => name).sort(), ["in", "set"]);
  }));

Deno.test("check finds tables and texts that are missing or changed", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    await Deno.writeTextFile(`${dir}/in/a.jsonl`, '{"hash_key":"a","value":"1"}\n');
    await make(dir, { partitions: 1 });
    const check = () => checkSet(`${dir}/set`, () => {});
    const table = `${dir}/set/0/000006.ldb`;
    const whole = await Deno.readFile(table);
    const flipped = whole.slice();
    flipped[3]! ^= 1;
    await Deno.writeFile(table, flipped);
    await assert.rejects(check(), /000006.ldb": it is corrupt/);
    await Deno.writeFile(table, whole.subarray(1));
    await assert.rejects(check(), /000006.ldb": it has \d+ bytes instead of/);
    await Deno.remove(table);
    await assert.rejects(check(), /000006.ldb": it is missing/);
    await Deno.remove(`${dir}/set/set.json`);
    await assert.rejects(check(), /is not a dataset: it has no set.json, which is written last/);
  }));

Deno.test("compressed files are read, and folders give them columns", () =>
  inFolder(async (dir) => {
    const days = ["2026-01-01", "2026-01-02"];
    for (const [i, day] of days.entries()) {
      await Deno.mkdir(`${dir}/in/day=${day}`, { recursive: true });
      const lines = Array.from({ length: 500 }, (_, n) => `{"hash_key":"u${n}","value":"${i}"}\n`);
      const packed = (i === 0 ? gzipSync : zstdCompressSync)(utf8(lines.join("")));
      await Deno.writeFile(`${dir}/in/day=${day}/rows.jsonl.${i === 0 ? "gz" : "zst"}`, packed);
    }
    await assert.rejects(make(dir), /"day" is not among the row fields .*--ignore_columns "day"/);
    const own = `hash_key,value,age,city\n${"ada,1,36,London\n".repeat(3)}`;
    await Deno.writeTextFile(`${dir}/own.csv`, own);
    await assert.rejects(
      make(dir, { files: inputFiles([`${dir}/own.csv`], false) }),
      /^Error: ".*own.csv", line 2, and 2 more: "age", "city" are not among the row fields .* "age,city" skips them$/,
    );
    const read = { renamed: new Map([["day", "sort_key"]]) };
    assert.equal((await make(dir, { read, partitions: 1 })).rows, 1000);
    const rows = await rowsOf(dir, 0);
    const valueOf = (sortKey: string) =>
      rows.get(toHex(encodeKey(utf8("u7"), utf8(sortKey))))?.text;
    assert.deepEqual(days.map(valueOf), ["0", "1"]);
  }));

Deno.test("files of a job count when it has ended", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in/day=1`, { recursive: true });
    await Deno.writeTextFile(`${dir}/in/day=1/part-00000-x.json`, "");
    await Deno.writeTextFile(`${dir}/in/day=1/.part-00000-x.json.crc`, "");
    assert.throws(() => inputFiles([`${dir}/in`], false), /contains job output.*no "_SUCCESS"/);
    assert.equal(inputFiles([`${dir}/in`], true).length, 1);
    await Deno.writeTextFile(`${dir}/in/_SUCCESS`, "");
    assert.equal(inputFiles([`${dir}/in`, `${dir}/in/day=1`], false).length, 1);
    assert.throws(() => inputFiles([`${dir}/none`], false), /Cannot read ".*none": No such file/);
  }));

Deno.test("only a tie of the newest versions is an error, and discarded rows are not counted", () =>
  inFolder(async (dir) => {
    await Deno.mkdir(`${dir}/in`);
    const newest = {
      duplicates: "newest",
      read: { isVersioned: true },
      partitions: 1,
      threads: 1,
    } as const;
    const rows = "hash_key,value,version,ttl\nx,a,1,0\nx,b,1,0\nx,new,2,60\ny,c,1,0\n";
    for (
      const [tie, lines] of [["x,d,2,0", /line 4 and .*line 6/], ["y,d,1,0", /line 5 and .*line 6/]]
    ) {
      await Deno.writeTextFile(`${dir}/in/a.csv`, rows + tie);
      await assert.rejects(make(dir, newest), lines);
    }
    await Deno.writeTextFile(`${dir}/in/a.csv`, rows);
    const set = await make(dir, newest);
    assert.deepEqual([set.rows, set.endless, set.ends], [2, 1, [[set.lastEnd, 1]]]);
    assert.equal((await rowsOf(dir, 0)).get(toHex(encodeKey(utf8("x"), utf8(""))))?.text, "new");
  }));
