// Data directories that are added to a running server: all or none, nothing that holds data of another server, and the
// next start knows them.

import assert from "node:assert/strict";
import { FilesError } from "../../../../src/base/files.ts";
import { type DataDir, DataDirs } from "../../../../storage/replicas/data_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { coded } from "../../../support/errors.ts";
import { seeded } from "../../../support/seed.ts";

const [A, B, C, D] = ["a", "b", "c", "d"].map((tag) => ({ tag, path: `/${tag}` })) as DataDir[];
const ROOM = { reserveBytes: 100, space: () => ({ totalBytes: 10_000, freeBytes: 5000 }) };

function open(files: MemoryFiles, dirs: readonly DataDir[], logDir = ""): Promise<DataDirs> {
  return DataDirs.open(files, dirs, { logDir, nowSeconds: 0 });
}

function tags(dirs: readonly DataDir[]): string {
  return dirs.map(({ tag }) => tag).join("");
}

Deno.test("DataDirs use a directory that was added, and so does the next start", async () => {
  const files = new MemoryFiles();
  const dirs = await open(files, [A!]);
  await dirs.add([B!, C!], ROOM);
  assert.equal(tags(dirs.good), "abc");
  await assert.rejects(open(files, [C!]), /locked/);
  await dirs.close(false);
  const again = await open(files, [A!, B!, C!]);
  assert.deepEqual([tags(again.plan.dataDirs), again.unnamed], ["abc", []]);
  await again.close(false);
  const without = await open(files, [A!, C!]);
  assert.deepEqual([tags(without.good), without.unnamed], ["ac", ["b"]], "the settings lack it");
  await without.close(true);
  assert.deepEqual((await open(files, [A!, C!])).unnamed, [], "told once");
});

Deno.test("DataDirs refuse what cannot be added, and then add nothing", async () => {
  const files = new MemoryFiles();
  await (await open(files, [D!])).close(true);
  for (const path of ["/meta/store.log", "/logs/owner.x.1", "/old/shared.0"]) files.makeDir(path);
  files.makeDir("/fine/lost+found");
  const dirs = await open(files, [A!, B!], "/log");
  const locked = files.lockDir("/fine");
  const cases: [path: string, reason: RegExp][] = [
    ["/d", /"\/d" contains a server's data \("node"\): name an empty directory/],
    ["/meta", /contains a server's data \("store\.log"\)/],
    ["/logs", /"owner\.x\.1"/],
    ["/old", /"shared\.0"/],
    ["/a", /"\/a" is already in use/],
    ["/b/inside", /this server has data in "\/b"/],
    ["/log", /"\/log" is already in use/],
    ["/fine", /locked/],
  ];
  for (const [path, reason] of cases) {
    await assert.rejects(dirs.add([C!, { tag: "x", path }], ROOM), reason);
    assert.deepEqual([tags(dirs.good), files.exists("/c")], ["ab", false], path);
  }
  locked.release();
  const full = { ...ROOM, space: () => ({ totalBytes: 10_000, freeBytes: 99 }) };
  await assert.rejects(dirs.add([C!], full), /"\/c" has too little free space: 99 bytes are free/);
  await dirs.add([{ tag: "x", path: "/fine" }], ROOM);
  assert.equal(tags(dirs.good), "abx");
});

Deno.test("DataDirs put a new disk in the place of one that failed", async () => {
  const files = new MemoryFiles();
  const dirs = await open(files, [A!, B!]);
  await dirs.exclude("b", "broken");
  await assert.rejects(dirs.add([{ tag: "new", path: "/b" }], ROOM), coded("exists"));
  files.remove("/b");
  await dirs.add([{ tag: "new", path: "/b" }], ROOM);
  assert.deepEqual([tags(dirs.good), dirs.bad], ["anew", []]);
});

Deno.test("DataDirs add all or none, whenever the machine stops or a disk fails", async () => {
  let added = 0;
  for (let seed = 0; seed < 200; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    const dirs = await open(files, [A!, B!]);
    let calls = 1 + prng.below(60);
    const stops = prng.chance(0.5);
    files.fault = () => {
      if (stops ? --calls <= 0 : --calls === 0) throw new FilesError("io", "broken");
    };
    const isDone = await dirs.add([C!, D!], ROOM).then(() => true, () => false);
    if (isDone) added++;
    assert.equal(tags(dirs.good), isDone ? "abcd" : "ab", `seed ${seed}`);
    files.fault = () => {};
    if (prng.chance(0.5)) files.powerLoss(prng);
    else await dirs.close(false);
    // Named in the settings or not: no start takes one of them for a disk that is not mounted.
    const named = isDone || prng.chance(0.5) ? [A!, B!, C!, D!] : [A!, B!];
    const again = await open(files, named);
    assert.deepEqual([tags(again.good), again.bad], [tags(named), []], `seed ${seed}`);
  }
  assert.ok(added > 20 && added < 180, `${added} added`);
});
