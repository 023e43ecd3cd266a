// The embedded store passes the coordinator suite, and keeps its promises over crashes and full or failing disks.
// What it makes of damaged and stale files is in embedded_damage_test.ts.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { FilesError } from "../../src/base/files.ts";
import type { LeadershipEvent } from "../../src/coordination/coordinator.ts";
import { EmbeddedCoordinator } from "../../src/coordination/embedded.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { MemoryFiles } from "../sim/memory_files.ts";
import { coordinatorSuite, create, elected, set } from "./coordinator_suite.ts";
import { seeded } from "../support/seed.ts";

const DIR = "/data/meta";

coordinatorSuite({
  name: "EmbeddedCoordinator in memory",
  create: async () => {
    const files = new MemoryFiles();
    return {
      open: () => EmbeddedCoordinator.open({ files, dir: DIR, compactBytes: 200 }),
      destroy: async () => {},
    };
  },
});

coordinatorSuite({
  name: "EmbeddedCoordinator on disk",
  create: async () => {
    const root = Deno.makeTempDirSync();
    return {
      open: () => EmbeddedCoordinator.open({ files: diskFiles, dir: `${root}/meta` }),
      destroy: () => Deno.remove(root, { recursive: true }),
    };
  },
});

function open(files: MemoryFiles, compactBytes?: number): Promise<EmbeddedCoordinator> {
  return EmbeddedCoordinator.open({
    files,
    dir: DIR,
    ...(compactBytes === undefined ? {} : { compactBytes }),
  });
}

Deno.test("EmbeddedCoordinator keeps what it confirmed over power losses, with and without compaction", async () => {
  for (let seed = 0; seed < 60; seed++) {
    const prng = seeded(`power ${seed}`);
    const files = new MemoryFiles();
    let confirmed = -1;
    let lastEpoch = 0;
    for (let life = 0; life < 4; life++) {
      const store = await open(files, 300);
      const epoch = await elected(store);
      assert.ok(epoch > lastEpoch, `Seed ${seed}: epoch ${epoch} after ${lastEpoch}`);
      lastEpoch = epoch;
      const node = await store.get("/a");
      const version = node?.version ?? -1;
      assert.ok(version >= confirmed, `Seed ${seed}: version ${version}, confirmed ${confirmed}`);
      if (node === undefined) await store.multi([create("/a", "v0")], epoch);
      else assert.equal(fromUtf8(node.value), `v${version}`);
      confirmed = Math.max(0, version);
      const writes = prng.below(12);
      for (let i = 0; i < writes; i++) {
        await store.multi([set("/a", `v${confirmed + 1}`, confirmed)], epoch);
        confirmed++;
      }
      // One more, cut off somewhere on its way to the disk.
      const cut = store.multi([set("/a", `v${confirmed + 1}`, confirmed)], epoch).catch(() => {});
      const turns = prng.below(4);
      for (let i = 0; i < turns; i++) await Promise.resolve();
      files.powerLoss(prng);
      await cut;
    }
  }
});

Deno.test("EmbeddedCoordinator accepts nothing after a failed fsync and gives up its reign", async () => {
  const files = new MemoryFiles();
  const store = await open(files);
  const events: LeadershipEvent[] = [];
  const epoch = await elected(store, events);
  await store.multi([create("/a", "1")], epoch);
  files.fault = (operation) => {
    if (operation === "sync") throw new FilesError("io", "Cannot sync: injected");
  };
  await assert.rejects(store.multi([set("/a", "2", 0)], epoch), { kind: "unknown" });
  files.fault = () => {};
  await assert.rejects(store.multi([set("/a", "3", 0)], epoch), { kind: "closed" });
  await assert.rejects(store.get("/a"), { kind: "closed" });
  assert.equal(store.leaderUntil(), -Infinity);
  assert.equal(events.at(-1)?.kind, "lost");
  await store.close();
});

Deno.test("EmbeddedCoordinator shows a change only when it is durable", async () => {
  const files = new MemoryFiles();
  const store = await open(files);
  const epoch = await elected(store);
  await store.multi([create("/a", "1")], epoch);
  const syncs: (() => void)[] = [];
  files.delay = () => new Promise((resolve) => syncs.push(resolve));
  const write = store.multi([set("/a", "2", 0)], epoch);
  let seen: string | undefined;
  const read = store.get("/a").then((node) => seen = fromUtf8(node!.value));
  for (let i = 0; i < 50; i++) await Promise.resolve();
  assert.equal(syncs.length, 2);
  syncs[0]!();
  for (let i = 0; i < 50; i++) await Promise.resolve();
  assert.equal(seen, undefined, "One copy is not enough");
  syncs[1]!();
  await Promise.all([write, read]);
  assert.equal(seen, "2");
  files.delay = () => Promise.resolve();
  await store.close();
});

Deno.test("EmbeddedCoordinator covers concurrent groups with one fsync of each copy", async () => {
  const files = new MemoryFiles();
  const store = await open(files);
  const epoch = await elected(store);
  const before = files.counters.syncs;
  await Promise.all(Array.from({ length: 100 }, (_, i) => store.multi([create(`/n${i}`)], epoch)));
  // One for each copy.
  assert.equal(files.counters.syncs - before, 2);
  await store.close();
});

