// The scheduler on a manual clock and a manual event loop.

import assert from "node:assert/strict";
import { systemClock } from "../../../src/base/clock.ts";
import { Rounds, Scheduler, schedulerOf, threadScheduler } from "../../../src/runtime/scheduler.ts";

function setUp() {
  const time = { now: 0 };
  const scheduler = new Scheduler(() => time.now);
  const due = [];
  scheduler.nextIteration = (task) => due.push(task);
  const log = [];
  const work = (name, ms) => () => {
    time.now += ms;
    log.push(name);
  };
  const submit = (priority, task) =>
    scheduler.tryStart(priority) ? task() : scheduler.defer(priority, task);
  /** Runs iterations until nothing is scheduled. @returns What was logged in each, beginning with the current one */
  const finish = async () => {
    const iterations = [log.splice(0)];
    while (due.length > 0) {
      assert.equal(due.length, 1, "one callback per iteration");
      due.pop()();
      for (let i = 0; i < 5; i++) await undefined;
      iterations.push(log.splice(0));
    }
    return iterations.filter((names) => names.length > 0);
  };
  return { time, scheduler, due, work, submit, finish };
}

const range = (count) => Array.from({ length: count }, (_, i) => i);

Deno.test("Requests start in order, within the budget of each iteration", async () => {
  const { work, submit, finish } = setUp();
  for (const i of range(12)) submit("request", work(i, 1));
  assert.deepEqual(await finish(), [[0, 1, 2, 3, 4], [5, 6, 7, 8, 9], [10, 11]]);
});

Deno.test("Heartbeats overtake waiting requests, and their number per iteration is bounded", async () => {
  const { work, submit, finish } = setUp();
  for (const _ of range(20)) submit("request", work("request", 1));
  for (const _ of range(120)) submit("heartbeat", work("heartbeat", 0));
  const iterations = await finish();
  const counts = iterations.map((names) => names.filter((name) => name === "heartbeat").length);
  assert.deepEqual(counts, [50, 50, 20, 0]);
  assert.equal(iterations[1][0], "heartbeat");
});

Deno.test("All priorities share one budget, and none starves", async () => {
  const { scheduler, work, finish } = setUp();
  for (const priority of ["background", "maintenance", "request", "heartbeat"]) {
    for (const _ of range(40)) scheduler.defer(priority, work(priority, 0.5));
  }
  const iterations = await finish();
  assert.deepEqual(iterations[0], [
    ...Array(10).fill("heartbeat"),
    ...["request", "request", "maintenance", "maintenance", "background"],
  ]);
  assert.equal(iterations.flat().length, 160);
});

Deno.test("Background jobs take turns, with one slice per iteration among them", async () => {
  const { scheduler, work, finish } = setUp();
  const jobs = ["a", "b", "c"].map(async (name) => {
    scheduler.begin("background");
    for (const _ of range(4)) {
      const pause = scheduler.pause();
      if (pause !== undefined) await pause;
      work(name, 0.6)();
    }
  });
  const iterations = await finish();
  await Promise.all(jobs);
  assert.deepEqual(iterations.map((names) => names.join("")), ["aa", "aa", "bb", "cc", "bb", "cc"]);
});

Deno.test("A task that throws does not strand the others", async () => {
  const { scheduler, due, work, finish } = setUp();
  scheduler.defer("request", () => assert.fail("planted"));
  scheduler.defer("request", work("next", 1));
  assert.throws(due.pop(), /planted/);
  assert.deepEqual(await finish(), [["next"]]);
});

Deno.test("A round visits each item once in slices, and an exception ends only that round", async () => {
  const { scheduler, work, finish } = setUp();
  let failing = -1;
  const rounds = new Rounds(
    scheduler,
    (i) => i === failing ? assert.fail("planted") : work(i, 1)(),
  );
  rounds.begin(range(8));
  rounds.begin(range(8));
  assert.deepEqual(await finish(), [[0, 1, 2], [3, 4, 5], [6, 7]]);
  failing = 0;
  assert.throws(() => rounds.begin(range(2)), /planted/);
  failing = -1;
  rounds.begin(range(2));
  assert.deepEqual(await finish(), [[0, 1]]);
});

Deno.test("Nested rounds share the budget, and short ones schedule nothing", async () => {
  const { scheduler, due, work, finish } = setUp();
  const inner = (count) => new Rounds(scheduler, work("step", 0.5)).begin(range(count));
  new Rounds(scheduler, inner).begin([1, 1]);
  assert.equal(due.length, 0, "an idle thread is not woken");
  await finish();
  new Rounds(scheduler, inner).begin([3, 3, 3, 3]);
  const counts = (await finish()).map(({ length }) => length);
  assert.ok(counts.length > 1 && Math.max(...counts) <= 6, counts.join());
  assert.equal(counts.reduce((sum, count) => sum + count), 12);
});

Deno.test("Each injected clock has its own scheduler", () => {
  const clock = { now: () => ({ mono: 5, wall: 0 }) };
  assert.equal(schedulerOf(systemClock), threadScheduler);
  assert.notEqual(schedulerOf(clock), threadScheduler);
  assert.equal(schedulerOf(clock), schedulerOf(clock));
});
