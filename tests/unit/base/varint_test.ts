// Varints against the examples of the Protocol Buffers encoding guide, and their round trip.

import assert from "node:assert/strict";
import { fromHex, toHex } from "../../../src/base/bytes.ts";
import { encodeVarints, tryVarint, varint } from "../../../src/base/varint.ts";

Deno.test("varints have the standard encoding, and round-trip at every size", () => {
  assert.equal(toHex(encodeVarints(1, 150, 0)), "01960100");
  const values = Array.from({ length: 53 }, (_, bits) => [2 ** bits, 2 ** (bits + 1) - 1]).flat();
  const bytes = encodeVarints(...values);
  const cursor = { at: 0 };
  assert.deepEqual(values.map(() => varint(bytes, cursor)), values);
  assert.equal(cursor.at, bytes.length);
});

Deno.test("a truncated or overlong varint is refused", () => {
  for (const hex of ["", "80", `${"80".repeat(10)}01`]) {
    assert.equal(tryVarint(fromHex(hex), { at: 0 }), -1);
    assert.throws(() => varint(fromHex(hex), { at: 0 }), RangeError);
  }
});
