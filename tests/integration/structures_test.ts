// Commands on data structures at a whole shard: several in one mutation see each other, ranges that are not in memory are
// read first, and a repeated write is answered and not done again.

import assert from "node:assert/strict";
import fc from "fast-check";
import { EMPTY, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import {
  encodeKey,
  partitionIndexOf,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../src/schema/key_format.ts";
import { OpenSession, Put } from "../../src/schema/messages/client_rpc.ts";
import { SlowRequests } from "../../src/schema/messages/load_rpc.ts";
import { Rank } from "../../src/schema/access.ts";
import {
  Structure,
  StructureRead,
  StructureWait,
} from "../../src/schema/messages/structure_rpc.ts";
import { hashKeyFor, memberKey } from "../../src/redis/evaluator/formats/heads.ts";
import { decodeReply, type Reply } from "../../src/redis/evaluator/values/reply.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import type { EngineIterator, RangeOptions } from "../../storage/engine/engine.ts";
import { WriteBehindEngine } from "../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../sim/memory_engine.ts";
import { MapContext } from "../unit/redis/evaluator/map_context.ts";
import { randomCommand } from "../unit/redis/evaluator/random_commands.ts";
import { respOf, wordsOf } from "../unit/redis/evaluator/resp.ts";
import { slowQuery } from "../../roles/cluster/slow_requests.ts";
import type { TraceSettings } from "../../roles/replica/link/shard_link.ts";
import { LeadShard, NO_TRACES, WRITE_HEAD } from "../unit/roles/replica/shard_fixture.ts";

const HEAD = { ...WRITE_HEAD, mayPublish: false, scripts: [] };
const READ = { stale: false, stalenessMaxMs: 0 };
const WAIT = { ...READ, versions: [], isSoon: false, commands: [] };
const THERE = { isThere: true, replies: undefined };

function start(
  envs: Readonly<Record<string, string>> = { "redis.types": "all" },
  traces: TraceSettings = NO_TRACES,
  rows = new MemoryEngine(),
) {
  return LeadShard.start({ envs, traces, engine: new WriteBehindEngine(rows) });
}

/** Says of most rows that they are on the disk only, also of those that were fetched just now. */
class ColdEngine extends MemoryEngine {
  #asked = 0;

  isCold(): boolean {
    return ++this.#asked % 3 !== 0;
  }

  fetch(): Promise<void> {
    return new Promise((done) => setTimeout(done, 0));
  }
}

/** Counts the ranges that are read. */
class CountedEngine extends MemoryEngine {
  ranges = 0;

  override range(options: RangeOptions): EngineIterator {
    this.ranges++;
    return super.range(options);
  }
}

/** The keys and commands of lines; the first argument of each is its key. */
function asked(...lines: string[]) {
  const commands = lines.map((line) => {
    const [name, ...args] = wordsOf(line);
    return { name: fromUtf8(name!), args };
  });
  const keys = commands.map(({ args }) => encodeKey(hashKeyFor(args[0]!), EMPTY));
  return { keys, commands };
}

function texts(encoded: Uint8Array | undefined): string[] {
  const reply = decodeReply(encoded!)!;
  const items: readonly Reply[] = reply.kind === "array" ? reply.items : [reply];
  return items.map((item) => respOf(item, 2).trim());
}

async function write(shard: LeadShard, ...lines: string[]): Promise<string[]> {
  const request = { ...HEAD, ...asked(...lines), watched: [] };
  return texts((await shard.must(Structure, request)).result);
}

async function read(shard: LeadShard, ...lines: string[]): Promise<string[]> {
  return texts((await shard.must(StructureRead, { ...READ, ...asked(...lines) })).replies);
}

Deno.test("structures: the first write, which waits for the commands, needs no other message to go on", async () => {
  const shard = await start();
  const { store } = shard;
  const append = store.append.bind(store);
  let appended = 0;
  store.append = (record) => {
    appended++;
    return append(record);
  };
  shard.call(Structure, { ...HEAD, ...asked("set a 1"), watched: [] });
  for (let i = 0; i < 1000 && appended === 0; i++) {
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  assert.equal(appended, 1);
  await shard.close();
});

Deno.test("structures: commands of one request see each other, and an error changes nothing", async () => {
  const shard = await start();
  assert.deepEqual(await write(shard, "set a 1", "incr a", "get a"), ["+OK", ":2", "$1\r\n2"]);
  const texts = await write(shard, "append a x", "incr a", "get a");
  assert.deepEqual(texts, [":2", "-ERR value is not an integer or out of range", "$2\r\n2x"]);
  assert.deepEqual(await read(shard, "get a", "strlen a", "get b"), ["$2\r\n2x", ":2", "$-1"]);
  await shard.close();
});

Deno.test("structures: commands are kept for slow_requests like other requests", async () => {
  const shard = await start({ "redis.types": "all" }, { slowRequestMs: 0, traceOneIn: 1 });
  await write(shard, "SADD tags a b");
  await read(shard, "scard tags");
  const { requests } = await shard.must(SlowRequests, slowQuery({ all: true }));
  const seen = requests.map(({ operation, hashKey }) => `${operation} ${fromUtf8(hashKey!)}`);
  assert.deepEqual(seen.toSorted(), ["sadd tags", "scard tags"]);
  await shard.close();
});

Deno.test("structures: a write that is repeated has the same answer and is not done again", async () => {
  const shard = await start();
  const { decree: session } = await shard.must(OpenSession, {});
  const request = { ...HEAD, ...asked("incr n"), watched: [], session };
  const answers = [
    shard.call(Structure, { ...request, sequence: 1 }),
    shard.call(Structure, { ...request, sequence: 1 }),
  ];
  await shard.settle(() => answers.every(({ error }) => error === Err.OK));
  const again = await shard.must(Structure, { ...request, sequence: 1 });
  for (const response of [...answers.map((answer) => answer.response!), again]) {
    assert.deepEqual(texts(response.result), [":1"]);
  }
  assert.deepEqual(await read(shard, "get n"), ["$1\r\n1"]);
  const long = {
    ...asked(`getset big ${"x".repeat(20_000)}`),
    ...request,
    keys: asked("get big").keys,
  };
  const commands = asked(`set big ${"x".repeat(20_000)} get`, "getdel big").commands;
  const first = await shard.must(Structure, { ...long, commands, sequence: 2 });
  assert.equal(texts(first.result)[1]!.length, "$20000\r\n".length + 20_000);
  const second = await shard.must(Structure, { ...long, commands, sequence: 2 });
  assert.deepEqual(texts(second.result), texts(first.result));
  await shard.close();
});

Deno.test("structures: nothing is done if a watched key was written since, with the same value too", async () => {
  const shard = await start();
  await write(shard, "set w 1");
  const seen = await shard.must(StructureRead, { ...READ, ...asked("get w"), commands: [] });
  const watched = [{ key: asked("get w").keys[0]!, version: seen.versions[0]! }];
  const request = { ...HEAD, ...asked("incr w"), watched };
  assert.deepEqual(texts((await shard.must(Structure, request)).result), [":2"]);
  assert.deepEqual(texts((await shard.must(Structure, request)).result), ["*-1"]);
  await write(shard, "set w 1");
  assert.deepEqual(texts((await shard.must(Structure, request)).result), ["*-1"]);
  const missing = [{ key: asked("get absent").keys[0]!, version: 0 }];
  const made = { ...HEAD, ...asked("set absent 1"), watched: missing };
  assert.deepEqual(texts((await shard.must(Structure, made)).result), ["+OK"]);
  assert.deepEqual(texts((await shard.must(Structure, made)).result), ["*-1"]);
  await shard.close();
});

Deno.test("structures: ends are kept in milliseconds, and a table's default is that of new keys", async () => {
  const shard = await start({ "redis.types": "all", default_ttl: "60" });
  await write(shard, "set a v px 100", "set b v");
  assert.deepEqual(await read(shard, "pttl a", "ttl b"), [":100", ":60"]);
  shard.pass(99);
  assert.deepEqual(await read(shard, "get a"), ["$1\r\nv"]);
  shard.pass(1);
  assert.deepEqual(await read(shard, "get a", "exists a"), ["$-1", ":0"]);
  await write(shard, "persist b");
  shard.pass(100_000);
  assert.deepEqual(await read(shard, "get b", "ttl b"), ["$1\r\nv", ":-1"]);
  await shard.close();
});

Deno.test("structures: the fields of a hash live and end together, whatever the table's default", async () => {
  const shard = await start({ "redis.types": "all", default_ttl: "60" });
  await write(shard, "hset h a 1");
  shard.pass(50_000);
  await write(shard, "hset h b 2");
  assert.deepEqual(await read(shard, "ttl h", "hlen h"), [":10", ":2"]);
  shard.pass(9999);
  assert.deepEqual(await read(shard, "hmget h a b"), ["*2\r\n$1\r\n1\r\n$1\r\n2"]);
  shard.pass(1);
  assert.deepEqual(await read(shard, "exists h", "hget h a", "hget h b"), [":0", "$-1", "$-1"]);
  await write(shard, "hset h c 3");
  assert.deepEqual(await read(shard, "hkeys h"), ["*1\r\n$1\r\nc"]);
  await shard.close();
});

Deno.test("structures: a key is a string or a hash, never both, whichever clients write at once", async () => {
  const shard = await start();
  for (let i = 0; i < 200; i++) {
    const writes = ["set k v", "hset k f v", "del k", "hset k g v"].map((line) =>
      shard.call(Structure, { ...HEAD, ...asked(line), watched: [] })
    );
    await shard.settle(() => writes.every(({ error }) => error === Err.OK));
    const [type, string, field] = await read(shard, "type k", "get k", "hmget k f g");
    assert.deepEqual([type, field], ["+hash", "*2\r\n$-1\r\n$1\r\nv"]);
    assert.match(string!, /^-WRONGTYPE/);
  }
  await shard.close();
});

Deno.test("structures: what does not fit together is refused", async () => {
  const shard = await start();
  const change = await shard.ask(StructureRead, { ...READ, ...asked("set a 1") });
  assert.equal(change.error, Err.INVALID_ARGUMENT);
  const { commands } = asked("get a");
  assert.equal(
    (await shard.ask(StructureRead, { ...READ, keys: [], commands })).error,
    Err.INVALID_ARGUMENT,
  );
  const large = "x".repeat(2 ** 20);
  const sets = Array.from({ length: 25 }, () => `set a ${large}`);
  const big = await shard.ask(Structure, { ...HEAD, ...asked(...sets), watched: [] });
  assert.equal(big.error, Err.INVALID_DATA);
  assert.deepEqual(await write(shard, `setrange a ${2 ** 24 - 1} x`), [`:${2 ** 24}`]);
  assert.match((await write(shard, "append a x"))[0]!, /^-ERR string exceeds/);
  const added = write(shard, `sadd b x${large.repeat(16)}`);
  // Admission delays a write of this size, and the fixture's clock does not advance by itself.
  shard.now.mono += 100;
  shard.inbox.admission.tick();
  assert.match((await added)[0]!, /^-ERR a field name or member/);
  assert.match((await write(shard, "frobnicate a"))[0]!, /unknown command/);
  await shard.close();
});

Deno.test("structures: a transaction is as large as what it may write", async () => {
  const shard = await start();
  const sets = Array.from({ length: 30 }, (_, i) => `set {t}${i} ${"x".repeat(50_000)}`);
  assert.deepEqual(await write(shard, ...sets), sets.map(() => "+OK"));
  // Long arguments that are not written: a script with many calls.
  const text = `return #ARGV[1] --${"x".repeat(20_000)}`;
  const script = { name: "eval", args: [text, "1", "{t}", "abc"].map(utf8) };
  const commands = Array.from({ length: 200 }, () => script);
  const request = { ...HEAD, keys: asked("get {t}").keys, commands, watched: [] };
  const replies = texts((await shard.must(Structure, request)).result);
  assert.deepEqual(replies, commands.map(() => ":3"));
  await shard.close();
});

Deno.test("structures: scripts use keys that live where the named ones do", async () => {
  const key = utf8("{t}named");
  const script = (name: string) => utf8(`return redis.call("incr", "${name}")`);
  const run = async (shard: LeadShard, name: string) => {
    const commands = [{ name: "eval", args: [script(name), utf8("1"), key] }];
    const keys = [encodeKey(hashKeyFor(key), EMPTY)];
    const request = { ...HEAD, keys, commands, watched: [] };
    return texts((await shard.must(Structure, request)).result)[0]!;
  };
  const partitionCount = 4;
  const index = partitionIndexOf(hashKeyFor(key), EMPTY, partitionCount);
  const engine = new WriteBehindEngine(new MemoryEngine());
  const part = await LeadShard.start({
    envs: { "redis.types": "all" },
    engine,
    partitionCount,
    index,
  });
  assert.equal(await run(part, "{t}other"), ":1");
  // Also if chance has put it into the same partition: it would not stay there.
  for (const name of ["a", "b", "c", "d", "e", "f", "g", "h"]) {
    assert.match(await run(part, name), /^-CROSSSLOT/);
  }
  await part.close();
  const whole = await start();
  assert.equal(await run(whole, "a"), ":1");
  assert.equal(await run(whole, "a"), ":2");
  await whole.close();
});

Deno.test("structures: what a request writes is bounded, also if it asks with few bytes", async () => {
  const shard = await start();
  const long = "x".repeat(900_000);
  await write(shard, `set a ${long}`);
  // Nothing is done then, and the front sends one after the other.
  const bits = Array.from({ length: 30 }, (_, i) => `setbit a ${8 * i} 1`);
  const request = { ...HEAD, ...asked(...bits), watched: [] };
  assert.equal((await shard.ask(Structure, request)).error, Err.INVALID_DATA);
  assert.deepEqual(await read(shard, "getrange a 0 0"), ["$1\r\nx"]);
  for (const one of bits.slice(0, 6)) assert.match((await write(shard, one))[0]!, /^:[01]$/);
  // One command alone may write as much as one, however often it is tried.
  const copies = "for i = 1, 30 do redis.call('copy', KEYS[1], KEYS[1] .. i) end";
  const script = { name: "eval", args: [copies, "1", "{a}"].map(utf8) };
  await write(shard, `set {a} ${long}`);
  const { keys } = asked("get {a}");
  const alone = { ...HEAD, keys, commands: [script], watched: [] };
  const [reply] = texts((await shard.must(Structure, alone)).result);
  assert.match(reply!, /^-ERR more than 25165824 bytes/);
  assert.deepEqual(await read(shard, "exists {a}1"), [":0"]);
  await shard.close();
});

Deno.test("structures: commands that take too long together are refused, and nothing is done", async () => {
  const shard = await start();
  await write(shard, `set a ${"x".repeat(4000)}`);
  const slow = Array.from({ length: 30 }, () => "lcs a a LEN");
  const request = { ...HEAD, ...asked("append a y", ...slow), watched: [] };
  const refused = await shard.ask(Structure, request);
  assert.equal(refused.error, Err.INVALID_DATA);
  assert.match(refused.detail, /24 MiB.* 24 MiB/, "the response states the limits");
  const looked = await shard.ask(StructureRead, { ...READ, ...asked(...slow) });
  assert.equal(looked.error, Err.INVALID_DATA);
  assert.deepEqual(await read(shard, "strlen a", slow[0]!), [":4000", ":4000"]);
  await shard.close();
});

Deno.test("structures: answers that are too long together are refused, and each alone is given", async () => {
  const shard = await start();
  await write(shard, `set a ${"x".repeat(900_000)}`);
  const gets = Array<string>(28).fill("get a");
  const looked = await shard.ask(StructureRead, { ...READ, ...asked(...gets) });
  assert.equal(looked.error, Err.INVALID_DATA, "who asked asks for one after the other then");
  assert.equal((await read(shard, ...gets.slice(0, 27))).length, 27);
  // One alone hears what is wrong with it, before it has read everything.
  const all = `mget ${Array<string>(10_000).fill("a").join(" ")}`;
  assert.deepEqual(await read(shard, all), ["-ERR The request needs over a second: split it up"]);
  await shard.close();
});

Deno.test("structures: who waits for a key hears when it is there, or after a while", async () => {
  const shard = await start();
  const { keys } = asked("llen one", "llen two");
  const waiting = shard.call(StructureWait, { ...WAIT, keys });
  await write(shard, "set other 1");
  assert.equal(waiting.error, undefined);
  await write(shard, "rpush two x");
  await shard.settle(() => waiting.error !== undefined);
  assert.deepEqual(waiting.response, THERE);
  assert.deepEqual(await shard.must(StructureWait, { ...WAIT, keys }), THERE);
  const late = shard.call(StructureWait, { ...WAIT, keys: [keys[0]!] }, shard.now.mono + 520);
  await shard.settle(() => late.error !== undefined);
  assert.deepEqual(late.response, { ...THERE, isThere: false });
  // Who knows what is there hears of the next change.
  await write(shard, "set seen 1");
  const known = asked("get seen");
  const { versions } = await shard.must(StructureRead, { ...READ, ...known });
  const next = shard.call(StructureWait, { ...WAIT, keys: known.keys, versions });
  await write(shard, "set other 1");
  assert.equal(next.error, undefined);
  await write(shard, "set seen 1");
  await shard.settle(() => next.error !== undefined);
  assert.deepEqual(next.response, THERE);
  // No client is left waiting by a database that closes.
  const last = shard.call(StructureWait, { ...WAIT, keys: [keys[0]!] });
  await shard.store.engine.close();
  assert.deepEqual(last.response, THERE);
  await shard.close();
});

Deno.test("structures: a wait for a cold key whose row cannot be read is refused", async () => {
  const rows = new ColdEngine();
  const shard = await start(undefined, undefined, rows);
  await write(shard, "set other 1");
  rows.isCold = () => true;
  rows.get = () => {
    throw new Error("planted read error");
  };
  const waiting = shard.call(StructureWait, { ...WAIT, keys: asked("llen one").keys });
  await shard.settle(() => waiting.error !== undefined);
  assert.equal(waiting.error, Err.INVALID_STATE);
});

Deno.test("structures: a client that waits for a stream gets the entry that the next write trims", async () => {
  const shard = await start();
  const [{ keys }, { commands }] = [asked("xlen s"), asked("xread streams s 0")];
  const waiting = shard.call(StructureWait, { ...WAIT, keys, commands });
  await write(shard, "xadd s 1-1 a b");
  await write(shard, "xtrim s maxlen 0");
  assert.match(fromUtf8(waiting.response!.replies!), /1-1/);
  assert.deepEqual(await read(shard, "xlen s"), [":0"]);
  const writing = await shard.ask(StructureWait, { ...WAIT, ...asked("del s") });
  assert.equal(writing.error, Err.INVALID_ARGUMENT);
  await shard.close();
});

Deno.test("structures: a client that pops hears of a key when a write that makes it is on its way", async () => {
  const shard = await start();
  const { keys } = asked("llen one");
  await write(shard, "set other 1");
  const soon = shard.call(StructureWait, { ...WAIT, keys, isSoon: true });
  const later = shard.call(StructureWait, { ...WAIT, keys });
  const push = shard.call(Structure, { ...HEAD, ...asked("rpush one x"), watched: [] });
  shard.endBatch();
  assert.deepEqual([soon.response, later.error, push.error], [
    THERE,
    undefined,
    undefined,
  ]);
  // It takes what is not logged yet, and has its answer behind the push.
  assert.deepEqual(await write(shard, "lpop one"), ["$1\r\nx"]);
  assert.equal(push.error, Err.OK);
  // What goes is nothing to wait for.
  const last = shard.call(StructureWait, { ...WAIT, keys, isSoon: true });
  await write(shard, "del one");
  assert.equal(last.error, undefined);
  await shard.close();
});

Deno.test("structures: members of a collection that was made lately are in memory", async () => {
  const rows = new CountedEngine();
  const shard = await start(undefined, undefined, rows);
  await write(shard, "hset h a 1 b 2", "zadd z 2 x 1 y", "rpush l one two");
  await write(shard, "hset h c 3", "hdel h a");
  assert.deepEqual(await read(shard, "hgetall h"), [
    "*4\r\n$1\r\nb\r\n$1\r\n2\r\n$1\r\nc\r\n$1\r\n3",
  ]);
  assert.deepEqual(await write(shard, "zpopmin z", "lrange l 0 -1", "del h", "hset h d 4"), [
    "*2\r\n$1\r\ny\r\n$1\r\n1",
    "*2\r\n$3\r\none\r\n$3\r\ntwo",
    ":1",
    ":1",
  ]);
  assert.deepEqual(await read(shard, "hgetall h"), ["*2\r\n$1\r\nd\r\n$1\r\n4"]);
  assert.equal(rows.ranges, 0);
  await shard.close();
});

Deno.test("structures: a read whose deadline passes while it waits to load rows is refused as late", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs: { "redis.types": "all" }, engine });
  await write(shard, "sadd s a b");
  engine.kept.forget();
  const request = { ...READ, ...asked("smembers s") };
  const reads = Array.from(
    { length: 50 },
    () => shard.call(StructureRead, request, shard.now.mono + 100),
  );
  shard.pass(200);
  await shard.settle(() => reads.every(({ error }) => error !== undefined));
  assert.deepEqual(new Set(reads.map(({ error }) => error)), new Set([Err.BUSY]));
  assert.match(reads.at(-1)!.detail, /deadline passed/);
  await shard.close();
});

