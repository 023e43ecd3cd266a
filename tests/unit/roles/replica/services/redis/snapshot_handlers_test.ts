// The memory and the files that snapshots keep, over a real LevelDB.

import assert from "node:assert/strict";
import { startSnapshots } from "../../../../../../roles/replica/services/redis/snapshot_handlers.ts";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import { threadMemory } from "../../../../../../src/runtime/thread_memory.ts";
import {
  encodeKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../../../../src/schema/key_format.ts";
import { SnapshotOpen, SnapshotRead } from "../../../../../../src/schema/messages/snapshot_rpc.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";
import { EngineMemory } from "../../../../../../storage/engine/engine_memory.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";
import { openLevelEngine } from "../../../../../../storage/leveldb/level_engine.ts";
import { waitFor } from "../../../../../support/wait.ts";

const MIB = 2 ** 20;
const { memtables } = threadMemory.accounts;
const KEY = encodeKey(utf8("key"), EMPTY);
const RANGE = { from: KEY, to: USER_KEYS_END, reverse: false, count: 1, headsOnly: true };
const batchOf = (mib) => WriteBatch.from([{ key: KEY, value: new Uint8Array(mib * MIB) }]);

/** One partition, whose memtables have a share of 10 MiB. */
async function startShard() {
  memtables.limitBytes = 10 * MIB;
  const dir = await Deno.makeTempDir();
  const memory = new EngineMemory(threadMemory.accounts).lease(1);
  const engine = new WriteBehindEngine(await openLevelEngine(dir, { memory }));
  const [handlers, now, disk] = [new Map(), { mono: 0, wall: 0 }, { isLow: false }];
  const replica = { engine, guard: { readBytes: { charge() {} } } };
  const service = startSnapshots({
    server: { handle: (rpc, handler) => handlers.set(rpc, handler) },
    admission: { read: (_head, _call, _needs, run) => run(replica, now) },
    clock: { now: () => now },
    logger: SILENT,
    drivers: new Map([[1, replica]]),
    disks: { dirOf: () => dir, isLow: () => disk.isLow },
  });
  const call = (rpc, request) =>
    new Promise((reply) =>
      handlers.get(rpc)({ partition: 1, ...request }, { reply, fail: (error) => reply({ error }) })
    );
  const pass = (ms) => (now.mono += ms, service.tick());
  return {
    engine,
    disk,
    pass,
    open: () => call(SnapshotOpen, { keys: [] }),
    /** Without a range, it only renews the lease. @returns Whether the snapshot exists. */
    use: async ({ id }, range) =>
      (await call(SnapshotRead, { id, keys: EMPTY, range })).rows !== undefined,
    hasFile: (path) => [...Deno.readDirSync(dir)].some(({ name }) => path.endsWith(name)),
    async [Symbol.asyncDispose]() {
      pass(Infinity);
      await engine.close();
      await Deno.remove(dir, { recursive: true });
      threadMemory.configure(threadMemory.plan);
      assert.equal(memtables.usedBytes, 0);
    },
  };
}

Deno.test("snapshots: each flushed memtable and buffered batch is charged once", async () => {
  await using shard = await startShard();
  const usedMib = () => (shard.pass(1), Math.round(memtables.usedBytes / MIB));
  await shard.open();
  await shard.engine.write(batchOf(2));
  await shard.open();
  assert.equal(usedMib(), 2);
  await shard.engine.flush();
  assert.equal(usedMib(), 2);
  shard.engine.apply(batchOf(1));
  await shard.open();
  await shard.engine.flush();
  assert.equal(usedMib(), 4, "the second memtable, and the batch that filled it");
});

Deno.test("snapshots: without memory, a new one waits for active readers and replaces idle ones", async () => {
  await using shard = await startShard();
  const all = [];
  for (let i = 0; i < 3; i++) {
    all.push(await shard.open());
    await shard.engine.write(batchOf(3));
    await shard.engine.flush();
  }
  assert.equal((await shard.open()).error, Err.TRY_AGAIN);
  shard.pass(5000);
  assert.ok(await shard.use(all[0], RANGE));
  assert.ok(await shard.use(all[1]));
  all.push(await shard.open());
  assert.deepEqual(await Promise.all(all.map((one) => shard.use(one))), [true, false, true, true]);
});

Deno.test("snapshots: a disk that is low gets their obsolete files back", async () => {
  await using shard = await startShard();
  const { engine } = shard;
  await engine.write(batchOf(1));
  await engine.flush();
  const [file] = engine.tableFiles();
  const old = await shard.open();
  shard.pass(1000);
  await engine.compact(USER_KEYS_START, USER_KEYS_END);
  const current = await shard.open();
  shard.pass(1000);
  assert.ok(await shard.use(old, RANGE) && shard.hasFile(file));
  shard.disk.isLow = true;
  shard.pass(1000);
  assert.deepEqual([await shard.use(old), await shard.use(current)], [false, true]);
  await waitFor("the file to be deleted", () => !shard.hasFile(file));
});
