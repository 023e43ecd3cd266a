// Which way rows are read: by the times of lookups, and how many go beside the event loop at once.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { ColdReads, DiskWaits } from "../../../../storage/leveldb/cold_reads.ts";
import {
  LevelEngine,
  openLevelBackend,
  openLevelEngine,
} from "../../../../storage/leveldb/level_engine.ts";
import { RowCheck } from "../../../../storage/leveldb/row_checksum.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const FAST_MS = 0.004;
const DISK_MS = 0.15;

/** Databases of one thread, whose time passes in lookups alone, and when a test says so. */
function thread() {
  let now = 1;
  const waits = new DiskWaits(() => now);
  const pass = (ms: number) => void (now += ms);
  const database = () => new ColdReads(() => Promise.resolve([]), () => {}, waits);
  /** @returns Whether it was timed. */
  const lookUp = (reads: ColdReads, ms: number) => {
    const isTimed = reads.isTimed();
    pass(ms);
    if (isTimed) reads.note(ms);
    return isTimed;
  };
  return { pass, database, lookUp };
}

/** Of a thread that has so much else to do that its waits do not count. */
function seldom(): DiskWaits {
  let now = 0;
  return new DiskWaits(() => now += 1000);
}

Deno.test("Rows count as cold while many lookups wait for the disk, and a few slow ones change nothing", () => {
  const reads = new ColdReads(() => Promise.resolve([]), () => {}, seldom());
  for (let i = 0; i < 1000; i++) reads.note(i % 20 === 0 ? DISK_MS : FAST_MS);
  assert.equal(reads.areLikely, false);
  for (let i = 0; i < 100; i++) reads.note(DISK_MS);
  assert.equal(reads.areLikely, true);
  for (let i = 0; i < 30; i++) reads.note(FAST_MS);
  assert.equal(reads.areLikely, false);
});

Deno.test("Few lookups are timed while all are fast, and each one after a slow one", () => {
  const { database, lookUp } = thread();
  const reads = database();
  const timed = (ms: number) => lookUp(reads, ms);
  const count = (ms: number) => Array.from({ length: 800 }, () => timed(ms)).filter(Boolean).length;
  assert.equal(count(FAST_MS), 100);
  // So the first rows on the disk are noticed almost as quickly as if each lookup was timed.
  let lookups = 0;
  while (!reads.areLikely) {
    timed(DISK_MS);
    lookups++;
  }
  assert.ok(lookups < 30, `${lookups} lookups`);
});

Deno.test("A turn that finds many databases cold waits for a few rows, not for some of each", () => {
  const { pass, database, lookUp } = thread();
  const all = Array.from({ length: 16 }, database);
  let waitedMs = 0;
  for (let i = 0; i < 1000; i++) {
    const reads = all[i % all.length]!;
    if (reads.areLikely) continue;
    lookUp(reads, 1);
    waitedMs += 1;
  }
  assert.ok(waitedMs > 2 && waitedMs <= 10, `${waitedMs} ms`);
  pass(20);
  assert.equal(database().areLikely, false, "a database in memory is read at once again");
});

Deno.test("A thread that waited for a core in one lookup goes on to read at once", () => {
  const reads = thread().database();
  reads.note(50);
  assert.equal(reads.areLikely, false);
});

Deno.test("While rows are fetched, some are looked up at once, which tells when memory has them again", async () => {
  let probes = 0;
  const reads = new ColdReads(
    () => Promise.resolve([]),
    () => {
      probes++;
      reads.note(FAST_MS);
    },
    seldom(),
    () => 0,
  );
  for (let i = 0; i < 100; i++) reads.note(DISK_MS);
  let fetched = 0;
  while (reads.areLikely && fetched < 10_000) {
    await reads.fetch([utf8(`row ${fetched++}`)]);
  }
  assert.equal(reads.areLikely, false, `${fetched} rows, ${probes} probes`);
  assert.ok(probes > 1 && probes < fetched / 10, `${probes} probes of ${fetched}`);
});

Deno.test("No row is looked up at once while the disk is slow: the event loop would wait for it", async () => {
  let probes = 0;
  const slow = () => new Promise<[]>((resolve) => setTimeout(resolve, 2, []));
  const reads = new ColdReads(slow, () => void probes++, seldom(), () => 0);
  for (let i = 0; i < 100; i++) reads.note(DISK_MS);
  for (let i = 0; i < 300; i++) await reads.fetch([utf8(`row ${i}`)]);
  assert.equal(probes, 0);
});

