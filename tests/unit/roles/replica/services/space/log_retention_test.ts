// The limits that a shard gives to the retained logs of its replicas, with default settings.

import assert from "node:assert/strict";
import { startLogRetention } from "../../../../../../roles/replica/services/space/log_retention.ts";
import { startLogHolders } from "../../../../../../roles/replica/services/feeds/log_holders.ts";
import { defaultSettings } from "../../../../../support/default_settings.ts";
import { RetainedLog } from "../../../../../../storage/replicas/retained_log.ts";
import { readChanges } from "../../../../../../roles/replica/copies/changes.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { encodeMutation } from "../../../../../../src/schema/mutation.ts";
import { GenerationSource } from "../../../../../../storage/replicas/replica_dir.ts";
import { ReplicaPlaces } from "../../../../../../storage/replicas/replica_places.ts";
import { StoredReplicas } from "../../../../../../storage/replicas/stored_replicas.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { MemoryFiles } from "../../../../../sim/memory_files.ts";

const MIB = 1024 * 1024;

/** A shard of 16 idle secondaries, each with a log that ends at decree 100. */
function shard(dataMib: number, logMib = 64) {
  const disk = { device: 1, spareBytes: Infinity, headroomBytes: 8 * MIB };
  const warnings = [];
  let mono = 0;
  const calls: string[] = [];
  const drivers = Array.from({ length: 16 }, () => {
    const bytes = logMib * MIB;
    const recentBytes = (from, bytesMax) => from > 100 ? 0 : Math.min(bytes, bytesMax);
    const logs = {
      log: { bytes, recentBytes, coveringBytes: recentBytes },
      older: { bytes: 0, until: { decree: 0 } },
      saved: [],
    };
    const store = {
      ...{ logBytes: bytes, disk, retained: new RetainedLog(() => logs, 64 * MIB) },
      get isScarce() {
        return store.disk.spareBytes < 0;
      },
      kept: (purpose) =>
        Math.min(store.retained.demand(core.holds ?? [])[purpose], store.retained.limits[purpose]) /
        MIB,
      trimLog: async () => void calls.push("trim"),
    };
    const core = { committed: 100, durable: 100 };
    return { core, store, bytes: dataMib * MIB, deliver: ({ kind }) => calls.push(kind) };
  });
  const service = startLogRetention({
    logger: { warn: (_message, { consumers }) => warnings.push(consumers) },
    clock: { now: () => ({ mono, wall: 0 }) },
    ...{ drivers: new Map(drivers.entries()), settings: defaultSettings(), shardCount: 1 },
  });
  /** Returns the reserve of one replica in MiB. */
  const after = (seconds: number) => {
    mono += 1000 * seconds;
    service.tick();
    const [{ store }] = drivers;
    return store.kept("reserve");
  };
  return { drivers, calls, after, disk, warnings };
}

Deno.test("The log reserves of a server share one budget, which grows with its data", () => {
  assert.deepEqual([1, 32, 1000].map((dataMib) => shard(dataMib).after(0)), [16, 32, 64]);
});

Deno.test("A log reserve shrinks to the size of the data after 5 minutes, and ends after a day", () => {
  const { after } = shard(2);
  assert.deepEqual([after(0), after(290), after(20), after(86_400)], [16, 16, 2, 0]);
});

Deno.test("A nearly full disk keeps no log reserve, and takes checkpoints early", () => {
  const { drivers, calls, after } = shard(1000);
  after(0);
  after(2);
  assert.deepEqual(calls, []);
  for (const { store } of drivers.slice(0, 2)) store.disk = { device: 2, spareBytes: -1 };
  drivers[1].core.committed++;
  assert.equal(after(2), 0);
  assert.deepEqual(calls, ["trim", "checkpointDue"]);
});

Deno.test("The log for a learner is bounded by the replica's size, and released when it leaves", () => {
  const { drivers: [{ core, store }], after } = shard(8000, 20_000);
  core.learnersNeedFrom = 5;
  after(0);
  assert.equal(store.kept("learner"), 16_000);
  core.learnersNeedFrom = Infinity;
  after(2);
  assert.equal(store.kept("learner"), 0);
});

Deno.test("A partition keeps more log while a member is away, for at most half an hour", () => {
  const { drivers: [{ core, store }], after } = shard(8000, 20_000);
  const keptMib = (secondaries: string[], seconds: number): number => {
    core.config = { secondaries, maxReplicaCount: 3, lastDrops: ["c"] };
    after(seconds);
    return store.kept("absent");
  };
  assert.deepEqual([keptMib(["b"], 2), keptMib(["b"], 600), keptMib(["b", "c"], 2)], [
    1024,
    1024,
    0,
  ]);
  assert.deepEqual([keptMib(["b"], 1700), keptMib(["b"], 1700), keptMib(["b"], 200)], [
    1024,
    1024,
    0,
  ]);
});

