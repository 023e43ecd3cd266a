// What a transaction's callback reads and writes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { failure, sleep, text, withSimulatedCluster } from "./simulated_cluster.ts";

Deno.test("Changing a value that was read in place loses no concurrent update", () =>
  withSimulatedCluster(async ({ client, other }) => {
    await other.table("a").set("h", "n", Uint8Array.of(1));
    let runs = 0;
    await client.transact(async (tx) => {
      const value = (await tx.table("a").get("h", "n"))!;
      if (++runs === 1) await other.table("a").set("h", "n", Uint8Array.of(2));
      value[0]!++;
      tx.table("a").set("h", "n", value);
    });
    assert.deepEqual([...(await other.table("a").get("h", "n"))!], [3]);
  }));

Deno.test("Transactions copy the keys, values and operands that they are given", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const buffer = utf8("1");
    await client.transact(async (tx) => {
      tx.table("a").set(buffer, buffer, buffer);
      buffer.set(utf8("2"));
      (await tx.table("a").get("1", "1"))!.fill(0);
    });
    assert.equal(text(await other.table("a").get("1", "1")), "1");

    buffer.set(utf8("1"));
    const checks = [{ sortKey: buffer, type: "bytes_equal", operand: buffer }] as const;
    const written = client.write([
      { table: "a", hashKey: buffer, checks },
      { table: "b", hashKey: buffer, changes: [{ put: buffer, value: buffer }] },
    ]);
    buffer.set(utf8("2"));
    await written;

    buffer.set(utf8("1"));
    const read = client.read([{ table: "b", hashKey: buffer, sortKeys: [buffer] }]);
    buffer.set(utf8("2"));
    assert.equal(text((await read)[0]![0]), "1");
  }));

Deno.test("A transaction reads its own increments, and folds the writes of a row into one", () =>
  withSimulatedCluster(async ({ client, other }) => {
    await other.table("a").set("h", "n", "10");
    await other.table("a").set("h", "word", "ten");
    await client.transact(async (tx) => {
      const a = tx.table("a");
      a.incr("h", "n", 5);
      assert.equal(text(await a.get("h", "n")), "15");
      // Together these calls are far above the size limit of a commit.
      for (let i = 0; i < 20_000; i++) {
        a.incr("h", "n");
        a.set("h", "last", String(i).padEnd(100));
        assert.equal(Number(text(await a.get("h", "last"))), i);
      }
      a.set("h", "m", "1");
      a.incr("h", "m", 2);
      a.del("h", "word");
      a.incr("h", "word", 7);
    });
    const [values] = await other.read([{ table: "a", hashKey: "h", sortKeys: ["n", "m", "word"] }]);
    assert.deepEqual(values!.map(text), ["20015", "3", "7"]);
    await other.table("a").set("h", "word", "ten");
    const { code } = await failure(client.transact(async (tx) => {
      tx.table("a").incr("h", "word");
      await tx.table("a").get("h", "word");
    }));
    assert.equal(code, Err.INVALID_ARGUMENT);
  }));

Deno.test("A large row can be rewritten, and a concurrent change of it is a conflict", () =>
  withSimulatedCluster(async ({ client, other }) => {
    await other.table("a").set("h", "s", new Uint8Array(600_000));
    let runs = 0;
    await client.transact(async (tx) => {
      const value = (await tx.table("a").get("h", "s"))!;
      if (++runs === 1) await other.table("a").set("h", "s", new Uint8Array(600_000).fill(1));
      value[0]!++;
      tx.table("a").set("h", "s", value);
    });
    assert.deepEqual([runs, (await other.table("a").get("h", "s"))![0]], [2, 2]);
  }));

Deno.test("A transaction reads and keeps TTLs, and a concurrent change of one is a conflict", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const table = other.table("a");
    await table.set("h", "session", "v", { ttl: 100 });
    await table.set("h", "forever", "v");
    const hundreds = (ttl: number | undefined) => ttl! > 0 ? Math.round(ttl! / 100) : ttl;
    let runs = 0;
    const seen = await client.transact(async (tx) => {
      const a = tx.table("a");
      const before = [await a.ttl("h", "session"), await a.ttl("h", "none")];
      if (++runs === 1) await table.set("h", "session", "v", { ttl: 500 });
      a.set("h", "own", "v", { ttl: 300 });
      for (const key of ["session", "forever", "none", "own"]) {
        a.set("h", key, "w", { keepTtl: true });
      }
      return [...before, await a.ttl("h", "session"), await a.ttl("h", "forever")];
    });
    assert.deepEqual([runs, seen.map(hundreds)], [2, [5, undefined, 5, -1]]);
    const ttls = ["session", "forever", "none", "own"].map((key) => table.ttl("h", key));
    assert.deepEqual((await Promise.all(ttls)).map(hundreds), [5, -1, -1, 3]);
    const both = client.transact((tx) =>
      tx.table("a").set("h", "s", "", { ttl: 1, keepTtl: true })
    );
    assert.equal((await failure(both)).code, Err.INVALID_ARGUMENT);
  }));

