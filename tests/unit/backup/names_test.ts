// Names that went from table to table, and who had them when.

import assert from "node:assert/strict";
import { historyOf, holderOf, type Sighting, tableAt } from "../../../src/backup/names.ts";
import { namesPath, tablePath } from "../../../src/meta/state/stored.ts";
import { TABLE_NAMES_MAX } from "../../../src/meta/tables/name_history.ts";
import { readTable, tableValue } from "../../../src/schema/table_record.ts";
import { World } from "../meta/world.ts";

Deno.test("Names of before and under an earlier version are known as far as they were seen", () => {
  const w = new World(3);
  const idsAt = (name: string, wall: number) => {
    const { cluster } = w.core.reign!;
    return tableAt(historyOf(cluster, name), holderOf(cluster, name), wall).map(({ id }) => id);
  };
  const rename = (oldName: string, newName: string) => w.ok("renameTable", { oldName, newName });
  w.table("t");
  w.table("u");
  const early = w.wall;
  // It keeps no names, and gives them.
  for (const id of [1, 2]) w.tree.delete(namesPath(id));
  const swapped = { t: 2, old: 1 };
  for (const [name, id] of Object.entries(swapped)) {
    const node = w.tree.get(tablePath(id))!;
    const value = tableValue({ ...readTable(node.value, id), name });
    w.tree.set(node.path, { ...node, value, version: node.version + 1 });
  }
  w.wall += 1000;
  w.restartMeta();
  const upgraded = w.wall;
  w.run(5000);
  assert.deepEqual([idsAt("t", early), idsAt("t", upgraded)], [[2], [2]]);
  rename("t", "t2");
  const renamed = w.wall;
  w.run(5000);
  rename("old", "t");
  w.restartMeta();
  const moments = [early, upgraded, renamed - 1, renamed + 1000, w.wall];
  assert.deepEqual(moments.map((wall) => idsAt("t", wall)), [[2], [2], [2], [2], [1]]);
  assert.deepEqual(idsAt("old", renamed), [1]);
});

Deno.test("A table that is renamed again and again has a bounded history", () => {
  const w = new World(3);
  w.table("t0");
  const renames = TABLE_NAMES_MAX + 50;
  for (let i = 0; i < renames; i++) {
    w.wall++;
    w.ok("renameTable", { oldName: `t${i}`, newName: `t${i + 1}` });
  }
  w.restartMeta();
  const { names } = w.core.reign!.cluster.tables.get(1)!;
  assert.deepEqual([names.length, names.at(-1)?.name], [TABLE_NAMES_MAX, `t${renames}`]);
});

Deno.test("The table is found that had a name at a moment, or both that may have had it", () => {
  const idsAt = (seen: readonly Sighting[], now: Sighting | undefined, wall: number) =>
    tableAt(seen, now, wall).map(({ id }) => id);
  const seen = [{ id: 3, at: 100 }, { id: 3, at: 300 }, { id: 7, at: 500 }];
  const now = { id: 9, at: 900 };
  assert.deepEqual(idsAt(seen, now, 950), [9]);
  assert.deepEqual(idsAt(seen, now, 200), [3]);
  assert.deepEqual(idsAt(seen, now, 50), [3], "nothing older is known");
  assert.deepEqual(idsAt(seen, now, 400), [3, 7]);
  assert.deepEqual(idsAt(seen, now, 600), [7, 9]);
  assert.deepEqual(idsAt(seen, undefined, 600), [7]);
  assert.deepEqual(idsAt([], undefined, 600), []);
  const got = { id: 7, at: 500, isFirst: true };
  assert.deepEqual(idsAt([...seen.slice(0, 2), got], now, 400), [3], "the name was free");
  // It was made after the moment.
  assert.deepEqual(idsAt([{ id: 3, at: 1000 }], { id: 7, createdAt: 2, at: 3000 }, 1500), [3]);
  // A cluster that was made anew gives numbers again.
  const anew = [{ id: 3, createdAt: 1, at: 2000 }, { id: 3, createdAt: 3, at: 9000 }];
  assert.equal(tableAt(anew, undefined, 5000).length, 2);
});
