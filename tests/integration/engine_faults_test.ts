// The engine on a failing disk, and its threads. Each story runs in a process of its own.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { getPriority, setPriority } from "node:os";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { diskActivity, isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { verifyDatabase } from "../../storage/leveldb/table_links.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { builtAddon } from "../support/addons.ts";
import { CorruptibleLevel, keyOf } from "../support/corruptible_level.ts";
import { FaultyDisk } from "../support/faults/faulty_disk.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const put = (engine) => engine.write(WriteBatch.from([{ key: keyOf(0), value: Uint8Array.of(1) }]));

/** The IDs of this process's threads whose names start with a prefix. */
function threadsNamed(prefix) {
  return readdirSync("/proc/self/task").filter((id) => {
    try {
      return Deno.readTextFileSync(`/proc/self/task/${id}/comm`).startsWith(prefix);
    } catch {
      // The thread has exited since the listing.
      return false;
    }
  });
}

async function readErrors(faults) {
  await using level = await CorruptibleLevel.create({ valueBytes: 1000 });
  await level.engine.close();
  faults.inject("badSector", `${level.dir}/MANIFEST*`);
  await assert.rejects(openLevelEngine(level.dir), { kind: "io" });
  faults.heal();
  const unreadableFiles = new Set();
  const engine = level.engine = await openLevelEngine(level.dir, {
    cacheBytes: 0,
    unreadableFiles,
  });
  const getAll = (source) => Array.from({ length: 200 }, (_, row) => source.get(keyOf(row)).length);
  const closed = engine.closedReader();
  faults.inject("badSector", level.path, 50_000);
  assert.throws(() => getAll(closed), { kind: "io" });
  const reads = [
    async () => getAll(engine),
    () => engine.range({}).next(1000),
    () =>
      Array.fromAsync(verifyDatabase({ tableFiles: () => engine.tableFiles(), unreadableFiles })),
    ...isBuiltAddon ? [() => level.compact()] : [],
  ];
  for (const read of reads) {
    unreadableFiles.clear();
    const { hits } = faults;
    await assert.rejects(read);
    assert.deepEqual(
      [unreadableFiles.has(level.path), engine.damage],
      [true, undefined],
      `${read}`,
    );
    if (isBuiltAddon) assert.equal(faults.hits, hits + 1, "A read continued after an error");
  }
  faults.heal();
  assert.deepEqual(getAll(engine), Array(200).fill(1000));
  await put(engine);
  await level.compact();
}

async function hungDisk(faults) {
  const root = Deno.makeTempDirSync();
  const open = async (disk, i) => {
    const engine = await openLevelEngine(`${root}/${disk}/replicas/${i}`, { disk, cacheBytes: 0 });
    await put(engine).then(() => engine.flush());
    return engine;
  };
  const count = 10 + navigator.hardwareConcurrency;
  const hung = await Promise.all(Array.from({ length: count }, (_, i) => open("hung", i)));
  faults.inject("hung", `${root}/hung/*`);
  const stuck = hung.flatMap((engine, i) => [
    i % 2 ? engine.compact(keyOf(0), keyOf(1)) : put(engine).then(() => engine.flush()),
    ...Array.from({ length: 8 }, () => engine.range({}).next(1)),
    ...Array.from({ length: 8 }, () => diskFiles.syncDir(`${root}/hung/replicas/${i}`)),
  ]);
  await waitFor("the pools to fill", () => faults.hits >= 32 + 4 + 1 + 16);
  const good = await open("good", 0);
  await good.compact(keyOf(0), keyOf(1));
  assert.equal((await good.range({}).next(5)).length, 1);
  await good.close();
  assert.deepEqual(diskActivity("good"), { oldestRead: 0, syncedFiles: 2 });
  assert.notEqual(diskActivity("hung").oldestRead, 0);
  faults.heal();
  await Promise.all(stuck);
  await Promise.all(hung.map((engine) => engine.close()));
  Deno.removeSync(root, { recursive: true });
}

async function priorities() {
  const usual = getPriority();
  setPriority(19);
  await using level = await CorruptibleLevel.create();
  await level.compact();
  const threads = threadsNamed("engine-");
  assert(threads.length >= 4);
  for (const id of threads) assert.equal(getPriority(Number(id)), usual);
}

async function idleThreads(faults) {
  const usual = getPriority();
  setPriority(19);
  await using level = await CorruptibleLevel.create();
  await level.engine.close();
  const engine = level.engine = await openLevelEngine(level.dir, { cacheBytes: 0 });
  for (let burst = 0; burst < 2; burst++) {
    faults.inject("hung", level.path);
    const reads = Array.from({ length: 32 }, () => engine.range({}).next(1));
    await waitFor("the pool to grow", () => threadsNamed("engine-read").length === 32);
    for (const id of threadsNamed("engine-read")) assert.equal(getPriority(Number(id)), usual);
    faults.heal();
    for (const rows of await Promise.all(reads)) assert.equal(rows.length, 1);
    // Occasional reads must not keep the surplus threads alive.
    await waitFor("the pool to shrink", async () => {
      await engine.range({}).next(1);
      return threadsNamed("engine-read").length <= 2;
    });
  }
}

async function backupThreads() {
  const script = import.meta.resolve("../../roles/replica/services/backup/backup_worker.ts");
  const before = readdirSync("/proc/self/fd").length;
  for (let i = 0; i < 10; i++) {
    const worker = new Worker(script, { type: "module" });
    await new Promise((loaded) => worker.onmessage = loaded);
    worker.terminate();
  }
  await waitFor("the descriptors", () => readdirSync("/proc/self/fd").length < before + 8);
}

const STORIES = [
  ["A read error is no corruption, and the database works afterwards", readErrors, "built"],
  ["A read error is no corruption with the published addon", readErrors, "published"],
  ["A hung disk leaves threads of every pool to the other disks", hungDisk, "built"],
  ["The engine's threads do not inherit the priority of a caller", priorities, "built"],
  ["The engine's threads exit after a burst, and start again for the next", idleThreads, "built"],
  ["Backup threads that have ended keep no descriptors", backupThreads, "built"],
];

if (import.meta.main) await STORIES[Deno.args[0]][1](new FaultyDisk());

for (const [i, [title, , addon]] of STORIES.entries()) {
  Deno.test(title, needs(builtAddon, "cc"), async () => {
    using faults = await FaultyDisk.create();
    await faults.run(import.meta.url, [i], addon);
  });
}
