// Blocks that were read stay in memory, also with a cache larger than the addon can be told of.

import assert from "node:assert/strict";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";

Deno.test("LevelEngine caches blocks with a cache of 4 GiB as with one of 8 MiB", async () => {
  for (const cacheBytes of [8 * 2 ** 20, 4 * 2 ** 30, 64 * 2 ** 30]) {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus_cache_" });
    const engine = await openLevelEngine(dir, { cacheBytes });
    const key = new Uint8Array([1]);
    await engine.write([{ type: "put", key, value: new Uint8Array(1000).fill(7) }]);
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
