// Typed tables against real replicas in the simulator: every call honours the codec.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../../src/base/bytes.ts";
import { type Codec, DecodeError, openCluster } from "../../../src/client/mod.ts";
import { failure, sleep, text, withSimulatedCluster } from "./transactions/simulated_cluster.ts";

interface Post {
  readonly n: number;
}

const custom: Codec<Post> = {
  encode: ({ n }) => Uint8Array.of(n),
  decode: (bytes) => ({ n: bytes[0]! }),
};

Deno.test("every call of a typed table honours its codec and its ordered keys", () =>
  withSimulatedCluster(async ({ client }) => {
    const variants = [{ codec: "json" }, { codec: "msgpack" }, { codec: custom }, {
      codec: "json",
      compression: "zstd",
    }] as const;
    for (const options of variants) {
      const table = client.table<Post, [number, string]>("a", { ...options, keys: "ordered" });
      const entry = (n: number) => ({ sortKey: [n, "é"] as [number, string], value: { n } });
      const row = (n: number) => ({ hashKey: "h", ...entry(n) });
      const key = (n: number) => entry(n).sortKey;
      await table.set("h", key(10), { n: 10 });
      await table.multiSet("h", [entry(9), entry(100)]);
      await table.batchSet([row(2)]);
      assert.deepEqual(await table.get("h", key(9)), { n: 9 });
      assert.equal(await table.get("h", key(8)), undefined);
      assert.deepEqual([await table.exist("h", key(2)), await table.ttl("h", key(2))], [true, -1]);
      assert.deepEqual(await table.batchGet([row(10)]), [row(10)]);
      assert.deepEqual((await table.multiGet("h", [key(100), key(2)])).rows, [100, 2].map(entry));
      assert.deepEqual(
        (await table.multiGet("h", { start: [9], stop: [100] })).rows,
        [9, 10].map(entry),
      );
      assert.deepEqual(
        (await table.multiGetSortKeys("h", { stop: [10] })).sortKeys,
        [2, 9].map(key),
      );
      assert.deepEqual(await Array.fromAsync(table.scan("h", { start: [10] })), [10, 100].map(row));
      const filter = { type: "prefix", pattern: [10] } as const;
      assert.deepEqual(await Array.fromAsync(table.scan("h", { filter }).batches()), [[row(10)]]);
      const after = (index) =>
        Array.fromAsync(table.fullScan({ after: row(10), partitions: [index] }));
      assert.deepEqual([...await after(0), ...await after(1)], [row(100)]);
      assert.deepEqual(
        (await table.list("h", { reverse: true, end: [100] })).rows,
        [10, 9, 2].map(entry),
      );
      assert.deepEqual((await table.list("h", { prefix: [9] })).rows, [entry(9)]);

      const exists = { sortKey: key(2), type: "exist", returnValue: true } as const;
      const passed = { passed: true, value: { n: 2 } };
      assert.deepEqual(await table.checkAndSet("h", exists, entry(3)), passed);
      const changes = [{ put: key(4), value: { n: 4 } }, { remove: key(9) }];
      assert.deepEqual(await table.checkAndMutate("h", exists, changes), passed);
      await client.transact(async (tx) => {
        const own = tx.table(table);
        const { n } = (await own.get("h", key(4)))!;
        own.set("h", key(n + 1), { n: n + 1 });
        own.del("h", key(2));
        assert.equal(await own.ttl("h", key(3)), -1);
        assert.deepEqual(await own.getRange("h", { stop: [10] }), [3, 4, 5].map(entry));
      });
      assert.deepEqual(await table.get("h", key(5)), { n: 5 });
      await table.del("h", key(3));
      await table.multiDel("h", [key(4)]);
      const removed: unknown[] = [];
      await table.multiDelRange("h", { start: [0] }, { onChunk: (keys) => removed.push(...keys) });
      assert.deepEqual([removed, await table.sortKeyCount("h")], [[5, 10, 100].map(key), 0]);
    }
  }));

