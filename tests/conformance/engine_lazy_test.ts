// The database that is made late passes the engine suite over both engines, is not made for what a replica has for itself,
// and loses and reorders nothing when it is made.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { EngineError } from "../../storage/engine/engine.ts";
import { LazyEngine } from "../../storage/engine/lazy_engine.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { appliedOp, ensureFormat, FORMAT_KEY, readApplied } from "../../storage/rows/apply.ts";
import { MemoryEngine } from "../sim/memory_engine.ts";
import { engineSuite } from "./engine_suite.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

const ROOT = Deno.makeTempDirSync({ prefix: "pegasus_late_" });
globalThis.addEventListener("unload", () => Deno.removeSync(ROOT, { recursive: true }));

engineSuite({
  name: "LazyEngine over LevelEngine",
  open: () =>
    Promise.resolve(
      new LazyEngine(() => openLevelEngine(Deno.makeTempDirSync({ dir: ROOT }))),
    ),
});
engineSuite({
  name: "LazyEngine over MemoryEngine",
  open: () => Promise.resolve(new LazyEngine(() => Promise.resolve(new MemoryEngine()))),
});

const put = (key: string, value: string): BodyOp => ({
  key: utf8(key),
  value: utf8(value),
});

/** Counts how often it is made, and fails as often as told. */
function counted(failures = 0) {
  const inner = new MemoryEngine();
  const seen = { made: 0 };
  const engine = new LazyEngine(async () => {
    seen.made++;
    if (seen.made <= failures) throw new EngineError("noSpace", "The disk is full");
    return inner;
  });
  return { engine, inner, seen };
}

Deno.test("a replica without rows of users needs no database", async () => {
  const { engine, inner, seen } = counted();
  await ensureFormat(engine);
  await engine.write(WriteBatch.from([appliedOp(1)]));
  await engine.write(WriteBatch.from([appliedOp(2)]));
  assert.equal(readApplied(engine), 2);
  const before = engine.snapshot();
  const rows = engine.range({});
  await engine.write(WriteBatch.from([appliedOp(3), { key: utf8("a user's") }]));
  assert.equal(readApplied(before), 2, "a snapshot stays as it was");
  assert.deepEqual((await rows.next(9)).map(([key]) => fromUtf8(key.subarray(2))), [
    "applied",
    "format",
  ]);
  assert.equal(await engine.approximateSize(new Uint8Array([0]), new Uint8Array([255])), 0);
  assert.equal(seen.made, 0);

  await engine.write(WriteBatch.from([put("user", "1")]));
  assert.equal(seen.made, 1);
  assert.equal(readApplied(inner), 3, "it has what was there before");
  assert.equal(inner.get(FORMAT_KEY)?.length, 1);
  await engine.close();
});

Deno.test("a checkpoint makes the database, and so does a caller that reads its files", async () => {
  for (const need of ["flush", "makeFiles"] as const) {
    const { engine, inner, seen } = counted();
    await engine.write(WriteBatch.from([appliedOp(1)]));
    await engine[need]();
    assert.equal(seen.made, 1);
    assert.equal(readApplied(inner), 1);
    await engine.close();
  }
});

Deno.test("writes that wait for the database keep their order", async () => {
  const { engine, inner } = counted();
  const first = engine.write(WriteBatch.from([put("k", "1")]));
  const second = engine.write(WriteBatch.from([appliedOp(7), put("k", "2")]));
  const third = first.then(() => engine.write(WriteBatch.from([put("k", "3")])));
  await Promise.all([first, second, third]);
  assert.equal(fromUtf8(inner.get(utf8("k"))!), "3");
  assert.equal(readApplied(engine), 7);
  await engine.close();
});

Deno.test("a database for which there is no room is made when there is some", async () => {
  const { engine, inner, seen } = counted(1);
  await engine.write(WriteBatch.from([appliedOp(5)]));
  await assert.rejects(engine.write(WriteBatch.from([put("k", "1")])), { kind: "noSpace" });
  assert.equal(readApplied(engine), 5);
  await engine.write(WriteBatch.from([put("k", "2")]));
  assert.equal(seen.made, 2);
  assert.equal(readApplied(inner), 5);
  await engine.close();
  await assert.rejects(engine.write(WriteBatch.from([appliedOp(6)])), { kind: "closed" });
});
