// A database that takes in tables from outside, with the real engine: reads by key, ranges and images of rows agree before
// and after compactions, whatever lay on which level.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import {
  joinAnyTables,
  joinTables,
  makeShallow,
} from "../../../../storage/leveldb/joined_tables.ts";
import { isBuiltAddon } from "../../../../storage/leveldb/addon/level_library.ts";
import { freezeLevel, linkTables } from "../../../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { writeRun } from "../../../../storage/leveldb/run_writer.ts";
import { inspectRun, RunProblem } from "../../../../storage/leveldb/table_run.ts";
import type { TableRun } from "../../../../storage/engine/checkpoint.ts";
import { seeded } from "../../../support/seed.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const OPTIONS = { writeBufferBytes: 64 * 1024, tableBytes: 64 * 1024 };
const ALL = [new Uint8Array(0), new Uint8Array([255, 255])] as const;
const NOW_US = 1_800_000_000_000_000;

function keyOf(i: number): Uint8Array {
  return encodeKey(utf8("h"), utf8(String(i).padStart(7, "0")));
}

function rows(numbers: Iterable<number>, value: string): BodyOp[] {
  return Array.from(numbers, (i) => {
    return { key: keyOf(i), value: utf8(`${value} ${i} ${"x".repeat(60)}`) };
  });
}

function* every(step: number, from: number, to: number): Generator<number> {
  for (let i = from; i < to; i += step) yield i;
}

function inspected(dir: string, names: readonly string[]): TableRun {
  const steps = inspectRun(dir, names, () => true);
  for (let step = steps.next();; step = steps.next()) if (step.done) return step.value;
}

async function makeRun(dir: string, sequence: number, ops: readonly BodyOp[]): Promise<TableRun> {
  Deno.mkdirSync(dir);
  async function* blocks() {
    for (let at = 0; at < ops.length; at += 500) yield ops.slice(at, at + 500);
  }
  const names = await writeRun(dir, sequence, blocks(), 256 * 1024);
  return inspected(dir, names);
}

/** What reads by key and a range say; they must agree. */
async function contentOf(engine: Engine): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  const iterator = engine.range({ lt: new Uint8Array([255, 255]) });
  for (let part = await iterator.next(1000); part.length > 0; part = await iterator.next(1000)) {
    for (const [key, value] of part) {
      const text = fromUtf8(value).trimEnd();
      const read = engine.get(key);
      assert.equal(read && fromUtf8(read).trimEnd(), text, "a get and a range differ");
      found.set(fromUtf8(key.subarray(3)), text.split(" ")[0]!);
    }
  }
  await iterator.close();
  return found;
}

