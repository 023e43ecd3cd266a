// A process that may open no more files, for real: disk and database say what is wrong, lose nothing, and go on when
// they can have files again. It is a process of its own, for everything else in it would fail as well.

import assert from "node:assert/strict";
import { EngineError } from "../../storage/engine/engine.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { FilesError } from "../../src/base/files.ts";
import { openLog } from "../../src/observe/log.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

const SHELL = "/bin/sh";
const ROWS = 20;

Deno.test("diskFiles and LevelEngine go on after there were too many open files", async () => {
  const root = Deno.makeTempDirSync({ prefix: "pegasus-files-" });
  const config = new URL("../../deno.json", import.meta.url).pathname;
  const script = new URL(import.meta.url).pathname;
  const run = `ulimit -n 100 && exec "$0" run --no-check -A --config "$1" "$2" "$3"`;
  const args = ["-c", run, Deno.execPath(), config, script, root];
  const { success, stderr } = await new Deno.Command(SHELL, { args }).output();
  Deno.removeSync(root, { recursive: true });
  assert(success, new TextDecoder().decode(stderr));
});

/** Opens files until there may be no more. @returns A function that closes them. */
function takeAll(): () => void {
  const taken: Deno.FsFile[] = [];
  try {
    for (;;) taken.push(Deno.openSync("/dev/null"));
  } catch {
    return () => taken.forEach((file) => file.close());
  }
}

/** The shortage starts after the flush has listed the directory, and ends before it lists it again. */
async function flushDuringShortage(engine): Promise<void> {
  const list = Deno.readDirSync;
  await engine.flush();
  Deno.readDirSync = (path) => {
    const entries = [...list(path)];
    const giveBack = takeAll();
    Deno.readDirSync = (path) => {
      giveBack();
      Deno.readDirSync = list;
      return list(path);
    };
    return entries.values();
  };
  await engine.flush();
  assert.equal(Deno.readDirSync, list);
}

/** A private log writes to its segment while a sync of that segment is running. */
async function writeDuringSync(path: string): Promise<void> {
  const file = diskFiles.open(path, "create");
  const giveBack = takeAll();
  const refusals = [];
  // The sync runs in another thread, and sometimes completes before the write.
  for (let attempt = 0; attempt < 100 && refusals.length === 0; attempt++) {
    const syncing = file.sync();
    try {
      file.write(new Uint8Array([7]), 0);
    } catch (error) {
      refusals.push(error.kind);
    }
    await syncing;
  }
  assert.deepEqual(refusals, ["noFile"]);
  file.write(new Uint8Array([7]), 0);
  giveBack();
  file.close();
  assert.deepEqual(diskFiles.readFile(path), new Uint8Array([7]));
}

async function story(root: string): Promise<void> {
  // A server registers its signal listeners at startup. Otherwise Deno creates its signal pipe later, and panics if it cannot.
  Deno.addSignalListener("SIGTERM", () => Deno.exit(143));
  const isTold = (error: unknown) =>
    (error instanceof FilesError || error instanceof EngineError) && error.kind === "noFile" &&
    /too many open files.*raise the open file limit/i.test(error.message);
  const row = (i: number) => ({ key: new Uint8Array([i]), value: new Uint8Array(10_000) }) as const;
  const path = `${root}/file`;
  await diskFiles.writeFileAtomic(path, new Uint8Array([1]));
  await writeDuringSync(`${root}/log`);
  const engine = await openLevelEngine(`${root}/a`, { writeBufferBytes: 64 * 1024 });
  let logged = "";
  const write = (line) => logged += line;
  const logger = openLog({ level: "info", format: "text", write, monotonicMs: () => 0 }).logger(
    "t",
  );
  const giveBack = takeAll();
  await diskFiles.syncDir(root).catch((error) => logger.error("Failed", { error }));
  assert.match(logged, /Too many open files/);
  assert.doesNotMatch(logged, /disk_files\.ts/, "formatting a stack trace can crash Deno here");
  assert.throws(() => diskFiles.open(path, "read"), isTold);
  await assert.rejects(diskFiles.syncDir(root), isTold);
  await assert.rejects(diskFiles.writeFileAtomic(path, new Uint8Array([2])), isTold);
  await assert.rejects(openLevelEngine(`${root}/b`), isTold);
  // The memtable is full after a few rows: then LevelDB wants another log.
  let written = 0;
  const refused = (async () => {
    for (; written < ROWS; written++) await engine.write(WriteBatch.from([row(written)]));
  })();
  await assert.rejects(refused, isTold);
  giveBack();
  assert.deepEqual(diskFiles.readFile(path), new Uint8Array([1]));
  for (; written < ROWS; written++) await engine.write(WriteBatch.from([row(written)]));
  if (isBuiltAddon) {
    await engine.flush();
    await engine.write(WriteBatch.from([row(0)]));
    await assert.rejects(engine.flush().finally(takeAll()), isTold);
    await engine.flush();
  } else await flushDuringShortage(engine);
  for (let i = 0; i < ROWS; i++) assert.equal(engine.get(row(i).key)?.length, 10_000);
  await engine.close();
}

if (import.meta.main) await story(Deno.args[0]!);
