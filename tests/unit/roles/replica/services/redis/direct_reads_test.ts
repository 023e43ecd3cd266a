// Reads of a front in the shard: answered at once, or not at all.

import assert from "node:assert/strict";
import { DirectReads } from "../../../../../../roles/replica/services/redis/direct_reads.ts";
import { EMPTY, fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { Prng } from "../../../../../../src/base/prng.ts";
import { Rank, TRUSTED } from "../../../../../../src/schema/access.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import {
  CheckAndMutate,
  CheckAndSet,
  Incr,
  Put,
} from "../../../../../../src/schema/messages/client_rpc.ts";
import { Structure, StructureRead } from "../../../../../../src/schema/messages/structure_rpc.ts";
import { encodeHead, hashKeyFor } from "../../../../../../src/redis/evaluator/heads.ts";
import { decodeReply } from "../../../../../../src/redis/evaluator/reply.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { respOf, wordsOf } from "../../../../redis/evaluator/resp.ts";
import { LeadShard, WRITE_HEAD } from "../../shard_fixture.ts";

const ENVS = { "redis.types": "all", "redis.slots": "true" };

function call(line: string) {
  const [name, ...args] = wordsOf(line);
  return { name: fromUtf8(name!), args };
}

/** A shard with a string `s`, a hash `h`, and a row `old` that ends in a second. */
async function start(envs: Readonly<Record<string, string>> = ENVS) {
  const shard = await LeadShard.start({ envs, engine: new WriteBehindEngine(new MemoryEngine()) });
  const hashKey = (key: string) => hashKeyFor(utf8(key), true);
  const keys = ["s", "h"].map((key) => encodeKey(hashKey(key), EMPTY));
  const commands = [call("set s value"), call("hset h f v")];
  await shard.must(Structure, {
    ...WRITE_HEAD,
    mayPublish: false,
    scripts: [],
    keys,
    commands,
    watched: [],
  });
  const old = { key: encodeKey(hashKey("old"), EMPTY), value: utf8("x") };
  await shard.must(Put, { ...WRITE_HEAD, ...old, expireTs: shard.seconds + 1 });
  const { clock, admission } = shard.inbox;
  const reads = new DirectReads({ clock, admission });
  const get = (key: string, who = TRUSTED, partition = shard.partition) => {
    const value = reads.get(who, partition, hashKey(key));
    return value && fromUtf8(value);
  };
  const run = (key: string, ...lines: string[]) =>
    reads.run(TRUSTED, shard.partition, hashKey(key), lines.map(call))
      ?.map((reply) => respOf(reply, 2).trim());
  return { shard, get, run };
}

Deno.test("direct: a row, none, one that has ended, and commands that only read", async () => {
  const { shard, get, run } = await start();
  assert.deepEqual([get("s"), get("none"), get("old")], ["value", null, "x"]);
  shard.pass(1000);
  assert.equal(get("old"), null);
  assert.deepEqual(run("s", "strlen s", "type s"), [":5", "+string"]);
  assert.deepEqual(run("h", "hget h f", "hlen h"), ["$1\r\nv", ":1"]);
  assert.match(run("h", "hget h f g")![0]!, /^-ERR wrong number of arguments/);
  assert.equal(run("s", "strlen s", "append s x"), undefined, "a write has its own way");
  await shard.close();
});

const READS = [
  ...[
    "hgetall k",
    "hkeys k",
    "hvals k",
    "hmget k a b",
    "hmget k ab",
    "hget k a",
    "hget k ab",
    "smembers k",
    "lrange k 0 -1",
  ],
  ...["zrange k 0 -1", "zrange k 0 0", "zrange k 0 0 withscores", "zrangebyscore k 2 9"],
];
const WRITES = [
  ...["hset k a 1", "hset k a 2 b 3", "hset k ab 4", "hdel k a", "sadd k a b", "srem k a", "del k"],
  ...["zadd k 1 a", "zadd k 3 a 2 b", "zrem k a", "rpush k a b", "lpop k"],
  ...["pexpire k 900", "pexpire k 2500", "persist k"],
];

Deno.test("direct: an answer that is known is that of a request, whatever is written or ends", async () => {
  const { shard, run } = await start();
  const keys = [encodeKey(hashKeyFor(utf8("k"), true), EMPTY)];
  const random = new Prng(5);
  let known = 0;
  for (let step = 0; step < 1500; step++) {
    const kind = random.below(10);
    if (kind === 0) shard.pass(random.pick([200, 700, 1300]));
    else if (kind < 4) {
      const commands = [call(random.pick(WRITES))];
      await shard.must(Structure, {
        ...WRITE_HEAD,
        ...{ mayPublish: false, scripts: [], keys, commands, watched: [] },
      });
    } else {
      const line = random.pick(READS);
      const [reply] = run("k", line) ?? [];
      const head = { stale: false, stalenessMaxMs: 0 };
      const { replies } = await shard.must(StructureRead, {
        ...head,
        keys,
        commands: [call(line)],
      });
      const asked = decodeReply(replies);
      assert(asked?.kind === "array");
      if (reply === undefined) continue;
      known++;
      assert.equal(reply, respOf(asked.items[0]!, 2).trim(), `step ${step}: ${line}`);
    }
  }
  assert.ok(known > 300, `${known} were known`);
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
  assert.equal(await errorOf(row(hashKeyFor(utf8("k"), true), "")), Err.OK);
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

Deno.test("direct: nothing without a lease, a right, a partition, or rows in memory", async () => {
  const { shard, get, run } = await start();
  // The members of a collection that commands have made are in memory.
  const head = { type: "hash", expireMs: 0, generation: 1n, members: 1 } as const;
  const key = encodeKey(hashKeyFor(utf8("c"), true), EMPTY);
  await shard.must(Put, { ...WRITE_HEAD, key, value: encodeHead(head, false), expireTs: 0 });
  assert.deepEqual(run("c", "hlen c"), [":1"]);
  assert.equal(run("c", "hgetall c"), undefined, "its members have to be read first");
  assert.equal(get("s", TRUSTED, shard.partition + 1), undefined);
  const eve = { name: "eve", rank: Rank.USER };
  assert.equal(get("s", eve), "value", "everybody may use the table");
  shard.setEnvs({ ...ENVS, "replica_access_controller.read_users": "ada" });
  assert.equal(get("s", eve), undefined);
  shard.setEnvs({ ...ENVS, "replica.deny_client_request": "reconfig*read" });
  assert.equal(get("s"), undefined);
  shard.setEnvs(ENVS);
  assert.equal(get("s"), "value");
  shard.now.mono += 6000;
  assert.deepEqual([get("s"), run("s", "strlen s")], [undefined, undefined]);
  await shard.close();
});
