// Requests for rows that are on the disk only: they wait until the rows are in memory, others are served meanwhile, and
// then every check is made anew.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { getI32LE } from "../../../../../src/base/integers.ts";
import {
  ANSWER_HEAD_BYTES,
  ASK_ALONE,
  GET_HEAD_BYTES,
} from "../../../../../src/schema/codec/point_gets.ts";
import { Get, Gets, Incr, Put } from "../../../../../src/schema/messages/client_rpc.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { Structure, StructureRead } from "../../../../../src/schema/messages/structure_rpc.ts";
import { RowCache } from "../../../../../storage/engine/row_cache.ts";
import { MemoryEngine } from "../../../../sim/memory_engine.ts";
import { hashKeyFor } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { decodeReply } from "../../../../../src/redis/evaluator/values/reply.ts";
import { respOf } from "../../../redis/evaluator/resp.ts";
import { key } from "../reads_fixture.ts";
import { LeadShard, NO_TRACES, NODE, WRITE_HEAD } from "../shard_fixture.ts";
import { slowQuery } from "../../../../../roles/cluster/slow_requests.ts";
import { reasonOf } from "../../../../../src/observe/trace/stage.ts";
import { putGetHead } from "../../../../support/point_gets.ts";

/** Rows are on the disk until a test lets the disk answer. */
class ColdEngine extends MemoryEngine {
  isBeyondMemory = false;
  fetched: string[] = [];
  #waiting: (() => void)[] = [];

  /** The hash keys whose rows are cached all the same. */
  readonly cached = new Set<string>();

  isCold(key?: Uint8Array): boolean {
    return this.isBeyondMemory && !(key && this.cached.has(fromUtf8(key.subarray(2))));
  }

