// The parts of a server that know its data directories: placement, reports and probes.

import assert from "node:assert/strict";
import { FilesError } from "../../../../../src/base/files.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import type { ReplicaReport } from "../../../../../src/schema/types.ts";
import {
  asideOf,
  describeDisks,
  describeLogDisk,
  logSpace,
  totalSpace,
} from "../../../../../roles/replica/control/disk_report.ts";
import { ReplicaPlaces } from "../../../../../storage/replicas/replica_places.ts";
import { DiskWatch } from "../../../../../roles/replica/control/disk_watch.ts";
import { DataDirs } from "../../../../../storage/replicas/data_dir.ts";
import { MemoryFiles } from "../../../../sim/memory_files.ts";

const DIRS = [{ tag: "a", path: "/a" }, { tag: "b", path: "/b" }];
const P = partitionId(1, 3);

Deno.test("ReplicaPlaces gives a new replica to the disk with most room per replica", () => {
  const free: Record<string, number> = { "/a": 1000, "/b": 500 };
  const space = (path: string) => ({ totalBytes: 10_000, freeBytes: free[path]! });
  const disks = new ReplicaPlaces({
    files: new MemoryFiles(),
    dirs: DIRS,
    reserveBytes: 300,
    space,
  });
  const counts = () => [disks.count("a"), disks.count("b")];
  for (let index = 0; index < 6; index++) {
    const partition = partitionId(1, index);
    disks.put(partition, disks.choose(partition).path);
  }
  assert.deepEqual(counts(), [4, 2]);
  free["/a"] = 200;
  assert.equal(disks.choose(partitionId(2, 0)).tag, "b", "a is nearly full");
  free["/b"] = 200;
  assert.throws(
    () => disks.choose(partitionId(2, 0)),
    (error: FilesError) => error.kind === "noSpace",
  );
  free["/a"] = free["/b"] = 5000;
  assert.equal(disks.drop("a").length, 4);
  assert.deepEqual([counts(), disks.choose(partitionId(2, 0)).tag], [[0, 2], "b"]);
});

Deno.test("ReplicaPlaces never places a replica beside what is left of another", () => {
  const files = new MemoryFiles();
  files.makeDir("/a/replicas/1.3");
  const disks = new ReplicaPlaces({ files, dirs: DIRS, reserveBytes: 0 });
  assert.equal(disks.choose(P).tag, "b");
});

Deno.test("describeDisks() tells every directory, and one disk counts once", () => {
  const report = (disk: string, status: ReplicaReport["status"]) =>
    ({ disk, status }) as ReplicaReport;
  const bad = [{ tag: "c", path: "/c", reason: "gone" }];
  const space = () => ({ totalBytes: 1000, freeBytes: 50 });
  const partition = P;
  const aside = (path: string) =>
    ["ahead", "err"].map((reason) => {
      return { path: `${path}/1.3.${reason}.17`, partition, reason, timestamp: 17 };
    });
  const rows = describeDisks({ good: DIRS, bad, reserveBytes: 200, space, aside }, [
    report("a", "primary"),
    report("a", "secondary"),
    report("b", "inactive"),
  ]);
  assert.deepEqual(
    rows.map(({ tag, state, replicas, primaries }) => [tag, state, replicas, primaries]),
    [
      ["a", "low", 2, 1],
      ["b", "low", 1, 0],
      ["c", "bad", 0, 0],
    ],
  );
  assert.deepEqual(rows.map(({ ahead }) => ahead), [["/a/1.3.ahead.17"], ["/b/1.3.ahead.17"], []]);
  assert.deepEqual(totalSpace(rows, () => "sda"), { totalBytes: 1000, freeBytes: 50 });
  assert.deepEqual(totalSpace(rows, (path) => path), { totalBytes: 2000, freeBytes: 100 });
});

