// Values compressed by the client: those of the original's Java client are read, and what is written here has its form.

import assert from "node:assert/strict";
import { fromHex, fromUtf8, toHex, utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import { GeoTable } from "../../../src/client/geo/geo_table.ts";
import { ZstdValues } from "../../../src/client/zstd_values.ts";
import { FakeCluster } from "./fake_cluster.ts";

/** Written by zstd-jni 1.5.2, the library of the Java client, with its defaults. */
const JAVA: Readonly<Record<string, string>> = {
  "": "28b52ffd2000010000",
  Ada: "28b52ffd2003190000416461",
  ["a".repeat(109)]: "28b52ffd206d4500001061610100280558",
  '{"id":1,"name":"Ada","friends":[{"id":2,"name":"Grace"},{"id":3,"name":"Ada"}],"mail":"ada@example.org","mails":["ada@example.org","ada@example.org"]}':
    "28b52ffd2096cd0200b2441016903b07cb8f40a3864048ecd9337676a49c1a98eb7f950f9db473d21460d5b2ce2c71bdd32a7d19d11bf0798f37433869a76c53438cbe164eef3a3306694d6e0208003511e0339179ce6c150c14b673445004c6a09e",
};

const zstd = new ZstdValues();

/** A frame whose blocks repeat one byte, 128 KiB each. */
function bomb(blocks: number): Uint8Array {
  const bytes = [0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x58];
  for (let i = 1; i <= blocks; i++) {
    const head = (131_072 << 3) | 2 | (i === blocks ? 1 : 0);
    bytes.push(head & 0xff, (head >> 8) & 0xff, head >> 16, 65);
  }
  return new Uint8Array(bytes);
}

function isRefusal(code: number, text: RegExp) {
  return (error: unknown) =>
    error instanceof StoreError && error.code === code && text.test(error.message);
}

Deno.test("ZstdValues reads what Java wrote, and writes the size that Java looks for", () => {
  for (const [value, stored] of Object.entries(JAVA)) {
    assert.equal(fromUtf8(zstd.unpack(fromHex(stored)!)), value);
    const own = zstd.pack(value);
    assert.equal(fromUtf8(zstd.unpack(own)), value);
    // One segment, and the size of the content behind: a byte for so short values.
    assert.deepEqual([own[4]! & 0xe0, own[5]], [0x20, value.length]);
  }
  for (const size of [60_000, 300_000, 1_000_000]) {
    const large = new Uint8Array(size);
    for (let at = 0; at < size; at += 50_000) {
      crypto.getRandomValues(large.subarray(at, at + 50_000));
    }
    assert.deepEqual(zstd.unpack(zstd.pack(large)), large);
  }
});

Deno.test("ZstdValues hands out what is not one whole frame as it is stored", () => {
  const frame = zstd.pack("a".repeat(1000));
  const odd = [
    utf8("plain text"),
    utf8(""),
    frame.subarray(0, 4),
    frame.subarray(0, frame.length - 1),
    new Uint8Array([...frame, 0]),
    new Uint8Array([...frame, ...frame]),
    new Uint8Array([0x28, 0xb5, 0x2f, 0xfd, 0x20, 0, 7, 0, 0]),
  ];
  for (const value of odd) assert.equal(zstd.unpack(value), value, toHex(value));
});

Deno.test("ZstdValues refuses a broken frame and what unpacks to more than its bound", () => {
  const broken = fromHex(Object.values(JAVA).at(-1)!)!;
  broken.fill(0xff, 20, 40);
  assert.throws(() => zstd.unpack(broken), { code: Err.INVALID_DATA });
  const bounded = new ZstdValues(1024 * 1024);
  const large = isRefusal(Err.INVALID_DATA, /a response decompress to more than 1048576 bytes/);
  assert.equal(bounded.unpack(bomb(8)).length, 1024 * 1024);
  assert.throws(() => bounded.unpack(bomb(9)), large);
  assert.throws(() => zstd.unpack(bomb(200_000)), isRefusal(Err.INVALID_DATA, /134217728 bytes/));
  assert.throws(
    () => bounded.pack("a".repeat(1024 * 1024 + 1)),
    { code: Err.INVALID_DATA },
  );
  // Each of them passes, and all together do not.
  const rows = Array.from({ length: 3 }, () => ({ value: bomb(3) }));
  assert.equal(bounded.unpackRows(rows.slice(0, 2)).length, 2);
  assert.throws(() => bounded.unpackRows(rows), large);
});

Deno.test("A table with compression packs every value it writes and unpacks every one it reads", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 2);
  const cluster = new Cluster(fake, { meta: ["m1:1"] });
  const table = cluster.table("t", { compression: "zstd" });
  const plain = cluster.table("t");
  const check = { sortKey: "a", type: "exist", returnValue: true } as const;
  await plain.set("h", "plain", "as it is");
  await table.set("h", "a", "one");
  await table.multiSet("h", [{ sortKey: "b", value: "two" }]);
  const set = await table.checkAndSet("h", check, { sortKey: "c", value: "three" });
  const mutated = await table.checkAndMutate("h", check, [{ put: "d", value: "four" }, {
    remove: "none",
  }]);
  for (const { passed, value } of [set, mutated]) {
    assert.deepEqual([passed, fromUtf8(value!)], [true, "one"]);
  }
  const values = ["one", "two", "three", "four", "as it is"];
  const texts = (rows: readonly { readonly value: Uint8Array }[]) =>
    rows.map(({ value }) => fromUtf8(value));
  const sortKeys = ["a", "b", "c", "d", "plain"];
  for (const [i, sortKey] of sortKeys.entries()) {
    assert.equal(fromUtf8((await table.get("h", sortKey))!), values[i]);
    const stored = (await plain.get("h", sortKey))!;
    assert.equal(toHex(stored).startsWith("28b52ffd"), sortKey !== "plain", sortKey);
  }
  assert.equal(await table.get("h", "none"), undefined);
  assert.deepEqual(texts((await table.multiGet("h")).rows), values);
  assert.deepEqual(texts((await table.multiGet("h", ["b", "a"])).rows), ["one", "two"]);
  const keys = sortKeys.map((sortKey) => ({ hashKey: "h", sortKey }));
  assert.deepEqual(texts(await table.batchGet(keys)).sort(), values.toSorted());
  for (const scan of [table.scan("h"), table.fullScan()]) {
    assert.deepEqual(texts(await Array.fromAsync(scan)), values);
  }
  const { exchanged } = await table.compareExchange("h", "new", undefined, "five");
  assert.equal(exchanged, true);
  assert.equal(fromUtf8((await table.get("h", "new"))!), "five");
  await cluster.close();
});