Deno.test("No row is looked up at once while the process reads from a disk, however quick that is", async () => {
  let probes = 0;
  let bytes = 0;
  const reads = new ColdReads(
    () => Promise.resolve([]),
    () => void probes++,
    seldom(),
    () => bytes,
  );
  for (let i = 0; i < 100; i++) reads.note(DISK_MS);
  for (let i = 0; i < 1000; i++) {
    if (i % 30 === 0) bytes += 8192;
    await reads.fetch([utf8(`row ${i}`)]);
  }
  assert.equal(probes, 0);
  for (let i = 0; i < 1000; i++) await reads.fetch([utf8(`row ${i}`)]);
  assert.ok(probes > 0);
});

Deno.test("While the process reads from a disk, only a database with quick lookups stays warm", () => {
  let bytes = 5e9;
  const database = () => new ColdReads(() => Promise.resolve([]), () => {}, seldom(), () => bytes);
  const [idle, missing, quick] = [database(), database(), database()];
  const second = (readBytes: number) => {
    bytes += readBytes;
    for (let i = 0; i < 200; i++) {
      quick.note(FAST_MS);
      missing.note(i % 10 === 0 ? DISK_MS : FAST_MS);
    }
    return [idle, missing, quick].map((reads) => (reads.tick(), reads.areLikely));
  };
  assert.deepEqual(second(0), [false, false, false]);
  assert.deepEqual(second(100_000), [false, false, false]);
  assert.deepEqual(second(2_000_000), [true, true, false]);
  for (let i = 0; i < 10; i++) idle.note(FAST_MS);
  assert.equal(idle.areLikely, false, "a few probes end the doubt");
});

Deno.test("A fetched row needs no second lookup, and is never older than the last write", async (t) => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_cold_" });
  const backend = await openLevelBackend(dir, {});
  const engine = new LevelEngine(backend, dir, new RowCheck(true), undefined);
  const get = backend.get.bind(backend);
  let lookups = 0;
  backend.get = (key) => (lookups++, get(key));
  const [key, none] = [utf8("key"), utf8("none")];
  const put = (value: string) => engine.write(WriteBatch.from([{ key, value: utf8(value) }]));
  const read = () => fromUtf8(engine.get(key)!);
  try {
    await put("first");
    await t.step("found, or known to be absent", async () => {
      await engine.fetch!([key, none]);
      assert.equal(read(), "first");
      assert.equal(engine.get(none), undefined);
      assert.equal(lookups, 0);
    });
    await t.step("written after it was fetched", async () => {
      await engine.fetch!([key]);
      await put("second");
      assert.equal(read(), "second");
    });
    await t.step("written while it is fetched", async () => {
      for (let i = 0; i < 200; i++) {
        const fetched = engine.fetch!([key]);
        await put(`value ${i}`);
        await fetched;
        assert.equal(read(), `value ${i}`);
      }
    });
  } finally {
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("Every fetch ends, also when reads fail, and few are under way at once", async () => {
  let running = 0;
  let most = 0;
  const seen = new Set<string>();
  const reads = new ColdReads(async (keys) => {
    most = Math.max(most, ++running);
    for (const key of keys) seen.add(new TextDecoder().decode(key));
    await new Promise((resolve) => setTimeout(resolve, 0));
    running--;
    if (seen.size % 2 === 0) throw new Error("The disk failed");
    return [];
  }, () => {
    throw new Error("The disk failed");
  }, seldom());
  for (let i = 0; i < 100; i++) reads.note(DISK_MS);
  const names = Array.from({ length: 500 }, (_, i) => `row ${i}`);
  const shared = new Uint8Array(20);
  await Promise.all(names.map((name) => {
    // A caller's bytes are used again as soon as the call returns.
    const { written } = new TextEncoder().encodeInto(name, shared);
    return reads.fetch([shared.subarray(0, written)]);
  }));
  assert.deepEqual(seen, new Set(names));
  assert.ok(most <= 8, `${most} at once`);
});

Deno.test("LevelDB fetches rows beside the event loop", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_cold_" });
  const engine = await openLevelEngine(dir);
  const key = utf8("key");
  await engine.write(WriteBatch.from([{ key, value: utf8("value") }]));
  await engine.flush();
  assert.equal(fromUtf8(engine.get(key)!), "value");
  await engine.fetch!([key, utf8("none")]);
  assert.equal(fromUtf8(engine.get(key)!), "value");
  await engine.close();
  await engine.fetch!([key]);
  Deno.removeSync(dir, { recursive: true });
});
