// Of a damaged LevelDB every row comes back that is not in a damaged block, and no wrong one.

import assert from "node:assert/strict";
import { compareBytes, EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import {
  APPLIED_KEY,
  appliedOp,
  ensureFormat,
  FORMAT_KEY,
  readApplied,
} from "../../../../storage/rows/apply.ts";
import { META_KEY_PREFIX } from "../../../../storage/engine/engine.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { LevelRescue } from "../../../../storage/leveldb/level_rescue.ts";
import { seeded } from "../../../support/seed.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const ROWS = 1500;
/** A block has 4 KiB of rows, and the last of them may reach beyond. */
const ROWS_OF_BLOCK = 60;
const keyOf = (i: number) => utf8(`key ${String(i).padStart(5, "0")}`);

/** What was written, by key: all its values, the newest last; `undefined` = removed. */
type Model = Map<string, (string | undefined)[]>;

interface Made {
  readonly dir: string;
  readonly model: Model;
  readonly tables: readonly string[];
}

/** Tables that overlap, removed rows, and a last batch that is only in LevelDB's log. */
async function make(compression: boolean): Promise<Made> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-rescue-" });
  const engine = await openLevelEngine(dir, { compression, tableBytes: 1 << 20 });
  const random = seeded("rescue");
  const model: Model = new Map();
  await ensureFormat(engine);
  for (const [round, part] of [1, 0.3, 0.1, 0.05].entries()) {
    const ops = [];
    for (let i = 0; i < ROWS; i++) {
      if (random.float() >= part) continue;
      const text = fromUtf8(keyOf(i));
      const noise = Array.from({ length: 60 }, () => random.below(36).toString(36)).join("");
      const value = round > 0 && i % 5 === 0 ? undefined : `${round} ${i} ${noise}`;
      model.set(text, [...model.get(text) ?? [], value]);
      ops.push(
        value === undefined
          ? { key: keyOf(i) } as const
          : { key: keyOf(i), value: utf8(value) } as const,
      );
    }
    await engine.write(WriteBatch.from([...ops, appliedOp(round + 1)]));
    if (round < 3) await engine.flush();
    if (round === 1) await engine.compact(EMPTY, META_KEY_PREFIX);
  }
  const tables = engine.tableFiles!();
  await engine.close();
  return { dir, model, tables };
}

/** Reads everything. @returns How many rows are not as they were last. */
function differences(rescue: LevelRescue, model: Model): number {
  const rows = new Map<string, string>();
  let before: Uint8Array = EMPTY;
  for (const [key, value] of rescue.rows(EMPTY)) {
    if (compareBytes(key, META_KEY_PREFIX) >= 0) break;
    assert(compareBytes(before, key) < 0, "in order, each once");
    before = key;
    rows.set(fromUtf8(key), fromUtf8(value));
  }
  let count = 0;
  for (const [key, versions] of model) {
    const found = rows.get(key);
    rows.delete(key);
    assert(found === undefined || versions.includes(found), `${key} is ${found}`);
    if (found !== versions.at(-1)) count++;
  }
  assert.deepEqual([...rows], [], "these were never written");
  return count;
}

for (const compression of [true, false]) {
  Deno.test(`LevelRescue brings back all but one block, compressed: ${compression}`, async () => {
    const { dir, model, tables } = await make(compression);
    const whole = new LevelRescue(dir);
    assert.deepEqual([differences(whole, model), [...whole.damage]], [0, []]);
    assert.equal(readApplied(whole), 4);
    assert(tables.length > 1);
    const random = seeded("flips");
    for (const path of tables) {
      const sound = Deno.readFileSync(path);
      for (let i = 0; i < 30; i++) {
        const bytes = sound.slice();
        // Half of them at the end, where index, filter and footer are.
        const at = i % 2 === 0 ? random.below(bytes.length) : bytes.length - 1 - random.below(4000);
        bytes[Math.max(0, at)]! ^= 1 << random.below(8);
        Deno.writeFileSync(path, bytes);
        const rescue = new LevelRescue(dir);
        const lost = differences(rescue, model);
        assert(lost <= ROWS_OF_BLOCK, `byte ${at} of ${path} costs ${lost} rows`);
        assert(lost === 0 || rescue.damage.size > 0, `byte ${at} of ${path} costs rows in silence`);
      }
      Deno.writeFileSync(path, sound);
    }
    Deno.removeSync(dir, { recursive: true });
  });
}

Deno.test("LevelRescue does without a manifest, a table, and the end of another one", async () => {
  const { dir, model, tables } = await make(true);
  const current = Deno.readTextFileSync(`${dir}/CURRENT`);
  Deno.writeTextFileSync(`${dir}/CURRENT`, "nothing\n");
  const old = new LevelRescue(dir);
  assert.deepEqual([differences(old, model), old.damage.size], [0, 1]);
  Deno.writeTextFileSync(`${dir}/CURRENT`, current);
  const sizes = tables.map((path) => Deno.statSync(path).size);
  const largest = tables[sizes.indexOf(Math.max(...sizes))]!;
  Deno.truncateSync(largest, Math.max(...sizes) >> 1);
  const cut = new LevelRescue(dir);
  const lost = differences(cut, model);
  assert(lost > 0 && lost < ROWS, "half of a table");
  assert.match([...cut.damage].join("\n"), /no magic number.* nothing can be found after byte/);
  Deno.removeSync(largest);
  const gone = new LevelRescue(dir);
  assert(differences(gone, model) > lost);
  assert.match([...gone.damage].join("\n"), /it is missing/);
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("LevelRescue knows a database of before checksums", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-rescue-" });
  const { ClassicLevel } = await import(
    "../../../../storage/leveldb/addon/published/library.ts"
  );
  const views = { keyEncoding: "view", valueEncoding: "view" } as const;
  const db = new ClassicLevel<Uint8Array, Uint8Array>(dir, views);
  await db.put(FORMAT_KEY, new Uint8Array([1]));
  await db.put(keyOf(1), utf8("old"));
  await db.close();
  const rescue = new LevelRescue(dir);
  assert.deepEqual([...rescue.rows(EMPTY)].map(([, value]) => fromUtf8(value)), ["old", "\x01"]);
  assert.deepEqual([rescue.damage.size, rescue.get(APPLIED_KEY)], [0, undefined]);
  Deno.removeSync(dir, { recursive: true });
});
