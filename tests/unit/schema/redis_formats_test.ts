// The gate for the stored formats of Redis keys.

import assert from "node:assert/strict";
import {
  ALL_FORMATS,
  BASIC_FORMATS,
  formatsAt,
  MULTI_MASTER_FORMATS,
  tableFormats,
} from "../../../src/schema/redis_formats.ts";

function formats(settings: Record<string, string>, version = 4) {
  const all = { "redis.types": "all", "redis.encodings": "compact", ...settings };
  return formatsAt(version, tableFormats(new Map(Object.entries(all))));
}

Deno.test("format gate: it needs version 3, or 4 for indexes of sets, here and in every follower cluster", () => {
  const follower = (version?: number) => ({
    "dup.1": JSON.stringify({ cluster: 2, table: "t", version }),
  });
  assert.deepEqual(formats({}), ALL_FORMATS);
  assert.deepEqual(formats({}, 2), BASIC_FORMATS);
  assert.deepEqual(formats(follower()), BASIC_FORMATS);
  assert.deepEqual(formats(follower(2)), BASIC_FORMATS);
  for (const earlier of [formats({}, 3), formats(follower(3))]) {
    assert.deepEqual(earlier, { ...ALL_FORMATS, mayRankNames: false });
  }
  assert.deepEqual(formats(follower(4)), ALL_FORMATS);
});

Deno.test("format gate: other encodings need both table settings", () => {
  const extending = { ...ALL_FORMATS, mayReencode: false };
  assert.deepEqual(formats({ "redis.encodings": "rows" }), extending);
  assert.deepEqual(formats({ "redis.encodings": "basic" }), BASIC_FORMATS);
  assert.deepEqual(formats({ "redis.types": "strings" }), extending);
  assert.deepEqual(tableFormats(new Map([["redis.types", "all"]])), extending);
});

Deno.test("format gate: a multi-master table is recognized at any version", () => {
  const role = JSON.stringify({ term: 1, self: 1, masters: [1, 2] });
  for (const version of [0, 3]) {
    assert.deepEqual(formats({ "dup.role": role }, version), MULTI_MASTER_FORMATS);
  }
});
