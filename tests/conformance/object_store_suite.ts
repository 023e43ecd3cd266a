// What every store of objects does, whatever is behind it. docs/operate/backup-restore.md, "Backup repositories".

import { assert, assertEquals, assertRejects } from "@std/assert";
import { utf8 } from "../../src/base/bytes.ts";
import {
  type ListedObject,
  type ObjectStore,
  StoreProblem,
  type StoreProblemKind,
} from "../../storage/objects/object_store.ts";
import { sha256Hex } from "../../storage/objects/record_text.ts";

/** A store that lasts for one test, empty at first. */
export interface OpenedStore extends AsyncDisposable {
  readonly store: ObjectStore;
}

/** Tests one kind of store. @param open Every call gives another one. */
export function testObjectStore(kind: string, open: () => Promise<OpenedStore>): void {
  for (const [what, run] of objectStoreTests(open)) Deno.test(`${kind}: ${what}`, run);
}

/** What has to be tested, for stores that are steps of one test. */
export function objectStoreTests(
  open: () => Promise<OpenedStore>,
): readonly (readonly [what: string, run: () => Promise<void>])[] {
  const tests: (readonly [string, () => Promise<void>])[] = [];
  const test = (what: string, run: (store: ObjectStore) => Promise<void>) =>
    tests.push([what, async () => {
      await using opened = await open();
      await run(opened.store);
    }]);

  test("what was put comes back, whole and in part", async (store) => {
    const body = Uint8Array.from({ length: 100_000 }, (_, i) => i * 7 + (i >> 8));
    await put(store, "tables/ab/abc", body);
    assertEquals(await store.get("tables/ab/abc"), body);
    const part = (offset: number, length: number) => store.get("tables/ab/abc", { offset, length });
    assertEquals(await part(0, 1), body.subarray(0, 1));
    assertEquals(await part(70_000, 1000), body.subarray(70_000, 71_000));
    assertEquals(await part(99_990, 1000), body.subarray(99_990));
    assertEquals(await part(100_000, 10), new Uint8Array());
    assertEquals(await part(200_000, 10), new Uint8Array());
    assertEquals(await part(5, 0), new Uint8Array());
  });

  test("an empty object is an object", async (store) => {
    await put(store, "empty", new Uint8Array());
    assertEquals(await store.get("empty"), new Uint8Array());
    assertEquals((await listed(store, "")).map(({ name, bytes }) => [name, bytes]), [["empty", 0]]);
  });

  test("putting again changes nothing", async (store) => {
    for (let i = 0; i < 3; i++) await put(store, "a/b", utf8("same"));
    await Promise.all(Array.from({ length: 8 }, () => put(store, "a/c", utf8("same"))));
    assertEquals(await names(store, ""), ["a/b", "a/c"]);
    assertEquals(await store.get("a/c"), utf8("same"));
  });

  test("bytes that are not the declared ones are refused and not stored", async (store) => {
    await refuses("wrong", () => store.put("tables/x", utf8("body"), sha256Hex(utf8("other"))));
    await refuses("absent", () => store.get("tables/x"));
    assertEquals(await names(store, ""), []);
  });

  test("what is absent is said to be, and need not be removed", async (store) => {
    await refuses("absent", () => store.get("no/such"));
    await refuses("absent", () => store.get("no/such", { offset: 1, length: 1 }));
    await store.remove([]);
    await store.remove(["no/such", "none"]);
    assertEquals(await names(store, "no/"), []);
  });

  test("lists by prefix, in the order of names, from a name on", async (store) => {
    const all = [
      "a-1/x",
      "a.b",
      "a/b/c",
      "a/b/d",
      "a/c",
      "a/x-2",
      "a0",
      "b/1/x",
      "b/10/x",
      "b/2/x",
      "day=2026-01-01/at=10%3A30/x",
    ];
    for (const name of [...all].reverse()) await put(store, name, utf8(name));
    assertEquals(await names(store, ""), all);
    for (const prefix of ["a", "a/b", "a/b/", "a/b/c", "b/1/", "c"]) {
      const under = all.filter((name) => name.startsWith(prefix));
      assertEquals(await names(store, prefix), under, prefix);
      for (const after of ["a/", "a/b/c", "b/2"]) {
        const wanted = under.filter((name) => name > after);
        assertEquals(await names(store, prefix, after), wanted, `${prefix} after ${after}`);
      }
    }
    assertEquals(await store.get(all.at(-1)!), utf8(all.at(-1)!));
    const [first] = await listed(store, "a/b/d");
    assertEquals(first!.bytes, 5);
    assert(Math.abs(Date.now() - first!.modifiedAt) < 3600_000, "its time is the store's");
  });

  test("removes what it is told, and nothing beside", async (store) => {
    const all = ["a/b", "a/c", "a/c-1", "ab", "b/a/b"];
    for (const name of all) await put(store, name, utf8(name));
    await store.remove(["a/c", "b/a/b", "a/x"]);
    assertEquals(await names(store, ""), ["a/b", "a/c-1", "ab"]);
    await refuses("absent", () => store.get("a/c"));
    await put(store, "a/c", utf8("again"));
    await put(store, "b/a/b", utf8("again"));
    assertEquals(await store.get("b/a/b"), utf8("again"));
    await store.remove(await names(store, ""));
    assertEquals(await names(store, ""), []);
  });

  test("no name leads out of the store", async (store) => {
    for (
      const name of ["", "/a", "a/", "a//b", "..", "../a", "a/../../b", "./a", "a b", "ä", "a\n"]
    ) {
      await refuses("wrong", () => put(store, name, utf8("x")));
      await refuses("wrong", () => store.get(name));
      await refuses("wrong", () => store.remove([name]));
    }
    assertEquals(await names(store, ""), []);
  });

  test("puts and removals at the same time leave what was put", async (store) => {
    await Promise.all(Array.from({ length: 20 }, async (_, i) => {
      await put(store, `runs/${i % 3}/x${i}`, utf8(`${i}`));
      if (i % 2 === 1) await store.remove([`runs/${i % 3}/x${i}`]);
    }));
    assertEquals((await names(store, "runs/")).length, 10);
  });
  return tests;
}

/** Puts a body with its own hash. */
export async function put(store: ObjectStore, name: string, body: Uint8Array): Promise<void> {
  await store.put(name, body, sha256Hex(body));
}

async function listed(store: ObjectStore, prefix: string, after?: string): Promise<ListedObject[]> {
  return await Array.fromAsync(store.list(prefix, after));
}

/** Names in a listing. */
export async function names(store: ObjectStore, prefix: string, after?: string): Promise<string[]> {
  return (await listed(store, prefix, after)).map(({ name }) => name);
}

/** @returns What was said. */
export async function refuses(
  kind: StoreProblemKind,
  action: () => Promise<unknown>,
): Promise<string> {
  const problem = await assertRejects(action, StoreProblem);
  assertEquals(problem.kind, kind, problem.message);
  return problem.message;
}