Deno.test("built-in codecs store standard formats, and falsy values are not missing rows", () =>
  withSimulatedCluster(async ({ client }) => {
    const json = client.table("a", { codec: "json" });
    const msgpack = client.table("a", { codec: "msgpack" });
    const texts = client.table("a", { codec: "text" });
    await json.set("h", "s", { a: 1 });
    assert.equal(await texts.get("h", "s"), '{"a":1}');
    await msgpack.set("h", "s", { a: 1 });
    assert.equal(toHex((await json.raw.get("h", "s"))!), "81a16101");
    const rich = { at: new Date(1234), big: 2n ** 60n, bytes: Uint8Array.of(1), list: [1.5] };
    await msgpack.set("h", "s", rich);
    assert.deepEqual(await msgpack.get("h", "s"), rich);
    for (const table of [json, msgpack]) {
      for (const value of [null, 0, false, ""]) {
        await table.set("h", "s", value);
        assert.equal(await table.get("h", "s"), value);
      }
    }
    for (const value of ["", "\ufeffmarked"]) {
      await texts.set("h", "s", value);
      assert.equal(await texts.get("h", "s"), value);
    }
    assert.equal(await json.incr("h", "n", 7), 7n);
    assert.equal(await json.get("h", "n"), 7);
    const check = { sortKey: "n", type: "int_less", operand: 10 } as const;
    assert.equal((await json.checkAndSet("h", check, { value: 8 })).passed, true);

    const wrong = {
      value: [
        () => json.set("h", "s", undefined),
        () => json.set("h", "s", 1n),
        () => texts.set("h", "s", 7 as never),
      ],
      codec: [
        () => msgpack.incr("h", "n"),
        async () => client.table("a", { codec: "yaml" as never }),
      ],
      keys: [async () => client.table("a", { keys: "text" } as never)],
      sortKey: [() => json.get("h", 7 as never)],
      noValue: [() => json.multiGet("h", { noValue: true } as never)],
    };
    for (const [argument, calls] of Object.entries(wrong)) {
      for (const call of calls) await assert.rejects(call(), { argument });
    }
  }));

Deno.test("compareExchange compares values, not the way another program spelled them", () =>
  withSimulatedCluster(async ({ client }) => {
    const table = client.table<object>("a", { codec: "json" });
    await table.raw.set("h", "s", '{ "b": 2, "a": 1.0 }');
    const actual = { a: 1, b: 2 };
    for (const expected of [undefined, { a: 1 }]) {
      assert.deepEqual(await table.compareExchange("h", "s", expected, {}), {
        exchanged: false,
        actual,
      });
    }
    assert.equal((await table.compareExchange("h", "s", actual, { c: 3 })).exchanged, true);
    assert.deepEqual(await table.get("h", "s"), { c: 3 });
  }));

Deno.test("a row that cannot be decoded is named, whichever call reads it", () =>
  withSimulatedCluster(async ({ client }) => {
    const table = client.table("a", { codec: "json" });
    await table.raw.set("h", "s", "not JSON");
    const check = { sortKey: "s", returnValue: true } as const;
    const calls = [
      () => table.get("h", "s"),
      () => table.list("h"),
      () => table.multiGet("h", ["s"]),
      () => table.batchGet([{ hashKey: "h", sortKey: "s" }]),
      () => Array.fromAsync(table.fullScan()),
      () => Array.fromAsync(table.changes({ from: "rows" })),
      () => table.compareExchange("h", "s", 1, 2),
      () => table.checkAndSet("h", { ...check, type: "not_exist" }, { value: 1 }),
      () => client.transact((tx) => tx.table(table).get("h", "s")),
      () => client.table("a", { codec: "text", keys: "ordered" }).list("h"),
    ];
    for (const call of calls) {
      const error = await failure(call());
      assert.ok(error instanceof DecodeError, String(call));
      const facts = [error.table, text(error.hashKey), text(error.sortKey), error.outcome];
      assert.deepEqual(facts, ["a", "h", "s", "not done"]);
    }
    // Only the old value is unreadable: the write has happened.
    const written = await failure(
      table.checkAndSet("h", { ...check, type: "exist" }, { value: 1 }),
    );
    assert.deepEqual([written.outcome, await table.get("h", "s")], ["unknown", 1]);

    const binary = client.table("a", { codec: "json", keys: "bytes" });
    await binary.set("k", Uint8Array.of(0xff), 1);
    assert.ok(await failure(table.list("k")) instanceof DecodeError);
    const rows = [{ hashKey: utf8("k"), sortKey: Uint8Array.of(0xff), value: 1 }];
    assert.deepEqual(await Array.fromAsync(binary.scan("k")), rows);
  }));

