// Load shedding and the memory budget as requests meet them, through the handlers of a shard.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { decodeReply } from "../../../../../src/redis/evaluator/values/reply.ts";
import { Get, Put } from "../../../../../src/schema/messages/client_rpc.ts";
import { Structure, StructureRead } from "../../../../../src/schema/messages/structure_rpc.ts";
import { smallBudget } from "../../../../support/small_budget.ts";
import { TcpRpcServer } from "../../../../../src/rpc/rpc_server.ts";
import { waitFor } from "../../../../support/wait.ts";
import { threadMemory } from "../../../../../src/runtime/thread_memory.ts";
import { WriteBehindEngine } from "../../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../../sim/memory_engine.ts";
import { key } from "../reads_fixture.ts";
import { LeadShard, WRITE_HEAD } from "../shard_fixture.ts";

const READ = { stale: false, stalenessMaxMs: 0 };
const pipeline = (name, ...words) => {
  return { keys: [key("k", "")], commands: [{ name, args: words.map(utf8) }], isPipeline: true };
};
const READS = [[Get, { ...READ, key: key("h", "s") }], [
  StructureRead,
  { ...READ, ...pipeline("get", "k") },
]];
const WRITES = [
  [Put, { ...WRITE_HEAD, key: key("h", "s"), value: utf8("v"), expireTs: 0 }],
  [Structure, { ...WRITE_HEAD, ...pipeline("set", "k", "v"), watched: [], scripts: [] }],
];

async function errorsOf(shard, requests, deadline = Infinity) {
  const answers = requests.map(([rpc, request]) => shard.call(rpc, request, deadline));
  await shard.settle(() => answers.every(({ error }) => error !== undefined));
  return answers.map(({ error }) => error);
}

Deno.test("Reads are refused without memory for responses, and writes without memory for requests", async () => {
  const shard = await LeadShard.start();
  const { OK, BUSY } = Err;
  for (
    const [name, expected] of [["responses", [BUSY, BUSY, OK, OK]], ["requests", [
      OK,
      OK,
      BUSY,
      BUSY,
    ]]]
  ) {
    const account = threadMemory.accounts[name];
    const bytes = 4 * account.limitBytes;
    account.usedBytes += bytes;
    try {
      assert.deepEqual(await errorsOf(shard, [...READS, ...WRITES]), expected, name);
    } finally {
      account.usedBytes -= bytes;
    }
    assert.deepEqual(await errorsOf(shard, [...READS, ...WRITES]), [OK, OK, OK, OK]);
  }
  await shard.close();
});

Deno.test("A large write waits while the engines are behind, and small ones pass it", async () => {
  const shard = await LeadShard.start();
  const [rpc, small] = WRITES[1];
  const large = { ...small, ...pipeline("set", "k", "v".repeat(3 * 2 ** 20)) };
  for (const account of [threadMemory.accounts.write_behind, threadMemory.accounts.memtables]) {
    const bytes = 2 * account.limitBytes;
    account.usedBytes += bytes;
    const waiting = shard.call(rpc, large);
    try {
      assert.deepEqual(await errorsOf(shard, WRITES), [Err.OK, Err.OK]);
      assert.deepEqual(await errorsOf(shard, [[rpc, large]], shard.now.mono + 500), [Err.BUSY]);
      assert.equal(waiting.error, undefined);
    } finally {
      account.usedBytes -= bytes;
    }
    shard.inbox.admission.tick();
    await shard.settle(() => waiting.error !== undefined);
    assert.equal(waiting.error, Err.OK);
  }
  await shard.close();
});

