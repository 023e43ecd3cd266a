// The gate for the stored formats of Redis keys.

import assert from "node:assert/strict";
import {
  ALL_FORMATS,
  BASIC_FORMATS,
  MULTI_MASTER_FORMATS,
  tableFormats,
} from "../../../src/schema/redis_formats.ts";

function formats(settings: Record<string, string>) {
  const all = { "redis.types": "all", "redis.encodings": "compact", ...settings };
  return tableFormats(new Map(Object.entries(all)));
}

Deno.test("format gate: the version in a stored duplication restricts nothing", () => {
  for (const version of [undefined, 2]) {
    const follower = { "dup.1": JSON.stringify({ cluster: 2, table: "t", version }) };
    assert.deepEqual(formats(follower), ALL_FORMATS);
  }
});

Deno.test("format gate: other encodings need both table settings", () => {
  const extending = { ...ALL_FORMATS, mayReencode: false };
  assert.deepEqual(formats({}), ALL_FORMATS);
  assert.deepEqual(formats({ "redis.encodings": "rows" }), extending);
  assert.deepEqual(formats({ "redis.encodings": "basic" }), BASIC_FORMATS);
  assert.deepEqual(formats({ "redis.types": "strings" }), extending);
  assert.deepEqual(tableFormats(new Map([["redis.types", "all"]])), extending);
});

Deno.test("format gate: a multi-master table has only the basic encoding", () => {
  const role = JSON.stringify({ term: 1, self: 1, masters: [1, 2] });
  assert.deepEqual(formats({ "dup.role": role }), MULTI_MASTER_FORMATS);
});
