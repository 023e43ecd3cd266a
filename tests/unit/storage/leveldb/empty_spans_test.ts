// Ranges skip the tombstones in front of a queue, and never a row.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { Prng } from "../../../../src/base/prng.ts";
import { EmptySpans } from "../../../../src/space/empty_spans.ts";
import type { BatchOp, Engine } from "../../../../storage/engine/engine.ts";
import { ClassicLevel } from "../../../../storage/leveldb/addon/level_library.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";

const nameOf = (i: number) => `q${String(i).padStart(6, "0")}`;
const keyOf = (i: number) => utf8(nameOf(i));
const put = (i: number): BatchOp => ({ type: "put", key: keyOf(i), value: utf8("v") });
const del = (i: number): BatchOp => ({ type: "del", key: keyOf(i) });
const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i);

async function withEngine(test: (engine: Engine) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_spans_" });
  const engine = await openLevelEngine(dir);
  try {
    await test(engine);
  } finally {
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
}

async function head(engine: Engine, from = utf8("q")): Promise<string | undefined> {
  const iterator = engine.range({ gte: from, lt: utf8("r") });
  const [first] = await iterator.next(1);
  await iterator.close();
  return first && fromUtf8(first[0]);
}

Deno.test("The second read of a queue's head starts behind the deleted rows", () =>
  withEngine(async (engine) => {
    const { iterator } = ClassicLevel.prototype;
    const starts: string[] = [];
    ClassicLevel.prototype.iterator = function (this: ClassicLevel, options: { gte: Uint8Array }) {
      starts.push(fromUtf8(options.gte));
      return iterator.call(this, options);
    } as typeof iterator;
    try {
      await engine.write(numbers(0, 2000).map(put));
      await engine.write(numbers(0, 1000).map(del));
      assert.deepEqual([await head(engine), await head(engine)], [nameOf(1000), nameOf(1000)]);
      const cursor = engine.range({ gt: keyOf(10), lte: keyOf(1001) });
      assert.deepEqual(
        (await cursor.next(5)).map(([key]) => fromUtf8(key)),
        [1000, 1001].map(nameOf),
      );
      await cursor.close();
      await engine.write([put(500)]);
      assert.equal(await head(engine), nameOf(500));
      await engine.write(numbers(0, 2000).map(del));
      assert.deepEqual([await head(engine), await head(engine)], [undefined, undefined]);
      await engine.write([put(3000)]);
      assert.equal(await head(engine), nameOf(3000));
      assert.deepEqual(starts, ["q", ...[1000, 1000, 500, 500, 3000].map(nameOf)]);
    } finally {
      ClassicLevel.prototype.iterator = iterator;
    }
  }));

Deno.test("No row is skipped, whichever writes overlap the reads", () =>
  withEngine(async (engine) => {
    const random = new Prng(String(Math.random()));
    const rows = new Set<number>();
    const change = () => {
      const from = random.below(1000);
      const isPut = random.chance(0.5);
      const all = numbers(from, from + (isPut ? 1 + random.below(3) : 600));
      for (const i of all) isPut ? rows.add(i) : rows.delete(i);
      const ops = all.map(isPut ? put : del);
      return random.chance(0.5) ? engine.write(ops) : engine.apply(ops);
    };
    for (let round = 0; round < 300; round++) {
      await Promise.all(numbers(0, 3).map(() => random.chance(0.5) ? change() : head(engine)));
      const from = random.chance(0.5) ? 0 : random.below(1000);
      const first = Math.min(...[...rows].filter((i) => i >= from));
      assert.equal(await head(engine, keyOf(from)), first === Infinity ? undefined : nameOf(first));
    }
  }));

Deno.test("A range that was not read, or that passed few deletes, leaves no span", () => {
  const spans = new EmptySpans();
  assert.equal(spans.probe(keyOf(0), keyOf(9000)), undefined);
  for (const i of numbers(1000, 2000)) spans.deleting(keyOf(i));
  spans.probe(keyOf(0), keyOf(9000))!(undefined);
  spans.probe(keyOf(0), keyOf(9000))!(keyOf(1005));
  assert.deepEqual(spans.skip(keyOf(0)), keyOf(0));
});

Deno.test("A span is forgotten after a while, and learned again by the next range", () => {
  const spans = new EmptySpans();
  for (const i of numbers(0, 1000)) spans.deleting(keyOf(i));
  for (const now of [60_000, 120_000]) {
    spans.probe(keyOf(0), keyOf(9000))!(keyOf(1000));
    assert.deepEqual(spans.skip(keyOf(0)), keyOf(1000));
    spans.tick(now);
    assert.deepEqual(spans.skip(keyOf(0)), keyOf(0));
  }
});
