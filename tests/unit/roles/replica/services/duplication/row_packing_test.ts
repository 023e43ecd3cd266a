// Rows on their way between clusters, and what is no rows.

import assert from "node:assert/strict";
import * as zlib from "node:zlib";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import {
  packRows,
  UNPACKED_BYTES_MAX,
  unpackRows,
} from "../../../../../../roles/replica/services/duplication/row_packing.ts";

const rows = (count: number) =>
  Array.from({ length: count }, (_, i) => ({ key: utf8(`key ${i}`), value: utf8(`value ${i}`) }));

Deno.test("row packing: rows come as they were, compressed from some size on", () => {
  for (const count of [0, 1, 5000]) {
    const packed = packRows(rows(count));
    assert.equal(packed.packing, count === 5000 ? "zstd" : "none");
    const found = unpackRows(packed)!.map(({ key, value }) => [[...key], [...value]]);
    assert.deepEqual(found, rows(count).map(({ key, value }) => [[...key], [...value]]));
  }
});

Deno.test("row packing: damage, bombs and other things than rows are refused", () => {
  const packed = packRows(rows(5000));
  const cut = { ...packed, rows: packed.rows.subarray(0, 100) };
  const bomb = zlib.zstdCompressSync(new Uint8Array(UNPACKED_BYTES_MAX + 1));
  const removal = encodeBody([], [{ key: utf8("k"), value: undefined }]);
  const record = { session: 1, sequence: 1, answeredBelow: 0, error: 0, result: undefined };
  const session = encodeBody([{ ...record, fingerprint: 0 }], []);
  for (
    const bad of [
      cut,
      { ...packed, size: packed.size - 1 },
      { ...packed, size: packed.size + 1 },
      { packing: "zstd" as const, size: 1000, rows: bomb },
      { packing: "zstd" as const, size: UNPACKED_BYTES_MAX + 1, rows: bomb },
      { packing: "none" as const, size: removal.length, rows: removal },
      { packing: "none" as const, size: session.length, rows: session },
      { packing: "none" as const, size: 3, rows: utf8("xyz") },
    ]
  ) {
    assert.equal(unpackRows(bad), undefined);
  }
});
