// Data directories of a process: which are used, which are not, and what a restart may believe of them. A
// replica in a directory that the server once went on without must never be used again.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { FilesError } from "../../../../src/base/files.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import {
  encodeChecked,
  LayoutError,
  listAside,
  listReplicas,
  type Manifest,
  ReplicaDir,
} from "../../../../storage/replicas/replica_dir.ts";
import { ReplicaCopier, UnsettledCopyError } from "../../../../storage/replicas/replica_copy.ts";
import { recoverShard } from "../../../../storage/replicas/recover_shard.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { seeded } from "../../../support/seed.ts";
import { SnapshotDir } from "../../../../storage/replicas/snapshot_dir.ts";

const DIRS = [{ tag: "a", path: "/a" }, { tag: "b", path: "/b" }, { tag: "c", path: "/c" }];
const PARTITION = partitionId(1, 3);
const MANIFEST: Manifest = {
  partition: PARTITION,
  generation: 7,
  ballot: 2,
  durable: 0,
  syncedSequence: 0,
  tableName: "users",
  partitionCount: 8,
  info: null,
  copies: 0,
};

function open(files: MemoryFiles, dirs = DIRS, nowSeconds = 0, logDir = ""): Promise<DataDirs> {
  return DataDirs.open(files, dirs, { logDir, nowSeconds });
}

function tags(dirs: DataDirs): string {
  return dirs.plan.dataDirs.map(({ tag }) => tag).join("");
}

function isLayoutError(kind: LayoutError["kind"]): (error: unknown) => boolean {
  return (error) => error instanceof LayoutError && error.kind === kind;
}

Deno.test("DataDirs leap over incarnations that an older copy of the disk does not know", async () => {
  const start = async (nowSeconds: number, leap: number) => {
    const files = new MemoryFiles();
    files.makeDir("/a");
    await files.writeFileAtomic("/a/node", encodeChecked({ incarnation: 41 }));
    const dirs = await DataDirs.open(files, DIRS.slice(0, 1), { logDir: "", nowSeconds, leap });
    return dirs.plan.incarnation;
  };
  assert.deepEqual([await start(10, 7), await start(41, 9), await start(50, 7)], [48, 50, 50]);
  assert.equal(await start(2 ** 34, 7), 48, "a clock that is centuries ahead is ignored");
});

Deno.test("DataDirs start above an incarnation that others have heard of", async () => {
  const files = new MemoryFiles();
  const first = await open(files, DIRS, 100);
  await first.outlived(5000);
  await first.close(false);
  files.powerLoss(seeded(1));
  assert.ok((await open(files, DIRS, 200)).plan.incarnation > 5000);
});

Deno.test("DataDirs start incarnations that grow over power losses and a wiped directory", async () => {
  const files = new MemoryFiles();
  let last = 0;
  for (let seed = 0; seed < 30; seed++) {
    const dirs = await open(files, DIRS.slice(0, 1 + seed % 3), seed === 10 ? 5000 : 0);
    assert.ok(dirs.plan.incarnation > last);
    last = dirs.plan.incarnation;
    await dirs.close(false);
    if (seed % 2 === 0) files.powerLoss(seeded(seed));
    if (seed === 9) { for (const { path } of DIRS) files.remove(path); }
  }
  assert.ok(last >= 5000);
});

Deno.test("DataDirs admit one process and refuse what a newer program wrote", async () => {
  const files = new MemoryFiles();
  const first = await open(files);
  await assert.rejects(open(files), (error: FilesError) => error.kind === "exists");
  await assert.rejects(open(files, DIRS.slice(2)), (error: FilesError) => error.kind === "exists");
  await first.close(true);
  files.overwrite("/b/node", encodeChecked({ layout: 3 }));
  await assert.rejects(open(files), isLayoutError("newer"));
  // Nothing of the failed attempt is left locked.
  await assert.rejects(open(files), isLayoutError("newer"));
  for (const name of ["node", "node.copy"]) files.overwrite(`/b/${name}`, utf8("what is this"));
  await assert.rejects(open(files, DIRS.slice(1, 2)), isLayoutError("unreadable"));
  const second = await open(files);
  assert.equal(tags(second), "ac", "one of several that is unreadable is left out");
  assert.match(second.bad[0]!.reason, /checksum/);
  await second.close(true);
});

