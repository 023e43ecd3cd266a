// Rank indexes and chunked strings in a simulated cluster, whose primaries reorganize keys between the commands of clients.

import assert from "node:assert/strict";
import { readKey } from "../../roles/shell/redis/key_reader.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { getU32BE } from "../../src/base/integers.ts";
import { isRankRoot, memberKey } from "../../src/redis/evaluator/formats/heads.ts";
import { nodeRowName, ROOT } from "../../src/redis/evaluator/formats/rank_nodes.ts";
import { array, integer } from "../../src/redis/evaluator/values/reply.ts";
import { KEYSPACE_EVENTS_ENV } from "../../src/schema/table_envs.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { SortedSetModel, StringModel } from "../support/redis_large_keys.ts";
import { seeded } from "../support/seed.ts";
import {
  beside,
  sleep,
  withSimulatedCluster,
} from "../unit/client/transactions/simulated_cluster.ts";

/** Runs a command once, however often it is sent. The second key decides whether it is a cross-partition transaction. */
const ONCE = `
  if not redis.call('set', KEYS[2], 1, 'nx') then return 'repeated' end
  return redis.call(unpack(ARGV))`;

function test(title, body) {
  Deno.test(`Reorganization: ${title}`, () =>
    withSimulatedCluster(async (world) => {
      const envs = { "redis.types": "all", "redis.encodings": "compact" };
      await world.other.admin.createTable("t", {
        partitionCount: 2,
        replicaCount: 3,
        timeoutMs: 60_000,
        envs,
      });
      await sleep(5000);
      const [first, second] = [world.client, world.other].map((cluster) => {
        const client = new FrontClient(frontOf(cluster, "t"));
        return async (...commands) => (await client.pipeline(commands)).at(-1);
      });
      const stored = (name) => readKey(world.other.table("t"), utf8(name), false);
      await body({ ...world, first, second, stored, random: seeded(title) });
    }));
}

/** A transaction that the gateway evaluates. */
const across = (...commands) => [["multi"], ...commands, ["mset", ..."a1b1c1d1e1f1"], ["exec"]];

test("replies equal the models during failovers and a split", async ({ cluster, other, first, second, stored, random }) => {
  const seen = new Set();
  const play = async (model, send) => {
    let number = 0;
    for (const { words, reply } of model.steps(80)) {
      const guard = `${random.pick([`{${model.key}}`, model.key])}${number++}`;
      const isRead = /^(get|strlen|bitcount|bitpos|z(rev)?ran|z(lex)?count)/.test(words[0]);
      const command = isRead && random.chance(0.5)
        ? words
        : ["eval", ONCE, "2", model.key, guard, ...words];
      let got;
      while ((got = await send(command)) instanceof Error) {
        assert.match(got.message, /^(UNKNOWN|TRYAGAIN)/);
      }
      if (got !== "repeated") assert.deepEqual(got, reply, words.join(" ").slice(0, 80));
      if (random.chance(0.3)) await sleep(random.below(1500));
      const key = number % 10 === 0 ? await stored(model.key).catch(() => undefined) : undefined;
      assert.equal(key?.repairableProblem, undefined);
      for (const name in key?.head) seen.add(name);
    }
  };
  const disturb = async () => {
    for (const machine of cluster.machines) {
      await sleep(random.below(3000));
      machine.crash("process");
      await sleep(500);
      machine.start();
      while (cluster.unserved !== undefined) await sleep(50);
      await sleep(4000);
    }
  };
  await Promise.all([
    play(new SortedSetModel("z", random), first),
    play(new StringModel("s", random, false), second),
    sleep(2000).then(() => other.admin.splitTable("t", "start", 4)).then(disturb),
  ]);
  assert.ok(seen.has("rankIndex") && seen.has("ones"));
});

test("reads in transactions alone convert their keys", async ({ first, stored, random }) => {
  const model = new SortedSetModel("z", random);
  await first(model.add(1500).words, ["set", "s", "a".repeat(300_000)]);
  assert.deepEqual(await first(...across(["zrank", "z", model.members[1400].name])), [1400, "OK"]);
  assert.deepEqual(await first(...across(["getbit", "s", "1"])), [1, "OK"]);
  await sleep(1000);
  assert.notEqual((await stored("z")).head.rankIndex, undefined);
  assert.equal((await stored("s")).head.ones, 900_000);
});

