// The budget follows the resident size of the process.

import assert from "node:assert/strict";
import { V8_FLAGS } from "../../../../roles/process/runtime_flags.ts";
import { pressureCheck } from "../../../../roles/process/memory_pressure.ts";
import { MemoryBudget } from "../../../../src/base/memory_budget.ts";

const MIB = 2 ** 20;

/** A process with a limit of 512 MiB, all of whose buffers are garbage. */
function processAt(mebibytes, { areBuffersYoung = false, keepsUp = false } = {}) {
  const budget = new MemoryBudget({ limitBytes: 512 * MIB, threads: 1, kind: "storage" });
  const usage = { rss: mebibytes * MIB, heapTotal: 70 * MIB, heapUsed: 50 * MIB, external: 0 };
  const counts = { readings: 0, collections: 0, incremental: 0, compactions: 0 };
  const clock = { ms: 0, compactionMs: 0 };
  budget.checkPressure = pressureCheck(budget, {
    now: () => clock.ms,
    compact: () => (counts.compactions++, clock.ms += clock.compactionMs),
    memoryUsage: () => (counts.readings++, usage),
    collectGarbage: () => (counts.collections++, usage.external = 0),
    startCollection: () => (counts.incremental++, keepsUp && (usage.external = 0)),
    collectYoung: () => areBuffersYoung && (usage.external = 0),
  });
  budget.checkPressure();
  const allocate = (count, bytes, kind = "external") => {
    for (let i = 0; i < count; i++) {
      usage[kind] += bytes;
      budget.allocated(bytes);
    }
    return counts;
  };
  return { budget, usage, allocate, counts, clock };
}

const collectionsOf = ({ incremental, collections }) => [incremental, collections];

Deno.test("memory pressure: shares shrink near the limit, and recover", () => {
  const { budget, usage } = processAt(200);
  const { requests, block_cache: caches } = budget.accounts;
  const [requestBytes, cacheBytes] = [requests.limitBytes, caches.limitBytes];
  usage.rss = 460 * MIB;
  budget.checkPressure();
  assert.ok(requests.limitBytes > 0 && requests.limitBytes < requestBytes / 5);
  assert.equal(caches.limitBytes, cacheBytes);
  usage.rss = 200 * MIB;
  budget.checkPressure();
  assert.equal(requests.limitBytes, requestBytes);
});

Deno.test("memory pressure: garbage is collected only near the limit", () => {
  assert.deepEqual(collectionsOf(processAt(200).allocate(100, MIB)), [0, 0]);
  assert.deepEqual(collectionsOf(processAt(400, { keepsUp: true }).allocate(110, MIB)), [3, 0]);
});

Deno.test("memory pressure: collections stop the thread when memory is nearly exhausted", () => {
  assert.deepEqual(collectionsOf(processAt(440, { keepsUp: true }).allocate(100, MIB)), [0, 3]);
});

Deno.test("memory pressure: a collection stops the thread if an incremental one is too slow", () => {
  const { allocate, usage } = processAt(400);
  assert.deepEqual(collectionsOf(allocate(63, MIB)), [1, 0]);
  assert.deepEqual([collectionsOf(allocate(1, MIB)), usage.external], [[1, 1], 0]);
});

Deno.test("memory pressure: young garbage causes no full collection", () => {
  const { allocate, usage } = processAt(400, { areBuffersYoung: true });
  assert.deepEqual(collectionsOf(allocate(100, MIB)), [0, 0]);
  assert.ok(usage.external <= 32 * MIB);
});

Deno.test("memory pressure: objects that survive a collection cause no further one", () => {
  const { allocate } = processAt(400);
  assert.deepEqual(collectionsOf(allocate(40, MIB, "heapUsed")), [1, 0]);
  assert.deepEqual(collectionsOf(allocate(20, MIB)), [1, 0]);
});

Deno.test("memory pressure: small allocations rarely read the resident size", () => {
  assert.equal(processAt(400).allocate(5000, 1000).readings, 3);
});

