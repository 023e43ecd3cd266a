// Isolation of reads on one primary: around expiry, for keys that do not exist, and for scans beside transactions.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { decode } from "../../../../../../src/schema/codec/codec.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import {
  Get,
  GetScanner,
  Incr,
  OpenSession,
  Put,
  Scan,
} from "../../../../../../src/schema/messages/client_rpc.ts";
import { Structure, StructureRead } from "../../../../../../src/schema/messages/structure_rpc.ts";
import {
  transactionResult,
  versionOperand,
  WRITTEN_AT,
} from "../../../../../../src/schema/messages/transaction_records.ts";
import {
  foundRowsIn,
  storedRowsCall,
} from "../../../../../../src/redis/evaluator/commands/stored_rows.ts";
import { hashKeyFor } from "../../../../../../src/redis/evaluator/formats/heads.ts";
import { decodeReply } from "../../../../../../src/redis/evaluator/values/reply.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { respOf, wordsOf } from "../../../../redis/evaluator/resp.ts";
import { LeadShard, WRITE_HEAD } from "../../shard_fixture.ts";

const READ = { stale: false, stalenessMaxMs: 0, tracksAbsence: false };
const NO_FILTER = { type: "none", pattern: EMPTY };
const FULL_SCAN = {
  ...READ,
  ...{ startKey: EMPTY, stopKey: EMPTY, startInclusive: true, stopInclusive: false },
  ...{ hashKeyFilter: NO_FILTER, sortKeyFilter: NO_FILTER, batchSize: 0, count: 1 },
};

const keyOf = (name) => encodeKey(utf8(name), EMPTY);

function test(title, body) {
  Deno.test(title, async () => {
    const engine = new WriteBehindEngine(new MemoryEngine());
    const shard = await LeadShard.start({ envs: { "redis.types": "all" }, engine });
    try {
      // The first request loads the commands, and later ones are served synchronously.
      await shard.must(StructureRead, request("get none"));
      await body(shard);
    } finally {
      await shard.close();
    }
  });
}

function request(line, watched = []) {
  const [name, ...args] = wordsOf(line);
  const commands = [{ name: fromUtf8(name), args }];
  const keys = [encodeKey(args[0], EMPTY)];
  return { ...READ, ...WRITE_HEAD, mayPublish: false, scripts: [], keys, commands, watched };
}

const replyOf = (encoded) => respOf(decodeReply(encoded).items[0], 2).trim();

async function versionOf(shard, name, tracksAbsence = true) {
  const asked = { ...READ, keys: [keyOf(name)], commands: [], tracksAbsence };
  return (await shard.must(StructureRead, asked)).versions[0];
}

/** Proposes a transaction step. Its state is filled in when the mutation has been applied. */
function propose(shard, step) {
  const answer = {};
  shard.inbox.drivers.get(shard.partition).propose({ kind: "transaction", step }, 64).then(
    ({ result }) => answer.state = decode(transactionResult, result, "result").state,
    ({ code }) => answer.state = code,
  );
  return answer;
}

async function step(shard, step) {
  const answer = propose(shard, step);
  await shard.settle(() => answer.state !== undefined);
  return answer.state;
}

const nameOf = (mark) => ({ table: 2, hashKey: utf8("home"), session: 1, sequence: mark, mark });

function lock(name, mark, checks = []) {
  const changes = [{
    kind: "put",
    sortKey: EMPTY,
    value: utf8(`t${mark}`),
    expireTs: 0,
    increment: 0n,
  }];
  const part = { hashKey: utf8(name), checks, changes, reads: [] };
  return { kind: "lock", parts: [part], name: nameOf(mark), user: "" };
}

function settle(name, mark) {
  return { kind: "settle", hashKey: utf8(name), name: nameOf(mark), isCommitted: true };
}

const hasVersion = (
  version,
) => [{ sortKey: EMPTY, type: WRITTEN_AT, operand: versionOperand(version) }];

const valuesOf = ({ rows }) => rows.toArray().map(({ value }) => fromUtf8(value));

test("A read with the write permission shows which keys exist, and no value", async (shard) => {
  await shard.must(Structure, request("set text secret"));
  await shard.must(Structure, request("hset hash field secret"));
  const read = async (line) =>
    replyOf(
      (await shard.must(StructureRead, { ...request(line), existenceOnly: "write" })).replies,
    );
  assert.deepEqual([await read("get text"), await read("get none")], ["$0", "$-1"]);
  assert.match(await read("hgetall hash"), /^-WRONGTYPE/);
});

test("A read of an expired key waits for a write that renewed it in time", async (shard) => {
  await shard.must(Structure, request("set lease me px 250"));
  await shard.must(Structure, request("set other x"));
  shard.call(Structure, request("pexpire lease 60000"));
  shard.endBatch();
  shard.pass(249);
  assert.equal(
    shard.call(StructureRead, request("exists lease")).error,
    Err.OK,
    "it is still alive",
  );
  shard.pass(1);
  const read = shard.call(StructureRead, request("exists lease"));
  assert.equal(read.error, undefined);
  assert.equal(shard.call(Get, { ...READ, key: keyOf("other") }).error, Err.OK);
  assert.equal(shard.call(Get, { ...READ, key: keyOf("lease"), stale: true }).error, Err.OK);
  await shard.settle(() => read.error !== undefined);
  assert.equal(replyOf(read.response.replies), ":1");
});

