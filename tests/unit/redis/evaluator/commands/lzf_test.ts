// LZF in pieces. The tests of the migration decode what a real Redis compresses, and have it decode our output.

import assert from "node:assert/strict";
import fc from "fast-check";
import { concatBytes } from "../../../../../src/base/bytes.ts";
import { DumpReader } from "../../../../../src/redis/evaluator/commands/dump/dump_reader.ts";
import { compressRuns, expandLzf } from "../../../../../src/redis/evaluator/commands/dump/lzf.ts";

const expand = (
  packed,
  length,
  pieceBytes,
) => [...expandLzf(new DumpReader(packed), packed.length, length, pieceBytes)];

Deno.test("LZF: runs expand to the same bytes in pieces of any size, and a wrong length is refused", () => {
  const runs = fc.array(
    fc.tuple(fc.nat(255), fc.oneof(fc.nat(12), fc.integer({ min: 260, max: 280 }), fc.nat(900))),
  );
  fc.assert(fc.property(runs, fc.integer({ min: 20, max: 700 }), (runs, size) => {
    const bytes = Uint8Array.from([7, ...runs.flatMap(([byte, count]) => Array(count).fill(byte))]);
    const packed = compressRuns(bytes);
    const pieces = expand(packed, bytes.length, size);
    assert.deepEqual(concatBytes(pieces), bytes);
    assert.ok(pieces.slice(0, -1).every(({ length }) => length === size));
    for (const wrong of [-1, 1]) {
      assert.throws(() => expand(packed, bytes.length + wrong, size), /Bad data/);
    }
  }));
});

Deno.test("LZF: a copy reaches 8 KiB back across pieces, but not before the start", () => {
  const text = Uint8Array.from({ length: 9000 }, (_, i) => i % 251);
  const farthest = Uint8Array.of(0xff, 0xff, 0xff);
  assert.deepEqual(
    concatBytes(expand(concatBytes([compressRuns(text), farthest]), 9264, 1000)),
    concatBytes([text, text.subarray(808, 808 + 264)]),
  );
  assert.throws(() => expand(farthest, 264, 100), /Bad data/);
});
