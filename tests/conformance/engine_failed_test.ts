// A database that takes nothing any more is read on through the write-behind engine: by key, in ranges and as of one
// moment, with everything that was applied before and since.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import {
  EngineError,
  type EngineSnapshot,
  type Entry,
  type RangeOptions,
} from "../../storage/engine/engine.ts";
import { WriteBehindEngine } from "../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../sim/memory_engine.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

const put = (key: string, value: string): BodyOp => ({
  key: utf8(key),
  value: utf8(value),
});
const del = (key: string): BodyOp => ({ key: utf8(key) });
const turn = () => new Promise<void>((resolve) => setTimeout(resolve, 0));

Deno.test("WriteBehindEngine is read on after a failed batch, and promises nothing more", async () => {
  const state = { isBroken: false };
  const inner = new MemoryEngine({
    write: () => {
      if (state.isBroken) throw new EngineError("corruption", "A table is damaged");
    },
  });
  const engine = new WriteBehindEngine(inner, { batchBytes: 1, waitingBytesMax: 300 });
  await engine.write(WriteBatch.from([put("a", "1"), put("c", "1"), put("e", "1")]));
  state.isBroken = true;
  engine.apply(WriteBatch.from([put("a", "2".repeat(300)), del("c")]));
  const range = engine.range({});
  const held = engine.apply(WriteBatch.from([put("d", "1")]));
  assert.ok(held !== undefined, "It waits for room");
  assert.deepEqual((await range.next(9)).map(([key]) => fromUtf8(key)), ["a", "e"]);
  await range.close();
  await held;
  // What is committed is read, whatever becomes of the database.
  assert.equal(engine.apply(WriteBatch.from([put("b", "2")])), undefined);
  assert.deepEqual([engine.failure?.kind, engine.damage], ["corruption", "A table is damaged"]);
  await assert.rejects(engine.write(WriteBatch.from([put("a", "2")])), { kind: "corruption" });
  await assert.rejects(engine.flush(), { kind: "corruption" });
  assert.deepEqual(await keysOf(engine, {}), ["a", "b", "d", "e"]);
  assert.deepEqual(await keysOf(engine, { reverse: true, gt: utf8("a"), lte: utf8("d") }), [
    ...["d", "b"],
  ]);
  let snapshot: EngineSnapshot | undefined;
  engine.exclusive(() => snapshot = engine.snapshot());
  await turn();
  const later = engine.apply(WriteBatch.from([put("b", "3"), del("e")]));
  const values = ["b", "c", "e"].map((key) => snapshot!.get(utf8(key)));
  assert.deepEqual(values.map((value) => value && fromUtf8(value)), ["2", undefined, "1"]);
  snapshot!.close();
  await later;
  assert.deepEqual(await keysOf(engine, {}), ["a", "b", "d"]);
  await engine.close();
  assert.throws(() => engine.range({}), EngineError);
});

Deno.test("WriteBehindEngine has failed when the database refuses a flush", async () => {
  for (const kind of ["corruption", "noSpace", "noFile"] as const) {
    const refuse = () => {
      throw new EngineError(kind, "refused");
    };
    const engine = new WriteBehindEngine(new MemoryEngine({ flush: refuse }));
    await assert.rejects(engine.flush(), /refused/);
    // For want of room it is tried again.
    assert.equal(engine.failure?.kind, kind === "corruption" ? kind : undefined);
    await engine.close();
  }
});

async function keysOf(engine: WriteBehindEngine, options: RangeOptions): Promise<string[]> {
  const range = engine.range(options);
  const found: Entry[] = [];
  // One at a time: an answer may end anywhere.
  for (let part = await range.next(1); part.length > 0; part = await range.next(1)) {
    found.push(...part);
  }
  await range.close();
  return found.map(([key]) => fromUtf8(key));
}
