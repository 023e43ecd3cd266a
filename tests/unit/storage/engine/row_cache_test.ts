// Ranges in memory against a plain map: while rows are applied and other ranges are being read, what is found is what
// a read would give now, without a gap.

import assert from "node:assert/strict";
import fc from "fast-check";
import { compareBytes, equalBytes, successor, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import type { Entry, LoadedRows } from "../../../../storage/engine/engine.ts";
import { evictRanges, RowCache } from "../../../../storage/engine/row_cache.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import type { RowRange } from "../../../../src/schema/row_span.ts";
import { MissingRows } from "../../../../roles/replica/requests/pending_request.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const rowKey = (group: string, n: number) => encodeKey(utf8(group), new Uint8Array([n]));
const cacheOver = (range) => new RowCache({ range });

type Step =
  | { readonly do: "apply"; readonly rows: readonly [group: string, n: number, value: number][] }
  | { readonly do: "load" | "find"; readonly wanted: RowRange }
  | { readonly do: "settle" | "crowd" };

const group = fc.constantFrom("a", "b");
const place = fc.nat(30);
const wanted = fc.record({
  group,
  from: place,
  length: place,
  reverse: fc.boolean(),
  count: fc.integer({ min: 1, max: 20 }),
}).map(({ group, from, length, reverse, count }): RowRange => {
  return { from: rowKey(group, from), to: rowKey(group, from + length), reverse, count };
});
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    arbitrary: fc.record({
      do: fc.constant("apply" as const),
      rows: fc.array(fc.tuple(group, place, fc.nat(3)), {
        minLength: 1,
        maxLength: 60,
        size: "max",
      }),
    }),
    weight: 3,
  },
  {
    arbitrary: fc.record({ do: fc.constantFrom("load" as const, "find" as const), wanted }),
    weight: 4,
  },
  { arbitrary: fc.constant({ do: "settle" as const }), weight: 3 },
  { arbitrary: fc.constant({ do: "crowd" as const }), weight: 1 },
);

/** A database whose only range has more bytes than all of a thread may have: reading it makes others leave. */
async function startCrowd(): Promise<{ crowd(): Promise<void>; close(): Promise<void> }> {
  const engine = new WriteBehindEngine(new MemoryEngine());
  await engine.write(WriteBatch.from([{ key: rowKey("c", 1), value: new Uint8Array(9 << 20) }]));
  const all = { from: rowKey("c", 0), to: rowKey("c", 2), reverse: false, count: 1 };
  return {
    crowd: async () => (await engine.kept.load(all)).release(),
    close: () => engine.close(),
  };
}

/** The rows that a plain map has, as far as they are wanted. */
function rowsOf(model: ReadonlyMap<string, Entry>, wanted: RowRange): Entry[] {
  const all = [...model.values()].filter(([key]) =>
    compareBytes(key, wanted.from) >= 0 && compareBytes(key, wanted.to) < 0
  ).sort((a, b) => compareBytes(a[0], b[0]));
  return (wanted.reverse ? all.reverse() : all).slice(0, wanted.count);
}

/** The key range that holds the wanted rows. A load guarantees this range, but not its row count, which a deletion can lower. */
function rangeOf(model: ReadonlyMap<string, Entry>, wanted: RowRange): RowRange {
  const last = rowsOf(model, wanted)[wanted.count - 1]?.[0];
  if (last === undefined) return wanted;
  return wanted.reverse ? { ...wanted, from: last } : { ...wanted, to: successor(last) };
}

/** The second load is served by the range of the first, which then loses a row. */
const DELETION_DURING_LOAD: Step[] = [
  { do: "apply", rows: [["a", 1, 1], ["a", 2, 1], ["a", 5, 1]] },
  { do: "load", wanted: { from: rowKey("a", 0), to: rowKey("a", 3), reverse: false, count: 2 } },
  { do: "settle" },
  { do: "load", wanted: { from: rowKey("a", 0), to: rowKey("a", 9), reverse: false, count: 2 } },
  { do: "apply", rows: [["a", 2, 0]] },
];

