// Copies of databases by links, with the real engine: equal to the original as of the flush, and each one's own afterwards.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { freezeLevel } from "../../../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const OPTIONS = { writeBufferBytes: 64 * 1024, tableBytes: 64 * 1024 };

async function rowsOf(engine: Engine): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  const iterator = engine.range({ gte: utf8("k") });
  const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
  for (let block = await iterator.next(1000); block.length > 0; block = await iterator.next(1000)) {
    for (const [key, value] of block) rows.set(text(key), text(value));
  }
  await iterator.close();
  return rows;
}

function put(engine: Engine, from: number, count: number, value: string): Promise<void> {
  return engine.write(WriteBatch.from(Array.from({ length: count }, (_, i) => {
    return {
      key: utf8(`k${from + i}`),
      value: utf8(value + "x".repeat(80)),
    };
  })));
}

async function withDirs(test: (from: string, to: string) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync();
  try {
    Deno.mkdirSync(`${dir}/to`);
    await test(`${dir}/from`, `${dir}/to`);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test("A copy by links has the rows of the flush, and both databases go their own ways", async () => {
  await withDirs(async (from, to) => {
    const original = await openLevelEngine(from, OPTIONS);
    for (let i = 0; i < 20; i++) await put(original, i * 500, 1000, `a${i}`);
    await original.flush();
    const expected = await rowsOf(original);
    await freezeLevel(from, to);
    const copy = await openLevelEngine(to, OPTIONS);
    assert.deepEqual(await rowsOf(copy), expected);
    await put(original, 0, 5000, "original");
    await put(copy, 0, 5000, "copy");
    const all = [new Uint8Array(0), new Uint8Array([255, 255])] as const;
    await Promise.all([original.compact(...all), copy.compact(...all)]);
    const [own, copied] = [await rowsOf(original), await rowsOf(copy)];
    assert.deepEqual([own.size, copied.size], [expected.size, expected.size]);
    assert.ok(own.get("k1")!.startsWith("original") && copied.get("k1")!.startsWith("copy"));
    await original.close();
    await copy.close();
    const again = await openLevelEngine(to, OPTIONS);
    assert.deepEqual(await rowsOf(again), copied);
    await again.close();
  });
});

Deno.test("Tables that are compacted away while they are linked do not matter", async () => {
  await withDirs(async (from, to) => {
    const original = await openLevelEngine(from, OPTIONS);
    let isOver = false;
    const writing = (async () => {
      for (let i = 0; !isOver; i++) await put(original, (i * 300) % 6000, 600, `b${i}`);
    })();
    for (let i = 0; i < 20; i++) await original.checkpoint(to);
    isOver = true;
    await writing;
    await original.flush();
    const expected = await rowsOf(original);
    await (await original.checkpoint(to)).seal();
    await original.close();
    const copy = await openLevelEngine(to, OPTIONS);
    assert.deepEqual(await rowsOf(copy), expected);
    await copy.close();
  });
});
