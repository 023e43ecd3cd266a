// Replies survive the way from server to front, and broken bytes are told from whole ones.

import assert from "node:assert/strict";
import fc from "fast-check";
import {
  decodeReply,
  doubleText,
  encodeReply,
  NIL,
  NIL_ARRAY,
  OK,
  type Reply,
} from "../../../../../src/redis/evaluator/values/reply.ts";

const leaf: fc.Arbitrary<Reply> = fc.oneof(
  fc.constantFrom(NIL, NIL_ARRAY, OK),
  fc.string({ unit: "grapheme" }).map((text): Reply => ({ kind: "error", text })),
  fc.maxSafeInteger().map((value): Reply => ({ kind: "integer", value })),
  fc.constantFrom(2n ** 63n - 1n, -(2n ** 63n)).map((value): Reply => ({ kind: "integer", value })),
  fc.uint8Array({ maxLength: 300 }).map((value): Reply => ({ kind: "bytes", value })),
  fc.double({ noNaN: true }).map((value): Reply => ({ kind: "double", value })),
);
const items = fc.array(
  fc.oneof(leaf, fc.array(leaf).map((inner): Reply => ({ kind: "array", items: inner }))),
);
const reply = fc.oneof(
  leaf,
  fc.tuple(fc.constantFrom("array", "map", "set", "pairs"), items)
    .map(([kind, all]): Reply => ({ kind, items: all })),
);

Deno.test("reply: what is encoded is read again, and no part of it is taken for a whole", () => {
  fc.assert(fc.property(reply, fc.nat(), (value, cut) => {
    const bytes = encodeReply(value);
    assert.deepEqual(decodeReply(bytes), value);
    assert.equal(decodeReply(bytes.subarray(0, cut % bytes.length)), undefined);
  }));
});

Deno.test("reply: broken bytes are refused, whatever they are", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
      const read = decodeReply(bytes);
      if (read !== undefined) assert.deepEqual(decodeReply(encodeReply(read)), read);
    }),
    { numRuns: 2000 },
  );
  assert.equal(decodeReply(new Uint8Array(100).fill(7)), undefined, "too deep");
});

Deno.test("reply: numbers have their shortest text", () => {
  const texts: [number, string][] = [
    [1, "1"],
    [-0, "0"],
    [0.1, "0.1"],
    [-2.5, "-2.5"],
    [1e17, "100000000000000000"],
    [-1e21, "-1e+21"],
    [1.5e300, "1.5e+300"],
    [2 ** 63, "9223372036854776000"],
    [0.00001, "0.00001"],
    [0.0012345678901, "0.0012345678901"],
    [1e-7, "1e-7"],
    [-0.000123456789, "-1.23456789e-4"],
    [Infinity, "inf"],
    [-Infinity, "-inf"],
  ];
  for (const [value, text] of texts) assert.equal(doubleText(value), text);
  fc.assert(fc.property(fc.double({ noNaN: true, noDefaultInfinity: true }), (value) => {
    assert.equal(Number(doubleText(value)), value === 0 ? 0 : value);
  }));
});