function check(engine: WriteBehindEngine, model: ReadonlyMap<string, Entry>, wanted: RowRange) {
  const { rows, edge } = engine.kept.find(wanted);
  const expected = rowsOf(model, wanted);
  assert.ok(rows.length <= expected.length);
  if (edge === undefined) assert.equal(rows.length, expected.length);
  rows.forEach(([key, value], i) => {
    assert.ok(equalBytes(key, expected[i]![0]) && equalBytes(value, expected[i]![1]));
  });
  if (edge === undefined) return rows.length;
  // Everything on this side of the edge was given.
  const next = expected[rows.length]?.[0];
  if (next !== undefined) {
    assert.ok(wanted.reverse ? compareBytes(next, edge) < 0 : compareBytes(next, edge) >= 0);
  }
  return undefined;
}

Deno.test("row cache: what is found is what a read would give now", async () => {
  let found = 0;
  const others = await startCrowd();
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 40, size: "max" }), async (steps) => {
      const engine = new WriteBehindEngine(new MemoryEngine(), { batchMs: 0 });
      const model = new Map<string, Entry>();
      let loading: { wanted: RowRange; range: RowRange; rows: Promise<LoadedRows> }[] = [];
      const settle = async () => {
        const loaded = await Promise.all(loading.map(({ rows }) => rows));
        // What was just read is there, until it is given back.
        for (const { wanted, range } of loading) {
          check(engine, model, wanted);
          const known = check(engine, model, range);
          assert.notEqual(known, undefined);
          found += known!;
        }
        loading = [];
        for (const { release } of loaded) release();
      };
      for (const one of steps) {
        if (one.do === "apply") {
          const ops = one.rows.map(([group, n, value]): BodyOp => {
            const key = rowKey(group, n);
            if (value === 0) return { key };
            return { key, value: new Uint8Array([value]) };
          });
          for (const op of ops) {
            if (op.value === undefined) model.delete(toHex(op.key));
            else model.set(toHex(op.key), [op.key, op.value]);
          }
          await engine.apply(WriteBatch.from(ops));
        } else if (one.do === "load") {
          const { wanted } = one;
          loading.push({ wanted, range: rangeOf(model, wanted), rows: engine.kept.load(wanted) });
        } else if (one.do === "find") found += check(engine, model, one.wanted) ?? 0;
        else if (one.do === "crowd") await others.crowd();
        else await settle();
      }
      await settle();
      await engine.close();
    }),
    { numRuns: 150, examples: [[DELETION_DURING_LOAD]] },
  );
  assert.ok(found > 0);
  await others.close();
});

Deno.test("row cache: a small one that has to make room is known until its hash key changes", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const others = await startCrowd();
  const rows = [1, 2, 3].map((n): Entry => [rowKey("a", n), new Uint8Array([n])]);
  await engine.write(WriteBatch.from(rows.map(([key, value]) => ({ key, value }))));
  const wanted = { from: rowKey("a", 0), to: rowKey("a", 9), reverse: false, count: 9 };
  (await engine.kept.load(wanted)).release();
  await others.crowd();
  const known = engine.kept.find(wanted);
  assert.deepEqual(known.rows.map(([key, value]) => [toHex(key), value[0]]), [
    [toHex(rowKey("a", 1)), 1],
    [toHex(rowKey("a", 2)), 2],
    [toHex(rowKey("a", 3)), 3],
  ]);
  assert.equal(known.edge, undefined);
  assert.deepEqual(engine.kept.find({ ...wanted, to: rowKey("a", 10) }).edge, wanted.to);
  await engine.apply(WriteBatch.from([{ key: rowKey("b", 1), value: new Uint8Array(1) }]));
  assert.equal(engine.kept.find(wanted).rows.length, 3);
  await engine.apply(WriteBatch.from([{ key: rowKey("a", 2) }]));
  assert.deepEqual(engine.kept.find(wanted), { rows: [], edge: wanted.from });
  await others.close();
  await engine.close();
});

Deno.test("row cache: a range of which nothing was read is not known", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const wanted = { from: rowKey("a", 3), to: rowKey("a", 9), reverse: false, count: 1 };
  assert.deepEqual(engine.kept.find(wanted), { rows: [], edge: wanted.from });
  assert.deepEqual(engine.kept.find({ ...wanted, reverse: true }), { rows: [], edge: wanted.to });
  assert.deepEqual(engine.kept.find({ ...wanted, to: wanted.from }), { rows: [], edge: undefined });
  await engine.close();
});

