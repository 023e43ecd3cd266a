// How the built addon reads and writes files. engine_background_test.ts and engine_caches_test.ts have its other tests.

import assert from "node:assert/strict";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { patchSources, readSources } from "../../roles/tools/engine/sources.ts";
import { fromUtf8, toHex, utf8 } from "../../src/base/bytes.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { readPatch } from "../../storage/leveldb/addon/built_addon.ts";
import { ClassicLevel } from "../../storage/leveldb/addon/published/library.ts";
import { freezeLevel } from "../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { readVersion, tablesOf, userKey } from "../../storage/leveldb/level_manifest.ts";
import { LevelRescue } from "../../storage/leveldb/level_rescue.ts";
import { builtAddon } from "../support/addons.ts";
import { CorruptibleLevel, flip, keyOf } from "../support/corruptible_level.ts";
import { needs } from "../support/requirements.ts";
import { seeded } from "../support/seed.ts";
import { rounds } from "../support/soak.ts";
import { waitFor } from "../support/wait.ts";

const BUILT = needs(builtAddon);
const CORRUPTION = { kind: "corruption" };
const ROWS = Array.from({ length: 200 }, (_, row) => row);
const USER_ROWS = { gte: keyOf(0), lte: keyOf(199) };

/** Runs a scenario of engine_patch_program.ts in a new process, and returns what it prints. */
async function inProcess(scenario, dir, env = {}) {
  const program = import.meta.resolve("./engine_patch_program.ts");
  const args = ["run", "-A", "--v8-flags=--expose-gc", program, scenario, dir];
  const { signal, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, env })
    .output();
  assert.equal(signal, "SIGKILL", new TextDecoder().decode(stderr));
  return JSON.parse(new TextDecoder().decode(stdout));
}

Deno.test("The patch is refused for other sources", () => {
  const sources = readSources(dirname(fileURLToPath(import.meta.resolve("classic-level"))));
  assert.match(
    patchSources(sources, readPatch()).get("deps/leveldb/leveldb-1.20/db/db_impl.h"),
    /pegasus/,
  );
  const other = new Map(sources).set("binding.cc", `${sources.get("binding.cc")}\n`);
  assert.throws(() => patchSources(other, readPatch()), /was written for [0-9a-f]{64}/);
});

for (const [part, offset] of Object.entries({ key: -1, type: 0, "sequence number": 6 })) {
  Deno.test(`A corrupt ${part} fails gets, compactions and a copy's reads`, BUILT, async () => {
    await using level = await CorruptibleLevel.create({ valueBytes: 1000 });
    level.hide(100, offset);
    await assert.rejects(level.compact(), CORRUPTION);
    assert.match(level.engine.damage, /checksum mismatch/);
    assert(level.engine.tableFiles().includes(level.path));
    assert.throws(() => level.engine.get(keyOf(100)), CORRUPTION);
    Deno.mkdirSync(`${level.dir}/copy`);
    await freezeLevel(level.dir, `${level.dir}/copy`);
    const copy = await openLevelEngine(`${level.dir}/copy`, { isInUse: true });
    assert.throws(() => copy.get(keyOf(100)), CORRUPTION);
    await copy.close();
  });
}

for (const operation of ["flush", "compact"]) {
  Deno.test(
    `Corruption that a background compaction finds during "${operation}" is recorded`,
    BUILT,
    async () => {
      await using level = await CorruptibleLevel.create();
      const { engine } = level;
      const write = () => engine.write(WriteBatch.from([{ key: keyOf(100) }]));
      // The first of these files goes to level 1, and the others to level 0, whose fourth file starts a compaction.
      for (let i = 0; i < 4; i++) {
        await write();
        await engine.flush();
      }
      flip(engine.tableFiles().sort().at(-1), 4);
      await write();
      // The compaction runs on another thread, so a later call may be the one that reports its failure.
      const attempt = () => operation === "flush" ? engine.flush() : level.compact();
      await waitFor("the failure", () => attempt().then(() => false, () => true));
      await assert.rejects(attempt, CORRUPTION);
      assert.match(engine.damage ?? "", /checksum mismatch/);
    },
  );
}

Deno.test(
  "A corrupt database serves its intact blocks after a restart, and can be rescued",
  BUILT,
  async () => {
    await using level = await CorruptibleLevel.create({ valueBytes: 1000 });
    level.hide(100);
    await assert.rejects(level.compact(), CORRUPTION);
    await level.reopen();
    const intact = ROWS.filter((row) => {
      try {
        return level.engine.get(keyOf(row)).length === 1000;
      } catch (error) {
        assert.equal(error.kind, "corruption");
        return false;
      }
    });
    assert.equal(intact.length, 196, "a block has four rows");
    await level.engine.close();
    const rescued = new Set(
      [...new LevelRescue(level.dir).rows(keyOf(0))].map(([key]) => toHex(key)),
    );
    assert.deepEqual(intact.filter((row) => !rescued.has(toHex(keyOf(row)))), []);
  },
);

