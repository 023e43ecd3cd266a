// The largest Redis values in text exports, in each of the forms that make a line or a field longest.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { openRows } from "../../roles/rows/read_rows.ts";
import { CSV_HEAD, writeRow } from "../../roles/rows/write_rows.ts";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../src/schema/messages/write_size.ts";
import { pieces } from "../unit/roles/rows/row_files.ts";

const FILLS = { binary: [0xfe], zero: [0], text: `${"some words, ".repeat(9)}"quoted"\n` };

for (const format of ["jsonl", "csv"]) {
  for (const [name, fill] of Object.entries(FILLS)) {
    Deno.test(`A ${name} value of 16 MiB is read back from ${format}`, async () => {
      const value = Buffer.alloc(REDIS_VALUE_BYTES_MAX, Buffer.from(fill));
      const line = writeRow(
        { hashKey: utf8("k"), sortKey: EMPTY, value, ttl: 0, expiresAt: 0 },
        format,
      );
      const file = format === "csv" ? `${CSV_HEAD}\n${line}\n` : `${line}\n`;
      const records = await Array.fromAsync((await openRows(pieces(file, 65_536))).records);
      assert.deepEqual(records.map(({ problem }) => problem.slice(0, 200)), [""]);
      assert.ok(value.equals(records[0].rows[0].value));
    });
  }
}