Deno.test("structures: the memory pressure is checked while one evaluation rewrites a large value", async () => {
  const shard = await start();
  const before = threadMemory.checkPressure;
  let checks = 0;
  threadMemory.checkPressure = () => checks++;
  try {
    await write(shard, ...Array.from({ length: 20 }, (_, i) => `setbit b ${8e6 - i} 1`));
    assert(checks >= 6, `${checks} checks`);
  } finally {
    threadMemory.checkPressure = before;
    await shard.close();
  }
});

Deno.test("structures: who may not read any more hears nothing of a key that was waited for", async () => {
  const types = { "redis.types": "all" };
  const shard = await start({ ...types, "replica_access_controller.read_users": "ada" });
  const ada = { name: "ada", rank: Rank.USER };
  const { keys } = asked("llen one");
  const waiting = shard.call(StructureWait, { ...WAIT, keys }, Infinity, ada);
  assert.equal(waiting.error, undefined);
  shard.setEnvs({ ...types, "replica_access_controller.read_users": "eve" });
  await write(shard, "rpush one x");
  await shard.settle(() => waiting.error !== undefined);
  assert.equal(waiting.error, Err.ACL_DENY);
  await shard.close();
});

/** How many rows the users have. */
async function countRows(shard: LeadShard): Promise<number> {
  const iterator = shard.store.engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  const rows = await iterator.next(100_000);
  await iterator.close();
  return rows.length;
}

