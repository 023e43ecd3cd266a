// Numbers in text: which are none, and sums of decimals without the errors of binary fractions.

import assert from "node:assert/strict";
import fc from "fast-check";
import { utf8 } from "../../../../../src/base/bytes.ts";
import {
  countArg,
  decimalSum,
  doubleArg,
  readDouble,
  readInt64,
} from "../../../../../src/redis/evaluator/values/numbers.ts";

Deno.test("numbers: an integer has no blanks, plus or zeros in front, and 64 bits", () => {
  fc.assert(fc.property(fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n), (value) => {
    assert.equal(readInt64(utf8(String(value))), value);
  }));
  const wrong = ["", " 5", "5 ", "+5", "010", "-0", "0x10", "1.0", "9223372036854775808", "1e3"];
  for (const text of wrong) assert.equal(readInt64(utf8(text)), undefined, text);
  assert.equal(countArg(utf8("3"), 0, "no"), 3);
  assert.throws(() => countArg(utf8("-3"), 0, "no"), /no/);
});

Deno.test("numbers: a double may be infinite, and is never something else", () => {
  const right: [string, number][] = [
    ["1", 1],
    ["+.5e1", 5],
    ["-inf", -Infinity],
    ["+Infinity", Infinity],
    ["1e-400", 0],
  ];
  for (const [text, value] of right) assert.equal(readDouble(utf8(text)), value, text);
  for (const text of ["", ".", "nan", "1e400", "0x1p3", " 1", "1 ", "1e", "e5", "--1"]) {
    assert.equal(readDouble(utf8(text)), undefined, text);
    assert.throws(() => doubleArg(utf8(text)), /not a valid float/);
  }
});

Deno.test("numbers: decimals are added as they are written", () => {
  const sum = (a: string, b: string) => decimalSum(utf8(a), utf8(b));
  assert.equal(sum("0.1", "0.2"), "0.3");
  assert.equal(sum("0.3", "5.0e3"), "5000.3");
  assert.equal(sum("5000.3", "-5000.3"), "0");
  assert.equal(sum("-1e-17", "0"), "-0.00000000000000001");
  assert.equal(sum("-1e-18", "0"), "0");
  assert.equal(sum("1e20", "1"), "100000000000000000001");
  assert.throws(() => sum("inf", "1"), /NaN or Infinity/);
  assert.throws(() => sum("1e99999", "1"), /NaN or Infinity/);
  assert.equal(sum("1e-99999", "1"), "1");
  assert.equal(sum("0e99999", "1"), "1");
  const cents = fc.integer({ min: -1_000_000, max: 1_000_000 });
  fc.assert(fc.property(cents, cents, (a, b) => {
    const text = (value: number) => (value / 100).toFixed(2);
    assert.equal(Number(sum(text(a), text(b))), (a + b) / 100);
  }));
});
