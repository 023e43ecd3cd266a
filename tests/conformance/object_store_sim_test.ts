// The simulated store keeps the contract of real ones, and its faults are those that real ones have.

import { assert, assertEquals } from "@std/assert";
import { utf8 } from "../../src/base/bytes.ts";
import { StoreProblem } from "../../storage/objects/object_store.ts";
import { SimObjectStore } from "../sim/sim_object_store.ts";
import { names, put, refuses, testObjectStore } from "./object_store_suite.ts";
import { seeded } from "../support/seed.ts";

/** A store whose time passes only while a caller waits. */
function simulated(seed: string) {
  let now = Date.now();
  const waiting: { until: number; go: () => void }[] = [];
  const wait = (ms: number) =>
    new Promise<void>((go) => {
      waiting.push({ until: now + ms, go });
      queueMicrotask(pass);
    });
  const pass = () => {
    waiting.sort((a, b) => a.until - b.until);
    const next = waiting.shift();
    if (next === undefined) return;
    now = Math.max(now, next.until);
    next.go();
  };
  const store = new SimObjectStore(seeded(seed), { now: () => now, wait });
  return { store, wait, [Symbol.asyncDispose]: () => Promise.resolve() };
}

testObjectStore("simulated store", () => Promise.resolve(simulated("suite")));

/** Repeats as callers do, until it is done. @returns How often it failed. */
async function insist(action: () => Promise<void>): Promise<number> {
  for (let failures = 0;; failures++) {
    try {
      await action();
      return failures;
    } catch (error) {
      assert(error instanceof StoreProblem);
    }
  }
}

Deno.test("simulated store: who repeats gets through, whatever is lost, late or refused", async () => {
  let failures = 0;
  for (let seed = 0; seed < 50; seed++) {
    const { store, wait } = simulated(`faults ${seed}`);
    Object.assign(store.faults, { lost: 0.1, late: 0.1, busy: 0.1, denied: 0.1 });
    for (let i = 0; i < 10; i++) {
      failures += await insist(() => put(store, `a/${i}`, utf8(`body ${i}`)));
      failures += await insist(async () => {
        assertEquals(await store.get(`a/${i}`), utf8(`body ${i}`));
      });
    }
    await wait(100_000);
    assertEquals(store.names.length, 10);
  }
  assert(failures > 300 && failures < 1500, `${failures} failures`);
});

Deno.test("simulated store: it is away, full, behind with its listings, and damaged", async () => {
  const { store, wait } = simulated("states");
  await put(store, "a", utf8("12345"));
  store.isAway = true;
  await refuses("unreachable", () => store.get("a"));
  store.isAway = false;
  store.bytesMax = 9;
  await refuses("full", () => put(store, "b", utf8("12345")));
  await put(store, "a", utf8("12345"));
  store.bytesMax = Infinity;
  store.listingLagMs = 1e9;
  await put(store, "b", utf8("x"));
  store.lose("a");
  assertEquals(await names(store, ""), ["a"]);
  assertEquals(store.names, ["b"]);
  await refuses("absent", () => store.get("a"));
  await wait(1e9);
  assertEquals(await names(store, ""), ["b"]);
  store.rot("b");
  const [byte] = await store.get("b");
  assertEquals((byte! ^ 0x78).toString(2).replaceAll("0", ""), "1");
});
