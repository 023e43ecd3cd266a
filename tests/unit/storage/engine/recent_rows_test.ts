// Rows that were read lately: whatever is written, loaded or overwritten, a read gives the newest value.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { RecentRows } from "../../../../storage/engine/recent_rows.ts";
import { WriteBehindEngine } from "../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { seeded } from "../../../support/seed.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const turn = () => new Promise<void>((resolve) => setTimeout(resolve, 0));

const textOf = (value: Uint8Array | null | undefined) => value && fromUtf8(value);

Deno.test("Reads through memory are those of a map, in two databases with the same keys", async () => {
  const random = seeded(7);
  let lookups = 0;
  const databases = Array.from({ length: 2 }, () => {
    const inner = new MemoryEngine();
    const engine = new WriteBehindEngine(inner, { batchMs: 1 });
    const get = inner.get.bind(inner);
    inner.get = (key) => {
      lookups++;
      return get(key);
    };
    return { engine, model: new Map<string, string>() };
  });
  let reads = 0;
  for (let n = 0; n < 20_000; n++) {
    const { engine, model } = random.pick(databases);
    const key = `key ${random.below(60)}`;
    const kind = random.below(100);
    if (kind < 85) {
      reads++;
      const value = engine.get(utf8(key));
      assert.equal(textOf(value), model.get(key), `read ${n}`);
    } else if (kind < 98) {
      const isPut = random.chance(0.8);
      const value = `${n} ${"v".repeat(random.pick([0, 10, 3000]))}`;
      const op: BodyOp = isPut ? { key: utf8(key), value: utf8(value) } : { key: utf8(key) };
      await engine.apply(WriteBatch.from([op]));
      if (isPut) model.set(key, value);
      else model.delete(key);
    } else if (kind === 98) await turn();
    else {
      await engine.flush();
      await engine.write(WriteBatch.from([{ key: utf8(key), value: utf8(`loaded ${n}`) }]));
      model.set(key, `loaded ${n}`);
    }
  }
  assert.ok(lookups < 0.8 * reads, `${lookups} of ${reads} reads went to the database`);
  for (const { engine } of databases) await engine.close();
});

Deno.test("The database is not asked again for an absent row, which is found once it is written", async () => {
  const inner = new MemoryEngine();
  const engine = new WriteBehindEngine(inner);
  const get = inner.get.bind(inner);
  let lookups = 0;
  inner.get = (key) => (lookups++, get(key));
  const put = (key: string): BodyOp => ({ key: utf8(key), value: utf8("") });
  const ways = {
    applied: () => engine.apply(WriteBatch.from([put("applied")])),
    loaded: () => engine.write(WriteBatch.from([put("loaded")])),
    many: () =>
      engine.write(
        WriteBatch.from([put("many"), ...Array.from({ length: 999 }, (_, i) => put(`${i}`))]),
      ),
  };
  for (const [key, write] of Object.entries(ways)) {
    lookups = 0;
    for (let i = 0; i < 10; i++) assert.equal(engine.get(utf8(key)), undefined);
    assert.equal(lookups, 2);
    await write();
    await engine.flush();
    for (let i = 0; i < 3; i++) assert.equal(textOf(engine.get(utf8(key))), "", key);
  }
  await engine.close();
});

Deno.test("A row is kept when it is read again, until others need its room", () => {
  const rows = new RecentRows();
  const value = utf8("v".repeat(10_000));
  const key = (i: number) => utf8(`key ${i}`);
  rows.note(key(1), 1, value);
  assert.equal(rows.find(key(1), 1), undefined);
  rows.note(key(1), 1, value);
  assert.deepEqual(rows.find(key(1), 1), value);
  // Another key with the same hash, and the same key in another database.
  assert.equal(rows.find(key(2), 1), undefined);
  assert.equal(new RecentRows().find(key(1), 1), undefined);
  for (let i = 2; i < 10_000; i++) {
    rows.note(key(i), i, value);
    rows.note(key(i), i, value);
  }
  assert.equal(rows.find(key(1), 1), undefined);
  assert.deepEqual(rows.find(key(9999), 9999), value);
  rows.forget(9999);
  assert.equal(rows.find(key(9999), 9999), undefined);
  assert.deepEqual(rows.find(key(9998), 9998), value);
  rows.clear();
  assert.equal(rows.find(key(9998), 9998), undefined);
});

Deno.test("Two rows that meet in one slot both stay, and a written one leaves both of its places", () => {
  const rows = new RecentRows();
  const [one, other] = [0x100000, 0x200000];
  const note = (key: string, hash: number, value: string) => {
    // Asked for twice in a row.
    rows.note(utf8(key), hash, utf8(value));
    rows.note(utf8(key), hash, utf8(value));
  };
  note("one", one, "1");
  note("other", other, "2");
  assert.equal(textOf(rows.find(utf8("one"), one)), "1");
  assert.equal(textOf(rows.find(utf8("other"), other)), "2");
  rows.forget(other);
  assert.equal(rows.find(utf8("other"), other), undefined);
  assert.equal(textOf(rows.find(utf8("one"), one)), "1");
  // Read side by side, it comes in more than once.
  note("one", one, "1");
  rows.forget(one);
  assert.equal(rows.find(utf8("one"), one), undefined);
});

Deno.test("What a checkpoint writes makes a database forget no other row or range", async () => {
  const inner = new MemoryEngine();
  const engine = new WriteBehindEngine(inner);
  const rowKey = (group: string, n: number) => encodeKey(utf8(group), new Uint8Array([n]));
  const put = (key: Uint8Array, value: string): BodyOp => ({
    key,
    value: utf8(value),
  });
  await engine.write(WriteBatch.from([put(rowKey("a", 1), "a1"), put(rowKey("b", 1), "b1")]));
  const rangeOf = (group: string) => {
    return { from: rowKey(group, 0), to: rowKey(group, 9), reverse: false, count: 1 };
  };
  for (const group of ["a", "b"]) (await engine.kept.load(rangeOf(group))).release();
  for (let i = 0; i < 3; i++) engine.get(rowKey("a", 1));
  const get = inner.get.bind(inner);
  let lookups = 0;
  inner.get = (key) => {
    lookups++;
    return get(key);
  };
  await engine.write(WriteBatch.from([put(rowKey("b", 1), "new")]));
  assert.equal(textOf(engine.get(rowKey("a", 1))), "a1");
  assert.equal(lookups, 0);
  assert.equal(engine.kept.find(rangeOf("a")).rows.length, 1);
  assert.equal(textOf(engine.get(rowKey("b", 1))), "new");
  assert.deepEqual(engine.kept.find(rangeOf("b")), { rows: [], edge: rangeOf("b").from });
  await engine.close();
});
