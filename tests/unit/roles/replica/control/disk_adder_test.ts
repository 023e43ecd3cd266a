// The maintenance command that adds data directories: what it takes, what it refuses, and what it says for the next
// start.

import assert from "node:assert/strict";
import { DiskAdder } from "../../../../../roles/replica/control/disk_adder.ts";
import { Err, StoreError } from "../../../../../src/base/errors.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import { type DataDir, DataDirs } from "../../../../../storage/replicas/data_dir.ts";
import { MemoryFiles } from "../../../../sim/memory_files.ts";

const CONFIGURED = [{ tag: "data1", path: "/a" }, { tag: "big", path: "/b" }];

async function makeAdder(freeBytes = 5000) {
  const files = new MemoryFiles();
  const dirs = await DataDirs.open(files, CONFIGURED, { logDir: "", nowSeconds: 0 });
  const told: DataDir[] = [];
  const noted: string[] = [];
  const adder = new DiskAdder({
    dirs,
    configured: CONFIGURED,
    logger: SILENT,
    onAdded: (dir) => told.push(dir),
    remember(added) {
      noted.push(added.map(({ tag }) => tag).join());
      return Promise.resolve(() => Promise.resolve(void noted.pop()));
    },
    reserveBytes: 100,
    space: () => ({ totalBytes: 10_000, freeBytes }),
    device: (path) => path === "/unmounted" ? "root" : path === "/a" ? "root" : path,
  });
  const run = async (...words: string[]) => JSON.parse(await adder.command.run(words));
  return { files, dirs, told, noted, run };
}

function isRefused(code: number, reason: RegExp): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof StoreError, String(error));
    assert.match(error.detail, reason);
    return error.code === code;
  };
}

Deno.test("add-disk uses directories at once, and says what the settings need", async () => {
  const { dirs, told, noted, run } = await makeAdder();
  assert.deepEqual(await run("/c,fast:/d/"), {
    disks: [{ tag: "data3", path: "/c" }, { tag: "fast", path: "/d" }],
    setting: "/a,big:/b,/c,fast:/d",
    shared: [],
  });
  assert.deepEqual(told.map(({ tag }) => tag), ["data3", "fast"]);
  assert.equal(dirs.good.length, 4);
  const next = await run("/unmounted");
  assert.deepEqual([next.shared, next.disks[0].tag], [["data5"], "data5"]);
  assert.equal(next.setting, "/a,big:/b,/c,fast:/d,/unmounted");
  assert.deepEqual(noted, ["data3,fast", "data5"]);
});

Deno.test("add-disk refuses with the reason, and changes nothing", async () => {
  const { dirs, told, run } = await makeAdder();
  const cases: [words: string[], reason: RegExp][] = [
    [[], /^Expected comma-separated directories/],
    [["/c", "/d"], /^Expected comma-separated directories/],
    [["c"], /^"c" is a relative path/],
    [["/a"], /^Cannot add "\/a" to "\/a,big:\/b": expected .* each path once/],
    [["big:/c"], /each tag .* once/],
    [["x:/c,x:/d"], /each tag .* once/],
    [["$HOME/c"], /^Cannot add/],
    [["/c,/b/c"], /^No disk was added: "\/b\/c" is already in use/],
  ];
  for (const [words, reason] of cases) {
    await assert.rejects(run(...words), isRefused(Err.INVALID_ARGUMENT, reason));
  }
  assert.deepEqual([dirs.good.length, told], [2, []]);
  const full = await makeAdder(50);
  await assert.rejects(full.run("/c"), { code: Err.DISK_INSUFFICIENT });
});

Deno.test("add-disk puts a new disk in the place of a failed one, in the settings too", async () => {
  const { files, dirs, run } = await makeAdder();
  await dirs.exclude("big", "broken");
  files.remove("/b");
  assert.equal((await run("big2:/b")).setting, "/a,big2:/b");
  assert.deepEqual([dirs.good.map(({ tag }) => tag), dirs.bad], [["data1", "big2"], []]);
});

Deno.test("add-disk takes one request after the other", async () => {
  const { dirs, run } = await makeAdder();
  const outcomes = await Promise.allSettled([run("/c"), run("/c"), run("/d")]);
  assert.deepEqual(outcomes.map(({ status }) => status), ["fulfilled", "rejected", "fulfilled"]);
  assert.deepEqual(dirs.good.map(({ tag }) => tag), ["data1", "big", "data3", "data4"]);
});
