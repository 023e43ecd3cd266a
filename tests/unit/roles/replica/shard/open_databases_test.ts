// When a shard closes idle databases.

import assert from "node:assert/strict";
import {
  budgetedFiles,
  databasesKeptOpen,
} from "../../../../../roles/replica/shard/open_databases.ts";
import { isBuiltAddon } from "../../../../../storage/leveldb/addon/level_library.ts";

Deno.test("500 idle databases stay open unless descriptors or memory are short", () => {
  const ample = { files: 65_536, isMemoryShort: false };
  assert(databasesKeptOpen("auto", ample) >= 500);
  for (const short of [{ files: 1024 }, { isMemoryShort: true }]) {
    assert(databasesKeptOpen("auto", { ...ample, ...short }) < 500);
  }
  assert.equal(databasesKeptOpen(3, ample), 3);
  assert.equal(budgetedFiles() > 0, isBuiltAddon);
});