Deno.test("DataDirs of one directory are those of earlier versions", async () => {
  const files = new MemoryFiles();
  files.makeDir("/a");
  await files.writeFileAtomic("/a/node", encodeChecked({ incarnation: 41 }));
  await ReplicaDir.create(files, "/a", MANIFEST);
  const dirs = await open(files, DIRS.slice(0, 2));
  assert.deepEqual([dirs.plan.incarnation, tags(dirs), dirs.plan.lostLog], [42, "ab", ""]);
  assert.deepEqual(listReplicas(files, "/a"), [PARTITION]);
});

Deno.test("DataDirs go on without a missing directory, and never believe it when it is back", async () => {
  const files = new MemoryFiles();
  await (await open(files)).close(true);
  await ReplicaDir.create(files, "/b", MANIFEST);
  files.rename("/b", "/unmounted");
  const without = await open(files);
  assert.equal(tags(without), "ac");
  assert.match(without.bad[0]!.reason, /"\/b" is empty.*is the disk mounted\?/);
  assert.equal(files.exists("/b"), false, "nothing is written where a disk is missing");
  await without.close(true);
  const still = await open(files);
  assert.equal(tags(still), "ac", "also at the next start");
  assert.equal(await still.exclude("c", "broken"), true);
  await still.close(true);
  files.rename("/c", "/replaced");
  const one = await open(files);
  assert.equal(tags(one), "a", "an empty place is no new disk after a loss at run time either");
  await one.close(true);
  files.rename("/replaced", "/c");
  files.rename("/unmounted", "/b");
  const again = await open(files, DIRS, 700_000);
  assert.equal(tags(again), "abc");
  assert.deepEqual(listReplicas(files, "/b"), []);
  const aside = listAside(files, "/b").map(({ reason, timestamp }) => [reason, timestamp]);
  assert.deepEqual(aside, [["err", 700_000]], "kept from now on, however long the server ran");
  await again.close(true);
  files.remove("/c");
  const renamed = await open(files, [...DIRS.slice(0, 2), { tag: "new", path: "/c" }]);
  assert.deepEqual(renamed.bad, [], "a new disk under a new tag");
});

Deno.test("DataDirs exclude a directory that breaks, over a power loss in any moment", async () => {
  let excluded = 0;
  for (let seed = 0; seed < 60; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    const dirs = await open(files);
    await ReplicaDir.create(files, "/b", MANIFEST);
    let calls = 1 + prng.below(40);
    files.fault = (_operation, path) => {
      if (path.startsWith("/b")) throw new FilesError("io", "broken");
      if (--calls <= 0) throw new FilesError("io", "the machine stops");
    };
    const done = await dirs.exclude("b", "broken").then((is) => is, () => false);
    files.powerLoss(prng);
    files.fault = () => {};
    const again = await open(files);
    assert.equal(tags(again), "abc");
    if (!done) continue;
    excluded++;
    assert.deepEqual(listReplicas(files, "/b"), [], `seed ${seed}`);
  }
  assert.ok(excluded > 10 && excluded < 60, `${excluded} excluded`);
});

Deno.test("DataDirs keep a broken directory until its loss is noted elsewhere", async () => {
  const files = new MemoryFiles();
  const dirs = await open(files);
  files.fault = () => {
    throw new FilesError("io", "nothing works");
  };
  await assert.rejects(dirs.exclude("b", "broken"), FilesError);
  assert.deepEqual([dirs.good.map(({ tag }) => tag), dirs.bad], [["a", "b", "c"], []]);
  files.fault = () => {};
  assert.equal(await dirs.exclude("b", "broken"), true);
  assert.deepEqual(dirs.bad.map(({ tag }) => tag), ["b"]);
});

Deno.test("DataDirs keep every replica over a power loss while they are opened", async () => {
  for (let seed = 0; seed < 60; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    await (await open(files)).close(true);
    for (const { path } of DIRS) await ReplicaDir.create(files, path, MANIFEST);
    let calls = 1 + prng.below(12);
    files.fault = () => {
      if (--calls <= 0) throw new FilesError("io", "the machine stops");
    };
    await open(files).catch(() => {});
    files.powerLoss(prng);
    files.fault = () => {};
    const again = await open(files);
    const kept = again.plan.dataDirs.map(({ path }) => listReplicas(files, path).length);
    assert.deepEqual([tags(again), ...kept], ["abc", 1, 1, 1], `seed ${seed}`);
  }
});

Deno.test("DataDirs use a full disk, and do not start if nothing can be written", async () => {
  const files = new MemoryFiles();
  await (await open(files)).close(true);
  const full = new FilesError("noSpace", "full");
  files.fault = (operation, path) => {
    if (operation === "write" && path.startsWith("/b")) throw full;
  };
  const dirs = await open(files);
  assert.deepEqual([tags(dirs), dirs.bad], ["abc", []]);
  await dirs.close(false);
  files.fault = (operation) => {
    if (operation === "write") throw full;
  };
  await assert.rejects(open(files), full);
});

