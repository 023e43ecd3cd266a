// Short range reads on the real engine: their filters, their use of the block cache, and their turns.

import assert from "node:assert/strict";
import { DEFERRED, RangeTurns } from "../../roles/replica/requests/range_turns.ts";
import { RANGES_RUNNING_MAX } from "../../roles/replica/requests/range_queue.ts";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { encodeKey, nextHashKey } from "../../src/schema/key_format.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { WriteBehindEngine } from "../../storage/engine/write_behind.ts";
import { cacheUsage } from "../../storage/leveldb/addon/built/shared_caches.ts";
import { builtAddon } from "../support/addons.ts";
import { CorruptibleLevel } from "../support/corruptible_level.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { needs } from "../support/requirements.ts";

const BUILT = needs(builtAddon);
const newTurns = () => new RangeTurns({ now: () => ({ mono: 0, wall: 0 }) });
const rangeOf = (name) => ({ gte: encodeKey(utf8(name), EMPTY), lt: nextHashKey(utf8(name)) });
const rowsOf = (name, count, bytes) =>
  Array.from({ length: count }, (_, i) => ({
    key: encodeKey(utf8(name), utf8(`${i}`)),
    value: new Uint8Array(bytes),
  }));

/** Resolves to the number of rows, or to "deferred". */
function read(turns, engine, range) {
  const request = { isLongRead: false };
  assert.equal(turns.queueOf("read", request).take(Infinity), "run");
  return new Promise((done) =>
    turns.hold("read", request, async (budget) => {
      const rows = engine.range({ ...range, budget });
      done(await rows.next(1e6).then(({ length }) => length, (error) => error.kind));
      await rows.close();
    })
  );
}

async function emptyLevel() {
  const dir = Deno.makeTempDirSync();
  const engine = await openLevelEngine(dir, { compression: false });
  return Object.assign(new CorruptibleLevel(), { dir, engine });
}

Deno.test("A range reads and caches only the blocks that have its hash key", BUILT, async () => {
  await using level = await emptyLevel();
  const [{ engine }, turns] = [level, newTurns()];
  // Each hash key has a block in one of three files.
  for (let file = 0; file < 3; file++) {
    const rows = Array.from({ length: 100 }, (_, i) => rowsOf(`${1000 + 4 * i + file}`, 4, 1024));
    await engine.write(WriteBatch.from(rows.flat())).then(() => engine.flush());
  }
  const { blockBytes } = cacheUsage();
  const cachedBlocks = () => (cacheUsage().blockBytes - blockBytes) / 4400;
  assert.equal(await read(turns, engine, {}), 1200);
  assert.equal(cachedBlocks(), 0, "A scan has filled the cache");
  for (let i = 0; i < 100; i++) {
    assert.equal(await read(turns, engine, rangeOf(`${1003 + 4 * i}`)), 0);
  }
  assert(cachedBlocks() < 15, `Absent keys have read ${cachedBlocks()} blocks`);
  for (let i = 0; i < 100; i++) {
    assert.equal(await read(turns, engine, rangeOf(`${1001 + 4 * i}`)), 4);
  }
  assert(cachedBlocks() > 95 && cachedBlocks() < 130, `${cachedBlocks()} blocks`);
});

Deno.test(
  "Short ranges pass long ones, and large rows are not read without a turn",
  BUILT,
  async () => {
    await using level = await emptyLevel();
    const [engine, turns] = [
      new WriteBehindEngine(level.engine, { batchBytes: 4e6, batchMs: 1e6 }),
      newTurns(),
    ];
    await engine.write(
      WriteBatch.from([
        ...rowsOf("a", 10, 200),
        ...rowsOf("many", 2000, 1),
        ...rowsOf("large", 1, 1e6),
      ]),
    );
    await engine.flush();
    await engine.write(WriteBatch.from(rowsOf("memtable", 1, 1e6)));
    engine.apply(WriteBatch.from(rowsOf("buffered", 1, 1e6)));
    const long = turns.queueOf("read", { isLongRead: true });
    for (let i = 0; i < RANGES_RUNNING_MAX; i++) long.take(Infinity);
    const short = await Promise.all(
      Array.from({ length: 50 }, () => read(turns, engine, rangeOf("a"))),
    );
    assert.deepEqual(short, Array(50).fill(10));
    const counts = { many: 2000, large: 1, memtable: 1, buffered: 1 };
    for (const name in counts) {
      assert.equal(
        await read(turns, engine, rangeOf(name)),
        DEFERRED.kind,
      );
    }
    for (let i = 0; i < RANGES_RUNNING_MAX; i++) long.done();
    for (const name in counts) assert.equal(await read(turns, engine, rangeOf(name)), counts[name]);
    await engine.close();
    assert.deepEqual([long.running, turns.queueOf("read", {}).running], [0, 0]);
  },
);
