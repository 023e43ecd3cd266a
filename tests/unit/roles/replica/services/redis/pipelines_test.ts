// Pipelines of Redis commands at a shard: how much of one is executed, and what a retry returns.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { partitionOfSlot, slotOf } from "../../../../../../src/schema/key_slots.ts";
import {
  CheckAndMutate,
  CheckAndSet,
  Incr,
  OpenSession,
  Put,
} from "../../../../../../src/schema/messages/client_rpc.ts";
import { Structure, StructureRead } from "../../../../../../src/schema/messages/structure_rpc.ts";
import { encodeHead, hashKeyFor } from "../../../../../../src/redis/evaluator/formats/heads.ts";
import { decodeReply } from "../../../../../../src/redis/evaluator/values/reply.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { respOf, wordsOf } from "../../../../redis/evaluator/resp.ts";
import { LeadShard, WRITE_HEAD } from "../../shard_fixture.ts";

const ENVS = { "redis.types": "all", "redis.slots": "true" };

function call(line: string) {
  const [name, ...args] = wordsOf(line);
  return { name: fromUtf8(name!), args };
}

const headOf = (key: Uint8Array) => encodeKey(hashKeyFor(key, { isSlotted: true }), EMPTY);

async function start(envs: Readonly<Record<string, string>> = {}, partitionCount = 1) {
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = await LeadShard.start({ envs: { ...ENVS, ...envs }, engine, partitionCount });
  const send = async (rpc, lines: readonly string[], head = {}) => {
    const commands = lines.map(call);
    const keys = commands.map(({ name, args }) => headOf(args[name === "eval" ? 2 : 0]!));
    const plain = { stale: false, stalenessMaxMs: 0, watched: [], scripts: [], ...WRITE_HEAD };
    const request = { ...plain, ...head, keys, commands, isPipeline: true };
    const { error, response } = await shard.ask(rpc, request);
    if (error !== Err.OK) return error;
    const { items } = decodeReply(response.replies ?? response.result);
    return items.map((reply) => respOf(reply, 2).trim().replaceAll("\r\n", " ").slice(0, 24));
  };
  return {
    shard,
    read: (...lines: string[]) => send(StructureRead, lines),
    write: (lines: readonly string[], head = {}) => send(Structure, lines, head),
  };
}

Deno.test("The commands of a pipeline see each other, and fail one by one", async () => {
  const { shard, read, write } = await start();
  assert.deepEqual(
    await write(["set s x", "hset h f v", "incr s", "rename s t", "append t y"]),
    ["+OK", ":1", "-ERR value is not an int", "+OK", ":2"],
  );
  assert.deepEqual(await read("get s", "get t", "hget h f"), ["$-1", "$2 xy", "$1 v"]);
  await shard.close();
});

Deno.test("A script in a pipeline may compute keys with the tag of its own key", async () => {
  const { shard, write } = await start({}, 2);
  const [one, other] = [..."abcdefgh"].filter((tag) => partitionOfSlot(slotOf(utf8(tag)), 2) === 0);
  const script = "return(redis.call('incr',KEYS[1]..'x'))";
  assert.deepEqual(await write([`incr {${one}}`, `eval ${script} 1 {${other}}`]), [":1", ":1"]);
  await shard.close();
});

Deno.test("A pipeline stops when its response is large, and a retry returns the same replies", async () => {
  const { shard, read, write } = await start();
  await write([`set big ${"x".repeat(40_000)}`]);
  assert.equal((await read(...Array(100).fill("get big"))).length, 2);
  const head = { session: (await shard.must(OpenSession, {})).decree, sequence: 1 };
  const lines = ["incr n", "get big", "incr n", "get big", "incr n"];
  const big = `$40000 ${"x".repeat(17)}`;
  assert.deepEqual(await write(lines, head), [":1", big, ":2", big]);
  assert.deepEqual(await write(lines, head), [":1", big, ":2", big]);
  assert.deepEqual(await read("get n"), ["$1 2"]);
  await shard.close();
});

Deno.test("A pipeline loads the ranges of its first commands together, and leaves the others for later", async () => {
  const { shard, read, write } = await start();
  // The members of a collection that commands have made would be in memory.
  const value = encodeHead({ type: "hash", expireMs: 0, generation: 1n, members: 1 }, false);
  const names = Array.from({ length: 40 }, (_, i) => `h${i}`);
  for (const name of names) {
    await shard.must(Put, { ...WRITE_HEAD, key: headOf(utf8(name)), value, expireTs: 0 });
  }
  const lines = names.map((name) => `hgetall ${name}`);
  assert.equal((await read(...lines.slice(0, 20))).length, 16);
  const replies = await write(["incr n", ...lines.slice(20), "incr n"]);
  assert.deepEqual(replies, [":1", ...Array(15).fill("*0")]);
  assert.deepEqual(await read("get n"), ["$1 1"]);
  await shard.close();
});

Deno.test("Each command of a pipeline counts against the rate limits of its table", async () => {
  const limit = "4*reject*0";
  const { shard, read, write } = await start({
    "replica.read_throttling": limit,
    "replica.write_throttling": limit,
  });
  const three = (line: string) => Array(3).fill(line);
  assert.deepEqual(await write(three("incr n")), [":1", ":2", ":3"]);
  assert.deepEqual(await write(three("incr n")), [":4", ":5"]);
  assert.equal(await write(three("incr n")), Err.BUSY);
  assert.equal((await read(...three("get n"), ...three("get n"))).length, 5);
  assert.equal(await read("get n"), Err.BUSY);
  await shard.close();
});

Deno.test("a table with slots takes no string where Redis' clients do not look for it", async () => {
  const { shard } = await start();
  const row = (hashKey: Uint8Array, sortKey: string) => {
    return { key: encodeKey(hashKey, utf8(sortKey)), value: utf8("x"), expireTs: 0 };
  };
  const errorOf = async (one: ReturnType<typeof row>) =>
    (await shard.ask(Put, { ...WRITE_HEAD, ...one })).error;
  assert.equal(await errorOf(row(utf8("k"), "")), Err.INVALID_ARGUMENT);
  assert.equal(await errorOf(row(utf8("k"), "sort")), Err.OK, "a row of another program");
  assert.equal(await errorOf(row(hashKeyFor(utf8("k"), { isSlotted: true }), "")), Err.OK);
  // Other writes make rows as well.
  const { key } = row(utf8("k"), "");
  const incr = { ...WRITE_HEAD, key, increment: 1n, expireTs: 0 };
  assert.equal((await shard.ask(Incr, incr)).error, Err.INVALID_ARGUMENT);
  const check = {
    ...WRITE_HEAD,
    hashKey: utf8("k"),
    checkSortKey: utf8("sort"),
    checkType: 0,
    checkOperand: EMPTY,
    returnCheckValue: false,
  };
  const set = { ...check, setSortKey: EMPTY, setValue: utf8("x"), expireTs: 0 };
  assert.equal((await shard.ask(CheckAndSet, set)).error, Err.INVALID_ARGUMENT);
  const mutate = (kind: "put" | "remove") =>
    shard.ask(CheckAndMutate, {
      ...check,
      mutations: [{ kind, sortKey: EMPTY, value: utf8("x"), expireTs: 0 }],
    });
  assert.equal((await mutate("put")).error, Err.INVALID_ARGUMENT);
  assert.equal((await mutate("remove")).error, Err.OK);
  shard.setEnvs({});
  assert.equal(await errorOf(row(utf8("k"), "")), Err.OK);
  await shard.close();
});