Deno.test("DataDirs start, serve and end on a disk without a free byte", async () => {
  const files = new MemoryFiles();
  const dir = DIRS.slice(0, 1);
  const first = await open(files, dir);
  await first.recovered();
  await first.close(true);
  files.bytesFree = 0;
  let last = first.plan.incarnation;
  for (const clean of [false, true, false]) {
    const dirs = await open(files, dir, 0, clean ? "" : "/a");
    assert.ok(dirs.plan.incarnation > last);
    last = dirs.plan.incarnation;
    await dirs.recovered();
    await dirs.adoptStore(`a much longer name than before: ${last}`);
    await dirs.close(clean);
    assert.equal((await open(files, dir)).plan.wasClean, clean);
    files.processCrash();
  }
});

Deno.test("DataDirs keep their record over crashes and power losses while starts write", async () => {
  for (let seed = 0; seed < 1000; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    const first = await open(files, DIRS.slice(0, 1));
    await first.adoptStore("abc");
    await first.close(false);
    for (let round = 0; round < 4; round++) {
      // It ends while something is written that may be on the disk as a whole, in part or not at all.
      const stopped = Promise.withResolvers<void>();
      let syncs = prng.below(5);
      files.delay = () => {
        if (syncs-- > 0) return Promise.resolve();
        stopped.resolve();
        return new Promise(() => {});
      };
      const start = open(files, DIRS.slice(0, 1)).then((dirs) => dirs.recovered());
      await Promise.race([start, stopped.promise]);
      if (prng.chance(0.5)) files.processCrash();
      else files.powerLoss(prng);
    }
    files.delay = () => Promise.resolve();
    const again = await open(files, DIRS.slice(0, 1));
    assert.equal(again.store, "abc", `seed ${seed}`);
    assert.ok(again.plan.incarnation > first.plan.incarnation, `seed ${seed}`);
  }
});

Deno.test("DataDirs say when shared logs of an unclean stop are gone", async () => {
  const files = new MemoryFiles();
  const first = await open(files);
  assert.equal(first.plan.logDir, "/a");
  await recoverShard({
    files,
    storage: first.plan,
    shard: 0,
    shardCount: 1,
    incarnation: first.plan.incarnation,
    fsync: "group",
  });
  await first.recovered();
  await first.close(false);
  // Another place now: the old one is still read.
  const moved = await open(files, DIRS, 0, "/log");
  assert.deepEqual([moved.plan.lostLog, moved.plan.formerLogDirs], ["", ["/a"]]);
  files.makeDir("/log/shared.0");
  await moved.recovered();
  await moved.close(false);
  files.remove("/log");
  const lost = await open(files, DIRS, 0, "/log/new");
  assert.match(lost.plan.lostLog, /no longer in "\/log" or any current/);
  await ReplicaDir.create(files, "/b", MANIFEST);
  const { condemned, replicas } = await recoverShard({
    files,
    storage: lost.plan,
    shard: 0,
    shardCount: 1,
    incarnation: lost.plan.incarnation,
    fsync: "group",
  });
  assert.deepEqual(condemned, [{
    partition: PARTITION,
    dataDir: "/b",
    reason: lost.plan.lostLog,
  }]);
  assert.deepEqual(replicas, []);
  await lost.close(true);
  files.remove("/log");
  assert.equal((await open(files)).plan.lostLog, "", "a clean stop needs no log");
});

Deno.test("DataDirs need the logs of the last start that went well, not those of a failed one", async () => {
  for (const clean of [true, false]) {
    const files = new MemoryFiles();
    files.makeDir("/a/shared.0");
    const first = await open(files, DIRS, 0, "/old");
    await first.recovered();
    files.makeDir("/old/shared.0");
    await first.close(clean);
    // The first one fails early, the next one in the middle, also for a directory that is the first one now.
    await (await open(files, DIRS, 0, "/unwritable")).close(false);
    const half = await open(files, [{ tag: "new", path: "/new" }, ...DIRS]);
    files.makeDir("/new/shared.0");
    await half.exclude("c", "broken");
    await half.close(false);
    const { plan } = await open(files, DIRS.slice(0, 2));
    assert.deepEqual([plan.lostLog, plan.wasClean, plan.formerLogDirs], ["", clean, ["/old"]]);
  }
});

