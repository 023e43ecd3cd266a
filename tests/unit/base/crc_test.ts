// CRC-32 that goes on from another sum, also without the runtime's help for large ones.

import assert from "node:assert/strict";
import { crc32, crc32Below } from "../../../src/base/crc.ts";
import { seeded } from "../../support/seed.ts";

Deno.test("a sum goes on from any other, with native seeds below a bound and without", () => {
  const random = seeded(3);
  const bytes = Uint8Array.from({ length: 64 }, () => random.below(256));
  let seed = 0;
  for (let n = 0; n < 50_000; n++) {
    const part = bytes.subarray(random.below(8), 8 + random.below(50));
    const sum = crc32(part, seed);
    assert.equal(crc32Below(2 ** 31, part, seed), sum);
    seed = sum;
  }
  const whole = crc32(bytes);
  for (let at = 0; at <= bytes.length; at++) {
    assert.equal(crc32(bytes.subarray(at), crc32(bytes.subarray(0, at))), whole);
    assert.equal(crc32Below(1, bytes.subarray(at), crc32(bytes.subarray(0, at))), whole);
  }
});