Deno.test("memory pressure: a heap with unused space is compacted just below the limit, as often as is cheap", () => {
  const { budget, usage, counts, clock } = processAt(479);
  const compactionsAt = (seconds) => {
    clock.ms = seconds * 1000;
    budget.checkPressure();
    return counts.compactions;
  };
  assert.equal(compactionsAt(0), 0);
  usage.rss = 481 * MIB;
  clock.compactionMs = 2000;
  assert.deepEqual([1, 60].map(compactionsAt), [1, 1]);
  clock.compactionMs = 100;
  assert.deepEqual([61, 65.9].map(compactionsAt), [2, 2]);
  clock.compactionMs = 1;
  assert.deepEqual([66, 66.9, 67].map(compactionsAt), [3, 3, 4]);
  usage.heapTotal = usage.heapUsed + 7 * MIB;
  assert.equal(compactionsAt(200), 4);
});

Deno.test("memory pressure: with a server's flags, a compaction lowers the resident size", async () => {
  const urlOf = (path) => JSON.stringify(import.meta.resolve(`../../../../${path}`));
  const program = `
    import { watchMemoryPressure } from ${urlOf("roles/process/memory_pressure.ts")};
    import { threadMemory } from ${urlOf("src/runtime/thread_memory.ts")};
    // Every fourth object survives, so that few pages become empty.
    let objects = Array.from({ length: 2e6 }, (_, i) => ({ i, j: i, k: i }));
    gc();
    objects = objects.filter(({ i }) => i % 4 === 0);
    gc();
    const before = Deno.memoryUsage().rss;
    threadMemory.configure({ limitBytes: before + 2 ** 24, threads: 1, kind: "storage" });
    watchMemoryPressure();
    threadMemory.checkPressure();
    console.log(JSON.stringify([before, Deno.memoryUsage().rss, objects.length]));`;
  const { stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", program],
    env: { DENO_V8_FLAGS: V8_FLAGS },
    stderr: "inherit",
  }).output();
  const [before, after] = JSON.parse(new TextDecoder().decode(stdout));
  assert.ok(after < before - 16 * MIB, `${before / MIB} MiB before, and ${after / MIB} MiB after`);
});

Deno.test("memory pressure: a background thread frees its buffers near the limit", async () => {
  const urlOf = (path) => JSON.stringify(import.meta.resolve(`../../../../${path}`));
  const worker = `
    import { serveThread } from ${urlOf("roles/process/thread.ts")};
    const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));
    serveThread(() => ({
      async keptBytes() {
        for (let i = 0; i < 6; i++) await sleep(100);
        const before = Deno.memoryUsage().external;
        const kept = () => Deno.memoryUsage().external - before;
        for (let i = 0; i < 3; i++) new Uint8Array(2 ** 22).fill(1);
        for (let i = 0; i < 50 && kept() > 2 ** 22; i++) await sleep(100);
        return kept();
      },
    }));`;
  const program = `
    import { Thread } from ${urlOf("roles/process/thread.ts")};
    import { threadMemory } from ${urlOf("src/runtime/thread_memory.ts")};
    threadMemory.configure({ limitBytes: Deno.memoryUsage().rss, threads: 1, kind: "storage" });
    const url = ${JSON.stringify(`data:text/javascript,${encodeURIComponent(worker)}`)};
    const open = () => new Worker(url, { type: "module" });
    const thread = new Thread({ open, name: "tests", plan: () => 0, givesWay: true });
    console.log(JSON.stringify(await thread.program.keptBytes()));
    await thread.close();`;
  const { stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", program],
    env: { DENO_V8_FLAGS: V8_FLAGS },
    stderr: "inherit",
  }).output();
  const keptBytes = JSON.parse(new TextDecoder().decode(stdout));
  assert.ok(keptBytes <= 4 * MIB, `${keptBytes / MIB} MiB`);
});
