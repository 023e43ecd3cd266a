// A PartitionList holds what a set would hold, in ascending order.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { PartitionList } from "../../../../src/meta/state/partition_list.ts";
import { seeded } from "../../../support/seed.ts";

Deno.test("PartitionList holds what a set would hold, in ascending order", () => {
  const chance = seeded("partition list");
  const expected = new Set(Array.from({ length: 20 }, (_, i) => partitionId(70_000, 40 - i)));
  const list = new PartitionList(expected);
  for (let i = 0; i < 5000; i++) {
    const id = partitionId(69_999 + chance.below(2), chance.below(60));
    assert.equal(list.has(id), expected.has(id));
    // It is full at times, and empty at times.
    const change = chance.below(1000) < (i % 1000 < 500 ? 900 : 100) ? "add" : "delete";
    list[change](id);
    expected[change](id);
    assert.equal(list.size, expected.size);
    assert.deepEqual([...list], [...expected].sort((a, b) => a - b));
  }
});
