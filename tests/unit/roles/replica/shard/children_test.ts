// When the child of a split may be opened. docs/internals/replication.md, §18.1.

import assert from "node:assert/strict";
import { ShardChildren } from "../../../../../roles/replica/shard/children.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";

Deno.test("A child is opened only after the local replica of its parent has given up its keys", () => {
  const [parent, partition] = [partitionId(1, 0), partitionId(1, 1)];
  const drivers = new Map();
  const opened = [];
  const children = new ShardChildren({
    shard: 0,
    shardCount: 1,
    logger: SILENT,
    stores: { children: () => [{ partition, parent, ballot: 3, count: 2 }] },
    replicas: { drivers, holds: () => true, bear: (child) => opened.push(child) },
  });
  // The parent is closed at first.
  for (const [count, expected] of [[undefined, []], [1, []], [2, [partition]]]) {
    if (count !== undefined) drivers.set(parent, { core: { count } });
    assert.ok(children.awaits({ partition, count: 2 }));
    assert.deepEqual(opened, expected);
  }
});