Deno.test("A log that is larger than the data stays for a minute after the loss of a member", () => {
  const { drivers: [{ core, store }], after } = shard(2, 10);
  core.config = { secondaries: ["b"], maxReplicaCount: 3, lastDrops: ["c"] };
  const kept = [0, 58, 4].map((seconds) => (after(seconds), store.kept("absent")));
  assert.deepEqual(kept, [10, 10, 2]);
});

Deno.test("As a disk fills, log that saves a copy goes first, and that of consumers last, with a warning", () => {
  const { drivers, after, disk, warnings, calls } = shard(8000, 100);
  for (const { core } of drivers) {
    core.config = { secondaries: ["b"], maxReplicaCount: 3, lastDrops: ["c"] };
  }
  const [small, large, teaching, other] = drivers;
  small.core.holds = [{ name: "feed/small", from: 5, bytesMax: 3 * MIB }];
  large.core.holds = [{ name: "dup/large", from: 5, bytesMax: 1e9 }];
  teaching.core.learnersNeedFrom = 5;
  const keptAt = (spareMib: number) => {
    disk.spareBytes = spareMib * MIB;
    after(2);
    return [
      other.store.kept("absent"),
      teaching.store.kept("learner"),
      large.store.kept("consumer"),
      small.store.kept("consumer"),
    ];
  };
  assert.deepEqual(keptAt(10_000), [100, 100, 100, 3]);
  assert.deepEqual(calls, []);
  assert.deepEqual(keptAt(103), [50, 100, 100, 3]);
  assert.ok(calls.includes("trim"));
  assert.deepEqual(keptAt(-2000), [0, 0, 100, 3], "Other shards may still free enough");
  assert.deepEqual(keptAt(-1000), [0, 0, 100, 3]);
  assert.deepEqual(warnings, []);
  assert.deepEqual(keptAt(-1557), [0, 0, 40, 3]);
  assert.deepEqual(warnings, ["dup/large"]);
  assert.deepEqual(keptAt(-Infinity), [0, 0, 0.5, 0.5]);
});

Deno.test("Consumers with less log than their part of the headroom do not pay for other shards", () => {
  const { drivers, after, disk, warnings } = shard(8000, 10);
  for (const { core } of drivers) core.holds = [{ name: "dup/1", from: 5, bytesMax: 1e9 }];
  Object.assign(disk, { spareBytes: -100 * MIB, headroomBytes: 512 * MIB });
  for (let i = 0; i < 5; i++) after(2);
  assert.deepEqual([drivers[0].store.kept("consumer"), warnings], [10, []]);
});

/** A shard with real logs on a disk that is nearly full from `capacity` bytes of log on. */
async function realShard(replicas: number, capacity: number, headroomBytes: number) {
  const files = new MemoryFiles();
  files.makeDir("/data/replicas");
  const drivers = [];
  const logBytes = () => drivers.reduce((sum, { store }) => sum + store.logBytes, 0);
  const disk = {
    ...{ device: 1, headroomBytes, capacity },
    get spareBytes() {
      return this.capacity - logBytes();
    },
    get isScarce() {
      return this.spareBytes < 0;
    },
  };
  const space = () => ({ totalBytes: 1e12, freeBytes: 1e12 });
  const stores = new StoredReplicas({
    ...{ files, privateSegmentBytes: 32 * MIB, privateReserveBytes: 64 * MIB },
    disks: new ReplicaPlaces({
      files,
      dirs: [{ tag: "d", path: "/data" }],
      reserveBytes: 0,
      space,
    }),
    ...{ sharedLog: "/logs/shared.0", generations: new GenerationSource(1), diskOf: () => disk },
    openEngine: () => Promise.resolve(new MemoryEngine()),
  }, () => 0);
  const checkpoint = async ({ core, store }) => {
    const { committed: decree, holds } = core;
    const sessions = new Uint8Array(0);
    await store.checkpoint({ decree, timestampUs: decree, ballot: 1, sessions, holds });
    core.durable = decree;
  };
  for (let i = 0; i < replicas; i++) {
    const { store } = await stores.create(partitionId(1, i), undefined);
    const core = { committed: 0, durable: 0, ballot: 1, holds: [] };
    const driver = { partition: store.partition, core, store, bytes: 0 };
    drivers.push({ ...driver, deliver: () => void checkpoint(driver) });
  }
  let mono = 0;
  const service = startLogRetention({
    ...{ logger: { warn() {} }, clock: { now: () => ({ mono, wall: 0 }) }, shardCount: 1 },
    ...{ drivers: new Map(drivers.entries()), settings: defaultSettings() },
  });
  return {
    ...{ drivers, disk, logBytes },
    write({ core, store }, bytes: number) {
      const decree = ++core.committed;
      const head = { ballot: 1, decree, lastCommitted: 0, timestampUs: decree };
      const payload = encodeMutation({ ...head, body: new Uint8Array(bytes) });
      store.append({ kind: "mutation", decree, payload });
      return store.syncLog();
    },
    async pass(seconds: number) {
      for (const end = mono + 1000 * seconds; mono < end; mono += 500) {
        service.tick();
        await new Promise((resolve) => setTimeout(resolve));
      }
    },
  };
}

