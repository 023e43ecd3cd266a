// What LevelDB would take for a new database, or for the end of a manifest, is found before it deletes anything.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { isBuiltAddon } from "../../../../storage/leveldb/addon/level_library.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { takeInventory } from "../../../../storage/leveldb/level_inventory.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

/** Two tables, and rows in LevelDB's log. */
async function withDatabase(story: (dir: string, names: () => string[]) => Promise<void>) {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-inventory-" });
  const engine = await openLevelEngine(dir);
  for (let i = 0; i < 3; i++) {
    await engine.write(WriteBatch.from([{ key: utf8(`key ${i}`), value: utf8("v") }]));
    if (i < 2) await engine.flush();
  }
  await engine.close();
  const names = () => [...Deno.readDirSync(dir)].map(({ name }) => name).sort();
  await story(dir, names);
  Deno.removeSync(dir, { recursive: true });
}

async function isRefused(dir: string, names: () => string[], reason: RegExp): Promise<void> {
  const before = names().filter((name) => /\.(ldb|log)$/.test(name));
  assert.match(takeInventory(dir).problem, reason);
  await assert.rejects(openLevelEngine(dir), { kind: "corruption", message: reason });
  assert.deepEqual(names().filter((name) => /\.(ldb|log)$/.test(name)), before);
}

Deno.test("A database without CURRENT is refused, and not made anew", () =>
  withDatabase(async (dir, names) => {
    Deno.removeSync(`${dir}/CURRENT`);
    await isRefused(dir, names, /manifest cannot be read: .*CURRENT/);
    // Also when all rows are in LevelDB's log, which only the published addon writes.
    if (isBuiltAddon) return;
    for (const name of names()) if (name.endsWith(".ldb")) Deno.removeSync(`${dir}/${name}`);
    await isRefused(dir, names, /manifest cannot be read/);
  }));

Deno.test("A database whose manifest lacks a byte is refused, and keeps its tables", () =>
  withDatabase(async (dir, names) => {
    const manifest = `${dir}/${names().find((name) => name.startsWith("MANIFEST"))}`;
    Deno.truncateSync(manifest, Deno.statSync(manifest).size - 1);
    await isRefused(dir, names, /is truncated: it needs .*\.log, which is missing/);
  }));

Deno.test("What a crash leaves of a new database, or beside an old one, is no damage", () =>
  withDatabase(async (dir) => {
    const unborn = `${dir}/unborn`;
    Deno.mkdirSync(unborn);
    Deno.writeTextFileSync(`${unborn}/MANIFEST-000001`, "half");
    await (await openLevelEngine(unborn)).close();
    Deno.writeTextFileSync(`${dir}/000999.ldb`, "half a table");
    assert.equal(takeInventory(dir).problem, "");
    const engine = await openLevelEngine(dir);
    assert.notEqual(engine.get(utf8("key 2")), undefined);
    await engine.close();
  }));

Deno.test("A stored database that is not there is damage", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-inventory-" });
  for (const path of [dir, `${dir}/gone`]) {
    await assert.rejects(openLevelEngine(path, { createIfMissing: false }), { kind: "corruption" });
  }
  Deno.removeSync(dir, { recursive: true });
});
