// The versions that WATCH accepts after a reorganization.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { ReorganizedKeys } from "../../../../storage/rows/reorganized_keys.ts";

Deno.test("A write in the mutation of a reorganization revokes the key's former version", () => {
  const heads = ["a", "b"].map((name) => encodeKey(utf8(name), EMPTY));
  const [before, after] = [10, 20].map((version) => encodeValue(EMPTY, 0, version));
  const keys = new ReorganizedKeys();
  for (const head of heads) keys.add(head, before, after);
  const batch = new WriteBatch();
  batch.overwrite(heads[0], after);
  keys.written(batch, 0, 20);
  assert.deepEqual(heads.map((head) => keys.formerVersion(head, 20)), [undefined, 10]);
  assert.equal(keys.formerVersion(heads[1], 21), undefined);
});
