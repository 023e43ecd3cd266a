// The pipeline setting over the life of a table, and commands that meet hot keys or may not lock their keys.

import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { redisPolicyOf } from "../../src/schema/redis_policy.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import {
  beside,
  sleep,
  withSimulatedCluster,
} from "../unit/client/transactions/simulated_cluster.ts";

const test = (title, body) => Deno.test(title, () => withSimulatedCluster(body));
const KEYS = [..."abcdefgh"];
const times = (count, make) => Array.from({ length: count }, (_, i) => make(i));
const denyLocks = ({ name, table }) =>
  table === "a" && /^transaction_(lock|commit|stage|prepare)/.test(name) ? Err.ACL_DENY : undefined;

test("A new table is ordered, and a gateway follows its setting", async ({ client, other: { admin } }) => {
  const modeOf = async (connection) => {
    for (let i = 0; i < 6; i++) await connection.say("get", "a").then(() => sleep(500));
    return (await connection.say("info", "server")).words.find((line) =>
      line.startsWith("pipelines:")
    );
  };
  const connection = new FrontClient(frontOf(client, "a"));
  assert.equal(await modeOf(connection), "pipelines:ordered");
  await admin.updateEnvs("a", { set: { "redis.pipelines": "concurrent" } });
  assert.equal(await modeOf(connection), "pipelines:concurrent");
  assert.equal((await admin.updateEnvs("a", { clear: [] })).size, 0);
  await admin.renameTable("a", "renamed");
  assert.equal(await modeOf(new FrontClient(frontOf(client, "renamed"))), "pipelines:ordered");
});

Deno.test("A table without a stored pipeline policy is ordered", () => {
  assert.equal(redisPolicyOf(new Map()).pipelines, "ordered");
  assert.equal(redisPolicyOf(new Map([["redis.pipelines", "concurrent"]])).pipelines, "concurrent");
});

test("Hot keys at two gateways cause no errors and lose no increment", async ({ client, other }) => {
  const hosts = [frontOf(client, "a"), frontOf(other, "a")];
  const scratch = KEYS.map((key) => `scratch ${key}`);
  const pipelines = [
    [...KEYS, ...KEYS].map((key) => ["incr", key]),
    [["mget", ...KEYS]],
    [["set", scratch[0], "1"], ["del", ...scratch]],
  ];
  await Promise.all(times(120, async (i) => {
    const connection = new FrontClient(hosts[i % 2]);
    for (let round = 0; round < 3; round++) {
      assert.deepEqual(
        (await connection.pipeline(pipelines[i % 3])).filter((reply) => reply instanceof Error),
        [],
      );
    }
  }));
  assert.deepEqual(
    (await new FrontClient(hosts[0]).say("mget", ...KEYS)).words,
    KEYS.map(() => "240"),
  );
});

test("A user who may not lock reads keys that change all the time", async ({ client, other, intercept }) => {
  intercept((request) =>
    denyLocks(request) ?? (request.name === "structure_read" ? sleep(20) : undefined)
  );
  const host = frontOf(other, "a");
  const reader = new FrontClient(frontOf(client, "a"));
  for (
    const commands of [KEYS.map((key) => ["incr", key]), [[
      "mset",
      ...KEYS.flatMap((key) => [key, "1"]),
    ]]]
  ) {
    const writers = commands.map((words) => async () =>
      assert.equal((await new FrontClient(host).say(...words)).outcome, "ok")
    );
    const { outcome, words } = await beside(writers, () => reader.say("mget", ...KEYS));
    assert.equal(outcome, "ok", words[0]);
  }
});

test("A transaction validates the table that it may only read", async ({ client, other, intercept }) => {
  await other.table("a").set("x", "", "old");
  let reads = 0;
  let change;
  intercept((request) => {
    if (request.name === "structure_read" && request.table === "a") reads++;
    // The second read is that of the attempt which locks only "b".
    if (reads === 2 && request.name === "transaction_lock") {
      return change ??= other.table("a").set("x", "", "new");
    }
    return denyLocks(request);
  });
  const table = client.table("a");
  await table.structuresApart([{ name: "get", args: [utf8("x")] }, {
    name: "get",
    args: [utf8("y")],
    table: client.table("b"),
  }]);
  reads = 0;
  const [reply] = await table.structuresApart([
    { name: "get", args: [utf8("x")] },
    { name: "set", args: ["y", "1"].map(utf8), table: client.table("b") },
  ]);
  assert.deepEqual(reply.value, utf8("new"));
});
