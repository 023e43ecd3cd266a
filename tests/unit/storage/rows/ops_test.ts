// Which writes belong to a partition that was split a moment ago: also those that servers make by themselves.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { ownsWrite } from "../../../../storage/rows/ops.ts";
import type { WriteOp } from "../../../../storage/rows/write_op.ts";
import { encodeKey, partitionIndexOf } from "../../../../src/schema/key_format.ts";

function keyOf(index: number): Uint8Array {
  for (let i = 0;; i++) {
    const hashKey = utf8(`k${i}`);
    if (partitionIndexOf(hashKey, EMPTY, 2) === index) return encodeKey(hashKey, EMPTY);
  }
}

Deno.test("ownsWrite() knows rows of the other half in every kind of write", () => {
  const writesOf = (key: Uint8Array): WriteOp[] => {
    const row = { key, value: EMPTY, versionUs: 1, timestampUs: 1, expireTs: 0, us: 1 };
    const [keys, rows] = [[key], [row]];
    return [
      { kind: "remove", keys, returnCount: false },
      { kind: "sweep", keys, nowSeconds: 1 },
      { kind: "adopt", keys, after: EMPTY, loads: 1, until: EMPTY },
      { kind: "forget", rows, nowSeconds: 1 },
      { kind: "renew", rows },
      { kind: "take", rows },
      { kind: "amend", rows } as unknown as WriteOp,
      { kind: "merge", rows } as unknown as WriteOp,
    ];
  };
  const foreign = writesOf(keyOf(1)).filter((op) => ownsWrite(op, 0, 2)).map(({ kind }) => kind);
  const own = writesOf(keyOf(0)).filter((op) => !ownsWrite(op, 0, 2)).map(({ kind }) => kind);
  assert.deepEqual([foreign, own], [[], []]);
});
