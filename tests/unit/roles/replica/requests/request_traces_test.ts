// Which requests a shard keeps, for how long, and what it tells to which caller.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { reasonOf } from "../../../../../src/observe/trace/stage.ts";
import { newTrace, traceIdOf } from "../../../../../src/observe/trace/trace_context.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { Put } from "../../../../../src/schema/messages/client_rpc.ts";
import { RequestTraces } from "../../../../../roles/replica/requests/request_traces.ts";
import { LeadShard, WRITE_HEAD } from "../shard_fixture.ts";
import { slowQuery } from "../../../../../roles/cluster/slow_requests.ts";

const PARTITION = partitionId(3, 1);
const GET = { partition: PARTITION, key: encodeKey(utf8("h"), utf8("s")) };
const DAY_MS = 24 * 3_600_000;

/** Traces whose time is set, and reads that take as long as they are told to. */
class World {
  now = 1_000_000;
  readonly traces: RequestTraces;

  constructor(slowRequestMs: number, traceOneIn = 0) {
    const clock = { now: () => ({ mono: this.now, wall: 1_700_000_000_000 + this.now }) };
    const settings = { slowRequestMs, traceOneIn };
    this.traces = new RequestTraces({ clock, node: "n1", settings, chance: () => 0.5 });
  }

  /** A get that came in `ms` ago, and was looked up for `engineMs`. */
  get(ms: number, engineMs = ms, { trace, slowMs }: { trace?: Uint8Array; slowMs?: number } = {}) {
    const call = {
      deadline: Infinity,
      peer: "client:1",
      rpc: { name: "get" },
      readAt: this.now - ms,
      trace,
      traceId: trace === undefined ? "" : traceIdOf(trace),
      reply() {},
      fail() {},
    };
    this.traces.read(call, GET, slowMs, this.now - engineMs, this.now, 1);
  }

  list(query: Parameters<typeof slowQuery>[0] = {}, mayRead = true) {
    return this.traces.list(slowQuery({ countMax: 10_000, ...query }), () => mayRead);
  }
}

Deno.test("What took long is kept with its key and its reason; the rest is not", () => {
  const world = new World(100);
  world.get(99);
  world.get(120, 10);
  const { requests } = world.list();
  assert.equal(requests.length, 1);
  const { ms, hashKey, sortKey, client, stages, isSlow } = requests[0]!;
  assert.deepEqual([ms, hashKey, sortKey, client, isSlow], [
    120,
    utf8("h"),
    utf8("s"),
    "client:1",
    true,
  ]);
  assert.equal(reasonOf(stages), "waited 110 ms for the event loop of n1, which was busy");
});

Deno.test("The table's threshold counts more than the server's, and 0 keeps nothing", () => {
  const world = new World(100);
  world.get(50, 50, { slowMs: 20 });
  world.get(150, 150, { slowMs: 200 });
  assert.deepEqual(world.list().requests.map(({ ms }) => ms), [50]);
  world.traces.configure({ slowRequestMs: 0, traceOneIn: 0 });
  assert.equal(world.traces.isOn, false);
  world.get(5000, 5000, { slowMs: 20 });
  assert.equal(world.list().requests.length, 1);
});

Deno.test("Of the others one in so many is kept, and each whose caller keeps its trace", () => {
  const world = new World(100, 10);
  for (let i = 0; i < 200; i++) {
    world.now += 1000;
    world.get(1);
  }
  assert.equal(world.list().requests.length, 0, "they are not slow");
  assert.equal(world.list({ all: true }).requests.length, 20);
  const sampled = newTrace(utf8("0123456789abcdef01234567"), true);
  world.traces.configure({ slowRequestMs: 100, traceOneIn: 0 });
  world.get(1, 1, { trace: sampled });
  world.get(1, 1, { trace: newTrace(utf8("another trace, not kept!"), false) });
  const found = world.list({ trace: traceIdOf(sampled) }).requests;
  assert.deepEqual(found.map(({ trace }) => trace), [traceIdOf(sampled)]);
  assert.equal(world.list({ all: true }).requests.length, 21);
});

Deno.test("What is kept is bounded: per second, in number and in time", () => {
  const world = new World(100);
  for (let i = 0; i < 1000; i++) world.get(100);
  const { requests, missed } = world.list();
  assert.deepEqual([requests.length, missed], [100, 900]);
  for (let second = 0; second < 100; second++) {
    world.now += 1000;
    for (let i = 0; i < 100; i++) world.get(100 + i);
  }
  const kept = world.list().requests;
  assert(kept.length >= 500 && kept.length <= 1000, `${kept.length} are kept`);
  assert.equal(kept[0]!.at, 1_700_000_000_000 + world.now - 100, "the newest come first");
  world.now += DAY_MS + 1000;
  assert.equal(world.list().requests.length, 0);
});

Deno.test("Keys and clients are not told to who may not read the table", () => {
  const world = new World(100);
  world.get(100);
  const [shown] = world.list({}, false).requests;
  assert.deepEqual([shown!.hashKey, shown!.sortKey, shown!.client], [undefined, undefined, ""]);
  assert.equal(shown!.ms, 100);
});

Deno.test("A thread that stood still says so", () => {
  const world = new World(100);
  world.traces.tick(100);
  world.now += 150;
  world.traces.tick(100);
  world.now += 2100;
  world.traces.tick(100);
  const reasons = world.list().requests.map(({ operation, stages }) => [
    operation,
    reasonOf(stages),
  ]);
  const words = "waited 2000 ms for n1, which was stalled; requests of that time waited";
  assert.deepEqual(reasons, [["pause", words]]);
});

Deno.test("Only requests of the table, and of so many ms, are told to who asks for them", () => {
  const world = new World(100);
  world.get(100);
  world.get(500);
  assert.equal(world.list({ msMin: 200 }).requests.length, 1);
  assert.equal(world.list({ tableId: 3 }).requests.length, 2);
  assert.equal(world.list({ tableId: 4 }).requests.length, 0);
  assert.equal(world.list({ countMax: 1 }).requests.length, 1);
});

Deno.test("Requests that a limit of their table held up say so, whether they were served or refused", async () => {
  const put = { ...WRITE_HEAD, key: GET.key, value: utf8("v"), expireTs: 0 };
  const traces = { slowRequestMs: 100, traceOneIn: 0 };
  for (
    const [limit, error, cause] of [
      ["0*delay*200", 0, "the table's rate limit"],
      ["1*reject*200", Err.BUSY, "the table's rate limit, and was refused"],
    ] as const
  ) {
    const shard = await LeadShard.start({ envs: { "replica.write_throttling": limit }, traces });
    // Each limit lets one pass in a second.
    const answers = [shard.call(Put, put), shard.call(Put, put), shard.call(Put, put)];
    await shard.settle();
    shard.pass(210);
    await shard.settle(() => answers.every((answer) => answer.error !== undefined));
    const [request] = shard.inbox.traces!.list(slowQuery({}), () => true).requests;
    assert.equal(request!.error, error);
    assert.equal(reasonOf(request!.stages), `waited 210 ms for ${cause}`);
    await shard.close();
  }
});