Deno.test("A stalled disk does not leave a large write in memory for each partition", async () => {
  using _ = smallBudget();
  const memory = threadMemory.accounts.write_behind;
  memory.limitBytes = 3 * 2 ** 20;
  const disk = Promise.withResolvers();
  const large = { ...WRITES[1][1], ...pipeline("set", "k", "v".repeat(3 * 2 ** 20)) };
  const shards = [];
  for (let i = 0; i < 12; i++) {
    const stalled = new MemoryEngine({ write: () => disk.promise });
    const engine = new WriteBehindEngine(stalled, { memory, later: () => () => {} });
    shards.push(await LeadShard.start({ engine }));
  }
  for (const shard of shards) await errorsOf(shard, [[Structure, large]], shard.now.mono + 500);
  const bufferedMib = Math.floor(memory.usedBytes / 2 ** 20);
  disk.resolve();
  for (const shard of shards) await Promise.all([shard.store.engine.close(), shard.close()]);
  assert.equal(bufferedMib, 6);
});

Deno.test("Small reads are served while stalled large writes exhaust the memory for requests", async () => {
  using _ = smallBudget();
  threadMemory.accounts.requests.limitBytes = 100_000;
  const shard = await LeadShard.start();
  const server = new TcpRpcServer({ identity: { cluster: "", node: "", role: "replica" } });
  const stalled = [];
  server.handle(Put, (_, call) => stalled.push(call));
  server.handle(Get, shard.handlerOf(Get));
  const connection = await server.openOwn();
  const send = (rpc, request) =>
    new Promise((resolve) =>
      connection.start(rpc, { ...request, partition: shard.partition }, 600_000, resolve)
    );
  const large = { ...WRITES[0][1], value: new Uint8Array(100_000) };
  const writes = [1, 2, 3, 4].map(() => send(Put, large));
  const errors = [await writes[3], await send(...READS[0])];
  for (const call of stalled) call.fail(Err.BUSY);
  await server.close(0);
  await shard.close();
  assert.deepEqual(errors, [Err.BUSY, Err.OK]);
});

Deno.test("A write reserves the size of its batch, and is undone if there is no memory for that", async () => {
  using _ = smallBudget();
  const shard = await LeadShard.start();
  await errorsOf(shard, WRITES);
  const server = new TcpRpcServer({ identity: { cluster: "", node: "", role: "replica" } });
  server.handle(Structure, shard.handlerOf(Structure));
  const connection = await server.openOwn();
  const script = "redis.call('set', KEYS[1], string.rep('v', 100000)) return 1";
  const request = {
    ...WRITES[1][1],
    ...pipeline("eval", script, "1", "k"),
    partition: shard.partition,
  };
  const { requests } = threadMemory.accounts;
  requests.limitBytes = 250_000;
  const errors = [];
  for (let i = 0; i < 4; i++) {
    connection.start(Structure, request, 600_000, (error) => errors[i] = error);
  }
  await waitFor("the requests to be admitted", () => requests.usedBytes > 0);
  shard.endBatch();
  const [{ core }] = shard.inbox.drivers.values();
  assert.deepEqual([requests.usedBytes, core.heldBytes].map((n) => Math.floor(n / 100_000)), [
    3,
    3,
  ]);
  await shard.settle(() => errors[2] !== undefined);
  assert.deepEqual([errors, requests.usedBytes], [[Err.OK, Err.OK, Err.OK, Err.BUSY], 0]);
  await server.close(0);
  await shard.close();
});

Deno.test("A small write completes between the evaluations of commands that wait for one large load", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs: { "redis.types": "all" }, engine });
  for (let i = 0; i < 5; i++) {
    const members = Array.from({ length: 10 }, (_, j) => `${i} ${j}`.padEnd(60_000));
    await errorsOf(shard, [[Structure, { ...WRITES[1][1], ...pipeline("sadd", "k", ...members) }]]);
  }
  engine.kept.forget();
  const reads = [1, 2, 3].map(() =>
    shard.call(StructureRead, { ...READ, ...pipeline("smembers", "k") })
  );
  const done = () => reads.filter(({ error }) => error === Err.OK).length;
  await shard.settle(() => done() > 0);
  assert.equal(done(), 1);
  assert.deepEqual(await errorsOf(shard, [WRITES[0]]), [Err.OK]);
  await shard.settle(() => done() === 3);
  await shard.close();
  await engine.close();
});

