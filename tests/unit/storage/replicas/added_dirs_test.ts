// Which data directories a start uses after `add_disk`.

import assert from "node:assert/strict";
import { withAddedDirs, writeAddedDirs } from "../../../../storage/replicas/added_dirs.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";

const [A, B] = [{ tag: "a", path: "/a" }, { tag: "b", path: "/mnt/b:1" }];

async function filesWith(added) {
  const files = new MemoryFiles();
  await (await DataDirs.open(files, [A], { logDir: "", nowSeconds: 0 })).close(true);
  await writeAddedDirs(files, A, added);
  return files;
}

Deno.test("An added directory is used at every start, until the settings have named and then dropped it", async () => {
  const files = await filesWith([B]);
  for (const configured of [[A], [A], [A, B]]) {
    assert.deepEqual(await withAddedDirs(files, configured), [A, B]);
  }
  assert.deepEqual(await withAddedDirs(files, [A]), [A]);
});

Deno.test("An added directory replaces the failed one whose path it has", async () => {
  const files = await filesWith([B]);
  assert.deepEqual(await withAddedDirs(files, [A, { ...B, tag: "failed" }]), [A, B]);
});
