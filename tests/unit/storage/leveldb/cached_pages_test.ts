// Ranges that are read at once from the caches of the engine have the rows of an iterator, verified, or are not read at all.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey, nextHashKey } from "../../../../src/schema/key_format.ts";
import { entriesOf, RowPage } from "../../../../src/schema/row_page.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { RowCheck, RowSeal } from "../../../../storage/leveldb/row_checksum.ts";
import { ensureFormat } from "../../../../storage/rows/apply.ts";
import { builtAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";
import { randomBytes, seeded } from "../../../support/seed.ts";
import { waitFor } from "../../../support/wait.ts";

const BUDGET = 1024 * 1024;
const keyOf = (i) => encodeKey(utf8("h"), utf8(String(i).padStart(4, "0")));
const ALL = { from: keyOf(0), to: nextHashKey(utf8("h")), reverse: false, count: 100_001 };
const rowsIn = (pages) => pages.flatMap((page) => entriesOf(page));

Deno.test("A page passes its check unless one of its bits has changed", () => {
  const random = seeded("pages");
  const rows = [0, 1, 7, 8, 100, 159, 160, 5000].map((n) => [keyOf(n), randomBytes(random, n)]);
  const sealed = () => RowPage.of(rows.map(([k, v]) => [k, new RowSeal().close(k, v)]));
  const page = sealed();
  new RowCheck(true).openPage(page);
  assert.deepEqual(entriesOf(page), rows);
  for (let i = 0; i < 500; i++) {
    const [changed, check] = [sealed(), new RowCheck(true)];
    changed.keys[random.below(i % 2 === 0 ? 600 : changed.keys.length)] ^= 1 << random.below(8);
    assert.throws(() => check.openPage(changed), { kind: "corruption" });
    assert.match(check.damage, /wrong checksum/);
  }
});

Deno.test("Cached pages have the rows of an iterator", needs(builtAddon), async () => {
  const dir = Deno.makeTempDirSync();
  const database = await openLevelEngine(dir);
  await ensureFormat(database);
  const engine = new WriteBehindEngine(database);
  try {
    const random = seeded("rows");
    const put = (i) => ({ key: keyOf(i), value: encodeValue(randomBytes(random, i % 200), 0, 1) });
    await engine.write(WriteBatch.from(Array.from({ length: 1000 }, (_, i) => put(i))));
    await engine.flush();
    assert.equal(engine.cachedPages(ALL, BUDGET), undefined, "the rows are only in a file");
    await waitFor("the blocks are cached", () => engine.cachedPages(ALL, BUDGET) !== undefined);
    await engine.write(WriteBatch.from([put(7), { key: keyOf(300), value: undefined }]));
    for (let i = 0; i < 100; i++) {
      const [low, high] = [random.below(1100), random.below(1100)].sort((a, b) => a - b);
      const range = {
        from: keyOf(low),
        to: keyOf(high + 1),
        reverse: i % 2 === 0,
        count: 1 + 9 * i,
      };
      const iterator = engine.range({ gte: range.from, lt: range.to, reverse: range.reverse });
      const expected = await iterator.next(range.count);
      await iterator.close();
      engine.kept.forget();
      const pages = await waitFor("a cached range", () => engine.cachedPages(range, BUDGET));
      assert.deepEqual(rowsIn(pages), expected);
    }
    engine.kept.forget();
    assert.equal(engine.cachedPages(ALL, 100_000), undefined, "beyond the budget");
    engine.apply(WriteBatch.from([{ key: keyOf(500), value: undefined }]));
    assert.equal(engine.cachedPages(ALL, BUDGET), undefined, "a change is still buffered");
    const few = { ...ALL, count: 5 };
    const rows = rowsIn(engine.cachedPages({ ...few, to: keyOf(9) }, BUDGET));
    assert.deepEqual([rows.length, engine.kept.find(few)], [5, { rows, edge: undefined }]);
    assert.notEqual(engine.kept.find({ ...few, count: 6 }).edge, undefined, "only what was read");
    engine.apply(WriteBatch.from([put(2)]));
    assert.deepEqual(engine.kept.find(few).rows, [], "a write drops the copy");
  } finally {
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test(
  "A read that becomes long keeps its place, and fills the cache",
  needs(builtAddon),
  async () => {
    const dir = Deno.makeTempDirSync();
    const engine = await openLevelEngine(dir);
    try {
      await ensureFormat(engine);
      const random = seeded("long");
      const rows = Array.from({ length: 4000 }, (_, i) => [keyOf(i), randomBytes(random, i % 900)]);
      await engine.write(WriteBatch.from(rows.map(([key, value]) => ({ key, value }))));
      await engine.flush();
      for (const seeks of [false, true, true]) {
        const budget = {
          leftBytes: 64 * 1024,
          extend: () => budget.leftBytes = Infinity,
          spend: (bytes) => (budget.leftBytes -= bytes) < 0 && budget.extend(),
        };
        const iterator = engine.range({ gte: ALL.from, lt: ALL.to, budget });
        for (let at = 0; at < rows.length;) {
          const count = 1 + random.below(400);
          assert.deepEqual(await iterator.next(count), rows.slice(at, at += count));
          if (seeks) iterator.seek(keyOf(at += random.below(50)));
        }
        await iterator.close();
        assert.equal(rowsIn(engine.cachedPages({ ...ALL, count: 1000 }, BUDGET)).length, 1000);
      }
    } finally {
      await engine.close();
      Deno.removeSync(dir, { recursive: true });
    }
  },
);