Deno.test("Long reads of rows in memory take turns, and small reads pass them", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs: { "redis.types": "all" }, engine });
  for (let i = 0; i < 4; i++) {
    const members = Array.from({ length: 4000 }, (_, j) => `${i} ${j}`);
    await errorsOf(shard, [[Structure, { ...WRITES[1][1], ...pipeline("sadd", "k", ...members) }]]);
  }
  const read = (name) => shard.call(StructureRead, { ...READ, ...pipeline(name, "k") });
  const reads = ["smembers", "smembers", "smembers", "scard"].map(read);
  assert.deepEqual(reads.map(({ error }) => error), [Err.OK, undefined, undefined, Err.OK]);
  await shard.settle(() => reads.every(({ error }) => error === Err.OK));
  assert.equal(decodeReply(reads[2].response.replies).items[0].items.length, 16_000);
  await shard.close();
  await engine.close();
});

Deno.test("Long scripts take turns, a small write passes them, and each writes once", async () => {
  const shard = await LeadShard.start();
  await errorsOf(shard, [READS[1]]);
  const script = "local n = redis.call('incr', KEYS[1]) " +
    "pcall(function() for i = 1, 100000 do end end) return n";
  const write = (isPipeline, ...words) =>
    shard.call(Structure, { ...WRITES[1][1], ...pipeline(...words), isPipeline });
  const writes = [true, false, true].map((isPipeline) =>
    write(isPipeline, "eval", script, "1", "k")
  );
  writes.push(write(true, "incr", "k"));
  await shard.settle(() => writes.every(({ error }) => error === Err.OK));
  const counts = writes.map(({ response }) => decodeReply(response.result).items[0].value);
  assert.deepEqual(counts, [1, 3, 4, 2]);
  await shard.close();
});

Deno.test("A request is refused once its deadline has passed", async () => {
  const shard = await LeadShard.start();
  const errors = await errorsOf(shard, [...READS, ...WRITES], shard.now.mono);
  assert.deepEqual(errors, Array(4).fill(Err.BUSY));
  await shard.close();
});

Deno.test("Writes are refused on arrival while those ahead of them have waited too long", async () => {
  const shard = await LeadShard.start({ queueDelayMaxMs: 100 });
  await errorsOf(shard, WRITES);
  // The log does not become durable, so the window of 64 mutations fills, and the last write stays in the queue.
  for (let i = 0; i <= 64; i++) {
    shard.call(...WRITES[0]);
    shard.endBatch();
  }
  shard.now.mono += 99;
  assert.deepEqual(WRITES.map((write) => shard.call(...write).error), [undefined, undefined]);
  shard.now.mono += 2;
  assert.deepEqual(WRITES.map((write) => shard.call(...write).error), [Err.BUSY, Err.BUSY]);
  assert.deepEqual(await errorsOf(shard, READS), [Err.OK, Err.OK]);
  await shard.close();
});

Deno.test("Overload never refuses the steps that release a transaction's locks", async () => {
  const shard = await LeadShard.start();
  const name = { client: 1, number: 1 };
  const errorOf = (step) => {
    let error;
    const call = { deadline: shard.now.mono, peer: "", reply() {}, fail: (code) => error ??= code };
    const request = { token: call, op: { kind: "transaction", step }, ...WRITE_HEAD, bytes: 100 };
    const [driver] = shard.inbox.drivers.values();
    driver.deliver = () => error ??= "admitted";
    shard.inbox.admission.write(shard.partition, request, call, 0);
    return error;
  };
  const part = { hashKey: utf8("h"), checks: [], changes: [], ranges: [] };
  assert.equal(errorOf({ kind: "lock", parts: [part], name }), Err.BUSY);
  assert.equal(errorOf({ kind: "commit", parts: [part], parties: [], name }), "admitted");
  assert.equal(
    errorOf({ kind: "settle", hashKey: part.hashKey, name, isCommitted: false }),
    "admitted",
  );
});
