// The simulator as part of every test run: a few seeds end to end, equal seeds give equal runs, and bugs
// that are planted by hand in its models are found. Long runs are `deno task sim` (docs/internals/testing.md).

import assert from "node:assert/strict";
import { NodeClock } from "../../sim/clocks.ts";
import { Coverage, unreached } from "../../sim/coverage.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { type RunResult, runSeed } from "../../sim/world.ts";
import { SEED } from "../../support/seed.ts";
import { bend } from "../../sim/shrink.ts";

function explain(result: RunResult): string {
  const replay = `npx -y deno@2.9.6 task sim --seed ${result.seed}`;
  return `seed ${result.seed}: ${result.failure?.message}\nReplay: ${replay}`;
}

/** What a handful of seeds must reach whatever they draw: each of these comes dozens of times in them. */
const CERTAIN = [
  "edge.between>primary",
  "edge.between>secondary",
  "edge.learner>secondary",
  "edge.primary>between",
  "crash",
  "learn.from.cache",
  "learn.from.log",
  "note.gap",
  "takeover.barrier",
  "takeover.reprepare2",
  "reconfigure.PRIMARY_FORCE_UPDATE_BALLOT",
  "op.done",
  "op.notDone",
  "op.unknown",
  "unknown.notObserved",
  "lease.lost",
  "lease.gained",
  "log.collected",
];

Deno.test("The simulator finds nothing in the first seeds and reaches what it must", async () => {
  const total = new Coverage();
  // More seeds run only while something has not been reached, so that no particular seed has to reach it.
  const goesOn = (number: number) =>
    number <= 8 || (number <= 60 && unreached(total, CERTAIN).length > 0);
  for (let number = 1; goesOn(number); number++) {
    const result = await runSeed({ seed: `first ${SEED - 1 + number}` });
    assert.equal(result.failure, undefined, explain(result));
    total.add(result.coverage);
  }
  assert.deepEqual(unreached(total, CERTAIN), []);
  assert.deepEqual(unreached(new Coverage(), ["crash"]), ["crash"]);
});

Deno.test("Equal seeds give equal runs", async () => {
  const hashes = new Set();
  for (let number = 1; number <= 2; number++) {
    const [a, b] = [
      await runSeed({ seed: `twice ${SEED - 1 + number}` }),
      await runSeed({ seed: `twice ${SEED - 1 + number}` }),
    ];
    assert.equal(a.failure, undefined, explain(a));
    assert.deepEqual([a.hash, a.events], [b.hash, b.events]);
    hashes.add(a.hash);
  }
  assert.equal(hashes.size, 2);
});

Deno.test("Who follows a table that becomes larger under faults builds what it has", async () => {
  let judged = 0;
  for (let number = 1; number <= 2 || (number <= 20 && judged <= 50); number++) {
    const result = await runSeed({
      seed: `follow ${SEED - 1 + number}`,
      adjust: (swarm) => ({ ...swarm, follows: true, loads: 0, splits: 1 }),
    });
    assert.equal(result.failure, undefined, explain(result));
    judged += result.coverage.get("feed.judged");
  }
  assert(judged > 50, `${judged} looks`);
});

Deno.test("A grace period shorter than the lease is found", async () => {
  const found = new Set<string>();
  for (let number = 1; number <= 40 && !found.has("S13"); number++) {
    const { failure } = await runSeed({
      seed: `short grace ${SEED - 1 + number}`,
      adjust: (swarm) => ({
        ...swarm,
        metas: 0,
        graceMs: 400,
        faults: { ...swarm.faults, partitionMs: 2000, cutMs: 1000 },
      }),
    });
    if (failure !== undefined) found.add(failure.rule);
  }
  assert.ok(found.has("S13"), `found only ${[...found].join(", ")}`);
});

Deno.test("Scheduler runs by time, and what a held owner plans when it is released", () => {
  const scheduler = new Scheduler("test");
  const seen: string[] = [];
  const owner = {};
  scheduler.after(5, "b", undefined, () => seen.push("b"));
  scheduler.after(1, "held", owner, () => seen.push("held"));
  scheduler.after(2, "a", undefined, () => seen.push("a"));
  scheduler.hold(owner);
  while (scheduler.next() !== undefined);
  assert.deepEqual(seen, ["a", "b"]);
  scheduler.release(owner, "planned");
  scheduler.next();
  assert.deepEqual([...seen, scheduler.now], ["a", "b", "held", 5]);
  scheduler.after(1, "dead", owner, () => seen.push("dead"));
  scheduler.cancelOwner(owner);
  assert.equal(scheduler.next(), undefined);
});

Deno.test("NodeClock stands still while suspended, its wall does not", () => {
  let virtual = 0;
  const clock = new NodeClock(() => virtual, 100, 1000);
  virtual = 10;
  assert.deepEqual(clock.now(), { mono: 110, wall: 1010, suspended: 0 });
  clock.suspend();
  virtual = 60;
  assert.deepEqual(clock.now(), { mono: 110, wall: 1060, suspended: 50 });
  clock.wake();
  virtual = 70;
  assert.deepEqual(clock.now(), { mono: 120, wall: 1070, suspended: 50 });
  clock.step(-500);
  assert.deepEqual(clock.now(), { mono: 120, wall: 570, suspended: 50 });
});

Deno.test("Partitions recover from I/O errors that recur, or coincide with a rolled-back disk, a split or a shutdown", async () => {
  const both = ["olderDiskMs", "ioErrorsMs"];
  const seeds = {
    371: ["olderDiskMs"],
    1142: both,
    1432: both,
    1739: both,
    63000364: [],
    63000987: [],
    71300618: [],
    74202185: [],
  };
  for (const [seed, often] of Object.entries(seeds)) {
    const result = await runSeed({
      seed,
      adjust: (drawn) => bend(drawn, { without: [], often, clients: 0, events: 0 }),
    });
    assert.equal(result.failure, undefined, explain(result));
  }
});
