// The caches of blocks, indexes and descriptors that the databases of the built addon share.

import assert from "node:assert/strict";
import { startEngineCaches } from "../../roles/replica/services/maintenance/engine_caches.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { EngineMemory } from "../../storage/engine/engine_memory.ts";
import { cacheUsage, contribute } from "../../storage/leveldb/addon/built/shared_caches.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { builtAddon } from "../support/addons.ts";
import { keyOf } from "../support/corruptible_level.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const BUILT = needs(builtAddon);
const [FILES, ROWS] = [20, 100];

/** A database of 2 MB in 20 files. */
async function filled(options) {
  const dir = Deno.makeTempDirSync();
  const engine = await openLevelEngine(dir, options);
  const value = new Uint8Array(1000);
  for (let file = 0; file < FILES; file++) {
    const rows = Array.from({ length: ROWS }, (_, i) => ({ key: keyOf(file * ROWS + i), value }));
    await engine.write(WriteBatch.from(rows));
    await engine.flush();
  }
  const misses = () => [engine.activity().cacheMisses, cacheUsage().indexMisses];
  return {
    engine,
    /** Reads every row, changing the file each time. @returns The misses. */
    readAll() {
      const before = misses();
      for (let i = 0; i < FILES * ROWS; i++) {
        assert.deepEqual(engine.get(keyOf(i % FILES * ROWS + Math.floor(i / FILES))), value);
      }
      return { blocks: misses()[0] - before[0], indexes: misses()[1] - before[1] };
    },
    [Symbol.asyncDispose]: () => engine.close().then(() => Deno.remove(dir, { recursive: true })),
  };
}

Deno.test(
  "A busy database uses the block cache that an idle one leaves, also after a large row",
  BUILT,
  async () => {
    await using busy = await filled({ cacheBytes: 1_500_000 });
    await busy.engine.write(WriteBatch.from([{ key: keyOf(5000), value: new Uint8Array(2e6) }]));
    await busy.engine.flush();
    busy.engine.get(keyOf(5000));
    busy.readAll();
    assert(busy.readAll().blocks > 0);
    assert(cacheUsage().blockBytes <= 1_500_000);
    await using _idle = await filled({ cacheBytes: 1_500_000 });
    busy.readAll();
    assert.equal(busy.readAll().blocks, 0);
  },
);

Deno.test(
  "Indexes stay cached when their files are closed, and are freed with their database",
  BUILT,
  async () => {
    await using db = await filled({ openFilesMax: 4 });
    assert.equal(db.readAll().indexes, 0);
    assert.equal(cacheUsage().descriptors, 4);
    await using _other = await filled({});
    const { indexBytes } = cacheUsage();
    await db.engine.close();
    assert.deepEqual([cacheUsage().indexBytes, cacheUsage().descriptors], [indexBytes / 2, FILES]);
  },
);

Deno.test(
  "Indexes shrink to their share under memory pressure, and the server warns once if they do not fit",
  BUILT,
  async () => {
    const { indexes } = threadMemory.accounts;
    const [now, warnings] = [{ mono: 0 }, []];
    const memory = new EngineMemory(threadMemory.accounts).lease(1);
    const service = startEngineCaches({
      ...{ shard: 0, shardCount: 1, settings: { engine: { cacheBytes: 0 } } },
      clock: { now: () => now },
      logger: { warn: (text) => warnings.push(text) },
    });
    await using db = await filled({ memory });
    const interval = () => (db.readAll(), now.mono += 10_000, service.tick());
    interval();
    assert.deepEqual(warnings, []);
    assert(indexes.measure() > FILES * ROWS * 5, "the indexes and filters are charged");
    const shareBytes = indexes.limitBytes = 0.6 * indexes.measure();
    interval();
    assert.equal(db.readAll().indexes, 0, "without pressure, they may exceed their share");
    threadMemory.rescale(0.4);
    indexes.limitBytes = shareBytes;
    for (let i = 0; i < 200; i++) service.tick();
    await waitFor("the cache to shrink", () => indexes.measure() <= indexes.limitBytes);
    interval();
    interval();
    assert(indexes.measure() <= indexes.limitBytes);
    assert.match(warnings.join("\n"), /^.*do not fit in memory; raise memory-limit$/);
    contribute(threadMemory, undefined);
    threadMemory.rescale(1);
  },
);
