// Rows of a replica of Apache Pegasus, as RocksDB's own program prints them.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import { readAll } from "./row_files.ts";

const hex = (bytes: Uint8Array) => `0x${toHex(bytes).toUpperCase()}`;

function line(hashKey: string, sortKey: string, value: string, expireTs = 0, sign = ":"): string {
  const stored = encodeValue(utf8(value), expireTs, 1_700_000_000_000_000, 2);
  return `${hex(encodeKey(utf8(hashKey), utf8(sortKey)))} ${sign} ${hex(stored)}`;
}

Deno.test("what ldb prints of a replica are rows, with their ends", async () => {
  const lines = ["0x : 0x", line("h", "s", "v"), line("h", "t", "", 10), line("", "u", "w")];
  assert.deepEqual(await readAll(`${lines.join("\n")}\n`), [
    [2, "h|s|v"],
    [3, "h|t||at 1451606410"],
    [4, "|u|w"],
  ]);
  const dumped = `${line("h", "s", "v", 0, "==>")}\nKeys in range: 1\n`;
  assert.deepEqual(await readAll(dumped), [[1, "h|s|v"]]);
});

Deno.test("lines of ldb that are no rows cost no other", async () => {
  const lines = [line("h", "s", "v"), "0x00 : 0x00", "0x0001 : nothing", line("h", "t", "w")];
  const read = await readAll(lines.join("\n"));
  assert.deepEqual([read[0], read[3]], [[1, "h|s|v"], [4, "h|t|w"]]);
  assert.match(read[1]![1], /Not an Apache Pegasus/);
  assert.match(read[2]![1], /Expected 0xKEY : 0xVALUE/);
});

Deno.test("rows of a table from before 2.0 have no moments, and lose nothing of their values", async () => {
  const old = (sortKey: string, value: string) => {
    const key = hex(encodeKey(utf8("h"), utf8(sortKey)));
    return `${key} : 0x0000000A${toHex(utf8(value)).toUpperCase()}`;
  };
  const lines = [old("a", "a value of some length"), old("b", ""), old("c", "short")];
  assert.deepEqual(await readAll(`0x : 0x\n${lines.join("\n")}\n`), [
    [2, "h|a|a value of some length|at 1451606410"],
    [3, "h|b||at 1451606410"],
    [4, "h|c|short|at 1451606410"],
  ]);
  // Of a replica with moments one without is no row to guess at.
  const mixed = [line("h", "s", "v"), line("h", "t", "w"), old("u", "a value of some length")];
  const read = await readAll(mixed.join("\n"));
  assert.deepEqual(read.slice(0, 2), [[1, "h|s|v"], [2, "h|t|w"]]);
  assert.match(read[2]![1], /no write timestamp/);
});
