// What a shard knows of tables: which descriptions bring something new.

import assert from "node:assert/strict";
import { ShardTables } from "../../../../../roles/replica/shard/shard_tables.ts";
import type { TableInfo } from "../../../../../src/schema/types.ts";

const USERS: TableInfo = {
  tableId: 3,
  name: "users",
  status: "available",
  partitionCount: 1000,
  maxReplicaCount: 3,
  envs: new Map([["default_ttl", "60"]]),
  createdAt: 1_700_000_000,
  droppedAt: 0,
  expiresAt: 0,
  revision: 7,
  splitTo: 0,
  splitPaused: false,
  splitHeld: [],
};

Deno.test("a table that is described again as it was brings nothing new, but is counted as told", () => {
  const tables = new ShardTables();
  assert.deepEqual([...tables.update([USERS])], [3]);
  // With each proposal for one of its thousand partitions: telling all replicas each time would be a million times.
  assert.deepEqual([...tables.update([{ ...USERS, envs: new Map(USERS.envs) }])], []);
  assert.equal(tables.timesTold(3), 2);
  assert.deepEqual([...tables.update([{ ...USERS, revision: 8, splitTo: 2000 }])], [3]);
  assert.equal(tables.of(3 * 2 ** 16)?.splitTo, 2000);
  // A store of meta that was rebuilt may count from an earlier revision.
  const envs = new Map([["default_ttl", "90"]]);
  assert.deepEqual([...tables.update([{ ...USERS, revision: 8, splitTo: 2000, envs }])], [3]);
});

Deno.test("a table without replicas is forgotten when meta has not described it for an hour", () => {
  const tables = new ShardTables();
  const knownAt = (now: number, ...described: number[]) => {
    tables.update(described.map((tableId) => ({ ...USERS, tableId })));
    tables.prune(now, () => [{ partition: 2 * 2 ** 16 }]);
    return [...tables.names().keys()];
  };
  knownAt(0, 1, 2, 3);
  assert.deepEqual(knownAt(3_599_000, 1), [1, 2, 3]);
  assert.deepEqual(knownAt(3_600_000, 4), [1, 2, 4]);
});
