// Commands that wait for a large write must not delay other keys, and the reply of a large pop must survive a failover.

import assert from "node:assert/strict";
import { ClusterKeyspace } from "../../roles/redis/cluster_keyspace.ts";
import { withTimeout } from "../../src/base/async.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { Table } from "../../src/client/table.ts";
import { draftCall } from "../../src/redis/evaluator/commands/large_writes/draft_commands.ts";
import { Conversation } from "../../src/redis/gateway/conversation.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { WAIT_MS, waitFor } from "../support/wait.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";

const LARGE = "v".repeat(200_000);
const { redis_replies: replies } = threadMemory.accounts;

/** Replaces a method until it is disposed of. */
function intercept({ prototype }, name, around) {
  const original = prototype[name];
  prototype[name] = function (...args) {
    return around(() => original.apply(this, args), ...args);
  };
  return { [Symbol.dispose]: () => void (prototype[name] = original) };
}

/** Holds the key "busy" while some connections send `lines`, and requires `meanwhile` to complete. @returns Their last replies. */
async function whileBusy(gateway, count, lines, meanwhile) {
  const [table, key] = [gateway.cluster.table("first"), utf8("busy")];
  const step = (name) => table.structure(key, [draftCall(name, key, 2n ** 63n)]);
  const refused = new Set();
  const spy = (run, ...args) =>
    run().catch((error) => {
      refused.add(args.find(Array.isArray)[0].args);
      throw error;
    });
  using _key = intercept(Table, "structure", spy);
  using _partition = intercept(Table, "structurePart", spy);
  using _transaction = intercept(Table, "structuresApart", spy);
  const clients = await Promise.all(Array.from({ length: count }, () => gateway.connect()));
  await step("hold");
  const renewal = setInterval(() => step("renew"), 1000);
  const waiting = Promise.all(clients.map(async (client) => {
    await client.send(...lines);
    return (await Array.fromAsync(lines, () => client.hear())).at(-1);
  }));
  try {
    await waitFor("the commands to find the key busy", () => refused.size >= count);
    assert.ok(await withTimeout(meanwhile(), WAIT_MS), "another key was not served");
  } finally {
    clearInterval(renewal);
    await step("release");
    await waiting;
  }
  return await waiting;
}

Deno.test("busy keys", async (t) => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  const client = await gateway.connect();
  const sayAll = async (lines) => (await Array.fromAsync(lines, (one) => client.say(one))).at(-1);

  await t.step("do not stall the commit group of their other keys", async () => {
    // The refusal is injected, because a real one needs an MGET that has lost three races with writers.
    let [isBusy, refusals] = [true, 0];
    using _ = intercept(Table, "structuresApart", (run, calls) => {
      if (!isBusy || !calls.some(({ name }) => name === "del")) return run();
      refusals++;
      return Promise.reject(new StoreError(Err.KEY_BUSY));
    });
    const waiting = (await gateway.connect()).say("DEL busy a");
    await waitFor(() => refusals > 0);
    const other = (await gateway.connect()).say("MSET a 1 b 2");
    const served = await withTimeout(other, WAIT_MS);
    isBusy = false;
    assert.deepEqual([served, await waiting], ["+OK", ":1"]);
  });

  await t.step("do not keep the slots for large replies", async () => {
    await sayAll(["RPUSH busy a", `SET {busy}large ${LARGE}`]);
    const other = async () => (await client.say(`MGET a ${"{busy}large ".repeat(20)}`))[0] === "*";
    const lengths = await whileBusy(gateway, 4, ["GET {busy}large", "RPUSH busy b"], other);
    assert.deepEqual(lengths.sort(), [":2", ":3", ":4", ":5"]);
  });

  const list = [`RPUSH KEY ${LARGE} ${LARGE}`];
  const stream = [`XADD KEY 1 f ${LARGE}`, `XADD KEY 2 f ${LARGE}`, "XGROUP CREATE KEY g 0"];
  for (
    const [fill, lines] of [
      [list, ["LPOP KEY"]],
      [list, ["RPOPLPUSH KEY KEY2"]],
      [list, ["MULTI", "LPOP KEY", "EXEC"]],
      [stream, ["XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS KEY >"]],
    ]
  ) {
    await t.step(`do not keep the reply memory of ${lines.join(", ")}`, async () => {
      const on = (key, all) => all.map((line) => line.replaceAll("KEY", key));
      await sayAll(["DEL busy free", ...on("busy", fill), ...on("free", fill)]);
      const other = async () => {
        await client.send(...on("free", lines));
        return (await Array.fromAsync(lines, () => client.hear())).at(-1).includes(LARGE);
      };
      // The gateway learns that this command has large replies.
      await other();
      replies.limitBytes = 100_000;
      try {
        assert.ok((await whileBusy(gateway, 1, on("busy", lines), other))[0].includes(LARGE));
      } finally {
        threadMemory.configure(threadMemory.plan);
      }
      await waitFor(() => replies.usedBytes === 0);
    });
  }
});

