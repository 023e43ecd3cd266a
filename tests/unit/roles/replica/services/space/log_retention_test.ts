// The limits that a shard gives to the log reserves of its replicas, with default settings.

import assert from "node:assert/strict";
import { startLogRetention } from "../../../../../../roles/replica/services/space/log_retention.ts";
import { defaultSettings } from "../../../../../support/default_settings.ts";

const MIB = 1024 * 1024;

/** A shard of 16 idle secondaries, each with 64 MiB of log that ends at decree 100. */
function shard(dataMib: number) {
  let mono = 0;
  const calls: string[] = [];
  const drivers = Array.from({ length: 16 }, () => {
    const store = {
      ...{ logBytes: 64 * MIB, isScarce: false, limits: undefined },
      limitReserve(limits) {
        store.limits = limits;
        const windows = [limits, limits.older].filter((one) => one?.from <= 100);
        return store.logBytes - Math.max(0, ...windows.map(({ bytesMax }) => bytesMax));
      },
      kept: new Map(),
      keepLog: (who, from, bytesMax) => store.kept.set(who, from === Infinity ? 0 : bytesMax / MIB),
      trimLog: async () => void calls.push("trim"),
    };
    const core = { committed: 100, durable: 100 };
    return { core, store, bytes: dataMib * MIB, deliver: ({ kind }) => calls.push(kind) };
  });
  const service = startLogRetention({
    clock: { now: () => ({ mono, wall: 0 }) },
    ...{ drivers: new Map(drivers.entries()), settings: defaultSettings(), shardCount: 1 },
  });
  /** Returns the reserve of one replica in MiB. */
  const after = (seconds: number) => {
    mono += 1000 * seconds;
    service.tick();
    const [{ store }] = drivers;
    return Math.min(64, (store.logBytes - store.limitReserve(store.limits)) / MIB);
  };
  return { drivers, calls, after };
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
  for (const { store } of drivers.slice(0, 2)) store.isScarce = true;
  drivers[1].core.committed++;
  assert.equal(after(2), 0);
  assert.deepEqual(calls, ["trim", "checkpointDue"]);
});

Deno.test("The log for a learner is bounded by the replica's size, and released when it leaves", () => {
  const { drivers: [{ core, store }], after } = shard(8000);
  core.learnersNeedFrom = 5;
  after(0);
  assert.equal(store.kept.get("learners"), 16_000);
  core.learnersNeedFrom = Infinity;
  after(2);
  assert.equal(store.kept.get("learners"), 0);
});

Deno.test("A partition keeps more log while a member is away, for at most half an hour", () => {
  const { drivers: [{ core, store }], after } = shard(8000);
  const keptMib = (secondaries: string[], seconds: number): number => {
    core.config = { secondaries, maxReplicaCount: 3, lastDrops: ["c"] };
    after(seconds);
    return store.kept.get("absent member");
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