Deno.test("No flipped bit of a file changes the result of a get or a range", BUILT, async () => {
  const random = seeded("flips");
  for (let round = 0; round < rounds(60); round++) {
    await using level = await CorruptibleLevel.create({ compression: round % 2 === 0 });
    const value = level.engine.get(keyOf(0));
    await level.engine.close();
    // Every other flip hits the filter, the index or the footer.
    const { size } = Deno.statSync(level.path);
    flip(level.path, size - 1 - random.below(round % 4 < 2 ? size : 400), random.below(8));
    const orCorruption = (check) =>
      check().catch((error) => assert.equal(error.kind, "corruption", error));
    await orCorruption(async () => {
      await level.reopen();
      for (const row of ROWS) {
        await orCorruption(async () => assert.deepEqual(level.engine.get(keyOf(row)), value));
      }
      const range = level.engine.range(USER_ROWS);
      await orCorruption(async () => {
        for (const row of ROWS) assert.deepEqual(await range.next(1), [[keyOf(row), value]]);
      });
      await range.close();
    });
  }
});

Deno.test("A huge block size in a footer is a corruption", BUILT, async () => {
  await using level = await CorruptibleLevel.create();
  await level.engine.close();
  const bytes = Deno.readFileSync(level.path);
  bytes.set([0, 0, 0, ...Array(8).fill(0xff), 0x3f], bytes.length - 48);
  Deno.writeFileSync(level.path, bytes);
  await assert.rejects(level.reopen(), /larger than its file/);
});

Deno.test(
  "A range fails at a corrupt block, before it returns a row from beyond it",
  BUILT,
  async () => {
    await using level = await CorruptibleLevel.create({ valueBytes: 1000 });
    level.hide(100);
    for (const reverse of [false, true]) {
      const range = level.engine.range({ ...USER_ROWS, reverse });
      let count = 0;
      await assert.rejects(async () => {
        for (const row of reverse ? ROWS.toReversed() : ROWS) {
          assert.deepEqual((await range.next(1))[0][0], keyOf(row));
          count++;
        }
      }, CORRUPTION);
      await range.close();
      assert(count > 90, `${count} rows`);
    }
  },
);

Deno.test("Gets start no compaction", BUILT, async () => {
  await using level = await CorruptibleLevel.create();
  await level.engine.write(WriteBatch.from([{ key: keyOf(0) }, { key: keyOf(199) }]));
  await level.engine.flush();
  const files = level.engine.tableFiles();
  for (let i = 0; i < 2000; i++) level.engine.get(keyOf(100));
  // A manual compaction, here of an empty range, runs after the automatic one that a tick has started.
  await level.engine.tick(0);
  await level.engine.compact(Uint8Array.of(0), Uint8Array.of(0));
  assert.deepEqual(files.filter((path) => !level.engine.tableFiles().includes(path)), []);
});

Deno.test(
  "Table files are not mapped, even without a private copy of the addon",
  BUILT,
  async () => {
    await using level = await CorruptibleLevel.create();
    await level.engine.close();
    assert.equal(await inProcess("isMapped", level.dir, { TMPDIR: `${level.dir}/missing` }), false);
  },
);

Deno.test(
  "A get does not wait for the deletion of a compacted file",
  needs(builtAddon, "cc"),
  async () => {
    await using level = await CorruptibleLevel.create();
    await level.engine.close();
    const source = new URL("../support/faults/slow_unlink.c", import.meta.url).pathname;
    const LD_PRELOAD = `${level.dir}/slow_unlink.so`;
    const args = ["-shared", "-fPIC", "-o", LD_PRELOAD, source];
    assert((await new Deno.Command("cc", { args }).output()).success);
    const env = { LD_PRELOAD, SLOW_UNLINK: `${level.dir}/unlinking` };
    assert.equal(await inProcess("getsDuringDeletion", level.dir, env), true);
  },
);

