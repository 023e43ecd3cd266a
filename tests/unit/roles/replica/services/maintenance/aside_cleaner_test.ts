// Directories that were moved aside go when their time is over, a few files at a time, and nothing else goes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import {
  AsideCleaner,
  asideSettingsOf,
  expiredAside,
} from "../../../../../../roles/replica/services/maintenance/aside_cleaner.ts";
import {
  type AskMeta,
  leaderless,
} from "../../../../../../roles/replica/services/maintenance/leaderless.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { ListTables, type QueryConfig } from "../../../../../../src/schema/messages/meta_rpc.ts";
import type { RequestOf } from "../../../../../../src/schema/messages/rpc.ts";
import { emptyConfig } from "../../../../../../src/schema/partition_config.ts";
import { defaultSettings } from "../../../../../support/default_settings.ts";
import { tableInfo } from "../../../../../support/table_info.ts";
import { listAside } from "../../../../../../storage/replicas/replica_dir.ts";
import { MemoryFiles } from "../../../../../sim/memory_files.ts";

const DAY_MS = 86_400_000;
const SETTINGS = { garbageKeepMs: DAY_MS, garbageKeepBytes: 1e9, damagedKeepMs: 7 * DAY_MS };
const SILENT = { debug() {}, info() {}, warn() {}, error() {} };

/** The clock of a process that has run since the start of 1970, so that the times in directory names count. */
function clockAt(wall: number) {
  let isStarted = false;
  return { now: () => ({ mono: isStarted ? wall : (isStarted = true, 0), wall }) };
}

async function make(files: MemoryFiles, name: string, count: number): Promise<void> {
  const path = `/d/replicas/${name}`;
  files.makeDir(`${path}/data.1`);
  files.makeDir(`${path}/log.1`);
  files.makeDir(`${path}/shared`);
  await files.writeFileAtomic(`${path}/manifest`, utf8("m"));
  for (let i = 0; i < count; i++) await files.writeFileAtomic(`${path}/data.1/${i}`, utf8("x"));
}

Deno.test("expiredAside keeps garbage for a day, damaged replicas for a week, anything else for ever", () => {
  const dir = (reason: string) => ({ path: reason, partition: 1, reason, timestamp: 1000 });
  const all = ["gar", "err", "log", "ori"].map(dir);
  const after = (ms: number) =>
    expiredAside(all, SETTINGS, 1_000_000 + ms).map(({ reason }) => reason);
  assert.deepEqual(after(DAY_MS - 1), []);
  assert.deepEqual(after(DAY_MS), ["gar"]);
  assert.deepEqual(after(7 * DAY_MS), ["gar", "err", "log"]);
  assert.deepEqual(after(1000 * DAY_MS), ["gar", "err", "log"]);
});

Deno.test("expiredAside keeps every copy of a partition that no other server has", () => {
  const dir = (partition: number, reason: string) => {
    return { path: `${partition}.${reason}`, partition, reason, timestamp: 1000 };
  };
  const all = [dir(1, "err"), dir(1, "gar"), dir(2, "err"), dir(1, "kept")];
  const over = expiredAside(all, SETTINGS, 1000 * DAY_MS).map(({ path }) => path);
  assert.deepEqual(over, ["2.err"]);
});

Deno.test("AsideCleaner removes what is over in small steps, and touches no replica", async () => {
  const files = new MemoryFiles();
  await make(files, "1.0", 3);
  await make(files, "1.1.gar.1000", 100);
  await make(files, "1.2.err.1000", 1);
  await make(files, "1.3.gar.200000", 1);
  const cleaner = new AsideCleaner({
    files,
    dataDirs: () => ["/missing", "/d"],
    settings: () => SETTINGS,
    clock: clockAt(1_000_000 + DAY_MS),
    logger: SILENT,
    leaderless: () => Promise.resolve(new Set()),
  });
  let steps = 0;
  while (await cleaner.step() < 1000) steps++;
  assert.ok(steps >= 6, `${steps} steps`);
  assert.deepEqual(listAside(files, "/d").map(({ reason }) => reason), ["err", "gar"]);
  assert.deepEqual(files.list("/d/replicas"), ["1.0", "1.2.err.1000", "1.3.gar.200000"]);
  assert.equal(files.list("/d/replicas/1.0/data.1").length, 3);
});

