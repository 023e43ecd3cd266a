// Flushes, compactions and manifests of the built addon, and what they must not block.

import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { native } from "../../storage/leveldb/addon/built/binding.ts";
import { freezeLevel } from "../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { builtAddon } from "../support/addons.ts";
import { CorruptibleLevel, keyOf } from "../support/corruptible_level.ts";
import { needs } from "../support/requirements.ts";
import { randomBytes, seeded } from "../support/seed.ts";
import { rounds } from "../support/soak.ts";
import { waitFor } from "../support/wait.ts";

const BUILT = needs(builtAddon);
const ALL = [keyOf(0), keyOf(8999)];
const SMALL = { tableBytes: 1 << 20, compression: false };
const filesIn = (dir, pattern) => readdirSync(dir).filter((name) => pattern.test(name));
const put = (engine, row, bytes = 10) =>
  engine.write(WriteBatch.from([{ key: keyOf(row), value: new Uint8Array(bytes) }]));

/** Runs in a process of its own, in which one compaction occupies the only thread for routine compactions. */
async function besideStuckCompaction() {
  native.configure(2, 1, 1, 1, 100);
  await using stuck = await CorruptibleLevel.create();
  Deno.writeTextFileSync(`${stuck.dir}/hold`, "");
  const compaction = stuck.compact();
  await waitFor("the compaction", () => existsSync(`${stuck.dir}/held`));

  await Promise.all(Array.from({ length: 40 }, async () => {
    await using other = await CorruptibleLevel.create();
    const queued = assert.rejects(other.compact(), { kind: "closed" });
    await put(other.engine, 0);
    await other.engine.flush();
    assert.equal((await other.engine.range({}).next(5)).length, 5);
    await other.engine.close();
    await queued;
  }));

  await using busy = await CorruptibleLevel.create();
  for (let i = 0; i < 40; i++) await put(busy.engine, 0).then(() => busy.engine.flush());
  assert(busy.engine.activity().stalledMs > 0, "A full level 0 must stall a write");
  assert(busy.engine.tableFiles().length < 20);
  Deno.removeSync(`${stuck.dir}/hold`);
  await compaction;
}

if (import.meta.main) await besideStuckCompaction();

Deno.test(
  "A stuck compaction blocks no write, flush, range or close of other databases",
  needs(builtAddon, "cc"),
  async () => {
    const LD_PRELOAD = Deno.makeTempFileSync({ suffix: ".so" });
    const source = new URL("../support/faults/held_sync.c", import.meta.url).pathname;
    const args = ["-shared", "-fPIC", "-o", LD_PRELOAD, source];
    assert((await new Deno.Command("cc", { args }).output()).success);
    const run = {
      args: ["run", "-A", import.meta.url],
      env: { LD_PRELOAD: `${Deno.env.get("LD_PRELOAD") ?? ""} ${LD_PRELOAD}` },
    };
    const { success, stderr } = await new Deno.Command(Deno.execPath(), run).output();
    Deno.removeSync(LD_PRELOAD);
    assert(success, new TextDecoder().decode(stderr));
  },
);

Deno.test(
  "A manual compaction reports its progress, and stops without disturbing another one",
  BUILT,
  async () => {
    const dir = Deno.makeTempDirSync();
    const engine = await openLevelEngine(dir, SMALL);
    for (let row = 0; row < 80; row++) await put(engine, row, 100_000);
    await engine.compact(...ALL);
    const files = engine.tableFiles();
    const kept = () => engine.tableFiles().filter((path) => files.includes(path)).length;
    const stopped = () => {
      const stop = new AbortController();
      const progress = (done) => done > 0 && stop.abort(new Error("enough"));
      return assert.rejects(engine.compact(...ALL, { signal: stop.signal, progress }), /enough/);
    };
    await stopped();
    assert.equal(kept(), files.length - 1);
    const parts = [];
    const progress = (done, total) => parts.push(done / total);
    await Promise.all([stopped(), engine.compact(...ALL, { progress })]);
    assert.deepEqual([kept(), parts.at(-1), parts], [0, 1, parts.toSorted()]);
    assert(new Set(parts).size > 4);
    assert.equal(filesIn(dir, /\.ldb$/).length, engine.tableFiles().length);
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  },
);

