// No wrong value leaves a LevelDB, whatever becomes of the bytes of its tables while it is open.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { ensureFormat, FORMAT_KEY, formatOp } from "../../../../storage/rows/apply.ts";
import { type Engine, EngineError } from "../../../../storage/engine/engine.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { ROW_CHECKSUM_BYTES, RowCheck, RowSeal } from "../../../../storage/leveldb/row_checksum.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { seeded } from "../../../support/seed.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { publishedAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";
import { isBuiltAddon } from "../../../../storage/leveldb/addon/level_library.ts";

const ROWS = 200;
const keyOf = (i: number) => utf8(`key ${String(i).padStart(4, "0")}`);
const valueOf = (i: number) => `the value of row ${i}, written once`;
const BLOCK_ERROR = isBuiltAddon ? /block checksum mismatch/ : /corrupted compressed block/;
const isCorruption = (error: Error) => error instanceof EngineError && error.kind === "corruption";

/** One table: what is written to its file is what the next read finds, as it is unless it is compressed. */
async function open(dir: string, compression = false): Promise<{ engine: Engine; path: string }> {
  const engine = await openLevelEngine(dir, { compression, cacheBytes: 0 });
  await ensureFormat(engine);
  await engine.write(WriteBatch.from(Array.from({ length: ROWS }, (_, i) => ({
    key: keyOf(i),
    value: utf8(valueOf(i)),
  }))));
  await engine.flush();
  return { engine, path: engine.tableFiles!()[0]! };
}

Deno.test("RowCheck takes a row back as it was sealed, and no other", () => {
  const random = seeded("rows");
  const seal = new RowSeal();
  for (const length of [0, 5000, 1, 12, 64 * 1024, 100_000]) {
    const check = new RowCheck(true);
    const value = Uint8Array.from({ length }, () => random.below(256));
    const key = utf8(`key of ${length}`);
    const stored = seal.close(key, value);
    assert.equal(stored.length, length + ROW_CHECKSUM_BYTES);
    assert.deepEqual(check.open(key, stored), value);
    assert.equal(check.damage, undefined);
    for (let i = 0; i < 100; i++) {
      const other = stored.slice();
      other[random.below(other.length)]! ^= 1 << random.below(8);
      assert.throws(() => check.open(key, other), isCorruption);
    }
    assert.throws(() => check.open(utf8("another key"), stored), isCorruption);
    assert.throws(() => check.open(key, stored.subarray(0, 3)), isCorruption);
    assert.match(check.damage!, /corrupt/);
  }
});

Deno.test("A flipped bit in a value is an error of every kind of read, never another value", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-rot-" });
  const { engine, path } = await open(dir);
  const sound = Deno.readFileSync(path);
  const text = new TextDecoder("latin1").decode(sound);
  const random = seeded("rot");
  for (let round = 0; round < 50; round++) {
    const row = random.below(ROWS);
    const bytes = sound.slice();
    const at = text.indexOf(valueOf(row)) + random.below(valueOf(row).length);
    bytes[at]! ^= 1 << random.below(8);
    Deno.writeFileSync(path, bytes);
    assert.throws(() => engine.get(keyOf(row)), isCorruption);
    const snapshot = engine.snapshot();
    assert.throws(() => snapshot.get(keyOf(row)), isCorruption);
    snapshot.close();
    const range = engine.range({});
    await assert.rejects(range.next(ROWS), isCorruption);
    await range.close();
    // The built addon gives up the whole block.
    const other = (row + (isBuiltAddon ? ROWS / 2 : 1)) % ROWS;
    assert.equal(fromUtf8(engine.get(keyOf(other))!), valueOf(other));
  }
  assert.match(engine.damage!, isBuiltAddon ? BLOCK_ERROR : /A row is corrupt/);
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("Damage that LevelDB finds by itself is remembered, so that a replica gives way", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-rot-" });
  const { engine, path } = await open(dir, true);
  // A compressed block begins with its length.
  const bytes = Deno.readFileSync(path);
  bytes[0]! ^= 1;
  Deno.writeFileSync(path, bytes);
  assert.throws(() => engine.get(keyOf(0)), isCorruption);
  assert.match(engine.damage!, BLOCK_ERROR);
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("A database that stops at a damaged table is read on, with what was applied since", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-rot-" });
  const { engine: level, path } = await open(dir, true);
  const engine = new WriteBehindEngine(level);
  const bytes = Deno.readFileSync(path);
  bytes[0]! ^= 1;
  Deno.writeFileSync(path, bytes);
  await engine.write(WriteBatch.from([{ key: keyOf(8), value: utf8("new") }]));
  const compaction = engine.compact(keyOf(0), keyOf(ROWS));
  await (isBuiltAddon ? assert.rejects(compaction, isCorruption) : compaction);
  engine.apply(WriteBatch.from([{ key: keyOf(9), value: utf8("newer") }]));
  await assert.rejects(engine.flush(), isCorruption);
  assert.equal(engine.failure?.kind, "corruption");
  assert.match(engine.damage!, BLOCK_ERROR);
  assert.deepEqual([8, 9].map((i) => fromUtf8(engine.get(keyOf(i))!)), ["new", "newer"]);
  assert.throws(() => engine.get(keyOf(0)), isCorruption);
  const last = ROWS - 1;
  const range = engine.range({ gte: keyOf(last), lte: keyOf(last) });
  assert.deepEqual((await range.next(5)).map(([, value]) => fromUtf8(value)), [valueOf(last)]);
  await range.close();
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test(
  "Damage that LevelDB merges into a new table is still found",
  needs(publishedAddon),
  async () => {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus-rot-" });
    const { engine, path } = await open(dir);
    const bytes = Deno.readFileSync(path);
    bytes[new TextDecoder("latin1").decode(bytes).indexOf(valueOf(7))]! ^= 4;
    Deno.writeFileSync(path, bytes);
    // Written again, so that there is something to merge.
    await engine.write(WriteBatch.from([{ key: keyOf(8), value: utf8("new") }]));
    await engine.compact(keyOf(0), keyOf(ROWS));
    assert.equal(engine.tableFiles!().includes(path), false, "it was merged");
    assert.equal(fromUtf8(engine.get(keyOf(8))!), "new");
    assert.throws(() => engine.get(keyOf(7)), isCorruption);
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  },
);

Deno.test("A database of before checksums is read and written as it is", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-old-" });
  // What such a database begins with: the data version as one byte. Written with checksums it would have five.
  const { ClassicLevel } = await import(
    "../../../../storage/leveldb/addon/published/library.ts"
  );
  const views = { keyEncoding: "view", valueEncoding: "view" } as const;
  const db = new ClassicLevel<Uint8Array, Uint8Array>(dir, views);
  const format = formatOp();
  assert(format.value !== undefined);
  await db.put(FORMAT_KEY, format.value);
  await db.put(keyOf(1), utf8("old"));
  await db.close();
  for (let start = 0; start < 2; start++) {
    const engine = await openLevelEngine(dir);
    await ensureFormat(engine);
    assert.equal(fromUtf8(engine.get(keyOf(1))!), "old");
    await engine.write(WriteBatch.from([{ key: keyOf(2), value: utf8("new") }]));
    assert.equal(fromUtf8(engine.get(keyOf(2))!), "new");
    await engine.close();
  }
  Deno.removeSync(dir, { recursive: true });
});
