// The budget follows the resident size of the process.

import assert from "node:assert/strict";
import {
  allocationCheck,
  heapCheck,
  pressureCheck,
} from "../../../../roles/server/memory_pressure.ts";
import { blocks } from "../../../../src/base/block_pool.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { MemoryBudget } from "../../../../src/base/memory_budget.ts";

const MIB = 2 ** 20;

Deno.test("memory pressure: shares shrink and garbage is collected near the limit", () => {
  const budget = new MemoryBudget({ limitBytes: 1000 * MIB, threads: 1, kind: "storage" });
  const { requests, block_cache: caches } = budget.accounts;
  const [requestBytes, cacheBytes] = [requests.limitBytes, caches.limitBytes];
  let [resident, collections] = [500 * MIB, 0];
  budget.onTraffic = pressureCheck(budget, {
    residentBytes: () => resident,
    collectGarbage: () => collections++,
    collectGarbageNow: assert.fail,
  });
  budget.transferred(100 * MIB);
  assert.deepEqual([requests.limitBytes, collections], [requestBytes, 0]);
  resident = 900 * MIB;
  budget.transferred(4 * MIB);
  assert.ok(requests.limitBytes > 0 && requests.limitBytes < requestBytes / 5);
  assert.deepEqual([caches.limitBytes, collections], [cacheBytes, 1]);
  budget.transferred(4 * MIB);
  assert.equal(collections, 1);
  budget.transferred(20 * MIB);
  assert.equal(collections, 2);
  resident = 500 * MIB;
  budget.transferred(4 * MIB);
  assert.equal(requests.limitBytes, requestBytes);
});

Deno.test("memory pressure: garbage is collected before the copies of a large value would exceed the limit", () => {
  const budget = new MemoryBudget({ limitBytes: 512 * MIB, threads: 1, kind: "storage" });
  let [resident, collections] = [200 * MIB, 0];
  const before = threadMemory.onAllocation;
  threadMemory.onAllocation = allocationCheck(budget, {
    residentBytes: () => resident,
    collectGarbage: assert.fail,
    collectGarbageNow: () => collections++,
  });
  const allocate = (mebibytes) => (blocks.give(blocks.take(mebibytes * MIB)), collections);
  try {
    assert.deepEqual([16, 16, 16].map(allocate), [0, 0, 0]);
    resident = 300 * MIB;
    assert.deepEqual([1, 3, 16, 16, 16].map(allocate), [0, 0, 1, 1, 2]);
  } finally {
    threadMemory.onAllocation = before;
  }
});

Deno.test("memory pressure: many rows stop the thread for a collection only close to the limit", () => {
  const collectionsAt = (mebibytes) => {
    const budget = new MemoryBudget({ limitBytes: 512 * MIB, threads: 1, kind: "storage" });
    const collections = [];
    budget.onAllocation = allocationCheck(budget, {
      residentBytes: () => mebibytes * MIB,
      collectGarbage: () => collections.push("incremental"),
      collectGarbageNow: () => collections.push("full"),
    });
    budget.willHandleRows(90_000);
    budget.willHandleRows(90_000);
    return collections;
  };
  assert.deepEqual([150, 300, 380].map(collectionsAt), [[], ["incremental"], ["full"]]);
});

Deno.test("memory pressure: a heap that grows without traffic is collected near the limit", () => {
  const budget = new MemoryBudget({ limitBytes: 512 * MIB, threads: 1, kind: "storage" });
  let [heap, collections] = [50 * MIB, 0];
  const runtime = {
    residentBytes: () => heap + 200 * MIB,
    collectGarbage() {},
    collectGarbageNow: () => void (collections++, heap = 50 * MIB),
  };
  budget.onTraffic = pressureCheck(budget, runtime);
  budget.onAllocation = allocationCheck(budget, runtime);
  const check = heapCheck(budget, () => heap);
  for (let i = 0; i < 100; i++) {
    heap += 10 * MIB;
    assert.ok(runtime.residentBytes() < 450 * MIB);
    check();
  }
  assert.ok(collections > 0 && collections < 20, `${collections} collections`);
});

Deno.test("memory pressure: a server with free memory does not measure its size for each row", () => {
  const budget = new MemoryBudget({ limitBytes: 8192 * MIB, threads: 1, kind: "storage" });
  let measurements = 0;
  const check = allocationCheck(budget, { residentBytes: () => (measurements++, 200 * MIB) });
  check(100 * MIB);
  for (let i = 0; i < 10_000; i++) check(100);
  assert.ok(measurements > 1 && measurements < 10, `${measurements} measurements`);
});
