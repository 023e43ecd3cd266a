// Which requests an overloaded shard refuses.

import assert from "node:assert/strict";
import { LoadShedder } from "../../../../../roles/replica/requests/load_shedder.ts";
import { MemoryAccount, MemoryBudget } from "../../../../../src/base/memory_budget.ts";

const MIB = 2 ** 20;
const [FLOODED, QUIET] = [1, 2];
const NO_DELAY = { ownMs: 0, sharedMs: 0 };

function setUp(delayMsMax = 1000) {
  const accounts = {
    ...new MemoryBudget().accounts,
    requests: new MemoryAccount(8 * MIB),
    responses: new MemoryAccount(MIB),
  };
  const shedder = new LoadShedder(delayMsMax, accounts);
  const write = (table: number, delays = NO_DELAY, timeoutMs = 1500, now = 0) =>
    shedder.write(table, 100, delays, now + timeoutMs, now);
  for (let i = 0; i < 100; i++) write(FLOODED);
  return { ...accounts, shedder, write };
}

Deno.test("LoadShedder refuses a write whose queue is older than it can wait", () => {
  const { write } = setUp();
  assert.equal(write(FLOODED, { ownMs: 400, sharedMs: 0 }), undefined);
  assert.equal(write(FLOODED, { ownMs: 600, sharedMs: 0 }), "queue_delay");
  assert.equal(write(FLOODED, { ownMs: 600, sharedMs: 0 }, 60_000), undefined);
  assert.equal(write(FLOODED, { ownMs: 1100, sharedMs: 0 }, 60_000), "queue_delay");
  assert.equal(setUp(0).write(FLOODED, { ownMs: 9000, sharedMs: 9000 }), undefined);
});

Deno.test("LoadShedder leaves a quiet table its share of what all tables use", () => {
  const { write, shedder, requests } = setUp();
  const slow = { ownMs: 0, sharedMs: 900 };
  assert.equal(write(FLOODED, slow), undefined, "slow replication alone is no overload");
  requests.usedBytes = 4 * MIB;
  assert.deepEqual([write(FLOODED, slow), write(QUIET, slow)], ["queue_delay", undefined]);
  const scan = (table: number) => shedder.rangeRead(table, 900, 1500, 0);
  assert.deepEqual([scan(FLOODED), scan(QUIET)], ["queue_delay", undefined]);
  requests.usedBytes = 9 * MIB;
  assert.deepEqual([write(FLOODED), write(QUIET)], ["request_memory", undefined]);
  assert.equal(write(QUIET, NO_DELAY, 1500, 5000), "request_memory", "old demand is forgotten");
});

Deno.test("LoadShedder starts no read after its deadline or without memory for the response", () => {
  const { shedder, responses } = setUp();
  assert.deepEqual([shedder.read(10, 9), shedder.read(10, 10)], [undefined, "deadline"]);
  responses.usedBytes = 4 * MIB;
  assert.equal(shedder.read(10, 9), "response_memory");
});
