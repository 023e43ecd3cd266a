// The operations of one batch share the checks of their partition, and keep their own outcomes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { Get, Incr, Put } from "../../../../../src/schema/messages/client_rpc.ts";
import { threadMemory } from "../../../../../src/runtime/thread_memory.ts";
import { key } from "../reads_fixture.ts";
import { LeadShard, WRITE_HEAD } from "../shard_fixture.ts";

const GET = [Get, { stale: false, stalenessMaxMs: 0, key: key("h", "s") }];
const PUT = [Put, { ...WRITE_HEAD, key: key("h", "s"), value: utf8("1"), expireTs: 0 }];
const INCR = [Incr, { ...WRITE_HEAD, key: key("h", "s"), increment: 1n, expireTs: 0 }];

Deno.test("A batch checks permissions once per partition and kind of access", async () => {
  const shard = await LeadShard.start();
  const [{ guard }] = shard.inbox.drivers.values();
  const checked = [];
  guard.forbids = (_who, rights) => void checked.push(rights);
  const answers = [GET, PUT, GET, PUT, INCR, GET].map((one) =>
    shard.call(...one, Infinity, undefined, 1)
  );
  assert.deepEqual(checked, [Get.rights, Put.rights, Incr.rights]);
  await shard.settle(() => answers.every(({ error }) => error === Err.OK));
  await shard.close();
});

Deno.test("The next batch, and a request outside of a batch, check the lease again", async () => {
  const shard = await LeadShard.start();
  const errorsOf = (batch) =>
    [GET, PUT].map((one) => shard.call(...one, Infinity, undefined, batch).error);
  assert.deepEqual(errorsOf(1), [Err.OK, undefined]);
  shard.now.mono += 1e9;
  for (const batch of [0, 2]) {
    assert.deepEqual(errorsOf(batch), [Err.INVALID_STATE, Err.INVALID_STATE]);
  }
  shard.now.mono -= 1e9;
  await shard.close();
});

Deno.test("Deadlines and the memory budget apply to each operation of an admitted batch", async () => {
  const shard = await LeadShard.start();
  const errorOf = (one, deadline = Infinity) => shard.call(...one, deadline, undefined, 1).error;
  assert.deepEqual([errorOf(GET), errorOf(PUT)], [Err.OK, undefined]);
  assert.deepEqual([GET, PUT].map((one) => errorOf(one, shard.now.mono)), [Err.BUSY, Err.BUSY]);
  const { responses } = threadMemory.accounts;
  const bytes = 4 * responses.limitBytes;
  responses.usedBytes += bytes;
  const error = errorOf(GET);
  responses.usedBytes -= bytes;
  assert.deepEqual([error, errorOf(GET)], [Err.BUSY, Err.OK]);
  await shard.close();
});
