// An encrypted store keeps the contract of stores, shows nothing, and believes nothing that was changed.

import { assert, assertEquals, assertMatch, assertNotEquals } from "@std/assert";
import { utf8 } from "../../src/base/bytes.ts";
import { tableObject } from "../../src/schema/backup_records.ts";
import type { ObjectStore } from "../../storage/objects/object_store.ts";
import { sha256Hex } from "../../storage/objects/record_text.ts";
import { BackupKey } from "../../storage/objects/seal.ts";
import { PlainStore, SealedStore } from "../../storage/objects/sealed_store.ts";
import { claimStore } from "../../storage/objects/store_owner.ts";
import { SimObjectStore } from "../sim/sim_object_store.ts";
import { names, put, refuses, testObjectStore } from "./object_store_suite.ts";
import { seeded } from "../support/seed.ts";

const [ONE, TWO] = [1, 2].map((byte) => new BackupKey(new Uint8Array(32).fill(byte))) as [
  BackupKey,
  BackupKey,
];

function memory(): SimObjectStore {
  const clock = { now: () => Date.now(), wait: () => Promise.resolve() };
  return new SimObjectStore(seeded("sealed"), clock);
}

function sealed(inner: ObjectStore, ...keys: BackupKey[]): SealedStore {
  return new SealedStore(inner, keys);
}

testObjectStore("encrypted store", () =>
  Promise.resolve({
    store: sealed(memory(), ONE),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  }));
testObjectStore("store that is not encrypted", () =>
  Promise.resolve({
    store: new PlainStore(memory()),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  }));

const TABLE = utf8("the content of a table, which another user may have, too");
const TABLE_NAME = tableObject(sha256Hex(TABLE));

Deno.test("encrypted store: neither content nor its hash is seen, and both come back", async () => {
  const inner = memory();
  const store = sealed(inner, ONE);
  await claimStore(store, "east", { store: "id", former: [] });
  await put(store, TABLE_NAME, TABLE);
  await put(store, "parts/1/1.0.1", TABLE);
  const bytes = inner.bytes;
  await put(store, TABLE_NAME, TABLE);
  assertEquals(inner.bytes, bytes, "an object has one content for ever");
  assertEquals(inner.names.length, 4);
  for (const name of inner.names) {
    assert(!name.includes(sha256Hex(TABLE)));
    const text = new TextDecoder().decode(await inner.get(name));
    assertEquals(text.includes("content of a table"), false);
    assertEquals(text.startsWith("PGBO"), name !== "store.json");
  }
  const again = sealed(inner, ONE);
  assertEquals(await again.get(TABLE_NAME), TABLE);
  const listed = await Array.fromAsync(again.list("tables/"));
  assertEquals(listed.map(({ name, bytes }) => [name, bytes]), [[TABLE_NAME, TABLE.length]]);
  assertEquals(await names(again, TABLE_NAME.slice(0, 9)), [TABLE_NAME]);
  await again.remove([TABLE_NAME]);
  await refuses("absent", () => store.get(TABLE_NAME));
});

Deno.test("encrypted store: tables are listed page by page, each once", async () => {
  const store = sealed(memory(), ONE);
  const all = Array.from({ length: 60 }, (_, i) => tableObject(sha256Hex(utf8(`${i}`))));
  for (const name of all) await put(store, name, utf8("x"));
  const seen: string[] = [];
  for (;;) {
    const page: string[] = [];
    for await (const { name } of store.list("tables/", seen.at(-1))) {
      if (page.push(name) === 7) break;
    }
    if (page.length === 0) break;
    seen.push(...page);
  }
  assertEquals(seen.toSorted(), all.toSorted());
});