Deno.test("a typed change feed decodes rows, shows TTL changes, and can skip an unreadable row", () =>
  withSimulatedCluster(async ({ client }) => {
    await client.admin.updateEnvs("a", { set: { "changes.old_value": "true" } });
    await sleep(15_000);
    const table = client.table<number, number>("a", { codec: "json", keys: "ordered" });
    let from = "";
    for await (const { position } of table.changes({ hashKey: "h" })) if ((from = position)) break;
    await table.raw.set("h", "s", "?");
    await table.set("h", 1, 7);
    await table.expire("h", 1, 600);
    const { expiresAt } = (await table.list("h", { prefix: 1 })).rows[0]!;
    await table.persist("h", 1);
    await table.del("h", 1);
    const error = await failure(Array.fromAsync(table.changes({ hashKey: "h", from })));
    const seen = [];
    for await (
      const change of table.changes({
        hashKey: "h",
        from: (error as DecodeError).position!,
        old: true,
      })
    ) {
      if (change.kind === "put") {
        seen.push([change.sortKey, change.old, change.value, change.expiresAt]);
      }
      if (change.kind !== "delete") continue;
      assert.deepEqual([change.hashKey, change.sortKey, change.old], ["h", 1, 7]);
      break;
    }
    assert.ok(expiresAt !== undefined);
    assert.deepEqual(seen, [[1, undefined, 7, undefined], [1, 7, 7, expiresAt], [
      1,
      7,
      7,
      undefined,
    ]]);
  }));

Deno.test("expire loses no write of concurrent transactions, and a cursor survives a split", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const table = client.table<number>("a", { codec: "json" });
    const keys = ["w", "x", "y", "z"];
    for (const key of keys) {
      await table.multiSet(key, ["m", "n"].map((sortKey) => ({ sortKey, value: 0 })));
    }
    const cursors = await Promise.all(
      keys.map(async (key) => (await table.list(key, { limit: 1 })).cursor),
    );
    await client.admin.splitTable("a", "start");
    let rounds = 0;
    const patient = { timeoutMs: 60_000 };
    do {
      await Promise.all([
        client.transact(async (tx) => {
          const own = tx.table(table);
          for (const key of keys) {
            own.set(key, "n", (await own.get(key, "n"))! + 1, { keepTtl: true });
          }
        }, patient),
        sleep(rounds % 8).then(() =>
          Promise.all(
            keys.map((key) => other.table("a").expire(key, "n", 1000 * (rounds + 1), patient)),
          )
        ),
      ]);
      rounds++;
      await sleep(100);
    } while (rounds < 16 || (await client.admin.tableConfig("a")).partitionCount < 4);
    const elsewhere = other.table<number>("a", { codec: "json" });
    for (const [i, key] of keys.entries()) {
      const { rows } = await elsewhere.list(key, { cursor: cursors[i] });
      assert.deepEqual(rows.map((row) => [row.sortKey, row.value]), [["n", rounds]]);
      assert.ok((await elsewhere.ttl(key, "n"))! > 1000 * rounds - 100);
    }
  }));

Deno.test("no call silently changes a value or an expiry time that another call returned", () =>
  withSimulatedCluster(async ({ client }) => {
    const json = client.table("a", { codec: "json" });
    await json.incr("h", "n", 2n ** 53n + 1n);
    await assert.rejects(json.get("h", "n"), DecodeError);
    await assert.rejects(json.compareExchange("h", "n", 2 ** 53, 0), DecodeError);
    assert.equal(text(await json.raw.get("h", "n")), "9007199254740993");

    await json.raw.set("h", "zero", "-0");
    const zero = await json.get("h", "zero");
    assert.equal((await json.compareExchange("h", "zero", zero, 1)).exchanged, true);

    await json.set("expiring", "s", 1, { ttl: 100 });
    const { rows } = await json.list("expiring");
    await assert.rejects(json.multiSet("copy", rows), { argument: "expiresAt" });
    await json.multiSet("copy", rows, { ttl: 50 });
    assert.ok((await json.ttl("copy", "s"))! <= 50);
  }));

Deno.test("a transaction refuses a typed table of another cluster", async () => {
  await using foreign = openCluster({ meta: ["127.0.0.1:1"] });
  const table = foreign.table("a", { codec: "json" });
  await withSimulatedCluster(async ({ client, other }) => {
    const write = (typed: typeof table) =>
      client.transact((tx) => tx.table(typed).set("h", "s", 1));
    await assert.rejects(write(table), { argument: "table" });
    assert.equal(await client.table("a").get("h", "s"), undefined);
    await write(other.table("a", { codec: "json" }));
    assert.equal(text(await client.table("a").get("h", "s")), "1");
  });
});
