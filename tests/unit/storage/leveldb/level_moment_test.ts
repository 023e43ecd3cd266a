// LevelDB 1.20 finds overwritten rows again that were kept for a snapshot, so none may be held while rows are written.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const ROWS = 4000;
const LONG = "x".repeat(900);

/** Keys that differ early, and are long: the borders of tables fall between versions of one row. */
const keyOf = (i: number) => utf8(`\0\x04${nameOf(i)}${Math.sin(i + 1).toString(36).slice(3, 12)}`);
const rowOf = (i: number) => new Uint8Array([...keyOf(i), ...utf8(LONG)]);
const nameOf = (i: number) => String(i).padStart(4, "0");
const put = (key: Uint8Array): BodyOp => ({
  key,
  value: utf8("a value of some bytes"),
});

Deno.test("Deleted rows stay deleted, whatever is compacted while a range is open", async () => {
  const dir = await Deno.makeTempDir({ prefix: "pegasus_moment_" });
  const engine = await openLevelEngine(dir, { tableBytes: 1 << 20, compression: false });
  // Small tables on lower levels, so that the next ones stay where they can be moved one by one.
  for (let i = 0; i < ROWS; i += 250) {
    await engine.write(WriteBatch.from([
      put(utf8(`\0\x04${nameOf(i)}~a`)),
      put(utf8(`\0\x04${nameOf(i + 249)}~b`)),
    ]));
    await engine.flush();
  }
  const all = Array.from({ length: ROWS }, (_, i) => rowOf(i));
  await engine.write(WriteBatch.from(all.map(put)));
  await engine.flush();
  const range = engine.range({});
  const before = (await range.next(1)).length;
  for (let part = 0; part < 4; part++) {
    const keys = all.filter((_, i) => i % 4 === part);
    await engine.write(WriteBatch.from(keys.map((key) => ({ key }))));
    await engine.flush();
  }
  const compactOne = () => engine.compact(rowOf(100), rowOf(101));
  await compactOne();
  assert.equal(before + (await range.next(2 * ROWS)).length, ROWS + ROWS / 125, "its own moment");
  await range.close();
  await engine.write(WriteBatch.from([put(utf8(`\0\x04${nameOf(100)}~new`))]));
  await engine.flush();
  await compactOne();
  await engine.compact(utf8("\0"), new Uint8Array([0xff]));
  assert.deepEqual(all.flatMap((key, i) => engine.get(key) === undefined ? [] : [i]), []);
  await engine.close();
  await Deno.remove(dir, { recursive: true });
});
