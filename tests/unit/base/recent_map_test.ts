// What is forgotten first, and when.

import { assertEquals } from "@std/assert";
import { RecentMap } from "../../../src/base/recent_map.ts";

Deno.test("recent map: what was used longest ago goes when there is too much", () => {
  const map = new RecentMap<string, number>(10_000);
  map.set("a", 1, 4000);
  map.set("b", 2, 4000);
  assertEquals(map.get("a"), 1);
  map.set("c", 3, 4000);
  assertEquals([map.has("a"), map.has("b"), map.has("c")], [true, false, true]);
  // In its own place, and smaller: there is room for another.
  map.set("a", 4, 100);
  map.set("d", 5, 4000);
  assertEquals([map.get("a"), map.get("c"), map.get("d")], [4, 3, 5]);
  map.delete("c");
  map.delete("unknown");
  map.set("e", 6, 4000);
  assertEquals(map.size, 3);
});

Deno.test("recent map: many small ones are bounded too, and one that is too large is not kept", () => {
  const map = new RecentMap<number, string>(100_000);
  for (let i = 0; i < 10_000; i++) map.set(i, "", 0);
  assertEquals(map.size, 250);
  assertEquals([map.has(9750), map.has(9749)], [true, false]);
  map.clear();
  map.set(1, "", 90_000);
  map.set(2, "", 100_000);
  assertEquals([map.has(1), map.has(2)], [true, false]);
  map.set(3, "", 99_000);
  assertEquals(map.size, 1);
});
