// Rows that export writes: import reads back the same, and spreadsheets show text.

import assert from "node:assert/strict";
import fc from "fast-check";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import type { FileRow } from "../../../../roles/rows/fields.ts";
import { openRows } from "../../../../roles/rows/read_rows.ts";
import { CSV_HEAD, writeRow } from "../../../../roles/rows/write_rows.ts";
import { pieces, readAll } from "./row_files.ts";

const NOW = 1_800_000_000;

Deno.test("what is written is read back in both formats", async () => {
  const bytes = fc.oneof(
    fc.uint8Array({ maxLength: 12 }),
    fc.string({ unit: "binary", maxLength: 12 }).map(utf8),
    fc.constantFrom(...["\r\n", '"', ",", "\n", "", "\ufeffx", "x\n\ufeffy", " ", "=1"].map(utf8)),
  );
  const row: fc.Arbitrary<FileRow> = fc.record({
    hashKey: bytes,
    sortKey: bytes,
    value: bytes,
    ttl: fc.constant(0),
    expiresAt: fc.oneof(fc.constant(0), fc.integer({ min: NOW, max: NOW + 0x7fffffff })),
  });
  const plain = (r: FileRow) => [[...r.hashKey], [...r.sortKey], [...r.value], r.ttl, r.expiresAt];
  await fc.assert(fc.asyncProperty(fc.array(row), async (rows) => {
    for (const format of ["jsonl", "csv"] as const) {
      const head = format === "csv" ? [CSV_HEAD] : [];
      const text = [...head, ...rows.map((r) => writeRow(r, format))].join("\n");
      const read = [];
      for await (const record of (await openRows(pieces(text, 7))).records) {
        assert.equal(record.problem, "");
        read.push(...record.rows.map(plain));
      }
      assert.deepEqual(read, rows.map(plain), format);
    }
  }));
});

Deno.test("files of earlier versions are read: without expires_at the life begins again", async () => {
  const csv = "hash_key_base64,sort_key_base64,value_base64,hash_key,sort_key,value,ttl\n" +
    "/wA=,,,,s,v,60\n,,,h,s,v,\n,,,,,,\n";
  const json = '{"hash_key":{"base64":"aGk="},"sort_key":"s","value":"v","ttl":60}';
  assert.deepEqual((await readAll(csv)).slice(1), [[3, "h|s|v"], [4, "||"]]);
  assert.deepEqual(await readAll(json), [[1, "hi|s|v|60"]]);
});

Deno.test("a moment is Unix seconds or a date with its zone", async () => {
  const read = async (moment: string) =>
    (await readAll(`hash_key,value,expires_at\nh,v,${moment}\n`))[0]![1];
  assert.equal(await read(String(NOW)), `h||v|at ${NOW}`);
  assert.equal(await read("2027-01-15T08:00:00Z"), `h||v|at ${NOW}`);
  assert.equal(await read("2027-01-15 09:00:00+01:00"), `h||v|at ${NOW}`);
  for (const wrong of ["2027-01-15T08:00:00", "15.01.2027", "-1", "1e99"]) {
    assert.match(await read(wrong), /^expires_at is ".*expected Unix seconds, or a timestamp with/);
  }
});

Deno.test("a spreadsheet gets text, not formulas or characters that it drops", () => {
  const cells = (value: string) => {
    const row = { hashKey: utf8("h"), sortKey: utf8("s"), value: utf8(value) };
    const [, , bytes, , , text] = writeRow({ ...row, ttl: 0, expiresAt: 0 }, "csv").split(",");
    return [fromUtf8(Uint8Array.from(atob(bytes!), (char) => char.charCodeAt(0))), text];
  };
  for (
    const value of ["=1+1", "@SUM(A1)", "-1+cmd|x", "\t=1", "x;=1", "\uff1d1", "a\x07", "a\rb"]
  ) {
    assert.deepEqual(cells(value), [value, ""], value);
  }
  for (const value of ["-12.50", "+49", "a=b", "a-b", "1=1"]) {
    assert.deepEqual(cells(value), ["", value], value);
  }
});