/** Counts the files that are open. */
function countOpen(files: MemoryFiles): () => number {
  let count = 0;
  const open = files.open.bind(files);
  files.open = (path, mode) => {
    const file = open(path, mode);
    const close = file.close.bind(file);
    count++;
    file.close = () => {
      count--;
      close();
    };
    return file;
  };
  return () => count;
}

Deno.test("ReplicaCopier leaves one whole replica whenever the machine stops", async () => {
  let copied = 0;
  for (let seed = 0; seed < 120; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    const { plan } = await open(files, DIRS.slice(0, 2));
    const dir = await ReplicaDir.create(files, "/a", MANIFEST);
    const rows = utf8("rows ".repeat(1000));
    await files.writeFileAtomic(`${dir.enginePath}/000001.ldb`, rows);
    let calls = 1 + prng.below(30);
    files.fault = () => {
      if (--calls <= 0) throw new FilesError("io", "the machine stops");
    };
    const opened = countOpen(files);
    const copier = new ReplicaCopier(files, PARTITION, { from: "/a", to: "/b" });
    const outcome = await copier.commit().finally(() => copier.cleanUp().catch(() => {})).then(
      () => "done",
      (error) => error instanceof UnsettledCopyError ? "unsettled" : "failed",
    );
    assert.equal(opened(), 0, `seed ${seed}`);
    if (outcome === "unsettled") continue;
    const done = outcome === "done";
    if (done) copied++;
    files.fault = () => {};
    if (seed % 2 === 0) files.powerLoss(prng);
    const shard = { files, storage: plan, shard: 0, shardCount: 1, incarnation: 9 } as const;
    const { replicas, condemned } = await recoverShard({ ...shard, fsync: "group" });
    assert.deepEqual(condemned, [], `seed ${seed}`);
    assert.equal(replicas.length, 1, `seed ${seed}`);
    const [found] = replicas;
    assert.equal(found!.dir.dataDir, done ? "/b" : "/a", `seed ${seed}`);
    assert.deepEqual(files.readFile(`${found!.dir.enginePath}/000001.ldb`), rows, `seed ${seed}`);
  }
  assert.ok(copied > 20 && copied < 110, `${copied} copied`);
});

Deno.test("ReplicaCopier verifies SST files in advance, and copies only the changes when it commits", async () => {
  const files = new MemoryFiles();
  await open(files, DIRS.slice(0, 2));
  const { enginePath: engine, logPath: log } = await ReplicaDir.create(files, "/a", MANIFEST);
  const put = (path: string, text: string) => files.writeFileAtomic(path, utf8(text));
  const textOf = (path: string) => new TextDecoder().decode(files.readFile(path));
  const format = { corruptionOf: async (path) => textOf(path) === "bad" ? "bad block" : undefined };
  const links = new SnapshotDir(files, format, "/a/links");
  const round = async (copier: ReplicaCopier, tables: Record<string, string>) => {
    for (const [name, text] of Object.entries(tables)) await put(`/a/links/${name}`, text);
    const snapshot = Object.keys(tables).map((name) => ({ name, bytes: 1, isTable: true }));
    for (const file of await copier.pending(links, snapshot)) await file.copy(async () => {});
  };
  const [failing, copier] = [1, 2].map(() =>
    new ReplicaCopier(files, PARTITION, { from: "/a", to: "/b" })
  );
  await assert.rejects(round(failing, { "9.ldb": "bad" }), { kind: "corruption" });
  for (const name of "1234") await put(`${log}/${name}`, "old");
  await round(copier, { "1.ldb": "compacted", "2.ldb": "early" });
  for (const name of ["2.ldb", "2.ldb.link", "3.ldb"]) await put(`${engine}/${name}`, "late");
  files.remove(`${log}/1`);
  for (const name of "34") await put(`${log}/${name}`, "new");
  await copier.commit();
  const { enginePath, logPath } = ReplicaDir.open(files, "/b", PARTITION);
  const found = [enginePath, logPath].flatMap((dir) =>
    files.list(dir).sort().map((name) => `${name} ${textOf(`${dir}/${name}`)}`)
  );
  assert.deepEqual(found, ["2.ldb early", "3.ldb late", "2 old", "3 new", "4 new"]);
});

Deno.test("DataDirs keep the identity of meta's store over restarts and power losses", async () => {
  const files = new MemoryFiles();
  const first = await open(files);
  assert.equal(first.store, "");
  await first.adoptStore("abc");
  files.powerLoss(seeded(1));
  const second = await open(files, DIRS.slice(0, 2));
  assert.equal(second.store, "abc");
  await second.adoptStore("def");
  await second.close(true);
  assert.equal((await open(files)).store, "def");
});
