// Transactions under contention, with deadlines and aborts, without the write permission, and while a table is split.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { Cluster } from "../../../../src/client/cluster.ts";
import { hashKeyFor } from "../../../../src/redis/evaluator/formats/heads.ts";
import {
  beside,
  failure,
  type Request,
  sleep,
  text,
  withSimulatedCluster,
} from "./simulated_cluster.ts";

const ACCOUNTS = Array.from({ length: 20 }, (_, i) => `account ${i}`);
const ROWS = ACCOUNTS.map((hashKey) => ({ table: "a", hashKey, sortKeys: ["n"] }));
const numberOf = (value: Uint8Array | undefined) => Number(text(value) ?? 0);

/** Writers that move 1 from one account to the next, so that the sum stays 0. */
function transfers(cluster: Cluster, count: number) {
  return Array.from({ length: count }, (_, i) => () =>
    cluster.write([-1, 1].map((by, j) => {
      return { table: "a", hashKey: ACCOUNTS[2 * i + j]!, changes: [{ incr: "n", by }] };
    })));
}

/** Refuses what a user who may only read table "a" is refused. */
function readOnlyInA({ name, table }: Request) {
  return table === "a" &&
      !["transaction_read", "transaction_batch_read", "multi_get"].includes(name)
    ? Err.ACL_DENY
    : undefined;
}

Deno.test("A transaction commits beside a writer that never pauses, and loses none of its writes", () =>
  withSimulatedCluster(async ({ client, other }) => {
    let [views, runs] = [0, 0];
    const view = () => other.table("a").incr("page", "views").then(() => views++);
    await beside([view], async () => {
      for (let i = 0; i < 4; i++) {
        await client.transact(async (tx) => {
          const a = tx.table("a");
          const seen = i % 2 === 0
            ? await a.get("page", "views")
            : (await a.getRange("page"))[0]!.value;
          await sleep(20);
          a.set("page", "views", "0");
          // Each run writes to a hash key that could not be locked beforehand.
          tx.table("b").set(`report ${++runs}`, "", seen!);
        });
      }
    });
    let reported = numberOf(await other.table("a").get("page", "views"));
    for (let i = 1; i <= runs; i++) {
      reported += numberOf(await other.table("b").get(`report ${i}`, ""));
    }
    assert.equal(reported, views);
  }));

Deno.test("Read-only transactions complete beside busy writers, however slow their callback is", () =>
  withSimulatedCluster(({ client, other }) =>
    beside(transfers(other, 3), async () => {
      const values = (await client.read(ROWS)).map(([value]) => numberOf(value));
      assert.equal(values.reduce((a, b) => a + b), 0);
      const sum = await client.transact(async (tx) => {
        let sum = 0;
        for (const account of ACCOUNTS) {
          sum += numberOf(await tx.table("a").get(account, "n"));
          await sleep(5);
        }
        // Reads that never held together must not make the call fail.
        assert.equal(sum, 0);
        return sum;
      });
      assert.equal(sum, 0);
    })
  ));

Deno.test("A read-only transaction completes although each run reads other rows", () =>
  withSimulatedCluster(({ client, other }) =>
    beside([() => other.table("a").incr("head", "")], async () => {
      await client.transact(async (tx) => {
        const head = await tx.table("a").get("head", "");
        await sleep(20);
        await tx.table("b").get(head!, "");
      });
    })
  ));

Deno.test("A snapshot has no row that expired before another one was read", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const changes = [{ put: "", value: "v", ttl: 1 }];
    await other.write(["a", "b"].map((table) => ({ table, hashKey: "h", changes })));
    await client.read(["a", "b"].map((table) => ({ table, hashKey: "h", sortKeys: [""] })));
    const until = performance.now() + 2500;
    intercept(({ table }) => table === "b" && performance.now() < until ? Err.BUSY : undefined);
    const rows = await client.read(
      ["a", "b"].map((table) => ({ table, hashKey: "h", sortKeys: [""] })),
    );
    assert.deepEqual(rows, [[undefined], [undefined]]);
  }));

Deno.test("Reading needs no write permission, and what was read is still validated", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    intercept(readOnlyInA);
    let runs = 0;
    await client.transact(async (tx) => {
      const price = await tx.table("a").get("item", "price");
      if (++runs === 1) await other.table("a").set("item", "price", "7");
      tx.table("b").set("order", "price", price ?? "none");
    });
    assert.deepEqual([runs, text(await other.table("b").get("order", "price"))], [2, "7"]);
    const denied = await failure(client.transact(async (tx) => {
      tx.table("a").set("item", "price", await tx.table("b").get("order", "price") ?? "");
    }));
    assert.equal(denied.code, Err.ACL_DENY);

    const reading = await beside(transfers(other, 3), async () => {
      const reading = client.read(ROWS);
      await sleep(500);
      return [reading];
    });
    assert.equal((await reading[0]!).reduce((sum, [value]) => sum + numberOf(value), 0), 0);
  }));

