// LZ4 blocks with and without Hadoop's framing. spark_files_test.ts has files that Spark wrote.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import { decompressLz4 } from "../../../../roles/rows/lz4.ts";

/** The literals "ab", a match of 280 bytes at distance 2, and the literals "ccccc". */
const BLOCK = [0x2f, 97, 98, 2, 0, 255, 6, 0x50, 99, 99, 99, 99, 99];
const TEXT = `${"ab".repeat(141)}ccccc`;
const u32 = (number) => [0, 0, number >> 8, number & 255];
const CHUNK = [...u32(BLOCK.length), ...BLOCK];
const FRAMED = [...u32(2 * TEXT.length), ...CHUNK, ...CHUNK, ...u32(TEXT.length), ...CHUNK];
const decode = (bytes, length) => fromUtf8(decompressLz4(Uint8Array.from(bytes), length));

Deno.test("LZ4 data is decoded only if it is complete and has the declared length", () => {
  for (const [bytes, text] of [[BLOCK, TEXT], [FRAMED, TEXT.repeat(3)]]) {
    assert.equal(decode(bytes, text.length), text);
    for (const cut of bytes.keys()) {
      assert.throws(() => decode(bytes.slice(0, cut), text.length), /corrupt/);
    }
    for (const error of [-1, 1]) assert.throws(() => decode(bytes, text.length + error), /corrupt/);
  }
  for (const distance of [0, 3]) {
    assert.throws(() => decode(BLOCK.with(3, distance), TEXT.length), /corrupt/);
  }
});