/** Lets the sweeper work until so many rows are left. */
async function sweepTo(shard: LeadShard, rows: number): Promise<void> {
  for (let i = 0; i < 500 && await countRows(shard) !== rows; i++) {
    shard.pass(1000);
    await shard.settle();
  }
  assert.equal(await countRows(shard), rows);
}

Deno.test("structures: what a deleted key leaves is swept, and nothing that lives", async () => {
  const envs = { "redis.types": "all" };
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs, engine, sweepRowsPerSecond: 1000 });
  const fields = Array.from({ length: 300 }, (_, i) => `f${i} ${i}`).join(" ");
  await write(shard, `hset h ${fields}`, `hset kept ${fields}`, "set string 1");
  assert.deepEqual(await write(shard, "del h", "hset h new 1"), [":1", ":1"]);
  assert.deepEqual(await read(shard, "hgetall h", "hlen kept"), [
    "*2\r\n$3\r\nnew\r\n$1\r\n1",
    ":300",
  ]);
  await sweepTo(shard, 2 + 301 + 1);
  assert.deepEqual(await read(shard, "hlen h", "hget kept f299"), [":1", "$3\r\n299"]);
  // A key that ends by itself, and a list that is cut off.
  await write(shard, "expire kept 1");
  const elements = Array.from({ length: 1500 }, (_, i) => i).join(" ");
  assert.deepEqual(await write(shard, `rpush l ${elements}`, "ltrim l -2 -1"), [":1500", "+OK"]);
  await sweepTo(shard, 2 + 1 + 3);
  assert.deepEqual(await read(shard, "lrange l 0 -1"), ["*2\r\n$4\r\n1498\r\n$4\r\n1499"]);
  await shard.close();
});