Deno.test("A range includes the transaction's own writes, in both directions and with limits", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const rows = ["", "b", "c", "d", "e"].map((sortKey) => ({ sortKey, value: "1" }));
    await other.table("a").multiSet("h", rows);
    await client.transact(async (tx) => {
      const a = tx.table("a");
      const range = async (options?: Parameters<typeof a.getRange>[1]) =>
        (await a.getRange("h", options)).map((row) => text(row.sortKey)! + text(row.value)).join();
      assert.equal(await range({ reverse: true }), "e1,d1,c1,b1,1");
      a.del("h", "");
      a.del("h", "b");
      a.incr("h", "d", 4);
      a.set("h", "cc", "2");
      a.incr("h", "f");
      assert.equal(await range(), "c1,cc2,d5,e1,f1");
      assert.equal(await range({ limit: 3 }), "c1,cc2,d5");
      assert.equal(await range({ reverse: true, limit: 2 }), "f1,e1");
      assert.equal(await range({ start: "cc", startInclusive: false, stop: "f" }), "d5,e1");
      assert.equal(await range({ start: "cc", stop: "f", stopInclusive: true }), "cc2,d5,e1,f1");
      assert.equal(await range({ start: "z", stop: "a" }), "");
    });
    const many = Array.from({ length: 3500 }, (_, i) => ({ sortKey: String(1e4 + i), value: "" }));
    await other.table("b").multiSet("h", many);
    for (const reverse of [false, true]) {
      const all = await client.transact((tx) => tx.table("b").getRange("h", { reverse }));
      const keys = (reverse ? all.reverse() : all).map(({ sortKey }) => text(sortKey));
      assert.deepEqual(keys, many.map(({ sortKey }) => sortKey));
    }
  }));

Deno.test("Concurrent transactions that count a range and insert into it see no phantoms", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const book = (guest: number) =>
      (guest % 2 === 0 ? client : other).transact(async (tx) => {
        const seats = await tx.table("a").getRange("flight");
        if (seats.length < 3) tx.table("a").set("flight", `guest ${guest}`, "");
        return seats.length < 3;
      }, { timeoutMs: 30_000 });
    const booked = await Promise.all(Array.from({ length: 8 }, (_, guest) => book(guest)));
    assert.equal(booked.filter((one) => one).length, 3);
    assert.equal(await other.table("a").sortKeyCount("flight"), 3);

    // An ordinary insert is a conflict, and a write outside the range is none.
    for (const [sortKey, expected] of [["m", 2], ["z", 1]] as const) {
      let runs = 0;
      await client.transact(async (tx) => {
        const rows = await tx.table("a").getRange("flight", { stop: "n" });
        if (++runs === 1) await other.table("a").set("flight", sortKey, "");
        tx.table("b").set("report", "", String(rows.length));
      });
      assert.deepEqual([runs, text(await other.table("b").get("report", ""))], [expected, "4"]);
    }
  }));

Deno.test("A callback that does not await a read is refused, and nothing is written", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const run = (hashKey: string, sortKeys: string[]) =>
      client.transact((tx) => {
        tx.table("a").set(hashKey, "journal", "paid");
        (async () => {
          for (const sortKey of sortKeys) await tx.table("a").get(hashKey, sortKey);
          tx.table("a").set(hashKey, "balance", "99");
        })().catch((error) => escaped.push(error));
      });
    const escaped: unknown[] = [];
    const error = await failure(run("h", ["balance"]));
    assert.deepEqual([error.code, error.outcome], [Err.INVALID_ARGUMENT, "not done"]);
    await sleep(100);
    assert.deepEqual([await other.table("a").sortKeyCount("h"), escaped], [0, []]);
    // Reads of its own writes need no request, and so they race with the callback's return.
    for (let reads = 1; reads < 5; reads++) {
      const rows = await run(`h${reads}`, Array(reads).fill("journal")).then(() => 2, () => 0);
      await sleep(100);
      assert.equal(await other.table("a").sortKeyCount(`h${reads}`), rows);
    }
  }));

Deno.test("An exception reaches the caller although the callback left reads in flight", () =>
  withSimulatedCluster(async ({ client }) => {
    const problem = new Error("No stock");
    const running = client.transact(async (tx) => {
      await tx.table("a").get("h", "s");
      tx.table("a").set("h", "s", "v");
      await Promise.all([tx.table("a").getRange("h"), Promise.reject(problem)]);
    });
    await assert.rejects(running, (error) => error === problem);
    assert.equal(await client.table("a").get("h", "s"), undefined);
  }));

Deno.test("Transactions and ordinary writes to a hash key take effect in the order of their calls", () =>
  withSimulatedCluster(async ({ client }) => {
    const write = (hashKey: string, value: string) =>
      client.write(["a", "b"].map((table) => ({ table, hashKey, changes: [{ put: "", value }] })));
    const set = (hashKey: string, value: string) => client.table("a").set(hashKey, "", value);
    const transact = (hashKey: string, value: string) =>
      client.transact((tx) => tx.table("a").set(hashKey, "", value));
    const orders = [[write, set], [set, write], [write, write, set, write], [write, transact]];
    for (let i = 0; i < 20; i++) {
      const calls = orders[i % orders.length]!;
      await Promise.all(calls.map((call, n) => call(`h${i}`, String(n))));
      assert.equal(text(await client.table("a").get(`h${i}`, "")), String(calls.length - 1));
    }
    // A transaction that fails lets later writes through.
    const failed = failure(client.write(["a", "none"].map((table) => ({ table, hashKey: "h" }))));
    await Promise.all([failed, set("h", "")]);
  }));
