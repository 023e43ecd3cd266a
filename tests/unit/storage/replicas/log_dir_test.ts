// The directory of the shared logs on a disk of its own: a server does not start beside the logs it needs, nor in
// those of another one, and what an operator declares lost stays lost.

import assert from "node:assert/strict";
import { FilesError } from "../../../../src/base/files.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import { removeForeignSharedLogs } from "../../../../storage/replicas/recover_shard.ts";
import { encodeChecked, readChecked } from "../../../../storage/replicas/replica_dir.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";

const A = { tag: "a", path: "/a" };
const B = { tag: "b", path: "/b" };

function open(files: MemoryFiles, logDir: string, dirs = [A]): Promise<DataDirs> {
  return DataDirs.open(files, dirs, { logDir, nowSeconds: 0 });
}

/** A start that goes well, up to the moment in which the server serves. */
async function start(files: MemoryFiles, logDir: string, dirs = [A]): Promise<DataDirs> {
  const opened = await open(files, logDir, dirs);
  files.makeDir(`${opened.plan.logDir}/shared.0`);
  await opened.recovered();
  await removeForeignSharedLogs(files, opened.plan, 1);
  return opened;
}

function refuses(attempt: Promise<unknown>, message: RegExp): Promise<void> {
  return assert.rejects(
    attempt,
    (error) => error instanceof FilesError && message.test(error.message),
  );
}

Deno.test("DataDirs refuse a log directory whose disk is not mounted, until it is or is declared lost", async () => {
  for (const clean of [true, false]) {
    const files = new MemoryFiles();
    await (await start(files, "/log")).close(clean);
    files.rename("/log", "/unmounted");
    files.makeDir("/log");
    await refuses(
      open(files, "/log"),
      /^Cannot use "\/log".*"owner\.[\w.]+" is missing.*mounted\?/,
    );
    assert.deepEqual(files.list("/log"), [], "nothing is written where a disk is missing");
    const declared = await open(files, "/log/new");
    assert.equal(declared.plan.lostLog !== "", !clean);
    await declared.close(false);
    files.remove("/log");
    files.rename("/unmounted", "/log");
    const again = await start(files, "/log");
    assert.equal(again.plan.lostLog, "");
    await again.close(clean);
  }
});

Deno.test("DataDirs refuse the log directory of another server, running or not", async () => {
  const files = new MemoryFiles();
  const starting = await open(files, "/log");
  await refuses(open(files, "/log", [B]), /locked/);
  await starting.close(false);
  const first = await start(files, "/log");
  const other = /different data directories.*remove "\/log\/owner\.[\w.]+"/;
  await refuses(open(files, "/log", [B]), other);
  await first.close(false);
  await refuses(open(files, "/log", [B]), other);
  assert.equal((await open(files, "/log")).plan.lostLog, "");
});

Deno.test("DataDirs leave a log directory to others, and never touch what is theirs", async () => {
  const files = new MemoryFiles();
  await (await start(files, "/log")).close(false);
  const moved = await start(files, "/log2");
  assert.deepEqual(moved.plan.formerLogDirs, ["/log"]);
  await moved.close(true);
  const other = await start(files, "/log", [B]);
  await other.close(true);
  // An operator empties the place of the first one, too, and gives it away before that one has moved.
  files.remove("/log2");
  await start(files, "/log2", [B]);
  assert.deepEqual((await start(files, "/log3")).plan.formerLogDirs, []);
  assert.ok(files.exists("/log2/shared.0"));
});

Deno.test("DataDirs of an earlier version start without a mark, and get one", async () => {
  const files = new MemoryFiles();
  await (await start(files, "/log")).close(false);
  const { logOwner, ...older } = readChecked(files, "/a/node");
  files.overwrite("/a/node", encodeChecked(older));
  files.remove(`/log/owner.${logOwner}`);
  const upgraded = await start(files, "/log");
  assert.equal(upgraded.plan.lostLog, "");
  await upgraded.close(true);
  files.rename("/log", "/unmounted");
  await refuses(open(files, "/log"), /is missing/);
});

Deno.test("DataDirs know that logs are lost until every replica was told", async () => {
  const files = new MemoryFiles();
  await (await start(files, "", [A, B])).close(false);
  files.rename("/a", "/broken");
  for (let attempt = 0; attempt < 2; attempt++) {
    const opened = await open(files, "", [{ tag: "new", path: "/a" }, B]);
    assert.match(opened.plan.lostLog, /no longer in "\/a" or any current/);
    // The shard has a log of its own now, and is killed before it has moved its replicas aside.
    files.makeDir("/a/shared.0");
    await opened.close(false);
  }
});