  fetch(keys: readonly Uint8Array[]): Promise<void> {
    this.fetched.push(...keys.map((key) => fromUtf8(key.subarray(3))));
    return new Promise((done) => this.#waiting.push(done));
  }

  async answer(): Promise<void> {
    for (const done of this.#waiting.splice(0)) done();
    await new Promise((resolve) => setTimeout(resolve, 0));
  }
}

async function start(
  envs: Readonly<Record<string, string>> = {},
  traces = NO_TRACES,
): Promise<{ shard: LeadShard; engine: ColdEngine }> {
  const engine = new ColdEngine();
  const shard = await LeadShard.start({ engine, envs, traces });
  for (const [name, value] of [["a", "1"], ["b", "22"]]) {
    await shard.must(Put, {
      ...WRITE_HEAD,
      key: key("h", name),
      value: utf8(value!),
      expireTs: 0,
    });
  }
  engine.isBeyondMemory = true;
  return { shard, engine };
}

const GET = { stale: false, stalenessMaxMs: 0 };

Deno.test("A get waits for its row, sees what was written meanwhile, and waits once", async () => {
  const { shard, engine } = await start();
  const answer = shard.call(Get, { ...GET, key: key("h", "a") });
  assert.equal(answer.error, undefined);
  await shard.must(Put, { ...WRITE_HEAD, key: key("h", "a"), value: utf8("new"), expireTs: 0 });
  assert.equal(answer.error, undefined);
  await engine.answer();
  assert.equal(fromUtf8(answer.response!.value!), "new");
  assert.deepEqual(engine.fetched, ["a"]);
  await shard.close();
});

Deno.test("A get whose server lost the lease while the row was fetched is refused", async () => {
  const { shard, engine } = await start();
  const answer = shard.call(Get, { ...GET, key: key("h", "a") });
  shard.endLease();
  await engine.answer();
  assert.equal(answer.error, Err.INVALID_STATE);
  await shard.close();
});

Deno.test("A gets request does not wait for rows on disk, but starts to load them", async () => {
  const { shard, engine } = await start();
  const gets = new Uint8Array(["a", "b"].flatMap((name) => {
    const raw = key("h", name);
    const head = new Uint8Array(GET_HEAD_BYTES);
    putGetHead(head, 0, 1, 0, raw.length);
    return [...head, ...raw];
  }));
  const { answers } = shard.call(Gets, { gets }).response!;
  assert.equal(getI32LE(answers, 0), ASK_ALONE);
  assert.equal(getI32LE(answers, ANSWER_HEAD_BYTES), ASK_ALONE);
  await engine.answer();
  assert.deepEqual(engine.fetched, ["a", "b"]);
  await shard.close();
});

Deno.test("A pipeline fetches the rows of its first commands only, and one of plain SETs fetches none", async () => {
  const { shard, engine } = await start();
  const pipeline = (name: string, ...rest: Uint8Array[]) => {
    const names = Array.from({ length: 100 }, (_, i) => `k${i}`);
    const commands = names.map((one) => ({ name, args: [utf8(one), ...rest] }));
    return { keys: names.map((one) => key(one, "")), commands, isPipeline: true };
  };
  await shard.must(Structure, {
    ...WRITE_HEAD,
    watched: [],
    scripts: [],
    ...pipeline("set", utf8("v")),
  });
  const read = shard.call(StructureRead, { stale: false, stalenessMaxMs: 0, ...pipeline("get") });
  await engine.answer();
  assert.equal(engine.fetched.length, 16);
  assert.equal(decodeReply(read.response.replies).items.length, 16);
  for (let i = 0; i < 70; i++) engine.cached.add(`k${i}`);
  const next = shard.call(StructureRead, { stale: false, stalenessMaxMs: 0, ...pipeline("get") });
  await engine.answer();
  assert.equal(decodeReply(next.response.replies).items.length, 86, "Cached keys do not count");
  await shard.close();
});

Deno.test("A write that looks a row up waits for it, and one that looks nothing up does not", async () => {
  const { shard, engine } = await start();
  const incr = shard.call(Incr, {
    ...WRITE_HEAD,
    key: key("h", "a"),
    increment: 5n,
    expireTs: 0,
  });
  assert.deepEqual(engine.fetched, ["a"]);
  await shard.must(Put, { ...WRITE_HEAD, key: key("h", "a"), value: utf8("10"), expireTs: 0 });
  await engine.answer();
  await shard.settle(() => incr.error !== undefined);
  assert.equal(incr.error, Err.OK);
  engine.isBeyondMemory = false;
  const { response } = await shard.ask(Get, { ...GET, key: key("h", "a") });
  assert.equal(fromUtf8(response!.value!), "15");
  assert.deepEqual(engine.fetched, ["a"]);
  await shard.close();
});

Deno.test("Commands of Redis wait for their members together, and see what was written meanwhile", async () => {
  const { shard, engine } = await start({ "redis.types": "all" });
  const asked = (line: string) => {
    const [name, ...words] = line.split(" ");
    const args = words.map(utf8);
    const keys = [encodeKey(hashKeyFor(args[0]!), EMPTY)];
    return { keys, commands: [{ name: name!, args }] };
  };
  const text = (reply: Uint8Array) => respOf(decodeReply(reply)!, 2).replaceAll("\r\n", " ").trim();
  engine.isBeyondMemory = false;
  const write = { mayPublish: false, scripts: [], ...WRITE_HEAD, watched: [] };
  await shard.must(Structure, { ...write, ...asked("hset h a 1 b 2 c 3") });
  engine.isBeyondMemory = true;
  engine.fetched = [];
  const answer = shard.call(StructureRead, { ...GET, ...asked("hmget h a b c") });
  const turn = () => new Promise((resolve) => setTimeout(resolve, 0));
  while (engine.fetched.length < 1) await turn();
  await engine.answer();
  assert.equal(engine.fetched.length, 1 + 3, "the head, then all members");
  assert.equal(answer.error, undefined);
  // A write in between needs nothing that is not fetched for it by itself.
  const changed = shard.call(Structure, { ...write, ...asked("hset h b 22") });
  while (changed.error === undefined) {
    await shard.settle();
    await engine.answer();
  }
  assert.equal(text(changed.response!.result!), "*1 :0");
  while (answer.error === undefined) await engine.answer();
  assert.match(text(answer.response!.replies), /^\*1 \*3 \$1 1 \$\d+ 2+ \$1 3$/);
  await shard.close();
});

Deno.test("A write that the table denies after its rows were loaded releases them", async () => {
  for (const mode of ["timeout", "reconfig"]) {
    const envs = { "redis.types": "all" };
    const { shard, engine } = await start(envs);
    engine.isBeyondMemory = false;
    const command = (name, ...words) => ({
      ...{ mayPublish: false, scripts: [], watched: [], ...WRITE_HEAD },
      keys: [encodeKey(hashKeyFor(utf8("z")), EMPTY)],
      commands: [{ name, args: ["z", ...words].map(utf8) }],
    });
    await shard.must(Structure, command("zadd", "1", "a", "2", "b"));
    engine.kept = new RowCache({ range: (options) => engine.range(options) });
    const load = engine.kept.load.bind(engine.kept);
    const counts = { loaded: 0, released: 0 };
    engine.kept.load = async (range) => {
      const { bytes, release } = await load(range);
      shard.setEnvs({ ...envs, "replica.deny_client_request": `${mode}*write` });
      counts.loaded++;
      return { bytes, release: () => (counts.released++, release()) };
    };
    const response = shard.call(Structure, command("zpopmin"));
    await shard.settle(() => counts.loaded > 0);
    await shard.settle();
    assert.deepEqual(counts, { loaded: 1, released: 1 }, mode);
    assert.equal(response.error, mode === "timeout" ? undefined : Err.INVALID_STATE);
    await shard.close();
  }
});

Deno.test("A script ends although the rows that it needs from disk depend on the time", async () => {
  const now = "local t = redis.call('time') local now = t[1] * 1000 + math.floor(t[2] / 1000)";
  const cases = [
    ["return redis.call('zcount', 'z', 0, now)", ":2"],
    ["return redis.call('zcount', 'z', -now, 0)", ":1"],
    ["return redis.call('zcount', 'z', now, now + 1)", ":0"],
    ["return #redis.call('zrevrangebyscore', 'z', now, 0)", ":2"],
    ["return redis.call('zremrangebyscore', 'z', 0, now)", ":2"],
    ["redis.call('zincrby', 'z', 1, now) return redis.call('zcard', 'z')", ":4"],
  ];
  for (const [body, expected] of cases) {
    const { shard, engine } = await start({ "redis.types": "all" });
    const command = (name: string, ...words: string[]) => ({
      ...{ mayPublish: false, scripts: [], watched: [], ...WRITE_HEAD },
      keys: [encodeKey(hashKeyFor(utf8("z")), EMPTY)],
      commands: [{ name, args: words.map(utf8) }],
    });
    engine.isBeyondMemory = false;
    await shard.must(Structure, command("zadd", "z", "-1", "a", "1", "b", "2", "c"));
    engine.isBeyondMemory = true;
    // The clock advances during every load and every fetch.
    engine.kept = new RowCache({
      range: (options) => (shard.now.wall += 5, engine.range(options)),
    });
    const answer = shard.call(Structure, command("eval", `${now} ${body}`, "1", "z"));
    for (let turns = 0; answer.error === undefined; turns++) {
      assert.ok(turns < 100, body);
      shard.now.wall += 5;
      await engine.answer();
      await shard.settle();
    }
    assert.equal(answer.error, Err.OK, body);
    assert.equal(respOf(decodeReply(answer.response!.result!)!, 2), `*1\r\n${expected}\r\n`, body);
    await shard.close();
  }
});

Deno.test("A write that waits for rows has one trace, with its outcome and the storage engine as the reason", async () => {
  const { shard, engine } = await start({ "redis.types": "all" }, {
    slowRequestMs: 100,
    traceOneIn: 1,
  });
  const command = (name, ...words) => ({
    ...{ mayPublish: false, scripts: [], watched: [], ...WRITE_HEAD },
    keys: [encodeKey(hashKeyFor(utf8("z")), EMPTY)],
    commands: [{ name, args: ["z", ...words].map(utf8) }],
  });
  const tracesOf = (name) =>
    shard.inbox.traces.list(slowQuery({ all: true }), () => true).requests
      .filter(({ operation }) => operation === name)
      .map(({ error, stages }) => [error, reasonOf(stages)]);
  const expected = [[Err.OK, `waited 300 ms for the storage engine of ${NODE}`]];

  // The row of an increment is known before its evaluation.
  const incr = shard.call(Incr, { ...WRITE_HEAD, key: key("h", "a"), increment: 5n, expireTs: 0 });
  shard.pass(300);
  await engine.answer();
  await shard.settle(() => incr.error !== undefined);
  assert.deepEqual(tracesOf("incr"), expected);

  // The first evaluation of a pop only finds out which range it needs.
  engine.isBeyondMemory = false;
  await shard.must(Structure, command("zadd", "1", "a", "2", "b"));
  engine.kept = new RowCache({ range: (options) => engine.range(options) });
  const load = engine.kept.load.bind(engine.kept);
  engine.kept.load = async (...args) => {
    const loaded = await load(...args);
    shard.pass(300);
    return loaded;
  };
  await shard.must(Structure, command("zpopmin"));
  assert.deepEqual(tracesOf("zpopmin"), expected);
  await shard.close();
});
