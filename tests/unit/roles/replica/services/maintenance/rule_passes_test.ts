// A table's rules for rows run once over a partition, from its first row to its last, whichever server leads it meanwhile.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import { MultiPut } from "../../../../../../src/schema/messages/client_rpc.ts";
import {
  decodeKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../../../../src/schema/key_format.ts";
import { decodeValue } from "../../../../../../src/schema/value_format.ts";
import { Compactor } from "../../../../../../roles/replica/services/maintenance/compaction.ts";
import type { WriteCall } from "../../../../../../roles/replica/driver/write_calls.ts";
import { readRulePass } from "../../../../../../storage/rows/apply.ts";
import type { Engine } from "../../../../../../storage/engine/engine.ts";
import type { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { LeadShard, WRITE_HEAD } from "../../shard_fixture.ts";

const RATE = 2000;

/** Deletes rows with sort keys that begin with "old", and adds 1000 s to the life of the others that end. */
const RULES = {
  user_specified_compaction: JSON.stringify({
    ops: [
      {
        type: "COT_DELETE",
        params: "",
        rules: [{
          type: "FRT_SORTKEY_PATTERN",
          params: '{"pattern":"old","match_type":"SMT_MATCH_PREFIX"}',
        }],
      },
      {
        type: "COT_UPDATE_TTL",
        params: '{"type":"UTOT_FROM_CURRENT","value":1000}',
        rules: [{
          type: "FRT_SORTKEY_PATTERN",
          params: '{"pattern":"e","match_type":"SMT_MATCH_ANYWHERE"}',
        }],
      },
    ],
  }),
};

/** Sort keys and ends of what is stored. */
async function stored(engine: Engine): Promise<Map<string, number>> {
  const iterator = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  const rows = new Map<string, number>();
  for (;;) {
    const entries = await iterator.next(1000);
    if (entries.length === 0) break;
    for (const [raw, value] of entries) {
      rows.set(fromUtf8(decodeKey(raw)!.sortKey), decodeValue(value, 1)!.expireTs);
    }
  }
  await iterator.close();
  return rows;
}

function names(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}${String(i).padStart(4, "0")}`);
}

async function fill(shard: LeadShard, sortKeys: readonly string[], expireTs: number) {
  const rows = sortKeys.map((name) => ({ sortKey: utf8(name), value: utf8("v") }));
  await shard.must(MultiPut, { ...WRITE_HEAD, hashKey: utf8("h"), rows, expireTs });
}

/** Lets time pass, 100 ms at a time. */
async function until(shard: LeadShard, isSo: () => boolean, what: string): Promise<void> {
  for (let i = 0; i < 3000 && !isSo(); i++) {
    shard.pass(100);
    await shard.settle();
  }
  assert(isSo(), what);
}

/** Nothing happens for some minutes. */
async function idle(shard: LeadShard): Promise<void> {
  for (let i = 0; i < 30; i++) {
    shard.pass(10_000);
    await shard.settle();
  }
}

function start(engine?: Engine): Promise<LeadShard> {
  const options = { ruleRowsPerSecond: RATE, envs: RULES };
  return LeadShard.start(engine === undefined ? options : { ...options, engine });
}

const passIn = (shard: LeadShard) => readRulePass(shard.store.engine);

Deno.test("A pass deletes rows and moves ends, once", async () => {
  const shard = await start();
  const { rules } = shard;
  const end = shard.seconds + 5000;
  await fill(shard, names("old", 300), 0);
  await fill(shard, names("new", 300), end);
  await fill(shard, names("for ever", 10), 0);
  await idle(shard);
  assert.equal((await stored(shard.store.engine)).size, 610, "nothing runs unless it is asked for");
  const request = rules.request(shard.partition)!;
  assert.equal(request.isSettled, false);
  await until(shard, () => request.isSettled, "the pass ends");
  const rows = await stored(shard.store.engine);
  assert.deepEqual([...rows.keys()], [...names("for ever", 10), ...names("new", 300)]);
  assert.deepEqual(new Set(rows.values()), new Set([0, end + 1000]));
  assert.deepEqual(rules.counters, { examined: 610, removed: 300, changed: 300 });
  assert.equal(request.standing, "rules: 610 read, 300 deleted, 300 given a new TTL");
  await idle(shard);
  assert.equal(rules.counters.examined, 610, "it does not begin again by itself");
  const again = rules.request(shard.partition)!;
  assert.equal(again.isSettled, false, "the end of the last pass is not that of this one");
  await until(shard, () => again.isSettled, "the second pass ends");
  assert.deepEqual(new Set((await stored(shard.store.engine)).values()), new Set([0, end + 2000]));
  await shard.close();
});

Deno.test("A new primary goes on where the last one was, and changes no row twice", async () => {
  const first = await start();
  const end = first.seconds + 5000;
  await fill(first, names("new", 6000), end);
  await fill(first, names("old", 3000), 0);
  first.rules.request(first.partition);
  await until(first, () => (passIn(first)?.examined ?? 0) >= 3000, "it is on its way");
  const { examined, beganUs } = passIn(first)!;
  assert(examined < 9000, `${examined} rows`);
  const second = await start((first.store.engine as MemoryEngine).survivor("process"));
  second.now.mono = first.now.mono;
  second.now.wall = first.now.wall;
  await until(second, () => passIn(second)!.isOver, "the pass ends under another primary");
  const rows = await stored(second.store.engine);
  assert.deepEqual([...rows.keys()], names("new", 6000));
  assert.deepEqual(new Set(rows.values()), new Set([end + 1000]));
  assert.deepEqual({ ...passIn(second), after: 0, signature: 0 }, {
    after: 0,
    signature: 0,
    beganUs,
    isOver: true,
    examined: 9000,
    removed: 3000,
    changed: 6000,
  });
  assert.equal(second.rules.counters.examined, 9000 - examined);
  await first.close();
  await second.close();
});

Deno.test("Rows written while a pass runs stay as they were written", async () => {
  const shard = await start();
  await fill(shard, names("old", 6000), 0);
  const request = shard.rules.request(shard.partition)!;
  await until(shard, () => (passIn(shard)?.examined ?? 0) > 0, "it is on its way");
  const late = ["old0001", "old5999", "old9999"];
  await fill(shard, late, 0);
  await until(shard, () => request.isSettled, "the pass ends");
  assert.deepEqual([...(await stored(shard.store.engine)).keys()], late);
  await shard.close();
});

Deno.test("A pass ends when its rules are changed or compaction is forbidden", async () => {
  for (const change of [{ "manual_compact.disabled": "true" }, { user_specified_compaction: "" }]) {
    const shard = await start();
    await fill(shard, names("old", 6000), 0);
    const request = shard.rules.request(shard.partition)!;
    await until(shard, () => (passIn(shard)?.removed ?? 0) > 0, "it is on its way");
    shard.setEnvs({ ...RULES, ...change });
    await until(shard, () => request.isSettled, "the pass ends");
    const { size } = await stored(shard.store.engine);
    assert(size > 0 && size < 6000, `${size} rows`);
    await idle(shard);
    assert.equal((await stored(shard.store.engine)).size, size);
    await shard.close();
  }
});

Deno.test("A pass goes on after writes that failed", async () => {
  const shard = await start();
  const end = shard.seconds + 5000;
  await fill(shard, names("new", 3000), end);
  const [driver] = shard.inbox.drivers.values();
  const deliver = driver!.deliver.bind(driver);
  let writes = 0;
  driver!.deliver = (event) => {
    const isOurs = event.kind === "write" && event.request.op.kind === "amend";
    if (!isOurs || writes++ % 2 === 1) return deliver(event);
    (event.request.token as WriteCall).fail(Err.INVALID_STATE);
  };
  const request = shard.rules.request(shard.partition)!;
  await until(shard, () => request.isSettled, "the pass ends");
  assert(passIn(shard)?.isOver === true && writes > 4, `${writes} writes`);
  const rows = await stored(shard.store.engine);
  assert.deepEqual([rows.size, new Set(rows.values())], [3000, new Set([end + 1000])]);
  await shard.close();
});

Deno.test("A compaction waits for the rules, but not for ever for a primary that is not there", async () => {
  const shard = await start();
  await fill(shard, names("old", 3000), 0);
  const { rules, inbox: { drivers } } = shard;
  const compactor = new Compactor(drivers, SILENT, rules);
  compactor.start([shard.partition]);
  assert.equal(compactor.report(), "1.0 queued");
  await until(shard, () => (passIn(shard)?.removed ?? 0) > 0, "it is on its way");
  compactor.tick();
  assert.match(compactor.report(), /^1\.0 queued rules: \d+ read, \d+ deleted, 0 given/);
  const isFinished = () => {
    compactor.tick();
    return compactor.report().includes("finished");
  };
  await until(shard, isFinished, "it goes on");
  assert.match(compactor.report(), /^1\.0 finished .* ms; rules: 3000 read, 3000 deleted, 0 /);
  // A follower whose primary does nothing.
  const [driver] = drivers.values();
  driver!.deliver = () => {};
  const request = rules.request(shard.partition)!;
  await until(shard, () => request.standing === "waiting for rules", "it knows the rules");
  await until(shard, () => request.isSettled, "it is given up");
  assert.equal(request.standing, "rules have not run");
  await shard.close();
});

Deno.test("A follower that is told late names the pass that was over before", async () => {
  const shard = await start();
  await fill(shard, names("old", 30), 0);
  const { rules, inbox: { drivers } } = shard;
  const first = rules.request(shard.partition)!;
  await until(shard, () => first.isSettled, "the pass ends");
  const [driver] = drivers.values();
  Object.defineProperty(driver!.core, "readable", { value: false });
  const late = rules.request(shard.partition)!;
  shard.pass(1000);
  assert.equal(late.isSettled, false, "another pass may begin");
  await until(shard, () => late.isSettled, "none does");
  assert.equal(late.standing, "rules: 30 read, 30 deleted, 0 given a new TTL");
  await idle(shard);
  const lost = rules.request(shard.partition)!;
  await until(shard, () => lost.isSettled, "none does");
  assert.equal(lost.standing, "rules have not run");
  await shard.close();
});

Deno.test("Rules count that meta has but the server does not know yet", async () => {
  const shard = await LeadShard.start({ ruleRowsPerSecond: RATE });
  await fill(shard, names("old", 30), 0);
  const early = shard.rules.request(shard.partition)!;
  // An answer that was on its way when the rules were set.
  shard.setEnvs({});
  shard.inbox.tick();
  assert.equal(early.isSettled, false);
  shard.setEnvs(RULES);
  await until(shard, () => early.isSettled, "the pass ends");
  assert.equal((await stored(shard.store.engine)).size, 0);
  await shard.close();
});

Deno.test("Tables without rules wait for meta only, and servers that run none for nothing", async () => {
  const plain = await LeadShard.start({ ruleRowsPerSecond: RATE });
  const request = plain.rules.request(plain.partition)!;
  await until(plain, () => request.isSettled, "meta has answered");
  assert.deepEqual([request.isInformed, request.standing], [true, undefined]);
  assert(plain.now.mono < 3000, `${plain.now.mono} ms`);
  await plain.close();
  const idle = await LeadShard.start({ ruleRowsPerSecond: 0, envs: RULES });
  assert.equal(idle.rules.request(idle.partition), undefined);
  await idle.close();
});