Deno.test("What would count or compare in compressed values is refused before it is sent", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 1);
  const cluster = new Cluster(fake, { meta: ["m1:1"] });
  const table = cluster.table("t", { compression: "zstd" });
  const check = { sortKey: "a", type: "not_empty" } as const;
  const refusal = isRefusal(Err.INVALID_ARGUMENT, /compress/);
  await assert.rejects(table.incr("h", "a"), refusal);
  await assert.rejects(table.checkAndSet("h", check, { value: "v" }), refusal);
  await assert.rejects(table.checkAndMutate("h", check, [{ remove: "a" }]), refusal);
  await assert.rejects(table.compareExchange("h", "a", "old", "new"), refusal);
  assert.deepEqual(fake.calls, []);
  assert.throws(
    () => cluster.table("t", { compression: "gzip" as "zstd" }),
    isRefusal(Err.INVALID_ARGUMENT, /compression.*"gzip".*"zstd"/),
  );
  await cluster.close();
});

Deno.test("Places whose values are compressed are refused, because no write could compare them", async () => {
  const fake = new FakeCluster();
  for (const name of ["data", "index"]) fake.addTable(name, 1);
  await using cluster = new Cluster(fake, { meta: ["m1:1"] });
  const data = cluster.table("data", { compression: "zstd" });
  const places = new GeoTable(data, cluster.table("index"));
  // A transaction would compare what was read with what is stored, again and again.
  assert.equal(data.cluster, undefined);
  const value = "a|b|c|d|2.5|1.5";
  await data.set("h", "a", value);
  await assert.rejects(places.set("h", "a", value), isRefusal(Err.INVALID_ARGUMENT, /compress/));
});
