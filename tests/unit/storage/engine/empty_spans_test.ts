// Ranges skip the tombstones and the expired rows in front of a queue, and never a live row.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { encodeValue, isExpired } from "../../../../src/schema/value_format.ts";
import { EmptySpans, type SkippedRows } from "../../../../src/space/empty_spans.ts";
import type { Engine, Entry, RangeOptions } from "../../../../storage/engine/engine.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { seeded } from "../../../support/seed.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";

const nameOf = (i: number) => `q${String(i).padStart(6, "0")}`;
const keyOf = (i: number) => utf8(nameOf(i));
const put = (i: number): BodyOp => ({ key: keyOf(i), value: utf8("v") });
const expiring = (i: number, at: number): BodyOp => ({
  key: keyOf(i),
  value: encodeValue(utf8("v"), at, 1),
});
const del = (i: number): BodyOp => ({ key: keyOf(i) });
const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i);

async function withEngine(test: (engine: Engine, level: Engine) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_spans_" });
  const level = await openLevelEngine(dir);
  const engine = new WriteBehindEngine(level);
  try {
    await test(engine, level);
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
  withEngine(async (engine, level) => {
    const range = level.range.bind(level);
    const starts: string[] = [];
    level.range = (options) => (starts.push(fromUtf8(options.gte)), range(options));
    await engine.write(WriteBatch.from(numbers(0, 2000).map(put)));
    // These deletes stay in the buffer.
    await engine.apply(WriteBatch.from(numbers(0, 1000).map(del)));
    assert.deepEqual([await head(engine), await head(engine)], [nameOf(1000), nameOf(1000)]);
    const cursor = engine.range({ gt: keyOf(10), lte: keyOf(1001) });
    assert.deepEqual(
      (await cursor.next(5)).map(([key]) => fromUtf8(key)),
      [1000, 1001].map(nameOf),
    );
    await cursor.close();
    await engine.write(WriteBatch.from([put(500)]));
    assert.equal(await head(engine), nameOf(500));
    await engine.write(WriteBatch.from(numbers(0, 2000).map(del)));
    assert.deepEqual([await head(engine), await head(engine)], [undefined, undefined]);
    await engine.write(WriteBatch.from([put(3000)]));
    assert.equal(await head(engine), nameOf(3000));
    assert.deepEqual(starts, ["q", ...[1000, 1000, 500, 500, 3000].map(nameOf)]);
  }));

Deno.test("No row is skipped, whichever writes overlap the reads", () =>
  withEngine(async (engine) => {
    const random = seeded("model");
    const rows = new Set<number>();
    const change = () => {
      const from = random.below(1000);
      const isPut = random.chance(0.5);
      const all = numbers(from, from + (isPut ? 1 + random.below(3) : 600));
      for (const i of all) isPut ? rows.add(i) : rows.delete(i);
      const ops = all.map(isPut ? put : del);
      return random.chance(0.5)
        ? engine.write(WriteBatch.from(ops))
        : engine.apply(WriteBatch.from(ops));
    };
    for (let round = 0; round < 300; round++) {
      await Promise.all(numbers(0, 3).map(() => random.chance(0.5) ? change() : head(engine)));
      const from = random.chance(0.5) ? 0 : random.below(1000);
      const first = Math.min(...[...rows].filter((i) => i >= from));
      assert.equal(await head(engine, keyOf(from)), first === Infinity ? undefined : nameOf(first));
    }
  }));

Deno.test("A seek finds the rows of its snapshot, whether they are stored, buffered or next to skipped ones", () =>
  withEngine(async (engine) => {
    const random = seeded("seek");
    await engine.write(WriteBatch.from(numbers(0, 1000).filter((i) => i % 2 === 0).map(put)));
    await engine.apply(WriteBatch.from([...numbers(0, 400), ...numbers(600, 1000)].map(del)));
    await engine.apply(WriteBatch.from(numbers(400, 600).filter((i) => i % 3 === 0).map(put)));
    const rows = numbers(400, 600).filter((i) => i % 2 === 0 || i % 3 === 0);
    for (const reverse of [false, false, true, true]) {
      const iterator = engine.range({ gte: utf8("q"), lt: utf8("r"), reverse });
      await iterator.next(1);
      await engine.apply(WriteBatch.from([del(498)]));
      for (const at of [0, 999, 498, ...numbers(0, 20).map(() => 390 + random.below(220))]) {
        iterator.seek(keyOf(at));
        const rest = reverse ? rows.filter((i) => i <= at).reverse() : rows.filter((i) => i >= at);
        assert.deepEqual(
          (await iterator.next(3)).map(([key]) => fromUtf8(key)),
          rest.slice(0, 3).map(nameOf),
        );
      }
      await engine.apply(WriteBatch.from([put(498)]));
      await iterator.close();
    }
  }));

/** The first row that is live at a time, and how many rows the engine returned before it. */
async function firstLive(engine: Engine, nowSeconds: number, more: RangeOptions = {}) {
  const iterator = engine.range({ gte: utf8("q"), lt: utf8("r"), live: { nowSeconds }, ...more });
  try {
    for (let passed = 0;;) {
      const rows = await iterator.next(100);
      const at = rows.findIndex(([, stored]) => !isExpired(stored, nowSeconds));
      if (at >= 0) return { name: fromUtf8(rows[at]![0]), passed: passed + at };
      if (rows.length === 0) return { name: undefined, passed };
      passed += rows.length;
    }
  } finally {
    await iterator.close();
  }
}

Deno.test("Expired rows are read once, in either direction, and stay visible to other ranges", () =>
  withEngine(async (engine) => {
    await engine.write(
      WriteBatch.from(numbers(0, 2001).map((i) => expiring(i, i === 1000 ? 0 : 50))),
    );
    for (const reverse of [false, true]) {
      for (const passed of [1000, 0]) {
        assert.deepEqual(await firstLive(engine, 50, { reverse }), { name: nameOf(1000), passed });
      }
    }
    assert.equal(await head(engine), nameOf(0));
    assert.equal((await firstLive(engine, 49)).name, nameOf(0));
    await engine.write(WriteBatch.from([expiring(300, 60), expiring(1700, 60)]));
    assert.deepEqual(await firstLive(engine, 50), { name: nameOf(300), passed: 0 });
    assert.equal((await firstLive(engine, 50, { reverse: true })).name, nameOf(1700));
  }));

Deno.test("A read that gives up in expired rows is continued by the next, and reports them", () =>
  withEngine(async (engine) => {
    await engine.write(
      WriteBatch.from(numbers(0, 1001).map((i) => expiring(i, i === 1000 ? 0 : 50))),
    );
    const skipped: SkippedRows[] = [];
    const live = { nowSeconds: 50, skipped };
    for (const start of [{ gte: utf8("q") }, { gt: keyOf(398) }]) {
      const iterator = engine.range({ ...start, lt: utf8("r"), live });
      await iterator.next(400);
      await iterator.close();
    }
    assert.deepEqual(await firstLive(engine, 50), { name: nameOf(1000), passed: 202 });
    assert.deepEqual(skipped.map(({ key }) => key), [0, 399].map(nameOf));
  }));

Deno.test("No live row is skipped, whichever writes and deletes overlap the reads", () =>
  withEngine(async (engine) => {
    const seed = "live rows";
    const random = seeded(seed);
    const expiry = new Map<number, number>();
    let now = 10;
    const change = () => {
      const [from, kind] = [random.below(1500), random.below(4)];
      const all = numbers(from, from + (kind === 0 ? 1 + random.below(3) : 600));
      const at = kind === 0 ? now + 5 : now - 2 + random.below(4);
      for (const i of all) kind === 1 ? expiry.delete(i) : expiry.set(i, at);
      const ops = all.map((i) => kind === 1 ? del(i) : expiring(i, at));
      return random.chance(0.5)
        ? engine.write(WriteBatch.from(ops))
        : engine.apply(WriteBatch.from(ops));
    };
    const read = async (isChecked: boolean) => {
      const from = random.chance(0.6) ? 0 : random.below(1000);
      const to = random.chance(0.6) ? 3000 : 1000 + random.below(1000);
      const [reverse, at] = [random.chance(0.5), now - random.below(2)];
      const { name } = await firstLive(engine, at, { gte: keyOf(from), lt: keyOf(to), reverse });
      const live = numbers(from, to).filter((i) => (expiry.get(i) ?? 0) > at).map(nameOf);
      if (isChecked) assert.equal(name, live.at(reverse ? -1 : 0), `seed ${seed}`);
    };
    for (let round = 0; round < 60; round++, now++) {
      await Promise.all(numbers(0, 3).map(() => random.chance(0.4) ? change() : read(false)));
      await read(true);
      await read(true);
    }
  }));

const QUEUE = { start: keyOf(0), end: keyOf(9000), reverse: false };
const rowOf = (i: number, at = 0): Entry => [keyOf(i), encodeValue(utf8("v"), at, 1)];

Deno.test("A range that was not read, or that passed few deletes or expired rows, leaves no span", () => {
  const spans = new EmptySpans();
  const live = { nowSeconds: 50 };
  assert.equal(spans.probe(QUEUE), undefined);
  spans.apply(WriteBatch.from(numbers(1000, 2000).map(del)));
  spans.probe(QUEUE)!(undefined);
  spans.probe(QUEUE)!([rowOf(1005)]);
  spans.probe(QUEUE, live)!([rowOf(1, 50), rowOf(2)]);
  assert.equal(spans.skip(QUEUE, live), QUEUE);
});

Deno.test("A span is forgotten after a while, and learned again by the next range", () => {
  const spans = new EmptySpans();
  spans.apply(WriteBatch.from(numbers(0, 1000).map(del)));
  const live = { nowSeconds: 50 };
  const expired = numbers(0, 1000).map((i) => rowOf(i, 50));
  for (const [now, before] of [[100_000, []], [200_000, []], [300_000, expired]] as const) {
    spans.probe(QUEUE, live)!([...before, rowOf(1000)]);
    assert.deepEqual(spans.skip(QUEUE, live).start, keyOf(1000));
    spans.tick(now);
    assert.equal(spans.skip(QUEUE, live), QUEUE);
  }
});

Deno.test("Tombstones are skipped in both directions after another range has passed the newest", () => {
  const spans = new EmptySpans();
  spans.apply(WriteBatch.from(numbers(1, 8000).map(del)));
  spans.probe({ ...QUEUE, start: keyOf(2000) })!([rowOf(8000)]);
  const forward = { ...QUEUE, start: keyOf(1) };
  spans.probe(forward)!([rowOf(8000)]);
  assert.deepEqual(spans.skip(forward).start, keyOf(8000));
  const reverse = { ...QUEUE, end: keyOf(8000), reverse: true };
  spans.probe(reverse)!([rowOf(0)]);
  assert.deepEqual(spans.skip(reverse).end, utf8(`${nameOf(0)}\0`));
});
