// When a disk counts as full, and who hears of it.

import assert from "node:assert/strict";
import { partitionId } from "../../../../../../src/base/ids.ts";
import type { ReplicaEvent } from "../../../../../../src/replication/io.ts";
import {
  DiskRoom,
  roomForRetry,
  RoomTeller,
} from "../../../../../../roles/replica/services/maintenance/disk_room.ts";

const MIB = 1024 * 1024;

function room(stopBytes: number, totalBytes = 1000 * MIB, more = {}) {
  const free = new Map([["/a", 500 * MIB], ["/b", 500 * MIB], ["/log", 500 * MIB]]);
  let mono = 1000;
  const made = new DiskRoom({
    dataDirs: [{ tag: "a", path: "/a" }, { tag: "b", path: "/b" }],
    logDir: "/log",
    stopBytes,
    clock: { now: () => ({ mono, wall: 0 }) },
    space: (path) => ({ totalBytes, freeBytes: free.get(path)! }),
    ...more,
  });
  const pass = (ms: number) => {
    mono += ms;
    return made.look();
  };
  return { room: made, free, pass };
}

Deno.test("DiskRoom is full below the bound and not before there is clearly more", () => {
  const { room: disks, free, pass } = room(20 * MIB);
  assert.equal(pass(500), false);
  free.set("/a", 19 * MIB);
  assert.equal(pass(300), false, "looks are apart");
  assert.equal(pass(200), true);
  assert.deepEqual([disks.isFull("a"), disks.isFull("b")], [true, false]);
  assert.deepEqual(disks.fullPaths, ["/a"]);
  free.set("/a", 22 * MIB);
  assert.equal(pass(500), false);
  free.set("/a", 26 * MIB);
  assert.equal(pass(500), true);
  assert.equal(disks.isFull("a"), false);
});

Deno.test("DiskRoom says that a disk gets scarce before it is full", () => {
  const { room: disks, free, pass } = room(20 * MIB);
  const scarce = () => ["/a", "/b"].map((dir) => disks.of(`${dir}/replicas/1.0`).isScarce);
  pass(500);
  assert.deepEqual(scarce(), [false, false]);
  free.set("/a", 59 * MIB);
  assert.equal(pass(500), false);
  assert.deepEqual(scarce(), [true, false]);
  free.set("/a", 61 * MIB);
  pass(500);
  assert.deepEqual(scarce(), [false, false]);
});

Deno.test("DiskRoom takes a twentieth of a small disk, and the log's disk concerns everybody", () => {
  const { room: disks, free, pass } = room(256 * MIB, 100 * MIB);
  free.set("/log", 4 * MIB);
  assert.equal(pass(500), true);
  assert.deepEqual([disks.isFull("a"), disks.isFull("b")], [true, true]);
});

Deno.test("DiskRoom believes a refused write more than the disk's own figures", () => {
  const { room: disks, pass, free } = room(0);
  pass(500);
  free.set("/b", 1 * MIB);
  disks.of("/b/replicas/1.0/data.1").refused(new Error("No space left"));
  assert.equal(disks.of("/b/replicas/1.0/data.1").isFull, true);
  assert.equal(disks.of("/a/replicas/1.1/data.1").isFull, false);
  assert.equal(pass(0), true);
  assert.equal(pass(900), false);
  assert.equal(disks.isFull("b"), true);
  assert.equal(pass(500), false, "next to nothing is not room again");
  free.set("/b", 17 * MIB);
  assert.equal(pass(500), true);
  assert.equal(disks.isFull("b"), false);
});

Deno.test("RoomTeller tells each replica how its own disk stands, newcomers too", () => {
  const { room: disks, free, pass } = room(20 * MIB);
  pass(500);
  const heard: string[] = [];
  const driver = (index: number) => ({
    partition: partitionId(1, index),
    deliver: (event: ReplicaEvent) => {
      if (event.kind === "disk") heard.push(`${index} ${event.full}`);
    },
  });
  const drivers = new Map([0, 1].map((index) => [partitionId(1, index), driver(index)]));
  const lines: string[] = [];
  const log = (line: string, details?: object) => void lines.push(line, JSON.stringify(details));
  const teller = new RoomTeller(disks, {
    drivers,
    logger: { debug: log, info: log, warn: log, error: log },
    locate: (partition) => partition === partitionId(1, 0) ? "a" : "b",
  });
  free.set("/a", 0);
  teller.refused(new Error("Too many open files"), partitionId(1, 0));
  assert.deepEqual(heard, ["0 true", "1 false"]);
  teller.opened(driver(0));
  assert.deepEqual(heard.slice(2), ["0 true"]);
  assert.equal(teller.isFull(partitionId(1, 1)), false);
  assert.match(lines.join(), /Out of disk space: writes are rejected.*"\/a".*Too many open files/);
  const none = new RoomTeller(undefined, { drivers, locate: () => "", logger: lines as never });
  none.refused(new Error("No space left"));
  assert.equal(none.isFull(partitionId(1, 0)), false);
});

