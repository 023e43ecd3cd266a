// Fingerprints of operations: equal for a repeated one, different for every other, and the same in every version.

import assert from "node:assert/strict";
import fc from "fast-check";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import type { WriteOp } from "../../../../storage/rows/write_op.ts";
import { fingerprintOf } from "../../../../storage/rows/ops.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";

const key = utf8("k");
const row = { key, value: utf8("v"), expireTs: 0 };
const check = {
  checkKey: key,
  checkType: "bytes_equal" as const,
  checkOperand: utf8("o"),
  returnCheckValue: true,
};

Deno.test("fingerprints are those that logs and images of earlier versions hold", () => {
  const ops: WriteOp[] = [
    { kind: "put", rows: [row] },
    { kind: "put", rows: [{ ...row, expireTs: 7 }] },
    { kind: "remove", keys: [key], returnCount: false },
    { kind: "incr", key, increment: -1n, expireTs: 0 },
    { kind: "checkAndSet", ...check, row },
    { kind: "checkAndMutate", ...check, mutations: [row, { key, remove: true }] },
  ];
  assert.deepEqual(ops.map((op) => fingerprintOf(op).toString(16)), [
    ...["9b1440c", "4d0e1d51", "916b06e7", "8c2f2efd", "b057291f", "7dcf219d"],
  ]);
});

Deno.test("equal puts have equal fingerprints, and other ones differ", () => {
  const bytes = fc.uint8Array({ maxLength: 3, max: 1 });
  // A stored key starts with the length of its hash key, so it is never empty.
  const keys = bytes.map((sortKey) => encodeKey(utf8("hash"), sortKey));
  const rows = fc.array(fc.record({ key: keys, value: bytes, expireTs: fc.nat(1) }), {
    minLength: 1,
    maxLength: 3,
  });
  const textOf = (all: readonly typeof row[]) =>
    all.map(({ key, value, expireTs }) => `${toHex(key)}=${toHex(value)}/${expireTs}`).join();
  fc.assert(
    fc.property(rows, rows, (a, b) => {
      const [first, second] = [a, b].map((rows) => fingerprintOf({ kind: "put", rows }));
      assert.equal(first === second, textOf(a) === textOf(b));
    }),
  );
});
