// Images from one engine into another.

import assert from "node:assert/strict";
import { fromUtf8, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import {
  appliedOp,
  FORMAT_KEY,
  readApplied,
  readAppliedTimestamp,
  readSessions,
} from "../../../../storage/rows/apply.ts";
import { type Engine, EngineError } from "../../../../storage/engine/engine.ts";
import {
  type ImageChunk,
  ImageExport,
  ImageImport,
  rowsChecksum,
} from "../../../../storage/rows/image.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { readRestoreTime, restoreTimeOp } from "../../../../storage/engine/restore_time.ts";
import { resultKey } from "../../../../src/schema/result_rows.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const key = (i: number) => encodeKey(utf8("h"), utf8(String(i).padStart(5, "0")));
const WINDOW = utf8("window");

async function fill(engine: Engine, rows: number, decree: number, bytes = 10): Promise<void> {
  const value = new Uint8Array(bytes).fill(decree);
  for (let i = 0; i < rows; i++) await engine.write(WriteBatch.from([{ key: key(i), value }]));
  await engine.write(WriteBatch.from([appliedOp(decree, 1000 + decree)]));
}

async function copy(from: ImageExport, into: ImageImport): Promise<number> {
  for (let position = 0;; position++) {
    const chunk = await from.chunk(position)!;
    assert.equal(await into.add(chunk.rows, chunk.checksum), undefined);
    if (chunk.done) return position + 1;
  }
}

async function content(engine: Engine): Promise<string[]> {
  const iterator = engine.range({ lt: new Uint8Array([0xff, 0xff]) });
  const rows = await iterator.next(1_000_000);
  await iterator.close();
  return rows.map(([k, v]) => `${toHex(k)}=${toHex(v)}`);
}

Deno.test("ImageExport and ImageImport copy rows, decree and window", async () => {
  for (const rows of [0, 1, 57]) {
    const source = new MemoryEngine();
    await fill(source, rows, 42);
    const target = new MemoryEngine();
    const image = new ImageExport(source, WINDOW, { chunkBytesMax: 100 });
    const into = new ImageImport(target);
    const chunks = await copy(image, into);
    const done = await into.finish(image.decree, image.timestampUs);
    assert.deepEqual([done.decree, fromUtf8(done.sessions), into.rows], [42, "window", rows]);
    assert.ok(chunks >= rows / 6, `${chunks} chunks`);
    const survivor = target.survivor("power");
    assert.deepEqual(await content(survivor), await content(source));
    assert.equal(readApplied(survivor), 42);
    assert.equal(readAppliedTimestamp(survivor), 1042);
    assert.deepEqual([readSessions(survivor).decree, fromUtf8(readSessions(survivor).image)], [
      42,
      "window",
    ]);
    assert.notEqual(survivor.get(FORMAT_KEY), undefined);
    await image.close();
  }
});

Deno.test("ImageExport gives few small rows at a time: each end takes a chunk in one turn", async () => {
  const source = new MemoryEngine();
  await fill(source, 2500, 3, 12);
  const image = new ImageExport(source, WINDOW);
  const into = new ImageImport(new MemoryEngine());
  const counts: number[] = [];
  for (let position = 0, isDone = false; !isDone; position++) {
    const { rows, checksum, done } = await image.chunk(position)!;
    counts.push(rows.length / 2);
    assert.equal(await into.add(rows, checksum), undefined);
    isDone = done;
  }
  assert.equal(into.rows, 2500);
  assert.ok(Math.max(...counts) <= 1001, `${counts}`);
  await image.close();
});

Deno.test("ImageExport lets its rows go with the last chunk, which can be asked for again", async () => {
  const source = new MemoryEngine();
  await fill(source, 20, 3);
  let open = 0;
  const take = source.range.bind(source);
  source.range = (options) => {
    const range = take(options);
    const close = range.close.bind(range);
    open++;
    range.close = () => (open--, close());
    return range;
  };
  const image = new ImageExport(source, WINDOW, { chunkBytesMax: 100 });
  assert.equal((await image.chunk(0)!).done, false);
  assert.equal(open, 1);
  let position = 0;
  let last;
  do last = await image.chunk(++position)!; while (!last.done);
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(open, 0);
  assert.equal(await image.chunk(position), last);
  await image.close();
  assert.equal(open, 0, "once");
});

Deno.test("ImageExport copies between LevelDBs while the source is written", async () => {
  const dirs = [Deno.makeTempDirSync(), Deno.makeTempDirSync()] as const;
  const source = await openLevelEngine(dirs[0]);
  const target = await openLevelEngine(dirs[1]);
  await fill(source, 300, 5, 1000);
  const before = await content(source);
  const image = new ImageExport(source, WINDOW, { chunkBytesMax: 50_000 });
  const into = new ImageImport(target);
  await fill(source, 310, 6, 900);
  const chunks = await copy(image, into);
  assert.ok(chunks >= 3 && chunks <= 7, `${chunks} chunks`);
  assert.equal((await into.finish(image.decree, image.timestampUs)).decree, 5);
  assert.deepEqual(await content(target), before);
  await image.close();
  await source.close();
  await target.close();
  for (const dir of dirs) Deno.removeSync(dir, { recursive: true });
});

Deno.test("ImageExport repeats its newest chunk and refuses all other positions", async () => {
  const source = new MemoryEngine();
  await fill(source, 20, 1);
  const image = new ImageExport(source, WINDOW, { chunkBytesMax: 50 });
  assert.equal(image.chunk(1), undefined);
  const plain = (c: ImageChunk) => [c.rows.map(toHex), c.done, c.checksum];
  const [first, again] = await Promise.all([image.chunk(0), image.chunk(0)]);
  assert.deepEqual(plain(first!), plain(again!));
  const second = await image.chunk(1)!;
  assert.notDeepEqual(second.rows.map(toHex), first!.rows.map(toHex));
  assert.deepEqual(plain((await image.chunk(1))!), plain(second));
  assert.equal(image.chunk(0), undefined);
  assert.equal(image.chunk(3), undefined);
  let position = 2;
  while (!(await image.chunk(position)!).done) position++;
  assert.equal(image.chunk(position + 1), undefined);
  assert.ok((await image.chunk(position)!).done);
  await Promise.all([image.close(), image.close()]);
  assert.equal(image.chunk(position), undefined);
});

Deno.test("ImageExport refuses keys that name no row", async () => {
  const source = new MemoryEngine();
  source.writeNow([{ key: new Uint8Array([0]), value: utf8("x") }]);
  const image = new ImageExport(source, WINDOW);
  await assert.rejects(image.chunk(0)!, EngineError);
  await assert.rejects(image.chunk(0)!, EngineError);
  await image.close();
});

Deno.test("ImageImport refuses bad chunks without a trace", async () => {
  const engine = new MemoryEngine();
  const into = new ImageImport(engine);
  const bad: [Uint8Array[], RegExp][] = [
    [[key(1)], /without a value/],
    [[key(1), utf8("v"), new Uint8Array([0xff, 0xff, 0x61]), utf8("v")], /invalid row key/],
    [[key(1), utf8("v"), utf8(""), utf8("v")], /invalid row key/],
    [[new Uint8Array([0xff, 0xff, ...utf8("sessions")]), utf8("short")], /too short/],
  ];
  for (const [rows, reason] of bad) {
    assert.match((await into.add(rows, rowsChecksum(rows)))!, reason);
  }
  assert.match((await into.add([key(1), utf8("v")], 1))!, /checksum/);
  assert.equal(engine.size, 0);
});

Deno.test("ImageImport finish insists on the window of the same decree", async () => {
  const source = new MemoryEngine();
  await fill(source, 3, 9);
  const image = new ImageExport(source, WINDOW);
  const empty = new ImageImport(new MemoryEngine());
  await assert.rejects(empty.finish(9, 0), { kind: "corruption" });
  const other = new ImageImport(new MemoryEngine());
  await copy(image, other);
  await assert.rejects(other.finish(10, 0), { kind: "corruption" });
  await image.close();
});

Deno.test("rowsChecksum notices a changed, missing or moved row", () => {
  const rows = [utf8("a"), utf8("1"), utf8("b"), utf8("2")];
  const sum = rowsChecksum(rows);
  assert.notEqual(rowsChecksum([utf8("a"), utf8("1"), utf8("b"), utf8("3")]), sum);
  assert.notEqual(rowsChecksum(rows.slice(0, 2)), sum);
  assert.notEqual(rowsChecksum([...rows.slice(2), ...rows.slice(0, 2)]), sum);
});

Deno.test("ImageExport leaves no snapshot open that it cannot use", () => {
  const source = new MemoryEngine();
  let closed = 0;
  source.snapshot = () => ({
    get: () => {
      throw new EngineError("corruption", "A block is damaged");
    },
    close: () => void closed++,
  });
  assert.throws(() => new ImageExport(source, WINDOW), { kind: "corruption" });
  assert.equal(closed, 1);
});

Deno.test("An image carries result rows and the time of a restore", async () => {
  const key = resultKey({ session: 1, sequence: 2 });
  const [source, target] = [new MemoryEngine(), new MemoryEngine()];
  await fill(source, 1, 3);
  await source.write([{ key, value: utf8("popped") }]);
  await source.write(WriteBatch.from([restoreTimeOp(77)]));
  await copy(new ImageExport(source, WINDOW), new ImageImport(target));
  assert.deepEqual(target.get(key), utf8("popped"));
  assert.equal(readRestoreTime(target), 77);
});
