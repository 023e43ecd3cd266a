// Parquet files as people have them: what cannot be a row or a column is told with its place, and the rest is read.

import assert from "node:assert/strict";
import { type ColumnSource, parquetWriteBuffer } from "hyparquet-writer";
import { utf8 } from "../../../../src/base/bytes.ts";
import { openRows, type ReadOptions } from "../../../../roles/rows/read_rows.ts";

type Columns = Omit<ColumnSource, "data"> & { data: unknown[] };

function fileOf(...columns: Columns[]): Uint8Array {
  return new Uint8Array(parquetWriteBuffer({ columnData: columns as ColumnSource[] }));
}

async function read(bytes: Uint8Array, options?: ReadOptions): Promise<string[]> {
  const file = {
    size: bytes.length,
    read: (offset: number, length: number) => Promise.resolve(bytes.slice(offset, offset + length)),
  };
  const said: string[] = [];
  const { records, unit } = await openRows(ReadableStream.from([bytes]), options, file);
  assert.equal(unit, "row");
  for await (const { line, rows, problem } of records) {
    if (problem !== "") said.push(`${line}: ${problem}`);
    for (const { hashKey, sortKey, value, ttl, expiresAt } of rows) {
      const [h, s, v] = [hashKey, sortKey, value].map((part) => new TextDecoder().decode(part));
      said.push([h, s, v, ...ttl > 0 ? [ttl] : [], ...expiresAt > 0 ? [expiresAt] : []].join("|"));
    }
  }
  return said;
}

const KEYS: Columns = { name: "hash_key", data: ["a", "b"], type: "STRING" };
const VALUES: Columns = { name: "value", data: ["1", "2"], type: "STRING" };

Deno.test("numbers and moments are text as a person writes them", async () => {
  const value = async (type: Columns["type"], ...data: unknown[]) =>
    (await read(fileOf(KEYS, { name: "value", data, type: type! }))).map((row) =>
      row.split("|")[2]
    );
  assert.deepEqual(await value("INT64", 12345678901234567890n / 10n, -1n), [
    "1234567890123456789",
    "-1",
  ]);
  assert.deepEqual(await value("FLOAT", 0.1, 3), ["0.1", "3"]);
  assert.deepEqual(await value("BOOLEAN", true, false), ["true", "false"]);
  const dates = [new Date("2026-12-21T22:15:00Z"), new Date("1969-12-31T23:59:59.250Z")];
  const moments = ["2026-12-21T22:15:00Z", "1969-12-31T23:59:59.25Z"];
  assert.deepEqual(await value("TIMESTAMP", ...dates), moments);
});

Deno.test("keys have all their digits, or are refused by number and column", async () => {
  const ids = { name: "hash_key", data: [248480010225057793n, 248480010225057794n] };
  assert.deepEqual(await read(fileOf({ ...ids, type: "INT64" }, VALUES)), [
    "248480010225057793||1",
    "248480010225057794||2",
  ]);
  // What pandas makes of whole numbers where one is missing.
  const rounded: Columns = { ...ids, data: [248480010225057793, 7], type: "DOUBLE" };
  const [bad, good] = await read(fileOf(rounded, VALUES));
  assert.match(bad!, /^1: Column "hash_key" has 2484800102250578\d\d, which lost its last digits/);
  assert.equal(good, "7||2");
  assert.match((await read(fileOf(KEYS, { ...rounded, name: "value" })))[0]!, /^a\|\|24848/);
});

Deno.test("a row with a null or an impossible life is told by number and column, others are read", async () => {
  const values = { ...VALUES, data: ["1", null] };
  assert.deepEqual(await read(fileOf(KEYS, values)), ["a||1", '2: Column "value" is null']);
  const lives: Columns = { name: "ttl", data: [60, -5], type: "INT32" };
  assert.deepEqual(await read(fileOf(KEYS, VALUES, lives)), [
    "a||1|60",
    '2: The ttl is "-5", expected seconds in 0..999999999',
  ]);
});

Deno.test("ends are moments, and seconds only where their name says since when", async () => {
  const ends = { data: [new Date(1_900_000_000_500), undefined], type: "TIMESTAMP" as const };
  for (const name of ["expire_ts", "expires_at"]) {
    assert.deepEqual(await read(fileOf(KEYS, VALUES, { name, ...ends })), [
      "a||1|1900000001",
      "b||2",
    ]);
  }
  const seconds = { data: [450_000_000, 0], type: "INT32" as const };
  await assert.rejects(
    read(fileOf(KEYS, VALUES, { name: "expire_ts", ...seconds })),
    /Column "expire_ts" does not hold timestamps: use "expires_at"/,
  );
});

Deno.test("columns that mean nothing are refused by name, renamed ones are read, a key column makes cells", async () => {
  const [users, names] = [{ ...KEYS, name: "userId" }, { ...VALUES, name: "name" }];
  const other = /^Error: There is no "hash_key" among "userId", "name": .*--key NAME.*--columns/;
  await assert.rejects(read(fileOf(users, names)), other);
  const renamed = new Map([["userId", "hash_key"], ["name", "value"]]);
  assert.deepEqual(await read(fileOf(users, names), { renamed }), ["a||1", "b||2"]);
  assert.deepEqual(await read(fileOf(users, names), { key: "user_id" }), ["a|name|1", "b|name|2"]);
  const numbers: Columns = { name: "__index_level_0__", data: [4n, 9n], type: "INT64" };
  assert.deepEqual(await read(fileOf(users, names, numbers), { key: "userId" }), [
    "a|name|1",
    "b|name|2",
  ]);
  const lists: Columns = { name: "tags", data: [{ x: 1 }, { x: 2 }], type: "JSON" };
  assert.deepEqual(await read(fileOf(KEYS, VALUES, lists), { ignored: ["tags"] }), [
    "a||1",
    "b||2",
  ]);
  await assert.rejects(
    read(fileOf(KEYS)),
    /There is no column "value"; the columns are "hash_key"/,
  );
});

Deno.test("shares of a file hold each row once, with its number in the file", async () => {
  const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
  const columnData = [{ ...KEYS, data: keys }, { ...VALUES, data: keys.map(() => null) }];
  const options = { columnData: columnData as ColumnSource[], rowGroupSize: 7 };
  const file = new Uint8Array(parquetWriteBuffer(options));
  const expected = keys.map((_, i) => `${i + 1}: Column "value" is null`);
  for (const count of [1, 3, 20]) {
    const shares = Array.from(
      { length: count },
      (_, index) => read(file, { share: { index, count } }),
    );
    assert.deepEqual((await Promise.all(shares)).flat(), expected, `${count} shares`);
  }
});

Deno.test("a file that is cut off or damaged says so; one in a pipe asks for the file", async () => {
  const whole = fileOf(KEYS, VALUES);
  await assert.rejects(read(whole.subarray(0, whole.length - 3)), /The file is truncated/);
  await assert.rejects(read(utf8("PAR1")), /The file is truncated/);
  const damaged = whole.slice();
  damaged.fill(0xff, 4, 30);
  await assert.rejects(read(damaged), /Column "hash_key" cannot be read from row 1 onward/);
  await assert.rejects(
    openRows(ReadableStream.from([whole])),
    /The input is Parquet, .*: name the file/,
  );
});
