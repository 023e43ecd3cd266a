// A directory as a store of objects, and what only a directory can suffer.

import { assertEquals, assertMatch } from "@std/assert";
import { utf8 } from "../../src/base/bytes.ts";
import { DirectoryStore, MARK } from "../../storage/objects/directory_store.ts";
import { names, put, refuses, testObjectStore } from "./object_store_suite.ts";
import { shiftClock } from "../support/shifted_clock.ts";
import { assertNames } from "../support/errors.ts";

async function openDirectory() {
  const base = await Deno.makeTempDir();
  await Deno.writeTextFile(`${base}/${MARK}`, "");
  return {
    base,
    store: new DirectoryStore(base, "east"),
    [Symbol.asyncDispose]: () => Deno.remove(base, { recursive: true }),
  };
}

testObjectStore("directory store", openDirectory);

Deno.test("directory store: a folder that is not mounted is noticed, and stays empty", async () => {
  await using opened = await openDirectory();
  const { base, store } = opened;
  await put(store, "a/b", utf8("x"));
  await Deno.rename(base, `${base}.away`);
  await Deno.mkdir(base);
  try {
    const text = await refuses("unreachable", () => put(store, "a/c", utf8("x")));
    assertNames(text, '"pegasus-store"');
    await refuses("unreachable", () => store.get("a/b"));
    await refuses("unreachable", () => store.remove(["a/b"]));
    await refuses("unreachable", () => names(store, ""));
    assertEquals(await Array.fromAsync(Deno.readDir(base)), []);
  } finally {
    await Deno.remove(base);
    await Deno.rename(`${base}.away`, base);
  }
  assertEquals(await store.get("a/b"), utf8("x"));
});

Deno.test("directory store: what a killed process left is no object, and goes after a day", async () => {
  await using opened = await openDirectory();
  const { base, store } = opened;
  await Deno.mkdir(`${base}/east/new~`, { recursive: true });
  await Deno.writeTextFile(`${base}/east/new~/old`, "half");
  await Deno.writeTextFile(`${base}/east/new~/young`, "half");
  const before = new Date(Date.now() - 25 * 3600 * 1000);
  await Deno.utime(`${base}/east/new~/old`, before, before);
  assertEquals(await names(store, ""), []);
  // The age does not depend on this machine's clock.
  using _step = shiftClock(Date, 48 * 3600 * 1000);
  await put(store, "a/b", utf8("x"));
  assertEquals(await names(store, ""), ["a/b"]);
  const left = await Array.fromAsync(Deno.readDir(`${base}/east/new~`));
  assertEquals(left.map(({ name }) => name), ["young"]);
});

Deno.test("directory store: clusters of one folder do not see each other", async () => {
  await using opened = await openDirectory();
  const other = new DirectoryStore(opened.base, "east-1");
  await put(opened.store, "a", utf8("east"));
  await put(other, "a", utf8("east-1"));
  await opened.store.remove(["a"]);
  assertEquals(await other.get("a"), utf8("east-1"));
});

Deno.test({
  name: "directory store: one that hangs is unreachable",
  // What hung ends after the test, and cannot be waited for.
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    await using opened = await openDirectory();
    const { base } = opened;
    const store = new DirectoryStore(base, "east", 50);
    await Deno.mkdir(`${base}/east`);
    const pipe = `${base}/east/a`;
    await new Deno.Command("mkfifo", { args: [pipe] }).output();
    // A program that opens a pipe to read waits for the other end.
    assertMatch(
      await refuses("unreachable", () => store.get("a")),
      /^Directory ".*" is not responding$/,
    );
    (await Deno.open(pipe, { read: true, write: true })).close();
  },
});
