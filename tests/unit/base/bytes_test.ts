// Texts and numbers in byte strings, beside what the runtime makes of them.

import assert from "node:assert/strict";
import { getBigU64BE, getU32BE, putBigU64BE, putU32BE } from "../../../src/base/integers.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";

Deno.test("Short and long texts are converted as the runtime does it", () => {
  for (const end of ["", "\0", "\x7f", "\x80", "é", "€", "😀", "\ud800", "\ufeff"]) {
    for (let length = 0; length < 40; length++) {
      const text = "a".repeat(length) + end;
      const bytes = new TextEncoder().encode(text);
      assert.deepEqual(utf8(text), bytes);
      for (const part of [bytes, bytes.subarray(0, -1)]) {
        assert.equal(fromUtf8(part), new TextDecoder().decode(part));
      }
    }
  }
});

Deno.test("Numbers stand in bytes as a DataView puts them", () => {
  for (const value of [0n, 1n, 2n ** 31n, 2n ** 32n - 1n, 2n ** 63n, -1n, 2n ** 70n + 258n]) {
    const [bytes, view] = [new Uint8Array(14), new DataView(new ArrayBuffer(14))];
    const short = Number(BigInt.asUintN(32, value));
    putBigU64BE(bytes, 1, value);
    putU32BE(bytes, 9, short);
    view.setBigUint64(1, value);
    view.setUint32(9, short);
    assert.deepEqual(bytes, new Uint8Array(view.buffer));
    assert.deepEqual([getBigU64BE(bytes, 1), getU32BE(bytes, 9)], [view.getBigUint64(1), short]);
  }
});
