// The limits that a shard gives to the log reserves of its replicas, with default settings.

import assert from "node:assert/strict";
import { startLogRetention } from "../../../../../../roles/replica/services/space/log_retention.ts";
import { defaultSettings } from "../../../../../support/default_settings.ts";
import { RetainedLog } from "../../../../../../storage/replicas/retained_log.ts";

const MIB = 1024 * 1024;

/** A shard of 16 idle secondaries, each with a log that ends at decree 100. */
function shard(dataMib: number, logMib = 64) {
  const disk = { device: 1, spareBytes: Infinity };
  const warnings = [];
  let mono = 0;
  const calls: string[] = [];
  const drivers = Array.from({ length: 16 }, () => {
    const bytes = logMib * MIB;
    const recentBytes = (from, bytesMax) => from > 100 ? 0 : Math.min(bytes, bytesMax);
    const logs = {
      log: { bytes, recentBytes },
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
  assert.deepEqual(keptAt(-Infinity), [0, 0, 0, 0]);
});