const heldFrom = (name, from, bytesMax = 1e9) => ({ name, from, bytesMax });

for (
  const [consumer, claim] of Object.entries({
    "an absent subscription": ({ core }) => core.holds.push(heldFrom("feed/absent", 1)),
    "a small changes.keep": ({ store }) => store.retained.claimForTable({ changes: { bytes: 99 } }),
    "a backup": ({ store }) => store.retained.claim("backup", "consumer", 1, 1e9),
    "a learner": ({ core }) => Object.assign(core, { hasLearners: true, learnersNeedFrom: 1 }),
  })
) {
  Deno.test(`The log of ${consumer} shrinks to the budget after writes have stopped`, async () => {
    const { drivers, disk, logBytes, write, pass } = await realShard(40, Infinity, MIB);
    for (const driver of drivers) {
      claim(driver);
      for (let i = 0; i < 4; i++) await write(driver, 50_000);
      driver.core.holds.push(heldFrom("feed/current", 4));
    }
    await pass(20);
    assert(drivers.every(({ store }) => store.firstDecree === 1), "There is room");
    disk.capacity = 2 * MIB;
    await pass(20);
    assert(logBytes() <= disk.capacity, `${logBytes()}`);
    const read = async (driver, decree) =>
      (await readChanges(driver, { decree, timestampUs: decree }, { mutationsMax: 9 })).kind;
    const shortened = drivers.find(({ store }) => store.firstDecree > 1);
    assert.deepEqual([await read(shortened, 1), await read(shortened, 4)], ["gone", "mutations"]);
  });
}

Deno.test("The report of holders tells which subscription has lost its position", async () => {
  const { drivers, disk, write, pass } = await realShard(1, Infinity, MIB);
  const [driver] = drivers;
  for (let i = 0; i < 4; i++) await write(driver, 500_000);
  Object.assign(driver.core, {
    status: "primary",
    holds: [heldFrom("feed/absent?", 1), heldFrom("feed/current", 4), heldFrom("dup/2", 2)],
  });
  const { commands } = startLogHolders({
    ...{ clock: { now: () => ({ wall: 0 }) }, tables: { of: () => ({ name: "t" }) } },
    drivers: new Map([[driver.partition, driver]]),
  });
  const report = () =>
    commands["log-holders"].run([]).split("\n").map((line) => JSON.parse(line))
      .map((one) => `${one.holder} ${one.log_bytes > MIB} ${one.subscription?.is_lost}`);
  assert.deepEqual(report(), [
    "feed/absent true false",
    "feed/current true false",
    "dup/2 true undefined",
  ]);
  disk.capacity = 0;
  await pass(10);
  assert.deepEqual(report().slice(0, 2), ["feed/absent false true", "feed/current false false"]);
});

Deno.test("Writes that would outrun the headroom start the deletion early", async () => {
  const { drivers, disk, write, pass } = await realShard(2, 20 * MIB, 2 * MIB);
  for (const { core } of drivers) core.holds.push(heldFrom("feed/absent", 1));
  for (let round = 0; round < 40; round++) {
    for (const driver of drivers) await write(driver, 600_000);
    assert(disk.spareBytes > -disk.headroomBytes, `The disk is full in round ${round}`);
    await pass(0.5);
  }
});

Deno.test("During fast writes, the start of a shortage is noticed within a tenth of a second", () => {
  const { drivers, after, disk } = shard(1000);
  const { demand } = RetainedLog.prototype;
  after(0);
  for (const { store: { retained } } of drivers) {
    retained.demand = (holds) => ({ ...demand.call(retained, holds), total: 128 * MIB });
  }
  assert.deepEqual([after(2), after(0.5)], [64, 64]);
  disk.spareBytes = -1;
  assert.equal(after(0.1), 0);
});

Deno.test("A burst that starts between two checks is measured before the disk is nearly full", async () => {
  const { drivers, disk, write, pass } = await realShard(2, 6.5 * MIB, 2 * MIB);
  for (const { core } of drivers) core.holds.push(heldFrom("feed/absent", 1));
  await pass(0.5);
  for (let round = 0; round < 10; round++) {
    for (const driver of drivers) await write(driver, 1_200_000);
    assert(disk.spareBytes > -disk.headroomBytes, `The disk is full in round ${round}`);
    await pass(0.5);
  }
});

Deno.test("Checkpoints keep up with fast writes to many replicas of a nearly full disk", async () => {
  const { drivers, disk, write, pass } = await realShard(8, 24 * MIB, 12 * MIB);
  for (let round = 0; round < 12; round++) {
    await pass(0.5);
    for (const driver of drivers) await write(driver, 1_500_000);
    assert(disk.spareBytes > -disk.headroomBytes, `The disk is full in round ${round}`);
  }
});