Deno.test("encrypted store: any part of a large object can be read alone", async () => {
  const store = sealed(memory(), ONE);
  for (const size of [65_535, 65_536, 65_537, 200_000]) {
    const body = Uint8Array.from({ length: size }, (_, i) => i * 13 + (i >> 8));
    await put(store, `log/${size}`, body);
    assertEquals(await store.get(`log/${size}`), body);
    assertEquals((await Array.fromAsync(store.list(`log/${size}`)))[0]!.bytes, size);
    for (const offset of [0, 1, 65_535, 65_536, 131_071, size - 1, size, size + 9]) {
      for (const length of [1, 2, 65_536, 70_000, 300_000]) {
        const part = await store.get(`log/${size}`, { offset, length });
        assertEquals(part.length, Math.max(0, Math.min(length, size - offset)));
        assertEquals(part, body.subarray(offset, offset + length));
      }
    }
  }
});

Deno.test("encrypted store: what was changed, cut, exchanged or put by strangers is refused", async () => {
  const inner = memory();
  const store = sealed(inner, ONE);
  const body = new Uint8Array(150_000).fill(7);
  await put(store, "a", body);
  await put(store, "b", body.subarray(1));
  const [a, b] = [await inner.get("a"), await inner.get("b")];
  assertNotEquals(a.subarray(56, 1000), b.subarray(56, 1000));
  const isRefused = async (bytes: Uint8Array, said = /corrupt|not encrypted|newer version/) => {
    await inner.remove(["a"]);
    await put(inner, "a", bytes);
    assertMatch(await refuses("wrong", () => sealed(inner, ONE).get("a")), said);
  };
  const chance = seeded("bits");
  for (let i = 0; i < 200; i++) {
    const bad = a.slice();
    // The id of the key is another story.
    const at = i < 50 ? [0, 4, 16, 30, 47, 55][i % 6]! : 56 + chance.below(a.length - 56);
    bad[at]! ^= 1 << chance.below(8);
    await isRefused(bad);
  }
  await isRefused(b);
  await isRefused(body, /not encrypted/);
  await isRefused(new Uint8Array(), /not encrypted/);
  const piece = 65_536 + 16;
  for (const cut of [56, 57, 56 + piece, 56 + 2 * piece, a.length - 1]) {
    await isRefused(a.slice(0, cut), /corrupt/);
  }
  const swapped = a.slice();
  swapped.set(a.subarray(56, 56 + piece), 56 + piece);
  swapped.set(a.subarray(56 + piece, 56 + 2 * piece), 56);
  await isRefused(swapped, /corrupt/);
});

Deno.test("a store is encrypted with one key from the beginning, or refuses before anything is put", async () => {
  const inner = memory();
  await put(sealed(inner, ONE), "a", utf8("x"));
  const before = inner.names;
  const [other, none] = [sealed(inner, TWO), new PlainStore(inner)];
  for (const store of [other, none]) {
    for (const act of [() => put(store, "b", utf8("x")), () => store.get("a")]) {
      assertMatch(await refuses("denied", act), new RegExp(`encrypted with key ${ONE.id}`));
    }
  }
  assertEquals(inner.names, before);

  const plain = memory();
  await claimStore(new PlainStore(plain), "east", { store: "id", former: [] });
  await put(new PlainStore(plain), "a", utf8("x"));
  const text = await refuses("denied", () => put(sealed(plain, ONE), "b", utf8("x")));
  assertMatch(text, /repository contains unencrypted backups/);
  assertEquals(plain.names, ["a", "store.json"]);
});

Deno.test("a new key writes, and what the old one wrote is read and known by its name", async () => {
  const inner = memory();
  await put(sealed(inner, ONE), TABLE_NAME, TABLE);
  const both = sealed(inner, TWO, ONE);
  assertEquals(await both.get(TABLE_NAME), TABLE);
  await put(both, "a", utf8("new"));
  assertEquals(await names(both, "tables/"), [TABLE_NAME]);
  const [old, fresh] = [sealed(inner, ONE), sealed(inner, TWO)];
  assertMatch(
    await refuses("denied", () => old.get("a")),
    new RegExp(`key ${TWO.id}, which is in no "key`),
  );
  assertMatch(await refuses("denied", () => fresh.get(TABLE_NAME)), new RegExp(`key ${ONE.id}`));
  await put(fresh, TABLE_NAME, TABLE);
  assertEquals(inner.names.filter((name) => name.startsWith("tables/")).length, 1);
  assertEquals(await fresh.get(TABLE_NAME), TABLE);
});
