// The memory of rows that LevelDB has read: its block cache, and the reports to the memory budget.

import assert from "node:assert/strict";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

Deno.test("LevelEngine caches blocks with a cache of 4 GiB as with one of 8 MiB", async () => {
  for (const cacheBytes of [8 * 2 ** 20, 4 * 2 ** 30, 64 * 2 ** 30]) {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus_cache_" });
    const engine = await openLevelEngine(dir, { cacheBytes });
    const key = new Uint8Array([1]);
    await engine.write(WriteBatch.from([{ key, value: new Uint8Array(1000).fill(7) }]));
    await engine.flush();
    const first = engine.get(key);
    // A read that goes to the file again finds its first block damaged.
    using table = Deno.openSync(engine.tableFiles!()[0]!, { write: true });
    table.writeSync(new Uint8Array(16));
    assert.deepEqual(engine.get(key), first, `${cacheBytes} bytes`);
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("LevelEngine reports the memory of the rows that it reads, so that their garbage is collected", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_cache_" });
  const engine = await openLevelEngine(dir, {});
  const [key, size] = [new Uint8Array([1]), 2 ** 20];
  await engine.write(WriteBatch.from([{ key, value: new Uint8Array(size) }]));
  const iterator = engine.range({ gte: key, lte: key });
  const before = threadMemory.allocated;
  try {
    for (const read of [() => engine.get(key), () => iterator.next(1), () => engine.fetch([key])]) {
      let reported = 0;
      threadMemory.allocated = (bytes) => reported += bytes;
      await read();
      assert.ok(reported >= size, `${read} reported ${reported} bytes`);
    }
  } finally {
    threadMemory.allocated = before;
    await iterator.close();
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
});