Deno.test(
  "Compacted files stay while a range needs them, and are deleted afterwards",
  BUILT,
  async () => {
    await using level = await CorruptibleLevel.create();
    const range = level.engine.range({ lte: keyOf(199) });
    await level.compact();
    assert.equal((await range.next(1000)).length, 200);
    assert(existsSync(level.path));
    await range.close();
    await level.engine.tick(0);
    assert(!existsSync(level.path));
  },
);

Deno.test(
  "Snapshots, ranges and copies match a model during flushes, compactions and manifest renewals",
  BUILT,
  async () => {
    const [root, random] = [Deno.makeTempDirSync(), seeded("model")];
    const options = { ...SMALL, writeBufferBytes: 200_000, cacheBytes: 100_000, openFilesMax: 3 };
    const open = (name) =>
      openLevelEngine(`${root}/${name}`, { ...options, manifestBytesMax: 2000 });
    const model = Array(1500).fill(undefined);
    const check = async (engine, reverse = random.chance(0.5)) => {
      const [values, snapshot, range] = [[...model], engine.snapshot(), engine.range({ reverse })];
      const rows = values.flatMap((value, row) => value ? [[keyOf(row), value]] : []);
      if (reverse) rows.reverse();
      for (let at = 0; at <= rows.length; at += 50) {
        assert.deepEqual(await range.next(50), rows.slice(at, at + 50));
        await engine.fetch([keyOf(at)]);
        assert.deepEqual(snapshot.get(keyOf(at)), values[at]);
      }
      snapshot.close();
      await range.close();
    };
    const noise = randomBytes(random, 8000);
    for (let round = 0; round < rounds(4); round++) {
      const engine = await open("db");
      const [jobs, manifests] = [[check(engine)], filesIn(`${root}/db`, /^MANIFEST/)];
      for (let step = 0; step < 150; step++) {
        const first = random.below(1400);
        await engine.write(WriteBatch.from(Array.from({ length: 20 }, () => {
          const row = first + random.below(100);
          model[row] = random.chance(0.3) ? undefined : noise.subarray(random.below(8001));
          return { key: keyOf(row), value: model[row] };
        })));
        if (random.chance(0.05)) jobs.push(check(engine));
        if (random.chance(0.1)) jobs.push(engine.flush(), engine.tick(0));
        if (random.chance(0.04)) jobs.push(engine.compact(keyOf(first), keyOf(first + 500)));
      }
      await engine.flush();
      Deno.mkdirSync(`${root}/${round}`);
      await freezeLevel(`${root}/db`, `${root}/${round}`);
      const copy = await open(round);
      await Promise.all([...jobs, check(copy)]);
      await Promise.all([engine.close(), copy.close()]);
      assert.notDeepEqual(filesIn(`${root}/db`, /^MANIFEST/), manifests);
      assert.equal(filesIn(`${root}/db`, /^MANIFEST|\.log$/).length, 2);
    }
    Deno.removeSync(root, { recursive: true });
  },
);

Deno.test("A full level gives up the file that is cheapest to merge", BUILT, async () => {
  const dir = Deno.makeTempDirSync();
  const engine = await openLevelEngine(dir, SMALL);
  const flush = (row, bytes) => put(engine, row, bytes).then(() => engine.flush());
  // The first version of each row goes to level 2, and the second to level 1, which holds 10 MiB.
  await flush(0, 1e6);
  const [large] = engine.tableFiles();
  for (const [row, bytes] of [[0, 10], [1, 10], [1, 11e6]]) await flush(row, bytes);
  await waitFor("the compaction", () => engine.activity().backlogBytes === 0);
  assert.deepEqual([engine.tableFiles().length, engine.tableFiles().includes(large)], [3, true]);
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("Rows that shrink under ascending keys give up their space", BUILT, async () => {
  const dir = Deno.makeTempDirSync();
  const engine = await openLevelEngine(dir, SMALL);
  const flush = async (row, bytes) => {
    await put(engine, row, bytes).then(() => engine.flush());
    await waitFor("the compactions", () => engine.activity().backlogBytes === 0, { intervalMs: 2 });
  };
  for (let row = 0; row < 100; row++) {
    await flush(row, 4e6);
    if (row >= 30) await flush(row - 30, 10);
  }
  const bytes = engine.tableFiles().reduce((sum, path) => sum + Deno.statSync(path).size, 0);
  assert(bytes < 2 * 30 * 4e6, `${bytes} bytes`);
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});