Deno.test("A transaction that only writes needs no read permission, also in two rounds", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    intercept(({ name }) => name === "transaction_read" ? Err.ACL_DENY : undefined);
    const changes = [{ put: "", value: "v" }];
    await client.write(["a", "b"].map((table) => ({ table, hashKey: "h", changes, busy: true })));
    assert.equal(text(await other.table("b").get("h", "")), "v");
  }));

Deno.test("A transaction that misses its deadline before the commit is not done", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const timesOut = async (pause: () => Promise<unknown>) => {
      const began = performance.now();
      const error = await failure(client.transact(async (tx) => {
        await tx.table("a").get("h", "s");
        await pause();
        tx.table("a").set("h", "s", "1");
      }, { timeoutMs: 500 }));
      assert.deepEqual([error.code, error.outcome], [Err.TIMEOUT, "not done"]);
      // This is simulated time.
      assert.ok(performance.now() - began < 600);
      await sleep(500);
      assert.equal(await other.table("a").get("h", "s"), undefined);
    };
    await timesOut(() => sleep(700));
    await timesOut(() => new Promise(() => {}));
    intercept(({ name }) => name === "transaction_read" ? "lost" : undefined);
    await timesOut(() => Promise.resolve());
  }));

Deno.test("An abort is not done before the commit is sent, and unknown afterwards", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const changes = [{ put: "s", value: "1" }];
    const calls = {
      transact: (hashKey: string, signal: AbortSignal) =>
        client.transact((tx) => tx.table("a").set(hashKey, "s", "1"), { signal }),
      write: (hashKey: string, signal: AbortSignal) =>
        client.write(["a", "b"].map((table) => ({ table, hashKey, changes })), { signal }),
    };
    for (const [name, call] of Object.entries(calls)) {
      const outcomes = new Set<string>();
      for (let ms = -1; ms < 2; ms += 0.25) {
        const [hashKey, controller] = [`${name} ${ms}`, new AbortController()];
        if (ms < -0.5) controller.abort("stop");
        const result = call(hashKey, controller.signal).then(() => undefined, (error) => error);
        if (ms >= 0) await sleep(ms);
        controller.abort("stop");
        const error = await result;
        await sleep(200);
        const isWritten = await other.table("a").exist(hashKey, "s");
        outcomes.add(`${error?.code} ${error?.outcome} ${isWritten}`);
        if (error !== undefined) assert.equal(error.cause, "stop");
      }
      outcomes.delete("undefined undefined true");
      const expected = [`${Err.CANCELLED} not done false`, `${Err.OUTCOME_UNKNOWN} unknown true`];
      assert.deepEqual([...outcomes], expected);
    }
    intercept(() => "lost");
    const controller = new AbortController();
    const reading = failure(client.read(ROWS, { signal: controller.signal }));
    controller.abort();
    assert.equal((await reading).code, Err.CANCELLED);
  }));

Deno.test("Transactions are retried while a table is split, and each is applied once", () =>
  withSimulatedCluster(async ({ client, other }) => {
    let done = 0;
    const count = (i: number) => async () => {
      const changes = [{ incr: "n" }];
      const hashKeys = [`x${i}`, `y${i}`];
      if (i % 2 === 0) {
        await client.write(hashKeys.map((hashKey) => ({ table: "a", hashKey, changes })));
      } else await client.transact((tx) => tx.table("a").incr(hashKeys[0]!, "n"));
      done++;
      await sleep(50);
    };
    const writers = [0, 1, 2, 3, 4, 5];
    await beside(writers.map(count), async () => {
      await other.admin.splitTable("a", "start", 4);
      while ((await other.admin.tableConfig("a")).partitionCount !== 4) await sleep(100);
      await sleep(500);
    });
    const rows = await other.read(
      writers.map((i) => ({ table: "a", hashKey: `x${i}`, sortKeys: ["n"] })),
    );
    assert.equal(rows.reduce((sum, [value]) => sum + numberOf(value), 0), done);
  }));

Deno.test("EXEC sees a committed transaction on a key that it only watches", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const [watched, written] = [utf8("{t}watched"), utf8("{t}written")];
    const hashKey = hashKeyFor(watched);
    await other.table("a").set(hashKey, "", "old");
    const seen = await other.table("a").watchStructure(hashKey);
    // Without the confirmation, the locks stay for a second after the transaction has returned.
    intercept(({ name }) => name === "transaction_confirm" ? "lost" : undefined);
    const changes = [{ put: "", value: "new" }];
    await client.write(["a", "b"].map((table) => ({ table, hashKey, changes })));
    const calls = [{ name: "set", args: [written, utf8("v")] }];
    const replies = await other.table("a")
      .structure(hashKeyFor(written), calls, [{ key: watched, seen }]);
    assert.equal(replies, undefined);
  }));