Deno.test("DiskRoom looks once at a disk that several directories are on", () => {
  const looks: string[] = [];
  const disks = new DiskRoom({
    dataDirs: [{ tag: "a", path: "/a" }, { tag: "b", path: "/b" }],
    logDir: "/a/log",
    stopBytes: 20 * MIB,
    clock: { now: () => ({ mono: 1000, wall: 0 }) },
    space: (path) => {
      looks.push(path);
      return { totalBytes: 1000 * MIB, freeBytes: path === "/b" ? 500 * MIB : MIB };
    },
    device: (path) => path === "/b" ? 2 : 1,
  });
  assert.equal(disks.look(), true);
  assert.deepEqual(looks, ["/a", "/b"]);
  assert.deepEqual(disks.fullPaths, ["/a", "/a/log"]);
});

Deno.test("DiskRoom releases its ballast for deletes, and admits no writes because of it", () => {
  const ballast = {
    bytes: 0,
    growTowards: (bytes) => resize(bytes),
    shrinkTo: (bytes) => resize(Math.min(bytes, ballast.bytes)),
  };
  const resize = (bytes) => {
    free.set("/a", free.get("/a")! + ballast.bytes - bytes);
    ballast.bytes = bytes;
  };
  const ballastIn = (path) => path === "/a" ? ballast : undefined;
  const { room: disks, free, pass } = room(16 * MIB, 1000 * MIB, { ballastIn, growsBallast: true });
  const after = (freeMib: number | undefined, ms = 500) => {
    if (freeMib !== undefined) free.set("/a", freeMib * MIB);
    pass(ms);
    return [ballast.bytes / MIB, disks.isFull("a"), disks.isExhausted("a")];
  };
  assert.deepEqual(after(500), [0, false, false], "a large disk needs none");
  assert.deepEqual(after(300), [16, false, false]);
  assert.deepEqual(after(0), [16, true, true], "the other program may still be writing");
  assert.deepEqual(after(0, 1500), [2, true, true]);
  assert.deepEqual(after(undefined), [2, true, false]);
  assert.deepEqual(after(30), [2, true, false]);
  assert.deepEqual(after(1), [0, true, true]);
  assert.deepEqual(after(40), [0, false, false]);
  assert.deepEqual(after(undefined, 30_000), [16, false, false]);
});

Deno.test("DiskRoom keeps enough of a small disk free to compact its largest replica beside writes in flight", () => {
  let replicaMib = 0;
  const largestReplicaBytes = () => replicaMib * MIB;
  const { room: disks, free, pass } = room(256 * MIB, 400 * MIB, { largestReplicaBytes });
  const isFull = (replica: number, freeMib: number) => {
    replicaMib = replica;
    free.set("/a", freeMib * MIB);
    pass(500);
    return disks.isFull("a");
  };
  assert.deepEqual([isFull(10, 21), isFull(300, 134), isFull(60, 75)], [false, false, true]);
});

Deno.test("A refused batch is retried on a full disk only if its database could reopen", () => {
  const { room: disks, free, pass } = room(20 * MIB);
  free.set("/a", 10 * MIB);
  pass(500);
  const clock = { now: () => ({ mono: 0, wall: 0 }) };
  const waits = (mib: number) => roomForRetry(disks.of("/a/data.1"), () => mib * MIB, clock).isFull;
  // The second reserves 6 MiB, so the third has to wait for the next look.
  assert.deepEqual([waits(11), waits(6), waits(6)], [true, false, true]);
});

Deno.test("heartbeats report a disk as full only if it lacks space and refuses a replica's writes", () => {
  for (
    const [stopMib, path, freeMib, isRefused, expected] of [
      [20, "/a", 19, false, "full"],
      [20, "/log", 19, false, "full"],
      [20, "/b", 19, false, "scarce"],
      [20, "/a", 50, false, "scarce"],
      [0, "/a", 0, false, "scarce"],
      [0, "/a", 0, true, "full"],
      [20, "/a", 500, true, "ample"],
    ]
  ) {
    const { room: disks, free, pass } = room(stopMib * MIB);
    const partition = partitionId(1, 0);
    let reported = "ample";
    const teller = new RoomTeller(disks, {
      drivers: new Map([[partition, { partition, deliver() {} }]]),
      logger: { info() {}, error() {} },
      locate: () => "a",
      onSpace: (space) => reported = space,
    });
    free.set(path, freeMib * MIB);
    if (isRefused) teller.refused(new Error("Refused"), partition);
    teller.tick();
    assert.equal(reported, expected, `${path} with ${freeMib} MiB`);
    free.set(path, 500 * MIB);
    pass(2000);
    teller.tick();
    assert.equal(reported, "ample");
  }
});