Deno.test("DataDirs do not take a directory for a former one because it is written in another way", async () => {
  const files = new MemoryFiles();
  for (const [logDir, place] of [["", "/a"], ["/log", "/log"]] as const) {
    await (await start(files, logDir)).close(true);
    const slash = logDir === "" ? "" : `${logDir}/`;
    const again = await start(files, slash, [logDir === "" ? { ...A, path: "/a/" } : A]);
    assert.deepEqual(again.plan.formerLogDirs, []);
    assert.ok(files.exists(`${place}/shared.0`), "the log that is written now is there");
    await again.close(true);
  }
});

/** As a backup that copies files. */
function copy(files: MemoryFiles, from: string, to: string): void {
  files.makeDir(to);
  for (const name of files.list(from)) {
    const [source, target] = [`${from}/${name}`, `${to}/${name}`];
    const isDir = files.list(source).length > 0 || name.startsWith("shared.");
    if (isDir) copy(files, source, target);
    else {
      files.open(target, "create").close();
      files.overwrite(target, files.readFile(source));
    }
  }
}

Deno.test("DataDirs know their logs by the mark, wherever directories were moved", async () => {
  const [x, y] = ["/x", "/y"].map((path, i) => ({ tag: `data${i + 1}`, path }));
  const stories: {
    name: string;
    before: [typeof A[], string];
    moves: [string, string][];
    after: [typeof A[], string];
  }[] = [
    { name: "the only one", before: [[A], ""], moves: [["/a", "/x"]], after: [[x!], ""] },
    {
      name: "all",
      before: [[A, B], ""],
      moves: [["/a", "/x"], ["/b", "/y"]],
      after: [[x!, y!], ""],
    },
    {
      name: "the one with the logs",
      before: [[A, B], ""],
      moves: [["/a", "/x"]],
      after: [[x!, B], ""],
    },
    { name: "the other one", before: [[A, B], ""], moves: [["/b", "/y"]], after: [[A, y!], ""] },
    {
      name: "swapped",
      before: [[A, B], ""],
      moves: [["/a", "/t"], ["/b", "/a"], ["/t", "/b"]],
      after: [[A, B], ""],
    },
    { name: "in another order", before: [[A, B], ""], moves: [], after: [[B, A], ""] },
    { name: "data, not logs", before: [[A], "/log"], moves: [["/a", "/x"]], after: [[x!], "/log"] },
    { name: "logs, not data", before: [[A], "/log"], moves: [["/log", "/l"]], after: [[A], "/l"] },
    {
      name: "data and logs",
      before: [[A, B], "/log"],
      moves: [["/a", "/x"], ["/b", "/y"], ["/log", "/l"]],
      after: [[y!, x!], "/l"],
    },
    {
      name: "moved, and logs written elsewhere from now on",
      before: [[A], ""],
      moves: [["/a", "/x"]],
      after: [[x!], "/log"],
    },
  ];
  for (const { name, before, moves, after } of stories) {
    const files = new MemoryFiles();
    const first = await start(files, before[1], before[0]);
    files.makeDir(`${first.plan.logDir}/shared.0/needed`);
    await first.close(false);
    for (const [from, to] of moves) files.rename(from, to);
    const { plan } = await open(files, after[1], after[0]);
    assert.equal(plan.lostLog, "", name);
    const read = [plan.logDir, ...plan.formerLogDirs];
    assert.ok(read.some((dir) => files.exists(`${dir}/shared.0/needed`)), name);
  }
});

Deno.test("DataDirs that were copied leave the logs of the original alone", async () => {
  const files = new MemoryFiles();
  await (await start(files, "")).close(false);
  copy(files, "/a", "/x");
  const restored = await start(files, "", [{ tag: "a", path: "/x" }]);
  assert.deepEqual([restored.plan.lostLog, restored.plan.formerLogDirs], ["", []]);
  assert.equal((await open(files, "")).plan.lostLog, "", "the original has what it had");
});

Deno.test("DataDirs do not take an empty mount point for logs that were moved there", async () => {
  const files = new MemoryFiles();
  await (await start(files, "/log")).close(false);
  files.rename("/log", "/unmounted");
  files.makeDir("/mnt");
  await refuses(open(files, "/mnt"), /^Cannot use "\/mnt".*is missing.*--log-dir \/mnt\/new/);
  files.remove("/mnt");
  files.rename("/unmounted", "/mnt");
  assert.equal((await open(files, "/mnt")).plan.lostLog, "");
});