test("splitting a leaf does not abort WATCH, but repeats a transaction that has read its counts", async ({ first, second, stored, intercept, other }) => {
  const add = (
    from,
    count,
  ) => ["zadd", "z", ...Array.from({ length: 2 * count }, (_, i) => String(from + (i >> 1)))];
  await second(add(0, 1500), ["zrank", "z", "1400"]);
  await sleep(1000);
  // The request of a transaction precedes its commit, so the last leaf stays large.
  await second(...across(add(1500, 1500)));
  await sleep(5000);
  await second(["watch", "z"]);
  const indexBytes = async () =>
    (await Array.fromAsync(other.table("t").scan("z", { stored: true }))).reduce(
      (sum, { value }) => sum + value.length,
      0,
    );
  const before = await indexBytes();
  const commit = Promise.withResolvers();
  intercept(({ name }) =>
    name === "structure_read" || /config|route|session/.test(name) ? undefined : commit.promise
  );
  const removal = first(...across(["zremrangebyrank", "z", "0", "99"]));
  await sleep(200);
  await second(["zrank", "z", "2900"]);
  await sleep(200);
  assert.ok(await indexBytes() > before);
  assert.deepEqual(await second(["multi"], ["zcard", "z"], ["exec"]), [3000]);
  commit.resolve();
  assert.deepEqual(await removal, [100, "OK"]);
  assert.equal((await stored("z")).repairableProblem, undefined);
});

test("WATCH ignores the first index or the conversion of its key, but no write around it", async ({ first, second, stored }) => {
  const members = Array.from({ length: 3000 }, (_, i) => String(i >> 1));
  const types = [
    {
      create: ["zadd", ...members],
      read: ["zrank", "1400"],
      write: ["zrem", "7"],
      field: "rankIndex",
    },
    {
      create: ["set", "a".repeat(300_000)],
      read: ["getbit", "1"],
      write: ["append", "b"],
      field: "ones",
    },
  ];
  let keys = 0;
  for (const { create, read, write, field } of types) {
    for (const wrap of [(command) => [["multi"], command, ["exec"]], across]) {
      for (const commands of [[read], [write, read], [read, write]]) {
        const key = `key${keys++}`;
        const on = ([name, ...args]) => [name, key, ...args];
        await second(on(create), ["watch", key]);
        for (const command of commands) {
          await first(on(command));
          await sleep(1000);
        }
        assert.ok(field in (await stored(key)).head);
        assert.equal(Array.isArray(await second(...wrap(on(write)))), commands.length === 1, key);
        assert.equal((await stored(key)).repairableProblem, undefined);
      }
    }
  }
});

test("a conversion is no keyspace event, and a write to chunks is its own", async ({ other, first, stored }) => {
  await first(["set", "s", "a".repeat(300_000)]);
  await other.admin.updateEnvs("t", { set: { [KEYSPACE_EVENTS_ENV]: "AK" } });
  await sleep(5000);
  const events = [];
  const listener = new FrontClient(frontOf(other, "t"), (event) => events.push(event));
  await listener.say("subscribe", "__keyspace@0__:s");
  await first(["getbit", "s", "1"]);
  await sleep(1000);
  assert.equal((await stored("s")).isSingleRow, false);
  for (const line of ["append s b", "expire s 900", "set s c"]) await first(line.split(" "));
  await sleep(3000);
  assert.deepEqual(events, ["append", "expire", "set"]);
  await listener.say("unsubscribe");
});

test("a transaction with many ranks fetches each row once, with and without an index", async ({ first, stored, random }) => {
  const model = new SortedSetModel("z", random);
  await first(model.add(1500).words);
  const ranks = model.members.map(({ name }) => ["zrank", "z", name]);
  for (const isIndexed of [false, true]) {
    assert.equal("rankIndex" in (await stored("z")).head, isIndexed);
    assert.deepEqual(await first(...across(...ranks)), [...ranks.keys(), "OK"]);
    await sleep(1000);
  }
});

test("a table that is created with redis.plain_expiry keeps its strings readable as rows", async ({ other }) => {
  const envs = { "redis.types": "all", "redis.plain_expiry": "true" };
  await other.admin.createTable("plain", { partitionCount: 1, timeoutMs: 60_000, envs });
  await other.table("plain").set("s", "", "a".repeat(300_000));
  await sleep(5000);
  const redis = new FrontClient(frontOf(other, "plain"));
  await redis.pipeline([["expire", "s", "900"], ["append", "s", "b"]]);
  assert.equal((await other.table("plain").get("s", "")).length, 300_001);
});

test("ranks in a large set without an index wait for it instead of scanning the set", async ({ first, intercept }) => {
  for (let from = 0; from < 12_000; from += 3000) {
    await first(["zadd", "z", ...Array.from({ length: 6000 }, (_, i) => String(from + (i >> 1)))]);
  }
  const requests = [];
  intercept(({ name }) => void requests.push(name));
  assert.equal(await first(["zrank", "z", "11000"]), 11_000);
  assert.ok(requests.filter((name) => name === "structure_read").length > 1);
  assert.ok(!requests.includes("snapshot_open"));
});

