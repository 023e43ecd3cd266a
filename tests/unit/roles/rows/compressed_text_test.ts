// Compressed files of rows: the same rows, from one piece or many, and nothing is missing without a word.

import assert from "node:assert/strict";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { concatBytes, utf8 } from "../../../../src/base/bytes.ts";
import { ZSTD_CHECKSUM } from "../../../../roles/rows/parquet_codecs.ts";
import { openRows } from "../../../../roles/rows/read_rows.ts";
import { pieces, readAll } from "./row_files.ts";

const LINES = Array.from({ length: 30_000 }, (_, i) => `user${i},s,${i * i % 9973}\n`);
const HEAD = "hash_key,sort_key,value\n";

async function count(file: Uint8Array, size: number): Promise<number> {
  let rows = 0;
  const { batches } = await openRows(pieces(file, size));
  for await (const records of batches) rows += records.filter(({ rows }) => rows.length > 0).length;
  return rows;
}

const zstd = (bytes: Uint8Array) => zstdCompressSync(bytes, ZSTD_CHECKSUM);

for (const [name, compress] of Object.entries({ gzip: gzipSync, zstd })) {
  const packed = (text: string) => new Uint8Array(compress(utf8(text)));

  Deno.test(`a file that is compressed with ${name} is read`, async () => {
    assert.deepEqual(await readAll(packed('{"hash_key":"a","value":"1"}')), [[1, "a||1"]]);
    assert.deepEqual(await readAll(packed(`${HEAD}a,b,"1\n2"`)), [[2, "a|b|1\n2"]]);
    const whole = packed(HEAD + LINES.join(""));
    for (const size of [1000, whole.length]) assert.equal(await count(whole, size), LINES.length);
  });

  Deno.test(`files that were compressed with ${name} one by one and joined are read to the end`, async () => {
    // "cat a.csv.zst b.csv.zst", and what pzstd writes between: a frame that is skipped (RFC 8878, 3.1.2).
    const between = name === "gzip" ? [] : [0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3];
    const joined = concatBytes([
      packed(HEAD + LINES.slice(0, 20_000).join("")),
      Uint8Array.from(between),
      packed(LINES.slice(20_000).join("")),
      packed(""),
    ]);
    for (const size of [7, 1000, joined.length]) {
      assert.equal(await count(joined, size), LINES.length, `${size}`);
    }
  });

  Deno.test(`Corruption anywhere in a large ${name} file is reported as an error`, async () => {
    const whole = packed(HEAD + LINES.join(""));
    for (let part = 1; part <= 12; part++) {
      const at = Math.floor(whole.length * part / 12) - 1;
      const damaged = whole.with(at, whole[at] ^ 4);
      await assert.rejects(
        count(damaged, whole.length),
        /corrupt or truncated|not valid UTF-8/,
        `${at}`,
      );
    }
  });

  Deno.test(`a file of ${name} that is cut off says so`, async () => {
    const whole = packed(HEAD + LINES.join(""));
    for (const length of [whole.length - 1, whole.length >> 1, 9]) {
      await assert.rejects(
        count(whole.subarray(0, length), 1000),
        /corrupt or truncated/,
        `${length}`,
      );
    }
  });
}