Deno.test("AsideCleaner keeps what may be the last copy, also while meta does not answer", async () => {
  const files = new MemoryFiles();
  for (const index of [0, 1, 2]) await make(files, `1.${index}.err.1000`, 1);
  await make(files, "2.0.err.1000", 1);
  await make(files, "3.0.err.1000", 1);
  await make(files, "4.0.gar.1000", 1);
  let isThere = false;
  const tables = [
    tableInfo({ partitionCount: 3 }),
    tableInfo({ tableId: 2, status: "dropped", expiresAt: 2001 }),
    tableInfo({ tableId: 4, status: "dropped", expiresAt: 2000 }),
  ];
  const ask = (rpc: unknown, request: unknown) => {
    if (!isThere) return Promise.reject(new Error("No answer"));
    if (rpc === ListTables) return Promise.resolve({ tables, health: [] });
    const { table, indices } = request as RequestOf<typeof QueryConfig>;
    assert.deepEqual([table, indices], ["t", [0, 1, 2]]);
    const partitions = indices.map((index) => {
      return { ...emptyConfig(partitionId(1, index), 1), primary: index === 1 ? "" : "n1:1" };
    });
    return Promise.resolve({ partitions });
  };
  const cleaner = new AsideCleaner({
    files,
    dataDirs: () => ["/d"],
    settings: () => SETTINGS,
    clock: clockAt(1_000_000 + 8 * DAY_MS),
    logger: SILENT,
    leaderless: (partitions) => leaderless(ask as AskMeta, partitions, 2_000_000),
  });
  const { length } = files.list("/d/replicas");
  while (await cleaner.step() < 1000);
  assert.equal(files.list("/d/replicas").length, length);
  isThere = true;
  while (await cleaner.step() < 1000);
  // The third table does not exist any more, and the fourth can no longer be recalled.
  assert.deepEqual(files.list("/d/replicas"), ["1.1.err.1000", "2.0.err.1000"]);
});

Deno.test("AsideCleaner removes the oldest garbage beyond the size limit, but none in its first hour", async () => {
  const files = new MemoryFiles();
  const names = ["1.0.err.1000", "1.1.gar.1000", "1.2.gar.2000", "1.3.gar.3000", "1.4.gar.9000"];
  for (const name of names) await make(files, name, 10);
  const left = async (garbageKeepBytes: number) => {
    const cleaner = new AsideCleaner({
      files,
      dataDirs: () => ["/d"],
      settings: () => ({ ...SETTINGS, garbageKeepBytes }),
      clock: clockAt(10_000_000),
      logger: SILENT,
      leaderless: () => Promise.resolve(new Set()),
    });
    for (let i = 0; i < 20; i++) await cleaner.step();
    return files.list("/d/replicas");
  };
  assert.deepEqual(await left(40), names);
  assert.deepEqual(await left(25), ["1.0.err.1000", "1.3.gar.3000", "1.4.gar.9000"]);
  assert.deepEqual(await left(0), ["1.0.err.1000", "1.4.gar.9000"]);
});

Deno.test("garbage-keep follows retention unless it is set", () => {
  const settings = { ...defaultSettings(), retention: { retentionMs: 5000, retentionBytes: 800 } };
  const limits = {
    garbageKeepMs: 5000,
    garbageKeepBytes: 700,
    stopBytes: 256 * 2 ** 20,
    damagedKeepMs: 7 * DAY_MS,
  };
  assert.deepEqual(asideSettingsOf(settings), limits);
  const aside = { ...settings.aside, garbageKeepMs: 0 };
  assert.deepEqual(asideSettingsOf({ ...settings, aside }), { ...limits, garbageKeepMs: 0 });
});

Deno.test("AsideCleaner removes new garbage from a nearly full disk, unless it may be the last copy", async () => {
  const files = new MemoryFiles();
  for (const name of ["1.0.gar.1000", "1.1.gar.1000", "1.2.err.1000"]) await make(files, name, 1);
  let freeBytes = 5e9;
  const cleaner = new AsideCleaner({
    files,
    dataDirs: () => ["/d"],
    settings: () => ({ ...SETTINGS, stopBytes: 1e8 }),
    clock: clockAt(1_000_000),
    logger: SILENT,
    space: () => ({ totalBytes: 1e10, freeBytes }),
    leaderless: () => Promise.resolve(new Set([partitionId(1, 1)])),
  });
  while (await cleaner.step() < 1000);
  assert.equal(files.list("/d/replicas").length, 3);
  freeBytes = 2e8;
  while (await cleaner.step() < 1000);
  assert.deepEqual(files.list("/d/replicas"), ["1.1.gar.1000", "1.2.err.1000"]);
});

Deno.test("AsideCleaner keeps a directory for its retention, whatever clock dated its name", async () => {
  const start = 20_000 * DAY_MS;
  for (const wrongMs of [-365 * DAY_MS, 0, 365 * DAY_MS]) {
    const files = new MemoryFiles();
    for (const reason of ["err", "log"]) {
      await make(files, `1.0.${reason}.${(start + wrongMs) / 1000}`, 1);
    }
    /** Starts a process at a time, and returns how many directories it leaves. */
    const run = async (wall: number, deletion = wall) => {
      const cleaner = new AsideCleaner({
        files,
        dataDirs: () => ["/d"],
        settings: () => SETTINGS,
        clock: { now: () => ({ mono: 0, wall, deletion }) },
        logger: SILENT,
        leaderless: () => Promise.resolve(new Set()),
      });
      while (await cleaner.step() < 1000);
      return files.list("/d/replicas").length;
    };
    assert.equal(await run(start + wrongMs, 0), 2, "The cluster time is not known yet");
    assert.equal(await run(start), 2);
    assert.equal(await run(start + 7 * DAY_MS - 1), 2);
    assert.equal(await run(start + 7 * DAY_MS), 0);
  }
});
