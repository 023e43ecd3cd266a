// Folders whose names hold a column, as DuckDB, Spark and pandas write them: the column is in each row, or is refused by
// its name; never is it left out without a word.

import assert from "node:assert/strict";
import { commonFolder, folderColumns } from "../../../../roles/rows/folder_columns.ts";
import { readAll } from "./row_files.ts";

Deno.test("columns are those of the folders below what was named", () => {
  const path = "/in/shop=east/day=2026-01-01/part-0.parquet";
  const columnsIn = (...inputs: string[]) => folderColumns(commonFolder(inputs), path);
  assert.deepEqual(columnsIn("/in"), [["shop", "east"], ["day", "2026-01-01"]]);
  assert.deepEqual(columnsIn("/in/shop=east"), [["day", "2026-01-01"]]);
  assert.deepEqual(columnsIn(path), [], "a user who names one file knows where it is");
  const other = "/in/shop=east/day=2026-01-02/part-0.parquet";
  assert.deepEqual(columnsIn(path, other), [["day", "2026-01-01"]], "as a shell makes of day=*");
  assert.deepEqual(columnsIn("/in/shop=east/day=2026-01-01", "/in/shop=west"), [
    ["shop", "east"],
    ["day", "2026-01-01"],
  ]);
});

Deno.test("values are unescaped, null is null, and what export writes is no column", () => {
  const columns = (folder: string) => folderColumns("/", `/${folder}/a.parquet`);
  assert.deepEqual(columns("at=2026-01-01 10%3A30%3A00"), [["at", "2026-01-01 10:30:00"]]);
  assert.deepEqual(columns("city=Li%C3%A8ge/100%=50%"), [["city", "Li\u00e8ge"], ["100%", "50%"]]);
  assert.deepEqual(columns("day=__HIVE_DEFAULT_PARTITION__"), [["day", undefined]]);
  assert.deepEqual(columns("x=a=b/=c/d"), [["x", "a=b"]]);
  assert.deepEqual(columns("orders/partition=12"), []);
});

Deno.test("a folder's column is one like any other", async () => {
  const day = (value?: string) => ({ folderColumns: [["day", value] as const] });
  const asSortKey = { renamed: new Map([["day", "sort_key"]]) };
  for (const file of ['{"hash_key":"ada","value":"1"}', "hash_key,value\nada,1"]) {
    await assert.rejects(
      readAll(file, day("mon")),
      /^Error: "day" is not among the row fields .*; --ignore_columns "day" skips it$/,
    );
    const said = async (options: Parameters<typeof readAll>[1]) =>
      (await readAll(file, options)).map(([, row]) => row);
    assert.deepEqual(await said({ ...day("mon"), ignored: ["day"] }), ["ada||1"]);
    assert.deepEqual(await said({ ...day("mon"), ...asSortKey }), ["ada|mon|1"]);
    assert.deepEqual(await said({ ...day(), ...asSortKey }), ["ada||1"]);
    assert.deepEqual(await said({ ...day("mon"), key: "hash_key" }), [
      "ada|day|mon",
      "ada|value|1",
    ]);
  }
  // DuckDB can write it into the files, too.
  const both = '{"hash_key":"ada","day":"tue","value":"1"}';
  assert.deepEqual(await readAll(both, { ...day("mon"), ...asSortKey }), [[1, "ada|tue|1"]]);
});
