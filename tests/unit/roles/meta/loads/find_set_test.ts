// A user who names a set that is not there is told those that are, and rows that have all expired are not loaded.

import assert from "node:assert/strict";
import { countExpired, findSet } from "../../../../../roles/meta/loads/load_task.ts";
import { RowEnds } from "../../../../../roles/tools/bulk/row_ends.ts";
import { DirectoryStore, MARK } from "../../../../../storage/objects/directory_store.ts";
import { expiredRows } from "../../../../../storage/objects/bulk_set.ts";
import { makeSet } from "../../../../support/bulk_set.ts";

Deno.test("a set is found by its name, and without one it is told which there are", async () => {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${dir}/${MARK}`, "");
    const sets = new DirectoryStore(dir, "bulk");
    const refused = (folder: string, what: RegExp) =>
      assert.rejects(findSet(sets, "east", folder), what);
    await refused("monday", /"monday" in repository "east".*is empty; "pegasus bulk make"/);
    for (const name of ["monday", "tuesday"]) {
      await makeSet(`${dir}/bulk/${name}`, 2, [["a", "b", "c"], ["d", "e", "f"]]);
    }
    await refused("mondy", /has monday, tuesday; did you mean "monday"\?$/);
    await refused("bulk/monday", /has monday, tuesday; say east\/monday$/);
    const { set } = await findSet(sets, "east", "monday");
    assert.equal(set.rows, 2);
    assert.equal(await countExpired(set, Date.now()), 0);
    const ends = { endless: 0, firstEnd: 100, lastEnd: 200, ends: [[100, 1], [200, 1]] } as const;
    assert.equal(await countExpired({ ...set, ...ends }, 199_000), 1);
    await assert.rejects(countExpired({ ...set, ...ends }, 200_000), /All 2 rows .* have expired/);
    const { ends: _, ...older } = { ...set, ...ends };
    assert.deepEqual([expiredRows(older, 199), expiredRows(older, 200)], [0, 2]);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("ends of any number of rows stay a short list that tells none too early", () => {
  const [one, all] = [new RowEnds(), new RowEnds()];
  const moments = Array.from({ length: 5000 }, (_, i) => 1_700_000_000 + i * 77);
  for (const moment of moments) one.add(moment);
  one.add(0);
  all.addAll(one.summary);
  assert.equal(all.endless, 1);
  assert.ok(all.list.length <= 64 && all.list.length > 16);
  for (const now of [moments[0]!, moments[2500]!, moments.at(-1)! + 100_000]) {
    const told = all.list.filter(([end]) => end <= now).reduce((sum, [, rows]) => sum + rows, 0);
    const real = moments.filter((moment) => moment <= now).length;
    assert.ok(told <= real && told >= real - 5000 / 8, `${told} of ${real}`);
  }
});
