// Expired rows leave the engine, and no living row does.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import {
  MultiPut,
  MultiRemove,
  Put,
  SortKeyCount,
} from "../../../../../../src/schema/messages/client_rpc.ts";
import {
  decodeKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import type { WriteCall } from "../../../../../../roles/replica/driver/write_calls.ts";
import type { Engine } from "../../../../../../storage/engine/engine.ts";
import { openLevelEngine } from "../../../../../../storage/leveldb/level_engine.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { untilSwept } from "../../../../../../roles/replica/services/space/manual_sweep.ts";
import { waitFor } from "../../../../../support/wait.ts";
import { key } from "../../reads_fixture.ts";
import { LeadShard, WRITE_HEAD } from "../../shard_fixture.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";

/** Sort keys that are stored, expired or not. */
async function stored(engine: Engine): Promise<string[]> {
  const iterator = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  const names: string[] = [];
  for (;;) {
    const entries = await iterator.next(1000);
    if (entries.length === 0) break;
    for (const [raw] of entries) names.push(fromUtf8(decodeKey(raw)!.sortKey));
  }
  await iterator.close();
  return names;
}

async function fill(shard: LeadShard, names: readonly string[], expireTs: number): Promise<void> {
  const rows = names.map((name) => ({ sortKey: utf8(name), value: utf8("v") }));
  await shard.must(MultiPut, { ...WRITE_HEAD, hashKey: utf8("h"), rows, expireTs });
}

/** Lets simulated time pass, second by second. */
async function seconds(shard: LeadShard, count: number, ms = 1000): Promise<void> {
  for (let i = 0; i < count; i++) {
    shard.pass(ms);
    await shard.settle();
  }
}

/** Lets time pass until a condition holds. */
async function until(shard: LeadShard, what: string, check: () => boolean | Promise<boolean>) {
  await waitFor(what, async () => (await seconds(shard, 1), await check()));
}

/** Lets time pass until the replica has been surveyed. */
function pass(shard: LeadShard): Promise<void> {
  return until(shard, "the survey", () => shard.sweeper.counters.passes > 0);
}

async function withLevel(test: (engine: Engine, size: () => Promise<number>) => Promise<void>) {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_sweep_" });
  const engine = new WriteBehindEngine(await openLevelEngine(`${dir}/engine`));
  try {
    await test(engine, () => engine.approximateSize(USER_KEYS_START, USER_KEYS_END));
  } finally {
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
}

/** Writes rows that do not compress straight to an engine, as an earlier process did. */
async function store(engine: Engine, all: readonly string[], expireTs: number, bytes = 200) {
  await engine.write(WriteBatch.from(all.map((name) => {
    const value = encodeValue(crypto.getRandomValues(new Uint8Array(bytes)), expireTs, 1);
    return { key: key("h", name), value };
  })));
  await engine.flush();
}

function names(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}${String(i).padStart(4, "0")}`);
}

for (
  const [kind, sweepQueueBytes] of [["queue", 1 << 20], ["ranges", 0], ["both", 20_000]] as const
) {
  Deno.test(`Sweeper deletes expired rows and no others (${kind})`, async () => {
    const shard = await LeadShard.start({ sweepRowsPerSecond: 2000, sweepQueueBytes });
    await pass(shard);
    await fill(shard, names("a", 300), shard.seconds + 10);
    await fill(shard, names("b", 300), 0);
    await fill(shard, names("c", 300), shard.seconds + 100_000);
    await fill(shard, ["a0001"], shard.seconds + 100_000);
    await fill(shard, ["a0002"], 0);
    await seconds(shard, 8);
    assert.equal(shard.sweeper.counters.examined, 0, "Nothing is due yet");
    await until(shard, "the sweep", () => shard.sweeper.counters.deleted === 298);
    const left = await stored(shard.store.engine);
    assert.deepEqual(left, ["a0001", "a0002", ...names("b", 300), ...names("c", 300)]);
    await seconds(shard, 3, 50_000_000);
    await until(shard, "the long TTLs", () => shard.sweeper.counters.deleted === 599);
    await shard.close();
  });
}

Deno.test("Rows without a TTL are never read, and one that expires among them goes within seconds", async () => {
  const shard = await LeadShard.start({ sweepRowsPerSecond: 1 });
  const { counters } = shard.sweeper;
  await pass(shard);
  await fill(shard, names("a", 5000), 0);
  await seconds(shard, 10, 3_600_000);
  await fill(shard, ["a2500"], shard.seconds + 2);
  await seconds(shard, 3);
  assert.deepEqual([counters.examined, counters.deleted], [1, 1]);
  await shard.close();
});

Deno.test("Many due rows are deleted whatever the background rate is", async () => {
  const shard = await LeadShard.start({ sweepRowsPerSecond: 1, sweepQueueBytes: 0 });
  await pass(shard);
  await fill(shard, names("a", 9000), shard.seconds + 1);
  await seconds(shard, 1);
  await shard.settle(() => shard.sweeper.counters.deleted === 9000);
  await shard.close();
});

Deno.test("Expired rows that reads pass over are deleted before their range comes due", () =>
  withLevel(async (engine) => {
    const shard = await LeadShard.start({ sweepRowsPerSecond: 1, sweepQueueBytes: 0, engine });
    await pass(shard);
    // Ranges round this expiry time up by more than an hour.
    const ttl = 2 ** 19 + 2 ** 16 - shard.seconds % 2 ** 16 + 1;
    await fill(shard, names("a", 5000), shard.seconds + ttl);
    await seconds(shard, 2);
    await seconds(shard, 1, ttl * 1000);
    await seconds(shard, 3);
    assert.equal(shard.sweeper.counters.deleted, 0);
    const { count } = await shard.must(SortKeyCount, {
      stale: false,
      stalenessMaxMs: 0,
      hashKey: utf8("h"),
      from: undefined,
    });
    assert.equal(count, 0);
    await until(shard, "the sweep", () => shard.sweeper.counters.deleted === 5000);
    await shard.close();
  }));

Deno.test("A survey keeps to its rate, in which a row of several KiB counts as several", async () => {
  for (const [bytes, least, most] of [[10, 100, 300], [10_000, 5, 40]] as const) {
    const engine = new MemoryEngine();
    await store(engine, names("a", 1000), 0, bytes);
    const shard = await LeadShard.start({ sweepRowsPerSecond: 10, engine });
    await seconds(shard, 20, 100);
    const { examined } = shard.sweeper.counters;
    assert(examined >= least && examined <= most, `${examined} rows of ${bytes} bytes in 2 s`);
    await shard.close();
  }
});

Deno.test("Sweeper deletes nothing with a rate of 0", async () => {
  const shard = await LeadShard.start({ sweepRowsPerSecond: 0 });
  await seconds(shard, 1);
  await fill(shard, names("a", 10), 1);
  await seconds(shard, 5);
  assert.equal((await stored(shard.store.engine)).length, 10);
  await shard.close();
});

Deno.test("Sweeper spares a row that is overwritten between its look and its write", async () => {
  const shard = await LeadShard.start({ sweepRowsPerSecond: 1000 });
  await fill(shard, ["gone", "saved"], shard.seconds - 5);
  const { engine } = shard.store;
  const range = engine.range.bind(engine);
  let overwrites = 0;
  // The sweeper has read both rows as expired; before it proposes them, one is written again.
  engine.range = (options) => {
    const iterator = range(options);
    return {
      close: () => iterator.close(),
      next: async (count, bytesMax) => {
        const entries = await iterator.next(count, bytesMax);
        if (entries.length > 0 && overwrites++ === 0) {
          const row = { key: key("h", "saved"), value: utf8("new"), expireTs: 0 };
          await shard.must(Put, { ...WRITE_HEAD, ...row });
        }
        return entries;
      },
    };
  };
  await pass(shard);
  engine.range = range;
  assert.equal(overwrites > 0, true);
  assert.deepEqual(await stored(engine), ["saved"]);
  assert.equal(shard.sweeper.counters.deleted, 1);
  await shard.close();
});

Deno.test("Sweeper looks again at rows whose deletion failed", async () => {
  const shard = await LeadShard.start({ sweepRowsPerSecond: 1000 });
  await fill(shard, names("a", 20), shard.seconds - 5);
  const [driver] = shard.inbox.drivers.values();
  const deliver = driver!.deliver.bind(driver);
  let failed = 0;
  driver!.deliver = (event) => {
    if (event.kind !== "write" || event.request.op.kind !== "sweep" || failed > 1) {
      return deliver(event);
    }
    failed++;
    (event.request.token as WriteCall).fail(Err.INVALID_STATE);
  };
  await until(shard, "the third attempt", () => shard.sweeper.counters.deleted > 0);
  assert.equal(failed, 2);
  assert.deepEqual(await stored(shard.store.engine), []);
  assert.equal(shard.sweeper.counters.deleted, 20);
  await shard.close();
});

Deno.test("Sweeper stands still without the lease", async () => {
  const shard = await LeadShard.start({ sweepRowsPerSecond: 1000 });
  await fill(shard, ["old"], shard.seconds - 5);
  for (let i = 0; i < 20; i++) {
    shard.now.mono += 10_000;
    shard.now.wall += 10_000;
    shard.inbox.tick();
    await shard.settle();
  }
  assert.deepEqual(await stored(shard.store.engine), ["old"]);
  await pass(shard);
  assert.deepEqual(await stored(shard.store.engine), []);
  await shard.close();
});

Deno.test("Expired rows that an earlier process stored leave the disk", () =>
  withLevel(async (engine, size) => {
    await store(engine, names("n", 9000), 1);
    await store(engine, names("o", 500), 0);
    const before = await size();
    const shard = await LeadShard.start({ sweepRowsPerSecond: 10, engine });
    await until(shard, "the space", async () => await size() < before / 10);
    assert.deepEqual(await stored(engine), names("o", 500));
    await shard.close();
  }));

Deno.test("Rows that an earlier process deleted leave the disk", () =>
  withLevel(async (engine, size) => {
    await store(engine, names("n", 9000), 0);
    await engine.write(WriteBatch.from(names("n", 9000).map((name) => ({ key: key("h", name) }))));
    await store(engine, ["o"], 0);
    const shard = await LeadShard.start({ sweepRowsPerSecond: 1000, engine });
    await until(shard, "the space", async () => await size() < 10_000);
    await shard.close();
  }));

Deno.test("A few large rows that clients delete leave the disk, also with the sweeper off", () =>
  withLevel(async (engine, size) => {
    await store(engine, names("n", 5000), 0, 10);
    const large = names("n", 5000).filter((_, i) => i % 100 === 0);
    await store(engine, large, 0, 60_000);
    const before = await size();
    const shard = await LeadShard.start({ engine });
    await seconds(shard, 1);
    const request = { ...WRITE_HEAD, hashKey: utf8("h"), sortKeys: large.map(utf8) };
    await shard.must(MultiRemove, request);
    assert(shard.sweeper.reclaimable(shard.partition).deletedBytes > before / 2);
    await until(shard, "the space", async () => await size() < before / 10);
    assert.equal(shard.sweeper.reclaimable(shard.partition).deletedBytes, 0);
    await shard.close();
  }));

Deno.test("A manual compaction waits for expired rows, however few and slow the background scan", () =>
  withLevel(async (engine) => {
    await store(engine, names("n", 5000), 0);
    await store(engine, ["n0100", "n4900"], 1);
    const shard = await LeadShard.start({ sweepRowsPerSecond: 1, engine });
    shard.sweeper.hurry(shard.partition);
    const clock = { now: () => ({ ...shard.now }) };
    const pause = () => seconds(shard, 1, 1);
    await untilSwept(shard.sweeper.spaceOf(shard.partition)!, { clock, pause });
    assert.equal((await stored(engine)).length, 4998);
    await shard.close();
  }));

Deno.test("Compaction drops deleted rows of a memtable that was flushed straight to the deepest level", () =>
  withLevel(async (engine, size) => {
    const value = encodeValue(crypto.getRandomValues(new Uint8Array(500)), 0, 1);
    const keys = names("n", 2000).map((name) => key("h", name));
    await engine.write(WriteBatch.from(keys.map((key) => ({ key, value }))));
    await engine.write(WriteBatch.from(keys.slice(1).map((key) => ({ key }))));
    await engine.compact(keys[0]!, keys.at(-1)!);
    assert(await size() < 5000);
    assert.deepEqual(await stored(engine), ["n0000"]);
  }));

Deno.test("A partition that refuses writes is not scanned at full speed", async () => {
  const engine = new MemoryEngine();
  await store(engine, names("a", 9000), 1, 10);
  const shard = await LeadShard.start({ sweepRowsPerSecond: 1000, engine });
  const [driver] = shard.inbox.drivers.values();
  const deliver = driver!.deliver.bind(driver);
  driver!.deliver = (event) =>
    event.kind === "write"
      ? (event.request.token as WriteCall).fail(Err.INVALID_STATE)
      : deliver(event);
  await seconds(shard, 10, 100);
  const { examined } = shard.sweeper.counters;
  assert(examined > 0 && examined < 3000, `${examined} rows`);
  driver!.deliver = deliver;
  await until(shard, "the sweep", () => shard.sweeper.counters.deleted === 9000);
  await shard.close();
});

Deno.test("An expired row stays until the other clusters have received its version", async () => {
  let [receivedUs, heldBack] = [0, 0];
  const retention = {
    heldBack: () => () => receivedUs,
    onHeldBack: (_, rows) => heldBack += rows.length,
  };
  const shard = await LeadShard.start({ sweepRowsPerSecond: 2000, sweeper: { retention } });
  await pass(shard);
  await fill(shard, ["a"], shard.seconds + 1);
  await until(shard, "the sweeper's decision", () => heldBack + shard.sweeper.counters.deleted > 0);
  assert.deepEqual(await stored(shard.store.engine), ["a"]);
  receivedUs = Infinity;
  await seconds(shard, 1, 3_600_000);
  await until(shard, "the removal", async () => (await stored(shard.store.engine)).length === 0);
  await shard.close();
});

Deno.test("Compaction waits until the disk has room for its output", () =>
  withLevel(async (engine, size) => {
    const large = names("n", 50);
    await store(engine, large, 0, 60_000);
    const before = await size();
    let freeBytes = 0;
    const shard = await LeadShard.start({ engine, sweeper: { freeBytes: () => freeBytes } });
    let compactions = 0;
    const compact = engine.compact.bind(engine);
    engine.compact = (...range) => (compactions++, compact(...range));
    await seconds(shard, 1);
    await shard.must(MultiRemove, { ...WRITE_HEAD, hashKey: utf8("h"), sortKeys: large.map(utf8) });
    await seconds(shard, 60, 10_000);
    assert.equal(compactions, 0);
    freeBytes = Infinity;
    await until(shard, "the space", async () => await size() < before / 10);
    await shard.close();
  }));
