// The rate limiter that the threads of a server share.

import assert from "node:assert/strict";
import { BytePace, paceMemory } from "../../../src/base/byte_pace.ts";

const WALL = 1_800_000_000_000;

Deno.test("Limiters with the same memory reach one rate together, however many are busy", () => {
  for (const busy of [1, 8]) {
    const memory = paceMemory();
    const paces = Array.from({ length: 8 }, () => new BytePace(1000, memory));
    const waits = Array.from({ length: 12 }, (_, i) => paces[i % busy]!.take(100, WALL));
    assert.equal(waits.at(-1), 1000);
  }
});

Deno.test("A limiter follows a new rate, and does not stall when the clock is set back", () => {
  const pace = new BytePace(1000);
  pace.take(600, WALL);
  pace.bytesPerSecond = 2000;
  const earlier = WALL - 3_600_000;
  assert.deepEqual([pace.take(600, earlier), pace.take(0, earlier)], [500, 800]);
  pace.bytesPerSecond = 0;
  assert.equal(pace.take(600, earlier), 0);
});