Deno.test("structures: a group gives an entry once, also if it is asked again, and leaves nothing", async () => {
  const envs = { "redis.types": "all" };
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs, engine, sweepRowsPerSecond: 1000 });
  const { decree: session } = await shard.must(OpenSession, {});
  const { keys } = asked("xlen s");
  let sequence = 0;
  const ask = async (line: string, isRepeated = false) => {
    if (!isRepeated) sequence++;
    const request = {
      ...HEAD,
      keys,
      commands: asked(line).commands,
      watched: [],
      session,
      sequence,
    };
    return texts((await shard.must(Structure, request)).result)[0]!.replaceAll("\r\n", " ");
  };
  await ask("xgroup create s g 0 mkstream");
  for (const id of ["1-0", "2-0", "3-0", "4-0"]) await ask(`xadd s ${id} n v`);
  const first = "xreadgroup group g c count 2 streams s >";
  const given = await ask(first);
  assert.match(given, / 1-0 .* 2-0 /);
  assert.equal(await ask(first, true), given, "The answer was lost");
  assert.equal(await ask("xpending s g"), "*4 :2 $3 1-0 $3 2-0 *1 *2 $1 c $1 2");
  // The entries of the stream go, and what is pending stays: the head, the group, its consumer, and two rows for each entry.
  await ask("xtrim s maxlen 0");
  await sweepTo(shard, 3 + 4);
  assert.equal(
    await ask("xreadgroup group g c streams s 0"),
    "*1 *2 $1 s *2 *2 $3 1-0 *-1 *2 $3 2-0 *-1",
  );
  await ask("xgroup destroy s g");
  await sweepTo(shard, 1);
  assert.equal(await ask("xlen s"), ":0");
  await shard.close();
});

