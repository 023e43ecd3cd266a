// The counters that show whether a database keeps up with its writes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { IDLE_MS, LazyEngine } from "../../../../storage/engine/lazy_engine.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { readActivity } from "../../../../storage/leveldb/addon/published/level_activity.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";

const MIB = 1024 * 1024;

Deno.test("The backlog is a full level 0, and the excess of each other level", () => {
  const backlog = (files) => {
    const stats = `  0 ${files} 40 1 0 500\n  1 3 12 2 480 470\n  2 20 90 5 900 800\n`;
    return readActivity(stats).backlogBytes / MIB;
  };
  assert.deepEqual([backlog(3), backlog(4)], [2, 42]);
});

Deno.test("Written bytes and stalls are counted, also across an idle close", async () => {
  const dir = Deno.makeTempDirSync();
  const open = () => openLevelEngine(dir, { compression: false });
  const lazy = new LazyEngine(open, await open(), {
    mayClose: () => true,
    mustBeOpen: () => false,
  });
  const engine = new WriteBehindEngine(lazy, { waitingBytesMax: MIB });
  const put = (key) =>
    engine.apply(WriteBatch.from([{ key: utf8(key), value: new Uint8Array(MIB - 1) }]));
  await put("a");
  assert.equal(engine.activity().stalledMs, 0);
  await put("b");
  await engine.flush();
  const { inputBytes, tableBytes, stalledMs } = engine.activity();
  assert.deepEqual([Math.round(inputBytes / MIB), Math.round(tableBytes / MIB)], [2, 2]);
  assert(stalledMs > 0);
  await engine.tick(0);
  await engine.tick(IDLE_MS);
  assert(lazy.isCold(), "the database is closed");
  assert.deepEqual(engine.activity(), { ...engine.activity(), inputBytes, tableBytes, stalledMs });
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});
