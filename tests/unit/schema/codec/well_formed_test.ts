// What must not reach the decoder is found without decoding, whatever stands between the lists.

import assert from "node:assert/strict";
import fc from "fast-check";
import { Packr } from "msgpackr/pack";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { str } from "../../../../src/schema/codec/field.ts";
import { flawOf, NESTING_MAX } from "../../../../src/schema/codec/well_formed.ts";
import { unfolding } from "./unfolding.ts";

const packr = new Packr({ useRecords: false, mapsAsObjects: false, variableMapSize: true });

const isTooDeep = (bytes: Uint8Array) => flawOf(bytes)?.startsWith("nested deeper") === true;

function nested(depth: number, inner: unknown): unknown {
  return depth === 0 ? inner : [1, nested(depth - 1, inner), "x"];
}

Deno.test("nesting is refused from one level below the limit on", () => {
  for (const inner of [5, "text", new Uint8Array(70_000), new Map([["a", 1]]), [], null]) {
    const extra = inner instanceof Map ? 1 : 0;
    const at = (depth: number) => isTooDeep(packr.pack(nested(depth - extra, inner)) as Uint8Array);
    assert.equal(at(NESTING_MAX), false, String(inner));
    assert.equal(at(NESTING_MAX + 1), true, String(inner));
    assert.equal(at(5), false, String(inner));
  }
});

Deno.test("the scan is not fooled by long lists, nor by bytes that look like lists", () => {
  assert.equal(
    isTooDeep(packr.pack(Array.from({ length: 70_000 }, () => [1])) as Uint8Array),
    false,
  );
  assert.equal(isTooDeep(packr.pack([new Uint8Array(1000).fill(0x91)]) as Uint8Array), false);
  assert.equal(isTooDeep(new Uint8Array(1000).fill(0x91)), true);
  assert.equal(isTooDeep(new Uint8Array(1000).fill(0x81)), true);
});

Deno.test("the scan agrees with the depth of any value, and passes what is not too deep", () => {
  const depthOf = (value: unknown): number =>
    Array.isArray(value)
      ? value.length === 0 ? 0 : 1 + Math.max(...value.map(depthOf))
      : value instanceof Map
      ? value.size === 0 ? 0 : 1 + Math.max(...[...value.values()].map(depthOf))
      : 0;
  const leaf = fc.oneof(
    fc.string({ maxLength: 300 }),
    fc.integer(),
    fc.double({ noNaN: true }),
    fc.uint8Array({ maxLength: 300 }).map((bytes) => new Uint8Array(bytes)),
    fc.constantFrom(null, true, 2n ** 60n),
  );
  const tree = fc.letrec((tie) => ({
    node: fc.oneof(
      { maxDepth: 8 },
      leaf,
      fc.array(tie("node"), { maxLength: 20 }),
      fc.dictionary(fc.string(), tie("node"), { maxKeys: 3 })
        .map((record) => new Map(Object.entries(record))),
    ),
  })).node;
  fc.assert(
    fc.property(tree, fc.integer({ min: 0, max: 40 }), (value, wraps) => {
      const bytes = packr.pack(nested(wraps, value)) as Uint8Array;
      assert.equal(isTooDeep(bytes), depthOf(value) + wraps > NESTING_MAX);
      if (!isTooDeep(bytes)) assert.equal(flawOf(bytes), undefined);
    }),
    { numRuns: 300 },
  );
});

Deno.test("a value that is cut off, followed by anything or none is refused, whatever it is", () => {
  const whole = packr.pack([1, "text", new Uint8Array(300), 2n ** 60n, 1.5, new Map([["a", 1]])]);
  assert.equal(flawOf(whole), undefined);
  for (let end = 0; end < whole.length; end++) {
    assert.match(flawOf(whole.subarray(0, end)) ?? "", /truncated/, `${end} bytes`);
  }
  assert.match(flawOf(new Uint8Array([...whole, 0])) ?? "", /1 bytes follow/);
  // Claims four billion elements.
  assert.match(flawOf(new Uint8Array([0xdd, 0xff, 0xff, 0xff, 0xff])) ?? "", /truncated/);
});

Deno.test("values that point at each other never reach the decoder, which would unfold them for ever", () => {
  assert.throws(() => decode(str, unfolding(100), "hello"), /0xd6, which no message has/);
  for (const head of [0xc1, 0xc7, 0xc8, 0xc9, 0xd4, 0xd5, 0xd6, 0xd7, 0xd8]) {
    assert.match(flawOf(new Uint8Array([0x91, head, 1, 1, 1, 1])) ?? "", /no message has/);
  }
});