Deno.test("A table file is written with few system calls", BUILT, async () => {
  const dir = Deno.makeTempDirSync();
  // The file has a thousand blocks.
  const calls = await inProcess("writeCallsOfFlush", dir);
  assert(calls < 250, `${calls} calls`);
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("LevelDB's log stays empty, and closing a database keeps its rows", BUILT, async () => {
  await using level = await CorruptibleLevel.create();
  await level.engine.write(WriteBatch.from([{ key: keyOf(500), value: Uint8Array.of(7) }]));
  const logs = [...Deno.readDirSync(level.dir)].filter(({ name }) => name.endsWith(".log"));
  assert.deepEqual(logs.map(({ name }) => Deno.statSync(`${level.dir}/${name}`).size), [0]);
  await level.reopen();
  assert.deepEqual(level.engine.get(keyOf(500)), Uint8Array.of(7));
});

Deno.test("Written batches and closed ranges hold no native memory", BUILT, async () => {
  const dir = Deno.makeTempDirSync();
  // Each kind would hold 100 MiB.
  const mebibytes = await inProcess("heldMebibytes", dir);
  assert(mebibytes.every((held) => held < 50), `${mebibytes} MiB`);
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("A compaction ends its files where those of the next level end", BUILT, async () => {
  const dir = Deno.makeTempDirSync();
  const db = await openLevelEngine(dir, { tableBytes: 1 << 20, compression: false });
  const value = new Uint8Array(10_000);
  const flush = async (rows) => {
    await db.write(WriteBatch.from(rows.map((row) => ({ key: utf8(`${1000 + row}`), value }))));
    await db.flush();
  };
  // These files go to level 2, the next one to level 1, and the others to level 0, whose fourth file starts a compaction.
  for (const first of [0, 70, 140]) await flush(ROWS.slice(first, first + 70));
  for (let i = 0; i < 5; i++) await flush(ROWS);
  await waitFor("the compaction", () => db.activity().backlogBytes === 0);
  const lastKeys = (level) =>
    tablesOf(readVersion(dir)).filter((table) => table.level === level)
      .map(({ largest }) => fromUtf8(userKey(largest))).sort();
  await db.close();
  assert.deepEqual(lastKeys(2), ["1069", "1139", "1199"]);
  assert.deepEqual(lastKeys(1), lastKeys(2));
  Deno.removeSync(dir, { recursive: true });
});

Deno.test(
  "A compaction keeps a row's versions together that an old snapshot has left in two files",
  BUILT,
  async () => {
    const dir = Deno.makeTempDirSync();
    const old = new ClassicLevel(dir, { maxFileSize: 1 << 20, compression: false });
    const flush = () => old.compactRange("0", "0");
    // The first file goes to level 2 and the second to level 1, into which the next four are merged.
    for (let i = 0; i < 2; i++) await old.put("b", "older").then(flush);
    old.snapshot();
    for (let i = 0; i < 3; i++) {
      await old.put("a", "").then(() => old.put("b", "older")).then(flush);
    }
    await old.put("b", "x".repeat(1 << 20));
    await old.del("b").then(flush);
    await waitFor("two files", () => old.getProperty("leveldb.num-files-at-level1") === "2");
    await old.close();
    const engine = await openLevelEngine(dir, { tableBytes: 1 << 20 });
    await engine.compact(utf8("a"), utf8("a"));
    assert.equal(engine.get(utf8("b")), undefined);
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  },
);

Deno.test("Hits and misses of the block cache are counted", BUILT, async () => {
  await using level = await CorruptibleLevel.create({ valueBytes: 1000 });
  await level.engine.close();
  level.engine = await openLevelEngine(level.dir);
  const before = level.engine.activity();
  for (let i = 0; i < 3; i++) level.engine.get(keyOf(100));
  const { cacheHits, cacheMisses } = level.engine.activity();
  assert.deepEqual([cacheHits - before.cacheHits, cacheMisses - before.cacheMisses], [2, 1]);
});

Deno.test("Each addon opens what the other has left in a crash", BUILT, async () => {
  const dir = Deno.makeTempDirSync();
  for (const [run, addon] of ["published", "built", "published", "built"].entries()) {
    const rows = await inProcess("addRowsAndCrash", dir, { PEGASUS_ENGINE_ADDON: addon });
    assert.equal(rows, 100 * run);
    const hasLinks = [...Deno.readDirSync(dir)].some(({ name }) => name.endsWith(".link"));
    assert.equal(hasLinks, addon === "published");
  }
  Deno.removeSync(dir, { recursive: true });
});

Deno.test(
  "The built addon reports a corruption that the published one has compacted",
  BUILT,
  async () => {
    await using level = await CorruptibleLevel.create();
    await level.engine.close();
    await inProcess("compactCorruption", level.dir, { PEGASUS_ENGINE_ADDON: "published" });
    await level.reopen();
    assert.match(level.engine.damage, /\.ldb\.link: wrong checksum/);
  },
);