Deno.test("structures: a table of strings keeps rows of others that look like members", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ engine, sweepRowsPerSecond: 1000 });
  assert.match((await write(shard, "hset h f v"))[0]!, /redis.types/);
  const key = encodeKey(utf8("h"), memberKey(1n, "field", utf8("f")));
  await shard.must(Put, { ...HEAD, key, value: utf8("v"), expireTs: 0 });
  await shard.must(Put, {
    ...HEAD,
    key: encodeKey(utf8("h"), utf8("x")),
    value: utf8("v"),
    expireTs: 1,
  });
  await sweepTo(shard, 1);
  await shard.close();
});

/** Sends writes at once, each behind the one before, and repeats those that came too early, as the client does. */
async function inOrder(
  shard: LeadShard,
  session: number,
  start: number,
  requests: readonly ReturnType<typeof asked>[],
): Promise<string[][]> {
  const send = (i: number) =>
    shard.call(Structure, {
      ...requests[i]!,
      watched: [],
      mayPublish: false,
      scripts: [],
      session,
      sequence: start + i,
      answeredBelow: start,
      follows: i === 0 ? 0 : start + i - 1,
    });
  const answers = requests.map((_, i) => send(i));
  while (answers.some(({ error }) => error !== Err.OK)) {
    await shard.settle(() => answers.every(({ error }) => error !== undefined));
    answers.forEach(({ error }, i) => {
      if (error === Err.OK) return;
      assert.equal(error, Err.OUT_OF_ORDER);
      answers[i] = send(i);
    });
  }
  return answers.map(({ response }) => texts(response!.result));
}

