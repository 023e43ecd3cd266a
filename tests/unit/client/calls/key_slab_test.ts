// Slabs: the same bytes as fresh arrays, never handed out twice.

import assert from "node:assert/strict";
import fc from "fast-check";
import { equalBytes } from "../../../../src/base/bytes.ts";
import { KeySlab } from "../../../../src/client/calls/key_slab.ts";
import { bytesOf } from "../../../../src/client/options.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";

Deno.test("KeySlab makes the same keys and bytes as fresh arrays, and keeps them", () => {
  const data = fc.oneof(
    fc.string({ unit: "binary", maxLength: 900 }),
    fc.uint8Array({ maxLength: 900 }),
    fc.constantFrom("", "x".repeat(3000)),
  );
  fc.assert(
    fc.property(fc.array(fc.tuple(data, data), { maxLength: 40 }), (rows) => {
      const slab = new KeySlab();
      const made = rows.map(([h, s]) => ({ key: slab.rowKey(h, s), value: slab.bytes(s), h, s }));
      for (const { key, value, h, s } of made) {
        assert.ok(equalBytes(key.raw, encodeKey(bytesOf("key", h), bytesOf("key", s))));
        assert.ok(equalBytes(key.hashKey, bytesOf("key", h)));
        assert.ok(equalBytes(key.sortKey, bytesOf("key", s)));
        assert.ok(equalBytes(value, bytesOf("key", s)));
      }
    }),
    { numRuns: 60 },
  );
});
