// Rows that export writes: import reads back the same, and spreadsheets show text.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { CSV_HEAD, writeRow } from "../../../../roles/rows/write_rows.ts";
import { readAll } from "./row_files.ts";

const NOW = 1_800_000_000;

Deno.test("A tab-separated export has no quoting and no field that could be mistaken for it", async () => {
  const values = ['{"a":1}', '"x"', "\\N", "a\tb", "a\nb", "a,b"];
  const lines = values.map((value) =>
    writeRow(
      { hashKey: utf8("h"), sortKey: utf8(""), value: utf8(value), ttl: 0, expiresAt: 0 },
      "csv",
      "\t",
    )
  );
  assert.deepEqual(lines.map((line) => line.split("\t")[5]), ['{"a":1}', "", "", "", "", "a,b"]);
  const file = [CSV_HEAD.replaceAll(",", "\t"), ...lines].join("\n");
  for (const dialect of [undefined, "plain", "csv"]) {
    const read = (await readAll(file, { dialect })).map(([, row]) => row);
    assert.deepEqual(read, values.map((value) => `h||${value}`));
  }
});

Deno.test("A tab-separated export with quoted fields is recognized by its header", async () => {
  const lines = [CSV_HEAD, ',,,5E+12,\\N,"""a""\nb",,', ",,,,,,,", ""];
  const file = lines.join("\n").replaceAll(",", "\t");
  assert.deepEqual(await readAll(file), [[2, '5E+12|\\N|"a"\nb'], [4, "||"]]);
  const [[, resaved]] = await readAll(file.replaceAll("\n", "\r\n"));
  assert.match(resaved, /has lost its last digits/);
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
  for (
    const zone of ["08:00:00+00", "08:59:59.5+01", "13:30:00+05:30", "08:00:00 UTC", "9:00 +0100"]
  ) {
    assert.equal(await read(`2027-01-15 ${zone}`), `h||v|at ${NOW}`, zone);
  }
  assert.equal(await read("infinity"), "h||v");
  for (const wrong of ["2040-02-30T12:00:00Z", "2041-02-29 12:00+00", "2040-01-01 12:00+25"]) {
    assert.match(await read(wrong), /there is no such date/);
  }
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

Deno.test("A Unix time in ttl is refused with the name expires_at", async () => {
  const file = (ttl) => `{"hash_key":"h","value":"v","ttl":${ttl}}`;
  for (const ttl of [NOW, NOW * 1000]) {
    assert.match((await readAll(file(ttl)))[0][1], /add --columns ttl=expires_at$/);
  }
  const renamed = new Map([["ttl", "expires_at"]]);
  assert.deepEqual(await readAll(file(NOW), { renamed }), [[1, `h||v|at ${NOW}`]]);
  assert.deepEqual(await readAll(file(946_080_000)), [[1, "h||v|946080000"]]);
  assert.deepEqual(await readAll(file(`${NOW},"expires_at":${2 * NOW}`)), [[
    1,
    `h||v|at ${2 * NOW}`,
  ]]);
});
