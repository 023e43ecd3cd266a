// The order-preserving encoding of sort keys.

import assert from "node:assert/strict";
import fc from "fast-check";
import { compareBytes, toHex, utf8 } from "../../../src/base/bytes.ts";
import { decodeOrderedKey, encodeOrderedKey, type KeyPart } from "../../../src/client/mod.ts";

const part: fc.Arbitrary<KeyPart> = fc.oneof(
  fc.array(fc.constantFrom(0, 1, 0xff), { maxLength: 3 }).map((bytes) => Uint8Array.from(bytes)),
  fc.string({ unit: fc.constantFrom("\0", "\x01", "a", "\ufeff", "😀"), maxLength: 3 }),
  fc.double({ noNaN: true }).map((value) => value + 0),
  fc.integer({ min: -2, max: 2 }),
  fc.bigInt(),
  fc.bigInt({ min: -300n, max: 300n }),
  fc.boolean(),
  fc.date({ noInvalidDate: true }),
);
const tuple = fc.array(part, { maxLength: 3 });

function rank(one: KeyPart): number {
  return ["Uint8Array", "String", "Number", "BigInt", "Boolean", "Date"].indexOf(
    one.constructor.name,
  );
}

function compareParts(a: KeyPart, b: KeyPart): number {
  if (rank(a) !== rank(b)) return rank(a) - rank(b);
  if (a instanceof Uint8Array) return compareBytes(a, b as Uint8Array);
  if (typeof a === "string") return compareBytes(utf8(a), utf8(b as string));
  return a < b ? -1 : a > b ? 1 : 0;
}

function compareTuples(a: KeyPart[], b: KeyPart[]): number {
  const orders = a.slice(0, b.length).map((one, i) => compareParts(one, b[i]!));
  return orders.find((order) => order !== 0) ?? a.length - b.length;
}

Deno.test("encoded keys sort as the keys do, decode to them, and keep tuple prefixes", () => {
  const order = (a: KeyPart | KeyPart[], b: KeyPart | KeyPart[]) =>
    Math.sign(compareBytes(encodeOrderedKey(a), encodeOrderedKey(b)));
  fc.assert(
    fc.property(part, part, tuple, tuple, tuple, (x, y, shared, restA, restB) => {
      assert.equal(order(x, y), Math.sign(compareParts(x, y)));
      const [a, b] = [[...shared, ...restA], [...shared, ...restB]];
      assert.equal(order(a, b), Math.sign(compareTuples(a, b)));
      const isPrefix = toHex(encodeOrderedKey(b)).startsWith(toHex(encodeOrderedKey(a)));
      assert.equal(isPrefix, compareTuples(a, b.slice(0, a.length)) === 0);
      for (const key of [x, a]) assert.deepEqual(decodeOrderedKey(encodeOrderedKey(key)), key);
    }),
    { numRuns: 2000 },
  );
});

Deno.test("the stored format never changes", () => {
  const key = [Uint8Array.of(0), "a", -0, -1, -256n, 5n, false, true, new Date(1)];
  const parts =
    "10 0100ff0001 02610001 038000000000000000 03400fffffffffffff 04fdfeff 050105 06 07 08bff0000000000000";
  assert.equal(toHex(encodeOrderedKey(key)), parts.replaceAll(" ", ""));
  assert.equal(toHex(encodeOrderedKey("a\0")), "026100");
});

Deno.test("keys without an order, and bytes that are no key, are refused", () => {
  for (
    const key of [NaN, new Date(NaN), null, undefined, {}, [[1]], Array(1), "\ud800", 2n ** 2040n]
  ) {
    assert.throws(() => encodeOrderedKey(key as never), { argument: "key" });
  }
  fc.assert(fc.property(fc.array(fc.constantFrom(0, 1, 2, 3, 4, 5, 8, 0x10, 0xff)), (list) => {
    const bytes = Uint8Array.from(list);
    let key;
    try {
      key = decodeOrderedKey(bytes);
    } catch (error) {
      return assert.equal((error as { argument?: string }).argument, "bytes");
    }
    assert.deepEqual(encodeOrderedKey(key), bytes);
  }));
});
