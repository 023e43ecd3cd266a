// The properties of the built-in codecs, as plain JavaScript that runs on Deno and on Node.js.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";

/** What a value reads back as, after the conversions that the manual lists. */
function documented(value, codec) {
  if (Object.is(value, -0)) return 0;
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Date) return codec === "json" ? value.toISOString() : value;
  const isObject = [null, Object.prototype].includes(Object.getPrototypeOf(value));
  if (isObject && typeof value.toJSON === "function") return value.toJSON();
  if (Array.isArray(value)) return value.map((child) => documented(child, codec));
  if (!isObject && !(value instanceof Map && codec === "msgpack")) return value;
  const fields = (isObject ? Object.entries(value) : [...value])
    .filter(([, child]) => child !== undefined);
  for (const [key] of fields) assert.equal(typeof key, "string");
  return Object.fromEntries(fields.map(([key, child]) => [key, documented(child, codec)]));
}

/**
 * Checks that every value is read back equal or is refused, and that it always has the same bytes.
 *
 * @param fc The fast-check module.
 * @param toCodec Returns the built-in codec of a name.
 */
export function checkCodecs(fc, toCodec, seed, numRuns) {
  const text = fc.oneof(
    fc.string({ unit: "binary", maxLength: 80 }),
    fc.string({ minLength: 60, maxLength: 300 }).map((rest) => `\ufeff${rest}`),
    fc.constantFrom("__proto__", "constructor", "toJSON", "\ud800", '\\"9007199254740993'),
  );
  const anything = fc.anything({
    key: text,
    values: [
      text,
      fc.boolean(),
      fc.integer(),
      fc.double(),
      fc.maxSafeInteger().map((n) => n * 4096),
      fc.bigInt(-(2n ** 64n), 2n ** 65n),
      fc.uint8Array(),
      fc.constantFrom(
        null,
        undefined,
        /a/,
        new Error("e"),
        () => 1,
        Symbol("s"),
        new ArrayBuffer(3),
      ),
    ],
    maxDepth: 3,
    maxKeys: 3,
    withBoxedValues: true,
    withDate: true,
    withMap: true,
    withNullPrototype: true,
    withSet: true,
    withSparseArray: true,
    withTypedArray: true,
  });
  for (const name of ["json", "msgpack"]) {
    const codec = toCodec(name);
    const encode = (value) => Buffer.from(codec.encode(value));
    const counts = { stored: 0, refused: 0 };
    const property = (value) => {
      let bytes;
      try {
        bytes = encode(value);
      } catch (error) {
        assert.match(error.message, /cannot represent/);
        return void counts.refused++;
      }
      counts.stored++;
      const decoded = codec.decode(bytes);
      assert.deepEqual(decoded, documented(value, name));
      encode("another row ".repeat(counts.stored % 1000));
      assert.deepEqual(encode(value), bytes);
      assert.deepEqual(codec.decode(encode(decoded)), decoded);
    };
    fc.assert(fc.property(anything, property), { seed, numRuns });
    assert.ok(Math.min(counts.stored, counts.refused) > numRuns / 20, JSON.stringify(counts));
    // A codec that refused everything would satisfy the first property.
    const isStored = (value) =>
      assert.deepEqual(codec.decode(encode(value)), documented(value, name));
    fc.assert(fc.property(fc.jsonValue({ stringUnit: "binary" }), isStored), { seed, numRuns });
  }
}
