// Ordered sort keys as JSON.

import assert from "node:assert/strict";
import { parseExactJson } from "../../../../roles/rows/json_values.ts";
import { looksOrdered, orderedBytes, orderedJson } from "../../../../roles/rows/ordered_json.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { encodeOrderedKey } from "../../../../src/client/typed/ordered_keys.ts";

const bytesOf = (text) => orderedBytes(parseExactJson(text));

Deno.test("Every sort key has a JSON form that gives the same bytes", () => {
  const parts = ["", "a\0", 0.1, 2 ** 60, 1e300, -Infinity, -(2n ** 70n), false, new Date(-1e14)];
  const stored = [...parts, parts, [], Uint8Array.of(0, 255)].map(encodeOrderedKey);
  for (const bytes of [...stored, utf8("plain"), utf8(""), Uint8Array.of(0x10, 0xff)]) {
    assert.deepEqual(bytesOf(JSON.stringify(orderedJson(bytes))), bytes);
  }
});

Deno.test("An ambiguous or lossy ordered key is refused", () => {
  const dates = ["2026-02-30", "2026-01-31T12:00:00", "01/02/2026", "2026-01-31T12:00:00.0001Z"];
  const others = ["248480010225057793", "1e999", "null", "[[1]]", '{"bigint":"1.5"}', "{}"];
  for (const text of [...dates.map((date) => JSON.stringify({ date })), ...others]) {
    assert.throws(() => bytesOf(text), RangeError, text);
  }
  const noon = encodeOrderedKey(new Date("2026-01-31T12:00:00Z"));
  assert.deepEqual(bytesOf('{"date":"2026-01-31T13:00:00.000000+01:00"}'), noon);
  assert.deepEqual(bytesOf('{"bigint":248480010225057793}'), encodeOrderedKey(248480010225057793n));
});

Deno.test("Only tuples, numbers and dates look like ordered keys", () => {
  assert.ok([["a"], 1, new Date(0)].map(encodeOrderedKey).every(looksOrdered));
  assert.ok(![utf8("name"), utf8(""), utf8("\x02field"), utf8("\x10abc")].some(looksOrdered));
});
