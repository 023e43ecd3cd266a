// Many replicas of one table that are made at the same time, and one of another.

import assert from "node:assert/strict";
import { partitionId, tableOf } from "../../../../../src/base/ids.ts";
import { NEW, ReplicaTurns, STORED } from "../../../../../roles/replica/shard/replica_turns.ts";
import { Scheduler } from "../../../../../src/runtime/scheduler.ts";

const settle = () => new Promise<void>((resolve) => setTimeout(resolve, 0));
/** A scheduler without other work. */
const IDLE = new Scheduler(() => 0);
IDLE.nextIteration = (task) => queueMicrotask(task);

Deno.test("replica turns: a few at a time, with pauses, and a small table does not wait for a large one", async () => {
  let pauses = 0;
  const turns = new ReplicaTurns(
    () => {
      pauses++;
      return Promise.resolve();
    },
    IDLE,
    NEW,
  );
  const begun: number[] = [];
  const open = new Set<() => void>();
  const begin = (table: number, index: number) =>
    turns.run(partitionId(table, index), async () => {
      begun.push(tableOf(partitionId(table, index)));
      await new Promise<void>((over) => open.add(over));
    });
  const all = Array.from({ length: 1000 }, (_, index) => begin(1, index));
  assert.equal(begun.length, open.size);
  const atOnce = open.size;
  assert.ok(atOnce > 0 && atOnce < 20, `${atOnce} at once`);
  all.push(begin(2, 0));
  for (let rounds = 0; open.size > 0; rounds++) {
    assert.ok(open.size <= atOnce);
    for (const over of open) over();
    open.clear();
    await settle();
    if (rounds === 1) assert.ok(begun.includes(2), "it is its turn");
  }
  await Promise.all(all);
  assert.equal(begun.length, 1001);
  assert.ok(pauses >= 1001 - atOnce);
});

Deno.test("replica turns: at the end all begin that wait", async () => {
  const turns = new ReplicaTurns(() => new Promise(() => {}), IDLE, STORED);
  let begun = 0;
  const over = Promise.withResolvers<void>();
  const all = Array.from({ length: 100 }, (_, index) =>
    turns.run(partitionId(1, index), () => {
      begun++;
      return over.promise;
    }));
  assert.ok(begun < 100);
  turns.end();
  await settle();
  assert.equal(begun, 100);
  over.resolve();
  await Promise.all(all);
});

Deno.test("replica turns: the next replica waits for a background slice of the scheduler", async () => {
  const scheduler = new Scheduler(() => 0);
  const iterations: (() => void)[] = [];
  scheduler.nextIteration = (task) => void iterations.push(task);
  const turns = new ReplicaTurns(() => Promise.resolve(), scheduler, NEW);
  let begun = 0;
  const all = [0, 1].map((index) =>
    turns.run(partitionId(1, index), () => Promise.resolve(void begun++))
  );
  await settle();
  assert.equal(begun, 1);
  iterations.pop()!();
  await Promise.all(all);
  assert.equal(begun, 2);
});
