// Who is told how often that time passes.

import assert from "node:assert/strict";
import { ReplicaTicks } from "../../../../../roles/replica/shard/replica_ticks.ts";
import { Scheduler } from "../../../../../src/runtime/scheduler.ts";

function replica(settled: boolean) {
  const made = {
    busy: false,
    settled,
    core: { settled },
    scans: { expire: (now: number) => void (made.expiredAt = now) },
    expiredAt: 0,
    ticks: 0,
    failed: false,
    noticeFailure: () => made.failed,
    deliver: ({ kind }: { kind: string }) => {
      assert.equal(kind, "tick");
      made.ticks++;
      // As a driver does: the core has heard something.
      made.settled = false;
    },
    logWrites: 0,
    writeLog: () => void made.logWrites++,
  };
  return made;
}

function many(count: number, settled: boolean) {
  return new Map(Array.from({ length: count }, (_, i) => [i, replica(settled)]));
}

/** No tick takes any time. */
const INSTANT = new Scheduler(() => 7);

Deno.test("ReplicaTicks ticks settled replicas every second, idle ones five times as often", () => {
  const replicas = new Map([[1, replica(true)], [2, replica(false)]]);
  const ticks = new ReplicaTicks(replicas, INSTANT);
  for (let i = 0; i < 100; i++) ticks.tick(false, 7);
  assert.deepEqual([...replicas.values()].map((one) => one.ticks), [10, 50]);
  for (const { expiredAt } of replicas.values()) {
    assert.equal(expiredAt, 7, "scans that are not continued");
  }
});

Deno.test("ReplicaTicks ticks who heard something with the next tick", () => {
  const replicas = many(3, true);
  const ticks = new ReplicaTicks(replicas, INSTANT);
  for (let i = 0; i < 9; i++) {
    replicas.get(1)!.busy = true;
    ticks.tick(true, 7);
  }
  assert.deepEqual([...replicas.values()].map((one) => one.ticks), [0, 9, 0]);
  assert(!replicas.get(1)!.busy);
});

Deno.test("ReplicaTicks lets very many take turns, and comes to all of them", () => {
  const replicas = many(1300, true);
  const ticks = new ReplicaTicks(replicas, INSTANT);
  const most: number[] = [];
  for (let i = 0; i < 10; i++) {
    const before = [...replicas.values()].reduce((sum, one) => sum + one.ticks, 0);
    ticks.tick(false, 7);
    most.push([...replicas.values()].reduce((sum, one) => sum + one.ticks, 0) - before);
  }
  assert.equal(Math.max(...most), 512);
  for (const [i, { ticks }] of replicas) assert.equal(ticks, 1, `replica ${i}`);
});

Deno.test("ReplicaTicks lets who fails close", () => {
  const replicas = many(1, false);
  replicas.get(0)!.failed = true;
  const ticks = new ReplicaTicks(replicas, INSTANT);
  for (let i = 0; i < 4; i++) ticks.tick(true, 7);
  assert.equal(replicas.get(0)!.ticks, 0);
});

Deno.test("ReplicaTicks lets others have their turn when its replicas take long", async () => {
  const replicas = many(100, false);
  const all = () => [...replicas.values()].map((one) => one.ticks);
  let now = 7;
  let pauses = 0;
  // Each read of the clock finds 3 ms gone.
  const scheduler = new Scheduler(() => now += 3);
  scheduler.nextIteration = (task) => {
    pauses++;
    queueMicrotask(task);
  };
  const ticks = new ReplicaTicks(replicas, scheduler);
  ticks.tick(false, 7);
  ticks.tick(false, now);
  const sum = all().reduce((sum, one) => sum + one, 0);
  assert.ok(sum > 0 && sum < 100, "some had their turn");
  for (let i = 0; i < 1000; i++) await Promise.resolve();
  assert.ok(pauses > 5);
  assert.deepEqual(new Set(all()), new Set([1]));
});

Deno.test("ReplicaTicks writes each private log once a second, however busy the replica is", () => {
  const replicas = many(1300, true);
  const ticks = new ReplicaTicks(replicas, INSTANT);
  for (let i = 0; i < 30; i++) {
    for (const [index, one] of replicas) one.busy = index % 3 === 0;
    ticks.tick(true, 7);
  }
  assert.deepEqual(new Set(replicas.values().map(({ logWrites }) => logWrites)), new Set([3]));
});