Deno.test("asideOf() tells what it saw last while a directory cannot be listed", () => {
  const files = new MemoryFiles();
  files.makeDir("/a/replicas/1.3.ahead.17");
  files.makeDir("/b/replicas");
  const aside = asideOf(files);
  const reasons = (path: string) => aside(path).map(({ reason }) => reason);
  assert.deepEqual(reasons("/a"), ["ahead"]);
  const { list } = files;
  files.list = () => {
    throw new FilesError("noFile", "Too many open files");
  };
  assert.deepEqual([reasons("/a"), reasons("/b")], [["ahead"], []]);
  files.list = list;
  files.remove("/a/replicas/1.3.ahead.17");
  assert.deepEqual(reasons("/a"), []);
});

Deno.test("logSpace() looks at a directory of the logs' own, and at no data directory twice", () => {
  const space = (path: string) => ({ totalBytes: 1000, freeBytes: path === "/log" ? 50 : 0 });
  assert.equal(logSpace({ logDir: "/log", dataDirs: DIRS }, space)?.freeBytes, 50);
  assert.equal(logSpace({ logDir: "/a", dataDirs: DIRS }, space), undefined);
});

Deno.test("DiskWatch leaves a directory that fails, but never a full one or the last", async () => {
  const files = new MemoryFiles();
  const dirs = await DataDirs.open(files, DIRS, { logDir: "", nowSeconds: 0 });
  const lost: string[] = [];
  const watch = new DiskWatch({ files, dirs, logger: SILENT, onLost: ({ tag }) => lost.push(tag) });
  const look = async (tag: string) => {
    watch.suspect(tag);
    await watch.stop();
  };
  await look("b");
  for (const kind of ["noSpace", "noFile"] as const) {
    files.fault = (operation) => {
      if (operation === "write") throw new FilesError(kind, "full");
    };
    await look("b");
  }
  assert.deepEqual(lost, []);
  files.fault = (_operation, path) => {
    if (path.startsWith("/b")) throw new FilesError("io", "broken");
  };
  await look("b");
  await watch.probeAll();
  await watch.probeAll();
  assert.deepEqual(lost, [], "the errors may be transient");
  await watch.probeAll();
  assert.deepEqual([lost, dirs.bad.map(({ reason }) => reason)], [["b"], ["broken"]]);
  files.fault = () => {};
  files.remove("/a/node");
  await look("a");
  assert.deepEqual([lost, dirs.good.length], [["b"], 1]);
  const states = () => {
    const space = () => ({ totalBytes: 1000, freeBytes: 500 });
    const rows = describeDisks({ ...watch.found, reserveBytes: 0, space, aside: () => [] }, []);
    return rows.map(({ tag, state, reason }) => [tag, state, reason.replace(/:.*/, "")].join(" "));
  };
  assert.deepEqual(states(), ["b bad broken", 'a bad "/a/node" is missing']);
  files.open("/a/node", "create").close();
  await look("a");
  assert.deepEqual(states(), ["a good ", "b bad broken"], "it is mounted again");
});

Deno.test("DiskWatch waits for the directory of the shared logs, however long its I/O errors last", async () => {
  const files = new MemoryFiles();
  const dirs = await DataDirs.open(files, DIRS, { logDir: "", nowSeconds: 0 });
  const watch = new DiskWatch({ files, dirs, logger: SILENT, onLost: () => {} });
  await watch.stop();
  files.fault = (_operation, path) => {
    if (path.startsWith("/a")) throw new FilesError("io", "broken");
  };
  for (let i = 0; i < 10; i++) await watch.probeAll();
  assert.deepEqual(watch.found, { good: [], bad: [{ ...DIRS[0], reason: "broken" }] });
  files.fault = () => {};
  await watch.probeAll();
  assert.deepEqual(watch.found, { good: DIRS, bad: [] });
});