Deno.test("A script loses no update of a locked key that it does not declare", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const [declared, hashKey] = ["{t}declared", "{t}n"].map((key) => hashKeyFor(utf8(key)));
    intercept(({ name }) => name === "transaction_confirm" ? "lost" : undefined);
    await client.write(["a", "b"].map((table) => ({ table, hashKey, changes: [{ incr: "" }] })));
    const args = ["return redis.pcall('incr', '{t}n')", "1", "{t}declared"].map(utf8);
    await other.table("a").structure(declared, [{ name: "eval", args }]);
    assert.equal(text(await other.table("a").get(hashKey, "")), "2");
  }));

const redisCall = (name: string, ...args: string[]) => ({ name, args: args.map(utf8) });

Deno.test("SORT_RO sees a committed transaction on a key that a pattern names", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const envs = { "redis.types": "all" };
    await other.admin.createTable("one", { partitionCount: 1, replicaCount: 2, envs });
    const one = other.table("one");
    await one.structure(utf8("ids"), [redisCall("rpush", "ids", "1")]);
    intercept(({ name }) => name === "transaction_confirm" ? "lost" : undefined);
    const changes = [{ put: "", value: "new" }];
    await client.write(["one", "b"].map((table) => ({ table, hashKey: "name 1", changes })));
    const [sorted] = await one.structure(utf8("ids"), [
      redisCall("sort_ro", "ids", "get", "name *"),
    ]);
    assert.equal(sorted.items[0].kind, "bytes");
    assert.equal(text(sorted.items[0].value), "new");
  }));

Deno.test("A script across partitions is not refused because of rows that were read ahead", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const envs = { "redis.types": "all" };
    await other.admin.createTable("lists", { partitionCount: 2, replicaCount: 2, envs });
    const push = (...values: string[]) =>
      other.table("lists").structure(utf8("from"), [redisCall("rpush", "from", ...values)]);
    await push(...Array.from({ length: 20 }, () => "small"));
    // Together they exceed the size of a response.
    for (let i = 0; i < 26; i++) await push("x".repeat(1_000_000));
    const script = `for i = 1, 20 do redis.call('lmove', KEYS[1], KEYS[2], 'left', 'right') end
      return redis.call('llen', KEYS[2])`;
    const replies = await client.table("lists")
      .structuresApart([redisCall("eval", script, "2", "from", "to")]);
    assert.deepEqual(replies, [{ kind: "integer", value: 20n }]);
  }));

Deno.test("A busy Redis key can be copied under its own name to another table", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const key = utf8("hot");
    await beside([0, 1, 2].map(() => () => other.table("a").incr("hot", "")), async () => {
      for (const removes of [false, false, true]) {
        const transfer = { from: key, to: key, replaces: true, removes, table: client.table("b") };
        await client.table("a").structuresApart([{ name: "copy", args: [key, key], transfer }]);
      }
    });
    assert.ok(numberOf(await other.table("b").get("hot", "")) > 0);
  }));

Deno.test("An aborted commit is not retried, and leaves no part of its transaction", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    for (const tables of [["b"], ["a", "b"]]) {
      const hashKey = tables.join();
      const writes = tables.map((table) => ({ table, hashKey, changes: [{ incr: "n" }] }));
      await client.write(writes);
      await sleep(200);
      intercept(({ table }) => table === "b" ? "lost" : undefined);
      const controller = new AbortController();
      const writing = failure(
        client.write(writes, { signal: controller.signal, timeoutMs: 30_000 }),
      );
      await sleep(50);
      controller.abort();
      assert.equal((await writing).code, Err.OUTCOME_UNKNOWN);
      intercept(() => undefined);
      await sleep(30_000);
      await client.write(writes);
      for (const table of tables) {
        assert.equal(numberOf(await other.table(table).get(hashKey, "n")), 2);
      }
    }
  }));

Deno.test("Concurrent MSETs read no keys, apart from one that renews the table's settings", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    const table = client.table("a");
    let msets = 0;
    const mset = () => {
      const args = [0, 1, 2, 3].flatMap((i) => [`key ${msets} ${i}`, "value"]);
      msets++;
      return table.structuresApart([redisCall("mset", ...args)]).then(() => sleep(20));
    };
    await mset();
    let reads = 0;
    intercept(({ name }) => void (name === "structure_read" && reads++));
    await beside(Array(10).fill(mset), () => sleep(1200));
    assert.ok(msets > 50 && reads > 0, `${msets} commands, ${reads} reads`);
    assert.ok(reads <= 5, `${reads} reads`);
  }));