const KEYS = ["k1", "k2", "k3", "lex", "stream"].map((key) => encodeKey(utf8(key), EMPTY));

async function compareWithMap(makeEngine: () => MemoryEngine, numRuns: number): Promise<void> {
  const request = fc.array(randomCommand, { minLength: 1, maxLength: 4 });
  const burst = fc.array(request, { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(fc.array(burst, { minLength: 5, maxLength: 12 }), async (bursts) => {
      const shard = await start(undefined, undefined, makeEngine());
      const context = new MapContext();
      context.nowMs = shard.now.wall;
      const { decree: session } = await shard.must(OpenSession, {});
      let sequence = 1;
      for (const requests of bursts) {
        const commands = requests.map((lines) =>
          lines.map(([name, ...args]) => ({ name: name!, args: args.map(utf8) }))
        );
        const expected = commands.map((calls) =>
          calls.map((call) => respOf(context.run(call), 2).trim())
        );
        const asked = commands.map((calls) => ({ keys: KEYS, commands: calls }));
        assert.deepEqual(await inOrder(shard, session, sequence, asked), expected);
        sequence += requests.length;
      }
      await shard.close();
    }),
    { numRuns },
  );
}

Deno.test("structures: with writes in flight every command sees what a plain map holds", () =>
  compareWithMap(() => new MemoryEngine(), 60));

Deno.test("structures: the same while rows have to be fetched from the disk", () =>
  compareWithMap(() => new ColdEngine(), 30));

Deno.test("structures: what chance decides stays while rows are read for it", async () => {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs: { "redis.types": "all" }, engine });
  const load = engine.kept.load.bind(engine.kept);
  let loads = 0;
  engine.kept.load = (wanted) => {
    loads++;
    return load(wanted);
  };
  const members = Array.from({ length: 12_000 }, (_, i) => `m${i}`);
  for (let i = 0; i < members.length; i += 4000) {
    await write(shard, `sadd s ${members.slice(i, i + 4000).join(" ")}`);
  }
  const seen = new Set<string>();
  for (let i = 0; i < 10; i++) {
    loads = 0;
    const [drawn] = i % 2 === 0 ? await read(shard, "srandmember s") : await write(shard, "spop s");
    seen.add(drawn!);
    // Both ends, what lies behind the point between them, and the beginning if that is too little.
    assert.ok(loads <= 4, `${loads} loads`);
  }
  assert.ok(seen.size > 5);
  await shard.close();
});

