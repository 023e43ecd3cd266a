// The memory budget and the accounting of memtables and block caches.

import assert from "node:assert/strict";
import { MemoryAccount, MemoryBudget } from "../../../../src/base/memory_budget.ts";
import { EngineMemory } from "../../../../storage/engine/engine_memory.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { publishedAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";

const MIB = 2 ** 20;

function setUp(memtableBytes: number, cacheBytes = 64 * MIB) {
  const accounts = {
    memtables: new MemoryAccount(memtableBytes),
    block_cache: new MemoryAccount(cacheBytes),
  };
  return { ...accounts, memory: new EngineMemory(accounts) };
}

Deno.test("memory budget: the shares of all threads leave headroom below the limit", () => {
  for (const [limit, threads] of [[256, 1], [512, 1], [2048, 4], [65536, 8]] as const) {
    for (const kind of ["storage", "network"] as const) {
      const budget = new MemoryBudget({ limitBytes: limit * MIB, threads, kind });
      const sum = () =>
        budget.consumers.filter((name) => name !== "indexes").reduce(
          (all, name) => all + budget.accounts[name].limitBytes,
          0,
        );
      assert.ok(sum() * threads < 0.6 * limit * MIB, `${limit} MiB, ${threads} threads`);
      // Indexes produce no garbage, so they may use a part of that headroom.
      assert.ok((sum() + budget.accounts.indexes.limitBytes) * threads < 0.85 * limit * MIB);
      budget.addGateway();
      assert.ok(
        sum() * threads < 0.6 * limit * MIB,
        `${limit} MiB, ${threads} threads, with a gateway`,
      );
    }
  }
});

Deno.test("engine memory: the largest memtable is flushed, and writes wait for it", async () => {
  const { memory, memtables } = setUp(10 * MIB);
  const flushed: number[] = [];
  const gate = Promise.withResolvers<void>();
  const leases = [0, 1, 2].map((i) => {
    const lease = memory.lease(3);
    lease.attach(() => (flushed.push(i), gate.promise.then(() => lease.resize(0, 0))));
    return lease;
  });
  leases[0]!.resize(3 * MIB, 0);
  leases[1]!.resize(6 * MIB, 0);
  assert.deepEqual(flushed, []);
  leases[2]!.resize(2 * MIB, 0);
  assert.deepEqual(flushed, [1]);
  assert.equal(leases[0]!.admit(), undefined);
  leases[2]!.resize(7 * MIB, 0);
  const waiting = leases[0]!.admit();
  assert.ok(waiting !== undefined);
  gate.resolve();
  await waiting;
  assert.equal(memtables.usedBytes, 10 * MIB);
  for (const lease of leases) lease.release();
  assert.equal(memtables.usedBytes, 0);
});

Deno.test("engine memory: block caches of tables that come one by one fit the share", () => {
  const { memory, block_cache: caches } = setUp(10 * MIB, 64 * MIB);
  const leases = [];
  for (const partitions of [1, 8, 8, 100]) {
    const total: number = leases.length + partitions;
    while (leases.length < total) leases.push(memory.lease(total).reserveCache());
  }
  assert.ok(!caches.isExceeded, `${caches.usedBytes}`);
  assert.equal(memory.lease(1000, { cacheBytes: 9 * MIB }).reserveCache(), 9 * MIB);
});

Deno.test("engine memory: real databases stay within the share and keep their rows", async () => {
  const root = Deno.makeTempDirSync();
  const { memory, memtables, block_cache: caches } = setUp(MIB, MIB);
  const engines = [];
  for (const i of [0, 1, 2]) {
    engines.push(await openLevelEngine(`${root}/${i}`, { memory: memory.lease(3) }));
  }
  const value = crypto.getRandomValues(new Uint8Array(60_000));
  for (let row = 1; row <= 60; row++) {
    await engines[row % 3]!.write(WriteBatch.from([{ key: Uint8Array.of(row), value }]));
    assert.ok(memtables.usedBytes < 1.5 * MIB + 2 * value.length);
  }
  for (const engine of engines) await engine.flush();
  assert.ok(memory.forcedFlushes > 0);
  for (let row = 1; row <= 60; row++) {
    assert.deepEqual(new Uint8Array(engines[row % 3]!.get(Uint8Array.of(row))!), value);
  }
  for (const engine of engines) await engine.close();
  assert.deepEqual([memtables.usedBytes, caches.usedBytes], [0, 0]);
  Deno.removeSync(root, { recursive: true });
});

Deno.test(
  "engine memory: a block cache reports what it holds, not what it was granted",
  needs(publishedAddon),
  async () => {
    const root = Deno.makeTempDirSync();
    const { memory, memtables, block_cache: caches } = setUp(64 * MIB, 640 * MIB);
    const engine = await openLevelEngine(root, { memory: memory.lease(1) });
    const held = () => [memtables, caches].map((account) => Math.round(account.measure() / MIB));
    const keys = Array.from({ length: 100 }, (_, i) => Uint8Array.of(1, i));
    await engine.write(
      WriteBatch.from(keys.map((key) => ({ key, value: new Uint8Array(30_000) }))),
    );
    assert.deepEqual(held(), [3, 0]);
    await engine.flush();
    for (const key of keys) engine.get(key);
    assert.deepEqual(held(), [0, 3]);
    await engine.close();
    assert.deepEqual(held(), [0, 0]);
    Deno.removeSync(root, { recursive: true });
  },
);

Deno.test("engine memory: background reads of large rows take turns", async () => {
  const { memory } = setUp(MIB, 8 * MIB);
  const leases = [memory.lease(2), memory.lease(2)];
  let [running, most] = [0, 0];
  const read = async () => {
    most = Math.max(most, running += MIB);
    await new Promise((resolve) => setTimeout(resolve, 1));
    running -= MIB;
  };
  await Promise.all(Array.from({ length: 10 }, (_, i) => leases[i % 2]!.fetching(MIB, read)));
  assert.equal(most, 2 * MIB);
  assert.equal(await leases[0]!.fetching(100 * MIB, () => Promise.resolve(1)), 1);
});