Deno.test("commands that wait for a busy key are dropped with their connection", async () => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  const client = await gateway.connect();
  await client.say("RPUSH busy 1 2 3 4 5 6 7 8 9");
  const later = [..."abcdefgh"].map((key) => `SET ${key} 1`);
  const pipelines = [
    ["RPUSH busy x", "SET {busy}a 1", "MSET a 1 b 1", ...later],
    ["MULTI", "LPOP busy", "EXEC", ...later],
    ["RPOPLPUSH busy a"],
    ["LPOP busy 8"],
    ["BLPOP busy 0"],
    [`EVAL "redis.call('keys', '*') return redis.call('lpop', KEYS[1])" 1 busy`],
  ];
  let running = 0;
  using _ = intercept(Conversation, "perform", (run) => {
    running++;
    return Promise.resolve(run()).finally(() => running--);
  });
  const leave = (pipelines) => async () => {
    const leaving = await Promise.all(pipelines.map(() => gateway.connect()));
    await Promise.all(leaving.map((one, i) => one.send(...pipelines[i])));
    await waitFor("all commands to wait", () => running === 1 + leaving.length);
    for (const one of leaving) await one.closeWrite();
    assert.match(await leaving[0].hear(), /^-TRYAGAIN/);
    await waitFor("only the connected client to wait", () => running === 1);
    return true;
  };
  assert.deepEqual(await whileBusy(gateway, 1, ["RPUSH busy 10"], leave(pipelines)), [":10"]);
  // The draft of a stream with a group needs a hold of its own.
  await client.say("DEL busy");
  for (let id = 1; id < 10; id++) await client.say(`XADD busy ${id} f v`);
  await client.say("XGROUP CREATE busy g 0");
  await whileBusy(gateway, 1, ["XADD busy * f v"], leave([["COPY busy a"], ["RENAME busy b"]]));
  assert.equal(await client.say("KEYS *"), "*1 $4 busy");
});

Deno.test("unreadable results", async (t) => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  for (const [code, count] of [["CANCELLED", 1], ["TIMEOUT", 11]]) {
    await t.step(`a large pop retries its result pages after ${code}`, async () => {
      const popper = await gateway.connect();
      const elements = Array.from({ length: 100 }, (_, i) => `e${i}`);
      await popper.say(`RPUSH ${code} ${elements.join(" ")} last`);
      let pages = 0;
      using _ = intercept(ClusterKeyspace, "run", (run, _key, [{ name }]) => {
        const fails = name === "edit page" && ++pages > 1 && pages <= 1 + count;
        return fails ? Promise.reject(new StoreError(Err[code])) : run();
      });
      assert.deepEqual((await popper.say(`LPOP ${code} 100`)).match(/e\d+/g), elements);
      assert.ok(pages > 1 + count);
    });
  }
});
