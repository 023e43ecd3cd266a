// Which test files `--engine-only` selects.

import assert from "node:assert/strict";
import { loadsEngine } from "../../tools/imports.ts";

Deno.test("A test counts if it imports the addon or starts the program, and not if it needs neither", () => {
  assert.ok(loadsEngine("tests/unit/storage/leveldb/mapping_test.ts"));
  assert.ok(loadsEngine("tests/support/program.ts"));
  assert.ok(!loadsEngine("tests/unit/roles/replica/shard/io_failures_test.ts"));
});