Deno.test("structures: a script that changes and reads in turn pays for what each range looks at", async () => {
  const shard = await start();
  for (let i = 0; i < 10_000; i += 5000) {
    const members = Array.from({ length: 5000 }, (_, j) => `${i + j} m${i + j}`);
    await write(shard, `zadd z ${members.join(" ")}`);
  }
  const pop = (count: number, between = "") => {
    const script = utf8(
      "local t = {} for i = 2, 600, 2 do t[i - 1], t[i] = -1, 'n' .. i end " +
        `for i = 1, ${count} do redis.call('zpopmin', KEYS[1]) ${between} end return 1`,
    );
    const { keys } = asked("get z");
    const commands = [{ name: "eval", args: [script, utf8("1"), utf8("z")] }];
    return shard.must(Structure, { ...HEAD, keys, commands, watched: [] });
  };
  const rewrite =
    "redis.call('zadd', KEYS[1], unpack(t)) redis.call('zremrangebyscore', KEYS[1], -1, -1)";
  assert.match(
    texts((await pop(10_000, rewrite)).result)[0]!,
    /^-ERR The request needs over a second/,
  );
  assert.deepEqual(await read(shard, "zcard z"), [":10000"], "nothing is done");
  assert.deepEqual(texts((await pop(9500)).result), [":1"]);
  assert.deepEqual(await read(shard, "zcard z"), [":500"]);
  await shard.close();
});

Deno.test("structures: elements of a long list are found by value, also those that the same mutation has changed", async () => {
  const shard = await start();
  const model = new MapContext();
  const elements = Array.from({ length: 2000 }, (_, i) => i % 700 === 5 ? "x" : `e${i}`);
  const groups = [
    [`rpush l ${elements.join(" ")}`],
    ["lpos l x count 0", "lpos l x rank -1 count 2", "lpos l e1999", "lpos l e19"],
    ["lset l 900 x", "lset l 705 y", "lpos l x count 0", "lrem l -1 x", "lpos l x count 0"],
    ["linsert l before e1500 x", "lrem l 0 x", "lpos l x", "lpos l e1500", "lrem l 1 none"],
    ["lrange l 0 -1"],
  ];
  for (const lines of groups) {
    const expected = asked(...lines).commands.map((call) => respOf(model.run(call), 2).trim());
    assert.deepEqual(await write(shard, ...lines), expected);
  }
  assert.deepEqual(await read(shard, "lpos l e1500", "llen l"), [":1497", ":1997"]);
  await shard.close();
});