test("a slow transaction gets its rank while the index keeps changing", async ({ first, second, other, intercept, random }) => {
  const model = new SortedSetModel("z", random);
  const fill = model.add(1500).words;
  const rank = ["zrank", "z", model.members[1400].name];
  await second(fill, rank);
  await first(...across());
  await sleep(1000);
  const table = other.table("t");
  const root = (await Array.fromAsync(table.scan("z", { stored: true }))).find(({ sortKey }) =>
    isRankRoot(sortKey)
  );
  // Like each step of a long build, this rewrites the root but not the head.
  const step = () => table.set("z", root.sortKey, root.value).then(() => sleep(100));
  intercept(({ name }) => name === "structure_read" ? sleep(400) : undefined);
  assert.deepEqual(await beside([step], () => first(...across(rank))), [1400, "OK"]);
});

/** A gateway that drafts results of more than 1,000 members, and passes each of its single commands through `around`. */
function drafting(cluster, around) {
  const host = { ...frontOf(cluster, "t"), rowsMax: 1000 };
  const keyspace = host.anyone.database(0);
  const run = keyspace.run.bind(keyspace);
  keyspace.run = (key, calls, ...rest) => around(calls[0], () => run(key, calls, ...rest));
  const client = new FrontClient(host);
  return async (line) => (await client.pipeline([line.split(" ")]))[0];
}

const numbers = (count) => Array.from({ length: 2 * count }, (_, i) => String(i >> 1));

test("a large sorted set has a complete index as soon as it is stored, copied or renamed", async ({ client, other, first, stored }) => {
  let steps;
  const send = drafting(client, ({ name }, run) => (steps += name === "draft index", run()));
  await first(["zadd", "z", ...numbers(9000)]);
  for (
    const [line, key, rank, indexSteps] of [
      ["zunionstore a 1 z weights -1", "a", 6999, 2],
      ["copy a b", "b", 7000, 1],
      ["rename b a", "a", 7001, 1],
      ["zrangestore a a 5000 -1", "a", 2002, 1],
    ]
  ) {
    steps = 0;
    assert.match(String(await send(line)), /^(OK|\d+)$/);
    assert.equal(steps, indexSteps, line);
    const { head, repairableProblem } = await stored(key);
    assert.equal(repairableProblem, undefined);
    const root = memberKey(head.generation, "rank", nodeRowName(head.rankIndex, ROOT, "counts"));
    const counts = await other.table("t").get(key, root);
    for (let at = 0; at < counts.length; at += 4) assert.ok(getU32BE(counts, at) <= 512, line);
    assert.equal(await send(`zrank ${key} 2000`), rank);
    // The next source has a change that its nodes do not count.
    await send(`zadd ${key} -inf new${rank}`);
  }
});

test("a draft continues after steps that time out, and their late copies change nothing", async ({ client, first, stored }) => {
  await first(["zadd", "z", ...numbers(4000)]);
  const late = [];
  let [starts, steps] = [0, 0];
  const send = drafting(client, async ({ name, args }, run) => {
    const replies = await run();
    if (name === "draft rows" && fromUtf8(args[2]) === "0") starts++;
    else if (/^draft (rows|index)/.test(name) && steps++ % 2 === 0) {
      late.push(run);
      throw new StoreError(Err.TIMEOUT);
    }
    return replies;
  });
  assert.equal(await send("rename z a"), "OK");
  assert.ok(starts === 1 && late.length >= 3);
  assert.equal(await send("zrem a 999"), 1);
  for (const run of late) assert.equal((await run())[0].value, 0);
  assert.equal((await stored("a")).repairableProblem, undefined);
  assert.equal(await send("zrank a 3000"), 2999);
});

test("a draft is committed without an index if a step exceeds the limits of the server", async ({ client, first }) => {
  await first(["zadd", "z", ...numbers(1100)]);
  const refuse = () => Promise.reject(new StoreError(Err.INVALID_DATA));
  const send = drafting(client, ({ name }, run) => name === "draft index" ? refuse() : run());
  assert.deepEqual([await send("rename z a"), await send("zrank a 1050")], ["OK", 1050]);
});

test("a late batch of copied rank nodes cannot overwrite an index step", async ({ client, other, first }) => {
  const rows = async () =>
    (await Array.fromAsync(other.table("t").scan("b", { stored: true }))).map(({ value }) =>
      value.join()
    ).join(" ");
  let [late, batches, isOverwritten] = [undefined, 0, false];
  const send = drafting(client, async ({ name, args }, run) => {
    const [replies, isCopy] = [await run(), fromUtf8(args[0]) === "b"];
    // The source is left with an incomplete index.
    if (name === "draft index" && !isCopy) return [array([replies[0].items[0], integer(0)])];
    if (name === "draft index") {
      const before = await rows();
      await late();
      isOverwritten ||= before !== await rows();
    } else if (name === "draft rows" && isCopy && args.length > 3 && batches++ % 2 === 1) {
      late = run;
      throw new StoreError(Err.TIMEOUT);
    }
    return replies;
  });
  await first(["zadd", "z", ...numbers(9000)]);
  await send("zrangestore a z 0 -1");
  assert.equal(await send("copy a b"), 1);
  assert.ok(late !== undefined);
  assert.equal(isOverwritten, false);
  assert.equal(await send("zrank b 8900"), 8900);
});
