// The tables that a replica server keeps about single keys count against the memory budget, and stay within it.

import assert from "node:assert/strict";
import { Forgetter } from "../../../../roles/replica/services/duplication/forgetter.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { Put } from "../../../../src/schema/messages/client_rpc.ts";
import { StructureRead } from "../../../../src/schema/messages/structure_rpc.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { ColdReads } from "../../../../storage/leveldb/cold_reads.ts";
import { AbsentKeys } from "../../../../storage/rows/absent_keys.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { assertFull, smallBudget } from "../../../support/small_budget.ts";
import { key } from "./reads_fixture.ts";
import { LeadShard, WRITE_HEAD } from "./shard_fixture.ts";

const { caches } = threadMemory;

Deno.test("Absent keys of all partitions share one limit, and an evicted version counts as changed", () => {
  using _ = smallBudget();
  const [one, other] = [new AbsentKeys(), new AbsentKeys()];
  const watch = (table, name) => table.versionOf(key(name, ""), 1, () => false);
  const version = watch(one, "first");
  for (let i = 0; i < 10_000; i++) watch(other, `a${i}`);
  assert(one.isCurrent(key("first", ""), version), "the keys of the largest WATCH fit");
  for (let i = 0; i < 5000; i++) watch(other, `b${i}`);
  assertFull(caches.absentKeys);
  assert(!one.isCurrent(key("first", ""), version));
  other.reset();
  assert.equal(caches.absentKeys.usedBytes, 0);
});

Deno.test("A shard reports its expiry queue, key ages and read holds", async () => {
  using _ = smallBudget();
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ engine, sweepRowsPerSecond: 1000 });
  const shares = [caches.expiryQueues, caches.keyAges, caches.readHolds];
  for (const share of shares) share.report(0);
  shard.sweeper.tick();
  const row = { ...WRITE_HEAD, value: utf8("v"), expireTs: secondsSince2016(shard.now.wall) + 60 };
  const puts = Array.from(
    { length: 300 },
    (_, i) => shard.call(Put, { ...row, key: key("h", `${i}`.padEnd(10_000)) }),
  );
  await shard.settle(() => puts.every(({ error }) => error === 0));
  shard.sweeper.tick();
  assertFull(caches.expiryQueues);
  const commands = [{ name: "get", args: [utf8("k")] }];
  const read = { stale: false, keys: [key("k", "")], commands, wantsAges: true, holdMs: 10 };
  const response = shard.call(StructureRead, read);
  await shard.settle(() => response.error === 0);
  assert.deepEqual(shares.map(({ usedBytes }) => usedBytes > 0), [true, true, true]);
  assert(threadMemory.accounts.key_tables.usedBytes > caches.expiryQueues.usedBytes);
  await shard.close();
  await engine.close();
});

Deno.test("Tombstones that wait for other clusters are limited by their size", () => {
  using _ = smallBudget();
  const forgetter = new Forgetter({ drivers: new Map() });
  forgetter.found(1, Array(1000).fill({ key: new Uint8Array(1000), versionUs: 1 }));
  assert(Math.abs(caches.tombstones.usedBytes - caches.tombstones.limitBytes) < 2000);
  forgetter.tick();
  assert.deepEqual([caches.tombstones.usedBytes, forgetter.waiting], [0, 0]);
});

Deno.test("Rows that all databases have fetched from disk share one limit", async () => {
  using _ = smallBudget();
  const read = (keys) => Promise.resolve(keys.map(() => new Uint8Array(10_000)));
  const databases = Array.from({ length: 50 }, () => new ColdReads(read, () => {}));
  for (const database of databases) await database.fetch([utf8("k")]);
  assertFull(caches.fetchedRows);
  for (const database of databases) database.changed();
  assert.equal(caches.fetchedRows.usedBytes, 0);
});