test("Gets and scans wait for an increment that extends the TTL of a row", async (shard) => {
  const key = encodeKey(utf8("h"), utf8("counter"));
  await shard.must(Put, { ...WRITE_HEAD, key, value: utf8("7"), expireTs: shard.seconds + 1 });
  shard.call(Incr, { ...WRITE_HEAD, key, increment: 1n, expireTs: shard.seconds + 60 });
  shard.endBatch();
  shard.pass(1000);
  const [get, scan] = [shard.call(Get, { ...READ, key }), shard.call(GetScanner, FULL_SCAN)];
  await shard.settle(() => get.error !== undefined && scan.error !== undefined);
  assert.equal(fromUtf8(get.response.value), "8");
  assert.deepEqual(valuesOf(scan.response), ["8"]);
});

test("A read of an expired key waits for a lock that is still being replicated", async (shard) => {
  await shard.must(Structure, request("set lease me px 250"));
  const locked = propose(shard, lock("lease", 1, hasVersion(await versionOf(shard, "lease"))));
  shard.pass(250);
  const read = shard.call(StructureRead, request("exists lease"));
  await shard.settle(() => locked.state !== undefined);
  assert.equal(locked.state, "done");
  await step(shard, settle("lease", 1));
  await shard.settle(() => read.error !== undefined);
  assert.equal(replyOf(read.response.replies), ":1");
});

const LIST = hashKeyFor(utf8("{t}list"));

/** A read that declares the key `{t}list` only. */
function listRead(...words) {
  const [name, ...args] = words;
  const commands = [{ name, args: args.map(utf8) }];
  return { ...READ, keys: [encodeKey(LIST, EMPTY)], commands };
}

test("A read-only script waits for the lock of a key that it does not declare", async (shard) => {
  const read = listRead("eval_ro", "return redis.pcall('get', '{t}other')", "1", "{t}list");
  const hashKey = hashKeyFor(utf8("{t}other"));
  const locking = lock("", 1);
  await step(shard, { ...locking, parts: [{ ...locking.parts[0], hashKey }] });

  const atOnce = () =>
    decodeReply(shard.call(StructureRead, { ...read, isPipeline: true }).response.replies).items;
  const waiting = shard.call(StructureRead, read);
  assert.equal(waiting.error, undefined);
  assert.deepEqual(atOnce(), []);
  assert.equal(shard.call(StructureRead, { ...read, stale: true }).error, Err.OK);

  await step(shard, { ...settle("", 1), hashKey });
  await shard.settle(() => waiting.error !== undefined);
  assert.equal(replyOf(waiting.response.replies), "$2\r\nt1");
  assert.equal(fromUtf8(atOnce()[0].value), "t1");
});

test("A pipeline stops before a locked key, and its retry is not executed again", async (shard) => {
  const pipeline = (command) => {
    const parts = ["a", "b", "c"].map((name) => request(`${command} ${name}`));
    const [keys, commands] = [parts.flatMap(({ keys }) => keys), parts.flatMap((p) => p.commands)];
    return { ...parts[0], keys, commands, isPipeline: true };
  };
  const valuesIn = (encoded) => decodeReply(encoded).items.map(({ value }) => value);
  const { decree: session } = await shard.must(OpenSession, {});
  const write = { ...pipeline("incr"), session, sequence: 1 };
  await step(shard, lock("b", 1));
  assert.deepEqual(valuesIn((await shard.must(Structure, write)).result), [1]);
  assert.deepEqual(valuesIn((await shard.must(StructureRead, pipeline("exists"))).replies), [1]);
  await step(shard, settle("b", 1));
  assert.deepEqual(valuesIn((await shard.must(Structure, write)).result), [1]);
  const { replies } = await shard.must(StructureRead, pipeline("strlen"));
  assert.deepEqual(valuesIn(replies), [1, 2, 0]);
});

test("A script waits for the renewal of an expired key that it does not declare", async (shard) => {
  const write = (line) => ({ ...request(line), keys: [encodeKey(LIST, EMPTY)] });
  await shard.must(Structure, write("set {t}lease me px 250"));
  shard.call(Structure, write("pexpire {t}lease 60000"));
  shard.endBatch();
  shard.pass(250);
  const script = "return redis.call('exists', '{t}lease')";
  const read = shard.call(StructureRead, listRead("eval_ro", script, "1", "{t}list"));
  await shard.settle(() => read.error !== undefined);
  assert.equal(replyOf(read.response.replies), ":1");
});

test("SETBIT and BITFIELD keep the version of a key unless they change it", async (shard) => {
  const changes = async (line) => {
    const before = await versionOf(shard, "bits");
    await shard.must(Structure, request(line));
    return await versionOf(shard, "bits") !== before;
  };
  const expected = [
    ["setbit bits 0 0", true],
    ["setbit bits 0 0", false],
    ["setbit bits 7 1", true],
    ["setbit bits 7 1", false],
    ["setbit bits 8 0", true],
    ["bitfield bits set u8 0 1 incrby i8 8 0", false],
    ["bitfield bits overflow fail incrby u8 0 255", false],
    ["bitfield bits set u8 16 0", true],
    ["bitfield bits set u8 0 2 set u8 0 1", true],
  ];
  for (const [line, isChange] of expected) assert.equal(await changes(line), isChange, line);
});

