// Commands that cannot give the right reply give an error, and change nothing.

import assert from "node:assert/strict";
import { Err } from "../../src/base/errors.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

const test = (title, body) => Deno.test(title, () => withSimulatedCluster(body));

/** A connection to a new gateway. It takes commands as lines or lists of words, and returns the last reply. */
function connect(client, ...tables) {
  const connection = new FrontClient(frontOf(client, ...tables));
  return async (...lines) => {
    const commands = lines.map((line) => typeof line === "string" ? line.split(" ") : line);
    const reply = (await connection.pipeline(commands)).at(-1);
    return reply instanceof Error ? `-${reply.message}` : reply;
  };
}

const HIDDEN = /^-ERR database 1 has keys in table "a", which table "b" would hide/;

test("A database is refused while its new table would hide keys", async ({ client }) => {
  const before = connect(client, "a");
  await before("set own 1", "select 2", "set other 1", "select 1");
  for (const key of ["orders", "{7}:orders", "a}b"]) {
    await before(`set ${key} 5`);
    const after = connect(client, "a", "b");
    assert.equal(await after("get own"), "1");
    assert.match(await after("move own 1"), HIDDEN);
    assert.match(await after("multi", "select 1", "set x 1", "select 0", "exec"), HIDDEN);
    for (const line of [`incr ${key}`, "mset x 1 y 1", "dbsize", "scan 0", "keys *"]) {
      assert.match(await after("select 1", line), HIDDEN, line);
    }
    assert.equal(await client.table("b").fullScan().count(), 0);
    assert.equal(await before(`del ${key}`), 1);
    assert.equal(await after("incr n", "del n"), 1);
  }
  assert.equal(await connect(client, "absent", "b")("select 1", "incr n"), 1);
});

test("Only an empty table waits for a slow check of the first table", async ({ client, other, intercept }) => {
  let delayMs = 6000;
  intercept(({ name, table }) =>
    name === "get_scanner" && table === "a" ? sleep(delayMs) : undefined
  );
  assert.match(await connect(client, "a", "b")("select 1", "get n"), /^-TRYAGAIN .*being checked/);
  await other.table("b").set("n", "", "1");
  await connect(other, "a")("select 1", "set orders 5");
  delayMs = 1500;
  const inUse = connect(client, "a", "b");
  assert.equal(await inUse("select 1", "get n"), "1");
  await sleep(5000);
  assert.match(await inUse("get n"), HIDDEN);
});

test("A user who may not read the first table uses the database", async ({ client, intercept }) => {
  intercept(({ table }) => table === "a" ? Err.ACL_DENY : undefined);
  assert.equal(await connect(client, "a", "b")("select 1", "incr n"), 1);
});

test("MSET and DEL change nothing if one key or value is too long", async ({ client }) => {
  const say = connect(client, "a");
  const keys = [..."abcdefgh"];
  const pairs = (value) => keys.flatMap((key) => [key, value]);
  for (const [database, long] of [[0, "k".repeat(65_535)], [3, "k".repeat(65_530)]]) {
    await say(`select ${database}`, ["mset", ...pairs("old")]);
    assert.match(await say(["mset", ...pairs("new"), long, "new"]), /^-ERR the key is longer/);
    assert.match(await say(["del", ...keys, long]), /^-ERR the key is longer/);
    assert.deepEqual(await say(["mget", ...keys]), keys.map(() => "old"));
  }
  const huge = "v".repeat(16 * 1024 * 1024 + 1);
  assert.match(await say("select 0", ["mset", ...pairs("new"), "x", huge, "y", huge]), /^-ERR/);
  assert.deepEqual(await say(["mget", ...keys]), keys.map(() => "old"));
  assert.equal(await say(["mset", ...pairs("new"), "k".repeat(65_534), "new"]), "OK");
});

test("XREADGROUP returns all pending entries of a consumer", async ({ client }) => {
  await client.admin.createTable("s", { partitionCount: 1, envs: { "redis.types": "all" } });
  const say = connect(client, "s");
  const add = "for i = 1, 2100 do redis.call('xadd', KEYS[1], '*', 'f', 'v') end";
  await say("xgroup create k g 0 mkstream");
  for (let i = 0; i < 5; i++) {
    await say(["eval", add, "1", "k"], "xreadgroup group g c streams k >");
  }
  for (const [count, length] of [["", 10_500], [" count 10200", 10_200]]) {
    assert.equal((await say(`xreadgroup group g c${count} streams k 0`))[0][1].length, length);
  }
});

test("SCRIPT FLUSH and EXISTS beside an unavailable first table", async ({ client, intercept }) => {
  const say = connect(client, "a", "b");
  await say("select 1", "get n");
  const digest = await say(["script", "load", "return 'shared'"]);
  intercept(({ table }) => table === "a" ? sleep(60_000) : undefined);
  const unknown = Array.from({ length: 20 }, (_, i) => String(i).padStart(40, "0"));
  const startedAt = performance.now();
  assert.deepEqual(await say(["script", "exists", ...unknown, digest]), [
    ...unknown.map(() => 0),
    1,
  ]);
  assert.ok(performance.now() - startedAt < 4000, "simulated time for one lookup");
  assert.match(await say("script flush"), /^-TRYAGAIN/);
  intercept(({ table }) => table === "a" ? Err.ACL_DENY : undefined);
  assert.equal(await say("script flush"), "OK");
});