Deno.test("Long loads take turns, and short ones do not wait for them", async () => {
  const gate = Promise.withResolvers<void>();
  let beyond = 0;
  const kept = cacheOver(({ gte }) => {
    let read = 0;
    const next = async (count: number) => {
      if (read === 10_000) await (beyond++, gate.promise);
      read += count;
      return Array<Entry>(count).fill([gte!, gte!]);
    };
    return { next, close: () => Promise.resolve() };
  });
  const load = (group: string, count: number) =>
    kept.load({ from: rowKey(group, 0), to: rowKey(group, 1), reverse: false, count });
  const long = [load("a", 11_000), load("b", 11_000)];
  (await load("c", 10_000)).release();
  await new Promise((resolve) => setTimeout(resolve, 0));
  assert.equal(beyond, 1);
  gate.resolve();
  for (const { release } of await Promise.all(long)) release();
  assert.equal(beyond, 2);
  kept.forget();
});

Deno.test("Concurrent loads of one long range read it once, and it is evicted after them", async () => {
  const [from, to, count] = [rowKey("a", 0), rowKey("a", 1), 100_000];
  let reads = 0;
  const kept = cacheOver(() => {
    reads++;
    let read = 0;
    const row = (): Entry => [new Uint8Array([...from, ...utf8(String(1e6 + read++))]), from];
    const next = (most: number) =>
      Promise.resolve(Array.from({ length: Math.min(most, count - read) }, row));
    return { next, close: () => Promise.resolve() };
  });
  const wanted = { from, to, reverse: false, count: Infinity };
  const loads = await Promise.all([1, 2, 3].map(() => kept.load(wanted)));
  for (const { release } of loads) release();
  // The range exceeds the limit, but a queued request still finds it.
  (await kept.load(wanted)).release();
  assert.equal(reads, 1);
  kept.apply(WriteBatch.from([{ key: kept.find(wanted).rows[0][0], value: utf8("changed") }]));
  assert.equal(kept.find(wanted).rows.length, count);
  evictRanges();
  assert.equal(kept.find(wanted).rows.length, 0);
  kept.forget();
});

Deno.test("A new collection that is evicted before its first read stays in memory", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const others = await startCrowd();
  engine.kept.begin(rowKey("a", 1));
  await engine.apply(WriteBatch.from([{ key: rowKey("a", 1), value: utf8("job") }]));
  await others.crowd();
  assert.deepEqual(
    engine.kept.find({ from: rowKey("a", 1), to: rowKey("a", 2), reverse: false, count: 9 }),
    { rows: [[rowKey("a", 1), utf8("job")]], edge: undefined },
  );
  await others.close();
  await engine.close();
});

Deno.test("Writes between two ticks enlarge the cached ranges by at most their limit", () => {
  const share = threadMemory.caches.rowRanges;
  const [kept, value] = [cacheOver(), new Uint8Array(1 << 20)];
  kept.begin(encodeKey(utf8("a"), new Uint8Array()));
  let peak = 0;
  for (let i = 0; i < 70; i++) {
    kept.apply(WriteBatch.from([{ key: rowKey("a", i), value }]));
    peak = Math.max(peak, share.usedBytes);
  }
  kept.forget();
  assert.ok(peak > value.length && peak <= 2 * share.limitBytes, `The peak is ${peak} bytes`);
});

Deno.test("A load reads ahead of small rows, but not of large ones", async () => {
  for (const [bytes, expected] of [[10, 8], [300_000, 2]]) {
    const engine = new WriteBehindEngine(new MemoryEngine());
    await engine.write(
      WriteBatch.from(
        Array.from(
          { length: 9 },
          (_, i) => ({ key: rowKey("a", i), value: new Uint8Array(bytes) }),
        ),
      ),
    );
    const range = { from: rowKey("a", 0), to: rowKey("a", 9), reverse: false, count: 2 };
    const missing = new MissingRows();
    missing.want({ ...range, to: rowKey("a", 8) });
    await missing.load(engine);
    assert.equal(engine.kept.find({ ...range, count: 9 }).rows.length, expected);
    await engine.close();
  }
});

Deno.test("A load of many large rows stops early, and reports where it has stopped", async () => {
  const value = new Uint8Array(4 << 20);
  let read = 0;
  const cache = cacheOver(() => ({ next: async () => [[rowKey("a", read++), value]], close() {} }));
  const range = { from: rowKey("a", 0), to: rowKey("a", 200), reverse: false, count: 100 };
  const { release } = await cache.load(range);
  assert.equal(read, 8);
  assert.deepEqual(cache.find(range).edge, successor(rowKey("a", 7)));
  release();
  evictRanges();
});