test("Versions follow the expiry of a key to the millisecond", async (shard) => {
  await shard.must(Structure, request("set lease me px 250"));
  const version = await versionOf(shard, "lease");
  shard.pass(250);
  assert.equal(await versionOf(shard, "lease", false), 0);
  const commands = [storedRowsCall(utf8("lease"), { single: [EMPTY], ranges: [] })];
  const { replies } = await shard.must(StructureRead, {
    ...READ,
    keys: [keyOf("lease")],
    commands,
  });
  assert.deepEqual(foundRowsIn(decodeReply(replies).items[0].value).single, [undefined]);
  assert.equal(await step(shard, lock("lease", 1, hasVersion(version))), "failed");
  assert.equal(await step(shard, lock("lease", 2, hasVersion(0))), "done");
});

test("The version of an absent key changes if it is created and deleted again", async (shard) => {
  const exec = async (version) => {
    const watched = [{ key: keyOf("k"), version }];
    return decodeReply((await shard.must(Structure, request("set out 1", watched))).result).kind;
  };
  const before = await versionOf(shard, "k");
  await shard.must(Structure, request("del k"));
  await shard.must(Structure, request("set other 1"));
  assert.equal(await versionOf(shard, "k"), before);
  assert.equal(await exec(before), "array");

  await shard.must(Structure, request("rpush k job"));
  await shard.must(Structure, request("lpop k"));
  const after = await versionOf(shard, "k");
  assert.notEqual(after, before);
  assert.equal(await exec(before), "nilArray");
  assert.equal(await step(shard, lock("k", 1, hasVersion(before))), "failed");
  assert.equal(await versionOf(shard, "k", false), 0, "earlier clients know only version 0");
  assert.equal(await exec(0), "array");
  assert.equal(await step(shard, lock("k", 2, hasVersion(after))), "done");
});

test("An absent key with unapplied writes gets a version that never matches", async (shard) => {
  shard.call(Structure, request("set k 1"));
  shard.endBatch();
  const deleted = shard.call(Structure, request("del k"));
  shard.endBatch();
  const before = await versionOf(shard, "k");
  await shard.settle(() => deleted.error !== undefined);
  assert.notEqual(await versionOf(shard, "k"), before);
});

test("A scan opens when no key is locked, and holds off new transactions until then", async (shard) => {
  await step(shard, lock("a", 1));
  const scan = shard.call(GetScanner, FULL_SCAN);
  assert.equal(await step(shard, lock("b", 2)), "done", "the first wait affects nobody");
  await step(shard, settle("a", 1));
  assert.equal(await step(shard, lock("c", 2)), "done", "an open transaction may finish");
  assert.equal(await step(shard, lock("d", 3)), "locked");
  await step(shard, settle("b", 2));
  await shard.settle();
  assert.equal(scan.error, undefined);
  await step(shard, settle("c", 2));
  await shard.settle(() => scan.error !== undefined);
  assert.deepEqual(valuesOf(scan.response), ["t1", "t2", "t2"]);
  assert.equal(await step(shard, lock("d", 3)), "done");
});

test("A scan that gives up ends its reservation", async (shard) => {
  await step(shard, lock("a", 1));
  const scan = shard.call(GetScanner, FULL_SCAN);
  await step(shard, lock("b", 2));
  await step(shard, settle("a", 1));
  assert.equal(await step(shard, lock("c", 3)), "locked");
  shard.pass(1001);
  assert.equal(scan.error, Err.BUSY);
  assert.equal(await step(shard, lock("c", 3)), "done");
});

test("A scan keeps rows that were alive when it opened and have been renewed since", async (shard) => {
  const put = (name, seconds) => {
    const row = { key: keyOf(name), value: utf8(name), expireTs: shard.seconds + seconds };
    return shard.must(Put, { ...WRITE_HEAD, ...row });
  };
  for (const name of ["a", "b"]) await put(name, 2);
  const { context } = await shard.must(GetScanner, { ...FULL_SCAN, batchSize: 1 });
  await put("b", 60);
  shard.pass(3000);
  assert.deepEqual(valuesOf(await shard.must(Scan, { context })), ["b"]);
});

Deno.test("The steps that a server proposes in one iteration share a mutation", async () => {
  const shard = await LeadShard.start({ endOfTurn: (work) => void setTimeout(work, 0) });
  const driver = shard.inbox.drivers.get(shard.partition);
  const step = { kind: "shed", hashKeys: [] };
  let written;
  void Promise.all([1, 2, 3].map(() => driver.propose({ kind: "transaction", step }, 64)))
    .then((all) => written = all);
  await shard.settle(() => written !== undefined);
  assert.equal(new Set(written.map(({ decree }) => decree)).size, 1);
  await shard.close();
});