Deno.test("EmbeddedCoordinator is used by one process and one campaign at a time", async () => {
  const files = new MemoryFiles();
  const store = await open(files);
  await assert.rejects(open(files), { kind: "exists" });
  const events: LeadershipEvent[] = [];
  const first = await elected(store, events);
  const second = await elected(store);
  assert.equal(second, first + 1);
  assert.equal(events.at(-1)?.kind, "lost");
  await assert.rejects(store.multi([create("/a")], first), { kind: "notLeader" });
  await store.close();
  await (await open(files)).close();
});

Deno.test("EmbeddedCoordinator waits for room on a full disk, and still leads", async () => {
  for (const spare of [0, 20, 60]) {
    const files = new MemoryFiles();
    let told = () => {};
    const full = new Promise<void>((resolve) => told = resolve);
    const store = await EmbeddedCoordinator.open({ files, dir: DIR, log: () => told() });
    const epoch = await elected(store);
    await store.multi([create("/a", "0")], epoch);
    files.bytesFree = spare;
    let isDone = false;
    const waiting = store.multi([set("/a", "1".repeat(100), 0)], epoch).then(() => isDone = true);
    await full;
    assert.deepEqual([isDone, store.leaderUntil()], [false, Infinity]);
    files.bytesFree = Infinity;
    await waiting;
    await store.close();
    const again = await open(files);
    assert.equal(fromUtf8((await again.get("/a"))!.value), "1".repeat(100));
    await again.close();
  }
});

Deno.test("EmbeddedCoordinator that is closed on a full disk says that the change is unknown", async () => {
  const files = new MemoryFiles();
  let told = () => {};
  const full = new Promise<void>((resolve) => told = resolve);
  const store = await EmbeddedCoordinator.open({ files, dir: DIR, log: () => told() });
  const epoch = await elected(store);
  files.bytesFree = 10;
  const refused = assert.rejects(store.multi([create("/a", "0")], epoch), { kind: "unknown" });
  await full;
  await store.close();
  await refused;
  files.bytesFree = Infinity;
  const again = await open(files);
  assert.equal(await again.get("/a"), undefined);
  await again.close();
});

Deno.test("EmbeddedCoordinator stores changes on a full disk until its reserve is used up", async () => {
  const files = new MemoryFiles();
  const blocked = Promise.withResolvers();
  const log = (_level, message) => message.includes("blocked") && blocked.resolve();
  const store = await EmbeddedCoordinator.open({ files, dir: DIR, log });
  const epoch = await elected(store);
  assert.equal(store.checkSpace(), "enough");
  // Another program takes all free space, and the store gets only what it has just released.
  const reserve = files.open(`${DIR}/reserve`, "read");
  let size = reserve.size();
  files.fault = () => {
    files.bytesFree = Math.max(0, size - reserve.size());
    size = reserve.size();
  };
  let [stored, isBlocked] = [0, false];
  const writing = (async () => {
    while (!isBlocked) await store.multi([create(`/${stored++}`, "x".repeat(20_000))], epoch);
  })();
  await blocked.promise;
  isBlocked = true;
  assert.ok(stored > 10, `${stored} changes were stored`);
  assert.equal(store.checkSpace(), "none");
  files.fault = () => {};
  files.bytesFree = 100_000;
  await writing;
  assert.equal(store.checkSpace(), "reserve");
  files.bytesFree = Infinity;
  assert.equal(store.checkSpace(), "enough");
  await store.close();
});

/** Leaves a little free space whenever the reserve shrinks. Another program takes the rest of what was released. */
function freeOnRelease(files) {
  const reserve = files.open(`${DIR}/reserve`, "write");
  let size = reserve.size();
  files.fault = () => {
    if (reserve.size() < size) files.bytesFree = 1000;
    size = reserve.size();
  };
}

Deno.test("EmbeddedCoordinator logs a full disk once if the periodic check finds it first", async () => {
  const files = new MemoryFiles();
  const messages = [];
  const log = (_level, message) => messages.push(message);
  const store = await EmbeddedCoordinator.open({ files, dir: DIR, log });
  const epoch = await elected(store);
  assert.equal(store.checkSpace(), "enough");
  files.bytesFree = 0;
  assert.equal(store.checkSpace(), "reserve");
  freeOnRelease(files);
  await store.multi([create("/a", "0")], epoch);
  assert.equal(store.checkSpace(), "reserve");
  assert.deepEqual(messages, ["The metadata store's disk is full: changes use its reserve"]);
  await store.close();
});

Deno.test("EmbeddedCoordinator reports a disk that fills again after the reserve was replenished", async () => {
  const files = new MemoryFiles();
  const store = await open(files);
  const epoch = await elected(store);
  assert.equal(store.checkSpace(), "enough");
  freeOnRelease(files);
  for (const path of ["/a", "/b"]) {
    files.bytesFree = Infinity;
    for (let i = 0; i < 10; i++) assert.equal(store.checkSpace(), "enough");
    files.bytesFree = 0;
    await store.multi([create(path, "0")], epoch);
    assert.equal(store.checkSpace(), "reserve", path);
  }
  await store.close();
});

Deno.test("EmbeddedCoordinator makes durable what it reads after a failed sync", async () => {
  const files = new MemoryFiles();
  const first = await open(files);
  const epoch = await elected(first);
  files.fault = (operation) => {
    if (operation === "sync") throw new FilesError("io", "injected");
  };
  await assert.rejects(first.multi([create("/a", "0")], epoch), { kind: "unknown" });
  await first.close();
  files.fault = () => {};
  const second = await open(files);
  await second.multi([set("/a", "1", 0)], await elected(second));
  files.powerLoss(seeded(1));
  assert.equal(fromUtf8((await (await open(files)).get("/a"))!.value), "1");
});