async function inDir(test: (dir: string) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync();
  try {
    await test(dir);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test("Tables from outside lie over all old rows, for gets, ranges and compactions", async () => {
  await inDir(async (dir) => {
    const prng = seeded(7);
    const engine = await openLevelEngine(`${dir}/old`, OPTIONS);
    const expected = new Map<string, string>();
    const note = (ops: readonly BodyOp[], value?: string) => {
      for (const { key } of ops) {
        const name = fromUtf8(key.subarray(3));
        if (value === undefined) expected.delete(name);
        else expected.set(name, value);
      }
    };
    for (let i = 0; i < 30; i++) {
      const start = prng.below(9000);
      const ops = rows(every(1 + prng.below(3), start, start + 900), `old${i}`);
      await engine.write(WriteBatch.from(ops));
      note(ops, `old${i}`);
      const gone = ops.slice(0, 50).map(({ key }): BodyOp => ({ key }));
      await engine.write(WriteBatch.from(gone));
      note(gone);
      if (i % 7 === 0) await engine.flush();
    }
    await engine.flush();
    const fresh = rows(every(3, 0, 12_000), "set");
    const run = await makeRun(`${dir}/run`, NOW_US, fresh);
    assert.equal(run.rows, 4000);
    note(fresh, "set");
    Deno.mkdirSync(`${dir}/new`);
    const old = engine;
    await joinAnyTables(old, { dir: `${dir}/run`, run }, `${dir}/new`);
    // The old one goes on, and no reader sees what it writes.
    await engine.write(WriteBatch.from(rows(every(1, 0, 3000), "after")));
    await engine.close();
    Deno.removeSync(`${dir}/old`, { recursive: true });
    Deno.removeSync(`${dir}/run`, { recursive: true });
    const joined = await openLevelEngine(`${dir}/new`, OPTIONS);
    assert.deepEqual(await contentOf(joined), expected);
    const later = rows(every(5, 0, 12_000), "later");
    await joined.write(WriteBatch.from(later));
    note(later, "later");
    assert.deepEqual(await contentOf(joined), expected);
    await joined.compact(...ALL);
    assert.deepEqual(await contentOf(joined), expected);
    await joined.close();
    const again = await openLevelEngine(`${dir}/new`, OPTIONS);
    assert.deepEqual(await contentOf(again), expected);
    await again.close();
  });
});

Deno.test("A run that was made before the newest rows is refused, and wins once it was renewed", async () => {
  await inDir(async (dir) => {
    const engine = await openLevelEngine(`${dir}/old`, OPTIONS);
    await engine.write(WriteBatch.from(rows(every(1, 0, 5000), "old")));
    await engine.flush();
    const run = await makeRun(`${dir}/run`, 10, rows(every(2, 0, 5000), "set"));
    Deno.mkdirSync(`${dir}/new`);
    const problem = await joinTables(engine, `${dir}/run`, run, `${dir}/new`);
    assert.ok(problem?.kind === "older" && problem.lastSequence >= 5000);
    const old = engine;
    await joinAnyTables(old, { dir: `${dir}/run`, run }, `${dir}/new`);
    await engine.close();
    const joined = await openLevelEngine(`${dir}/new`, OPTIONS);
    const found = await contentOf(joined);
    assert.deepEqual([found.get("0000002"), found.get("0000003")], ["set", "old"]);
    await joined.compact(...ALL);
    assert.deepEqual(await contentOf(joined), found);
    await joined.close();
  });
});

Deno.test("Run after run is taken in, and the database never has too many levels for it", async () => {
  await inDir(async (dir) => {
    let engine = await openLevelEngine(`${dir}/0`, OPTIONS);
    const expected = new Map<string, string>();
    let whole = 0;
    for (let night = 1; night <= 9; night++) {
      for (let i = 0; i < 4; i++) {
        const ops = rows(every(7, i, 4000), `day${night}`);
        await engine.write(WriteBatch.from(ops));
        for (const { key } of ops) expected.set(fromUtf8(key.subarray(3)), `day${night}`);
        await engine.flush();
      }
      const ops = rows(every(3, night, 4000), `night${night}`);
      const run = await makeRun(`${dir}/run${night}`, NOW_US + night * 1e9, ops);
      for (const { key } of ops) expected.set(fromUtf8(key.subarray(3)), `night${night}`);
      await makeShallow(engine);
      await engine.write(WriteBatch.from(rows([0], `day${night}`)));
      expected.set("0000000", `day${night}`);
      await engine.flush();
      const counted = {
        flush: () => engine.flush(),
        checkpoint: (to: string) => engine.checkpoint(to),
        compact: (start: Uint8Array, end: Uint8Array, control) => {
          if (start !== end) whole++;
          return engine.compact(start, end, control);
        },
      };
      Deno.mkdirSync(`${dir}/${night}`);
      const old = counted;
      await joinAnyTables(old, { dir: `${dir}/run${night}`, run }, `${dir}/${night}`);
      await engine.close();
      engine = await openLevelEngine(`${dir}/${night}`, OPTIONS);
      assert.deepEqual(await contentOf(engine), expected, `night ${night}`);
    }
    if (isBuiltAddon) {
      const first = new Set([...Deno.readDirSync(`${dir}/2`)].map(({ name }) => name));
      const kept = engine.tableFiles().filter((path) => first.has(path.split("/").pop()));
      assert.notDeepEqual(kept, [], "The oldest files were never rewritten");
    }
    await engine.close();
    assert.equal(whole, 0, "Nothing was compacted as a whole while writes waited");
  });
});

Deno.test("A run alone is a database, also an empty one", async () => {
  await inDir(async (dir) => {
    for (const count of [0, 3000]) {
      const [from, to] = [`${dir}/run${count}`, `${dir}/new${count}`];
      const run = await makeRun(from, NOW_US, rows(every(1, 0, count), "set"));
      Deno.mkdirSync(to);
      assert.equal(await joinTables(undefined, from, run, to), undefined);
      const engine = await openLevelEngine(to, OPTIONS);
      assert.equal((await contentOf(engine)).size, count);
      await engine.write(WriteBatch.from(rows([1, 2], "more")));
      assert.equal((await contentOf(engine)).get("0000001"), "more");
      await engine.close();
    }
  });
});

Deno.test("Damaged, misplaced and foreign rows are found, and the table is named", async () => {
  await inDir(async (dir) => {
    const run = await makeRun(`${dir}/run`, NOW_US, rows(every(1, 0, 10_000), "set"));
    const names = run.tables.map(({ name }) => name);
    assert.ok(names.length > 1, "several tables");
    const refused = (order: readonly string[], what: RegExp, owns = (_: Uint8Array) => true) => {
      const read = () => [...inspectRun(`${dir}/run`, order, owns)];
      assert.throws(read, (error) => error instanceof RunProblem && what.test(error.message));
    };
    refused([...names].reverse(), /Table \d+\.ldb: its keys are out of order/);
    const foreign = fromUtf8(keyOf(9));
    refused(names, /another partition/, (key) => fromUtf8(key) !== foreign);
    refused([...names, "000999.ldb"], /000999.ldb: it is missing/);
    const path = `${dir}/run/${names[0]}`;
    const good = Deno.readFileSync(path);
    for (const at of [100, good.length >> 1, good.length - 3]) {
      const bad = good.slice();
      bad[at]! ^= 4;
      Deno.writeFileSync(path, bad);
      refused(names, /Table \d+\.ldb: /);
    }
    Deno.writeFileSync(path, good.subarray(0, good.length - 100));
    refused(names, /Table \d+\.ldb: /);
  });
});

Deno.test("A run is renewed again if the database overtakes its sequence numbers again", () =>
  inDir(async (dir) => {
    const path = `${dir}/old`;
    const engine = await openLevelEngine(path, OPTIONS);
    const write = () =>
      engine.write(WriteBatch.from(rows([0, 1], "old"))).then(() => engine.flush());
    await write();
    const run = await makeRun(`${dir}/part`, 0, rows([1], "new"));
    const earlier = `${dir}/earlier`;
    Deno.mkdirSync(earlier);
    await freezeLevel(path, earlier);
    await write();
    const paths = [earlier];
    const checkpoint = async (to: string) => ({
      version: await linkTables(paths.shift() ?? path, to),
    });
    const old = { checkpoint };
    Deno.mkdirSync(`${dir}/joined`);
    await joinAnyTables(old, { dir: `${dir}/part`, run }, `${dir}/joined`);
    const joined = await openLevelEngine(`${dir}/joined`, OPTIONS);
    assert.deepEqual([...(await contentOf(joined)).values()], ["old", "new"]);
    await Promise.all([engine.close(), joined.close()]);
  }));
