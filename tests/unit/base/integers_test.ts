// Integers in byte strings, compared with DataView.

import assert from "node:assert/strict";
import * as integers from "../../../src/base/integers.ts";

Deno.test("Integers have the bytes that DataView writes, in both byte orders", () => {
  const bytes = new Uint8Array(9);
  const view = new DataView(bytes.buffer);
  for (const value of [0, 1, 0x8000_0001, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
    integers.putU64LE(bytes, 1, value);
    assert.equal(view.getBigUint64(1, true), BigInt(value));
    assert.equal(integers.getU64LE(bytes, 1), value);
    integers.putU64BE(bytes, 1, value);
    assert.equal(view.getBigUint64(1), BigInt(value));
    assert.equal(integers.getU64BE(bytes, 1), value);
  }
  integers.putU32LE(bytes, 1, -2);
  assert.deepEqual([integers.getI32LE(bytes, 1), integers.getU32LE(bytes, 1)], [-2, 2 ** 32 - 2]);
  bytes.fill(0xff);
  assert.deepEqual([integers.getU64LE(bytes, 1), integers.getU64BE(bytes, 1)], [NaN, NaN]);
});
