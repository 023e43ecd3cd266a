// A LevelDB that is closed while it is idle passes the engine suite, holds no files, and loses and reorders nothing when it
// is reopened.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { IDLE_MS, LazyEngine } from "../../storage/engine/lazy_engine.ts";
import { WriteBehindEngine } from "../../storage/engine/write_behind.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { engineSuite } from "./engine_suite.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

const ROOT = Deno.makeTempDirSync({ prefix: "pegasus_idle_" });
globalThis.addEventListener("unload", () => Deno.removeSync(ROOT, { recursive: true }));

const put = (key: string, value: string): BodyOp => ({
  key: utf8(key),
  value: utf8(value),
});

function read(source: Pick<Engine, "get">, key: string) {
  const value = source.get(utf8(key));
  return value && fromUtf8(value);
}

async function idleEngine() {
  const dir = Deno.makeTempDirSync({ dir: ROOT });
  const state = {
    open: 0,
    isCrowded: true,
    isScarce: false,
    /** Runs before the database is reopened. */
    before: async () => {},
  };
  const open = async () => {
    await state.before();
    const level = await openLevelEngine(dir, { tableBytes: 1024 * 1024 });
    const close = level.close.bind(level);
    level.close = () => close().then(() => void state.open--);
    state.open++;
    return level;
  };
  const policy = { mayClose: () => state.isCrowded, mustBeOpen: () => state.isScarce };
  const engine = new LazyEngine(open, await open(), policy);
  let now = 0;
  const wait = async (ms = IDLE_MS) => {
    await engine.tick(now);
    await engine.tick(now += ms);
  };
  return { engine, dir, state, wait };
}

engineSuite({
  name: "LevelEngine that is closed between writes",
  async open() {
    const { engine, wait } = await idleEngine();
    const write = engine.write.bind(engine);
    let [writes, closes] = [0, 2];
    engine.write = async (ops) => {
      writes++;
      await write(ops).finally(() => writes--);
      // Only the first ones, because each close costs several syncs.
      if (writes > 0 || closes-- <= 0) return;
      await engine.flush().catch(() => {});
      await wait();
    };
    return engine;
  },
});

Deno.test("only a database that is idle, flushed and not being read is closed", async () => {
  const { engine, state, wait } = await idleEngine();
  const staysOpen = async (why: string, ms?: number) => {
    await wait(ms);
    assert.equal(state.open, 1, why);
  };
  await engine.write(WriteBatch.from([put("a", "1")]));
  await staysOpen("a write is not flushed");
  await Promise.all([engine.flush(), engine.write(WriteBatch.from([put("a", "2")]))]);
  await staysOpen("a write came during the flush");
  await engine.flush();
  await staysOpen("it was used recently", IDLE_MS - 1);
  const rows = engine.range({});
  await staysOpen("an iterator is open");
  await rows.close();
  const snapshot = engine.snapshot();
  await staysOpen("a snapshot is open");
  snapshot.close();
  state.isCrowded = false;
  await staysOpen("few databases are open");
  state.isCrowded = true;
  const tables = engine.tableFiles();
  await wait();
  assert.equal(state.open, 0);
  assert.deepEqual(engine.tableFiles().sort(), tables.sort());
  await wait();
  assert.equal(state.open, 0, "listing its files does not reopen it");
  state.isScarce = true;
  await wait();
  await staysOpen("disk space is scarce");
  await engine.close();
  assert.equal(state.open, 0);
});

Deno.test("a database that cannot be reopened is read from its files, across all levels", async () => {
  const { engine, state, wait } = await idleEngine();
  const model = new Map<string, string>();
  const keyOf = (i: number) => `key ${i}`;
  for (const step of [1, 2, 3, 7, 11]) {
    const ops: BodyOp[] = [];
    for (let i = 0; i < 3000; i += step) {
      const [key, value] = [keyOf(i), step === 1 ? crypto.randomUUID().repeat(20) : `${step}`];
      if (step === 3) model.delete(key);
      else model.set(key, value);
      ops.push(step === 3 ? { key: utf8(key) } : put(key, value));
    }
    await engine.write(WriteBatch.from(ops));
    await engine.flush();
  }
  await wait();
  state.before = () => Promise.reject(new EngineError("noSpace", "The disk is full"));
  assert.ok(engine.isCold());
  await engine.fetch([utf8(keyOf(1))]);
  for (let i = 0; i < 3100; i += 13) assert.equal(read(engine, keyOf(i)), model.get(keyOf(i)));
  await assert.rejects(engine.write(WriteBatch.from([put("a", "1")])), { kind: "noSpace" });
  await assert.rejects(engine.range({}).next(1), { kind: "noSpace" });
  assert.deepEqual([state.open, engine.damage], [0, undefined]);
  state.before = async () => {};
  await engine.write(WriteBatch.from([put("a", "1")]));
  assert.deepEqual([read(engine, "a"), read(engine, keyOf(1))], ["1", model.get(keyOf(1))]);
  await engine.close();
});

Deno.test("a snapshot and a range of a closed database do not see later writes", async () => {
  const { engine: lazy, state, wait } = await idleEngine();
  const engine = new WriteBehindEngine(lazy, { batchBytes: 1 });
  await engine.write(WriteBatch.from([put("a", "old")]));
  await engine.flush();
  await wait();
  const gate = Promise.withResolvers<void>();
  state.before = () => gate.promise;
  const [snapshot, rows] = [engine.snapshot(), engine.range({})];
  await engine.apply(WriteBatch.from([put("a", "new"), put("b", "new")]));
  assert.deepEqual([read(snapshot, "a"), read(engine, "a")], ["old", "new"]);
  gate.resolve();
  assert.deepEqual((await rows.next(9)).map(([, value]) => fromUtf8(value)), ["old"]);
  await rows.close();
  assert.deepEqual([read(snapshot, "a"), read(snapshot, "b")], ["old", undefined]);
  snapshot.close();
  await engine.flush();
  await wait();
  assert.deepEqual([state.open, read(lazy, "a"), read(lazy, "b")], [0, "new", "new"]);
  await engine.close();
  assert.equal(state.open, 0);
});

Deno.test("files that were lost while a database was closed are reported as corruption", async () => {
  for (const use of ["get", "fetch"] as const) {
    const { engine, wait } = await idleEngine();
    await engine.write(WriteBatch.from([put("a", "1")]));
    await engine.flush();
    await wait();
    for (const path of engine.tableFiles()) Deno.removeSync(path);
    if (use === "get") assert.throws(() => read(engine, "a"), { kind: "corruption" });
    else await engine.fetch([utf8("a")]);
    assert.notEqual(engine.damage, undefined);
    await engine.close();
  }
});
