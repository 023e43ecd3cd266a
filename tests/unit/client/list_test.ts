// Pagination, expire and persist, and the expiry that rows carry.

import assert from "node:assert/strict";
import fc from "fast-check";
import { compareBytes, toHex } from "../../../src/base/bytes.ts";
import { Cluster, Err } from "../../../src/client/mod.ts";
import { FakeCluster } from "./fake_cluster.ts";

function open() {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const cluster = new Cluster(fake, { meta: ["m1:1"] });
  return { fake, cluster, table: cluster.table("t") };
}

Deno.test("the pages of a listing are full, and together are the range in order", async () => {
  const key = fc.array(fc.constantFrom(0, 1, 0xfe, 0xff), { maxLength: 3 })
    .map((bytes) => Uint8Array.from(bytes));
  const bound = fc.option(key, { nil: undefined, freq: 2 });
  const listing = fc.record({
    prefix: bound,
    start: bound,
    end: bound,
    reverse: fc.boolean(),
    limit: fc.integer({ min: 1, max: 6 }),
  });
  const keys = fc.uniqueArray(key, { selector: toHex, minLength: 1, maxLength: 40, size: "max" });
  await fc.assert(fc.asyncProperty(keys, listing, async (sortKeys, options) => {
    const { fake, cluster, table } = open();
    await using _ = cluster;
    fake.multiGetRows = 3;
    await table.multiSet("h", sortKeys.map((sortKey) => ({ sortKey, value: "v" })));
    const { prefix, start, end, reverse, limit } = options;
    const expected = sortKeys.filter((one) =>
      (!prefix || toHex(one).startsWith(toHex(prefix))) &&
      (!start || compareBytes(one, start) >= 0) &&
      (!end || compareBytes(one, end) < 0)
    ).sort(compareBytes).map(toHex);
    if (reverse) expected.reverse();
    let cursor: string | undefined;
    do {
      const page = await table.list("h", { ...options, cursor });
      assert.deepEqual(page.rows.map((row) => toHex(row.sortKey)), expected.splice(0, limit));
      assert.equal(page.cursor !== undefined, expected.length > 0);
      cursor = page.cursor;
    } while (cursor !== undefined);
  }));
});

Deno.test("a cursor outlives its row, and is refused where it does not belong", async () => {
  const { cluster, table } = open();
  await using _ = cluster;
  await table.multiSet("h", ["a", "b", "c"].map((sortKey) => ({ sortKey, value: "v" })));
  const cursor = (await table.list("h", { limit: 1, cursor: null })).cursor!;
  assert.equal(encodeURIComponent(cursor), cursor);
  await table.del("h", "a");
  assert.equal((await table.list("h", { cursor })).rows.length, 2);
  const refused = { codeName: "INVALID_ARGUMENT", argument: "cursor" };
  await assert.rejects(table.list("other", { cursor }), refused);
  await assert.rejects(table.list("h", { cursor, reverse: true }), refused);
  for (const damaged of [cursor.slice(0, -1), `${cursor}A`, "?", 7 as never]) {
    await assert.rejects(table.list("h", { cursor: damaged }), refused);
  }
  for (const limit of [0, 1.5, Infinity, "10" as never]) {
    await assert.rejects(table.list("h", { limit }), { argument: "limit" });
  }
});

Deno.test("expire and persist change the TTL, and rows report it in Unix milliseconds", async () => {
  const { cluster, table } = open();
  await using _ = cluster;
  const key = { hashKey: "h", sortKey: "s" };
  const asked = { returnExpireTs: true };
  const expiries = async () =>
    [
      (await table.list("h")).rows,
      (await table.multiGet("h", ["s"], asked)).rows,
      await table.batchGet([key], asked),
      await Array.fromAsync(table.scan("h", asked)),
    ].map(([row]) => row!.expiresAt);
  assert.deepEqual([await table.expire("h", "s", 60), await table.persist("h", "s")], [
    false,
    false,
  ]);
  await table.set("h", "s", "v");
  const before = Date.now();
  assert.equal(await table.expire("h", "s", 600), true);
  const [expiresAt] = await expiries();
  assert.ok(expiresAt! >= before + 600_000 && expiresAt! <= Date.now() + 601_000);
  assert.deepEqual(await expiries(), Array(4).fill(expiresAt));
  assert.deepEqual(Object.keys((await table.multiGet("h")).rows[0]!), ["sortKey", "value"]);
  const scanned = await Array.fromAsync(table.scan("h", asked));
  assert.equal(await table.persist("h", "s"), true);
  assert.deepEqual(await expiries(), Array(4).fill(undefined));
  for (const rows of [scanned, [{ ...key, value: "v", expiresAt: expiresAt! }]]) {
    await table.batchSet(rows);
    assert.deepEqual(await expiries(), Array(4).fill(expiresAt));
  }
  const inSeconds = [{ ...key, value: "v", expiresAt: expiresAt! / 1000 }];
  await assert.rejects(table.batchSet(inSeconds), { argument: "expiresAt" });
  for (const ttl of [0, -1, 1.5, NaN, undefined as never]) {
    await assert.rejects(table.expire("h", "s", ttl), { argument: "ttl" });
  }
});

Deno.test("expire fails at once, as not done, on a server that does not know it", async () => {
  const { fake, cluster, table } = open();
  await using _ = cluster;
  fake.fault = ({ name }) => name === "expire" ? { before: Err.HANDLER_NOT_FOUND } : undefined;
  const refused = { codeName: "HANDLER_NOT_FOUND", outcome: "not done", retryable: false };
  await assert.rejects(table.expire("h", "s", 60), refused);
});
