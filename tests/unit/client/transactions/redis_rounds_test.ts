// The requests that Redis commands on keys of several partitions need.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { beside, sleep, withSimulatedCluster } from "./simulated_cluster.ts";

const KEYS = Array.from({ length: 12 }, (_, i) => `key ${i}`);
const call = (name, ...args) => ({ name, args: args.map(utf8) });
const mset = (keys) => call("mset", ...keys.flatMap((key) => [key, "v"]));

async function run(client, ...calls) {
  const replies = await client.table("a").structuresApart(calls);
  return replies.map((reply) => reply.value ?? reply.text ?? reply.items);
}

Deno.test("DEL reads no key, and counts those that existed when it committed", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    await run(client, mset(KEYS.slice(0, 5)));
    let reads = 0;
    intercept(({ name }) => void (name === "structure_read" && reads++));
    const [absent, other] = KEYS.slice(-2);
    const replies = await run(
      client,
      call("del", KEYS[0], KEYS[0], absent),
      mset([absent, KEYS[1]]),
      call("unlink", ...KEYS.slice(0, -1)),
      mset([other]),
    );
    assert.deepEqual(replies, [1, "OK", 5, "OK"]);
    assert.ok(reads <= 1, `${reads} reads, of which one may renew the table's settings`);
    assert.deepEqual(await run(client, call("exists", ...KEYS)), [1]);
  }));

Deno.test("Concurrent DEL commands count every key once, also if responses are lost", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    let requests = 0;
    intercept(({ name }) =>
      name === "transaction_lock" && ++requests % 7 === 0 ? "lost" : undefined
    );
    for (let round = 0; round < 4; round++) {
      await run(other, mset(KEYS));
      const counts = await Promise.all([
        run(client, call("del", ...KEYS.slice(0, 9))),
        run(other, call("del", ...KEYS.slice(3))),
      ]);
      assert.ok(["9,3", "3,9"].includes(counts.join()), counts.join());
    }
    assert.ok(requests > 7);
  }));

Deno.test("DEL reads its keys first if a server cannot report them", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    await run(client, mset(KEYS.slice(0, 5)));
    let locks = 0;
    intercept(({ name }) =>
      name === "transaction_lock" && ++locks === 2 ? Err.INVALID_ARGUMENT : undefined
    );
    assert.deepEqual(await run(client, call("del", ...KEYS)), [5]);
    assert.deepEqual(await run(client, call("exists", ...KEYS)), [0]);
  }));

Deno.test("SINTER takes two rounds, and never shows a member in both sets of a move", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    await other.admin.updateEnvs("a", { set: { "redis.types": "all" } });
    await sleep(3000);
    await run(other, ...KEYS.map((key) => call("sadd", key, "common")));
    await run(client, call("sadd", KEYS[0], "moving"));
    let reads = 0;
    intercept(({ name }) => void (name === "structure_read" && reads++));
    const { partitionCount } = await client.table("a").loadRoutes();
    await run(client, call("sinter", ...KEYS));
    assert.ok(reads <= 2 * partitionCount + 1, `${reads} requests`);
    let at = 0;
    const move = () =>
      run(other, call("smove", KEYS[at], KEYS[at = (at + 5) % KEYS.length], "moving"))
        .then(() => sleep(15));
    await beside([move], async () => {
      for (let i = 0; i < 40; i++) {
        const sets = await run(client, ...KEYS.map((key) => call("smembers", key)));
        const moving = sets.flat().filter(({ value }) => fromUtf8(value) === "moving");
        assert.equal(moving.length, 1);
      }
    });
  }));
