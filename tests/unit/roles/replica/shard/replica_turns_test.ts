// Many replicas of one table that are made at the same time, and one of another.

import assert from "node:assert/strict";
import { partitionId, tableOf } from "../../../../../src/base/ids.ts";
import { NEW, ReplicaTurns, STORED } from "../../../../../roles/replica/shard/replica_turns.ts";

const settle = () => new Promise<void>((resolve) => setTimeout(resolve, 0));

Deno.test("replica turns: a few at a time, with pauses, and a small table does not wait for a large one", async () => {
  let pauses = 0;
  const turns = new ReplicaTurns(
    () => {
      pauses++;
      return Promise.resolve();
    },
    () => 0,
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
  const turns = new ReplicaTurns(() => new Promise(() => {}), () => 0, STORED);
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

Deno.test("replica turns: where a pause ends late, others have as long again", async () => {
  let now = 0;
  let lateMs = 30;
  const pauses: number[] = [];
  const turns = new ReplicaTurns(
    (ms) => {
      pauses.push(ms);
      now += ms + lateMs;
      return Promise.resolve();
    },
    () => now,
    STORED,
  );
  const open = () =>
    Promise.all(
      Array.from({ length: 3 }, (_, index) => turns.run(partitionId(1, index), () => settle())),
    );
  await open();
  assert.deepEqual(pauses.slice(0, 2), [1, 30]);
  pauses.length = 0;
  lateMs = 0;
  await open();
  assert.deepEqual([...new Set(pauses)], [1]);
});