Deno.test("The shards of a server together use all its disks evenly", () => {
  for (
    const [count, length, replicas] of [[8, 8, 8], [8, 8, 32], [8, 8, 500], [2, 8, 8], [8, 3, 16], [
      4,
      6,
      12,
    ]]
  ) {
    const dirs = Array.from({ length }, (_, i) => ({ tag: `d${i}`, path: `/${i}` }));
    const space = (path) => ({ totalBytes: 2000, freeBytes: 1000 + Number(path.slice(1)) });
    const shards = Array.from(
      { length: count },
      (_, index) =>
        new ReplicaPlaces({
          files: new MemoryFiles(),
          dirs,
          reserveBytes: 0,
          space,
          shard: { index, count },
        }),
    );
    for (let i = 0; i < replicas; i++) {
      const [places, partition] = [shards[i % count], partitionId(1, i)];
      places.put(partition, places.choose(partition).path);
    }
    const counts = dirs.map(({ tag }) =>
      shards.reduce((sum, places) => sum + places.count(tag), 0)
    );
    const [least, most] = [Math.min(...counts), Math.max(...counts)];
    assert.ok(least > 0 && most - least <= Math.max(2, 0.1 * most), `${count} shards: ${counts}`);
  }
});

/** A watch over the directories /a and /b, with the shared logs elsewhere. */
async function watched(review = () => Promise.resolve()) {
  const files = new MemoryFiles();
  const dirs = await DataDirs.open(files, DIRS, { logDir: "/log", nowSeconds: 0 });
  const events: string[] = [];
  const watch = new DiskWatch({
    ...{ files, dirs, logger: SILENT, review },
    onLost: ({ tag }) => events.push(`lost ${tag}`),
    onReturned: ({ tag }) => events.push(`back ${tag}`),
  });
  await watch.stop();
  /** Runs probes while the directories that match fail. @returns What has happened. */
  const probe = async (count: number, failing = /^$/) => {
    files.fault = (_operation, path) => {
      if (failing.test(path)) throw new FilesError("io", "broken");
    };
    for (let i = 0; i < count; i++) await watch.probeAll();
    return events.splice(0);
  };
  return { files, dirs, watch, probe };
}

Deno.test("DiskWatch takes a directory back when it works again, later after each relapse", async () => {
  const { files, dirs, probe } = await watched();
  for (const probes of [2, 4, 8]) {
    assert.deepEqual(await probe(10, /^\/b/), ["lost b"]);
    assert.deepEqual([await probe(probes - 1), await probe(1)], [[], ["back b"]]);
  }
  await probe(64);
  assert.deepEqual([await probe(3, /^\/b/), await probe(2)], [["lost b"], ["back b"]]);
  await dirs.close(true);
  const reopened = await DataDirs.open(files, DIRS, { logDir: "/log", nowSeconds: 0 });
  assert.deepEqual([reopened.good, reopened.bad], [DIRS, []]);
});

Deno.test("DiskWatch takes back neither another server's disk nor one whose review fails", async () => {
  const foreign = await watched();
  await foreign.probe(3, /^\/b/);
  await foreign.probe(0);
  foreign.files.remove("/b");
  await (await DataDirs.open(foreign.files, [DIRS[1]], { logDir: "", nowSeconds: 0 })).close(true);
  const failing = await watched(() => Promise.reject(new Error("A log cannot be read")));
  await failing.probe(3, /^\/b/);
  for (const { probe, dirs } of [foreign, failing]) {
    assert.deepEqual([await probe(20), dirs.bad.length], [[], 1]);
  }
});

Deno.test("DiskWatch leaves no directory while all of them fail", async () => {
  const { watch, probe } = await watched();
  assert.deepEqual([await probe(10, /^\/[ab]/), watch.found.good], [[], []]);
  assert.deepEqual([await probe(1), watch.found], [[], { good: DIRS, bad: [] }]);
});

Deno.test("A disk that refuses writes is reported as full, also that of the shared logs", () => {
  const space = () => ({ totalBytes: 1000, freeBytes: 900 });
  const sources = { good: DIRS, bad: [], reserveBytes: 0, space, aside: () => [] };
  const rows = describeDisks({ ...sources, full: [DIRS[1].path] });
  assert.deepEqual(rows.map(({ state, isFull }) => [state, isFull]), [["good", undefined], [
    "low",
    true,
  ]]);
  assert.equal(describeLogDisk({ logDir: "/log", dataDirs: DIRS }, ["/log"]).isFull, true);
  assert.equal(describeLogDisk({ logDir: "/a", dataDirs: DIRS }, ["/a"]), undefined);
});
