// A reader hands out one block per turn of the event loop, and the first one at once.

import assert from "node:assert/strict";
import { RangeReader } from "../../../../../roles/replica/driver/range_reader.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import type { EngineIterator, Entry } from "../../../../../storage/engine/engine.ts";

const BLOCK_ROWS = 256;

/** So many rows, all of them at hand. */
function rows(count: number): EngineIterator {
  let left = count;
  return {
    next: (wanted) => {
      const now = Math.min(left, wanted);
      left -= now;
      return Promise.resolve(
        Array.from({ length: now }, (): Entry => [new Uint8Array(1), new Uint8Array(1)]),
      );
    },
    close: () => Promise.resolve(),
  };
}

/** Microtasks run as long as there are any. */
const microtasks = () => new Promise<void>((resolve) => setTimeout(resolve, 0));

for (const readsAhead of [false, true]) {
  Deno.test(`RangeReader hands out one block per turn, readsAhead ${readsAhead}`, async () => {
    const works: (() => void)[] = [];
    const endOfTurn = (work: () => void) => void works.push(work);
    const reader = new RangeReader(rows(3 * BLOCK_ROWS - 1), { readsAhead, endOfTurn });
    let taken = 0;
    const reading = (async () => {
      while (await reader.fill()) while (reader.take() >= 0) taken++;
    })();
    const seen: number[] = [];
    for (let turn = 0; turn < 3; turn++) {
      await microtasks();
      seen.push(taken);
      for (const work of works.splice(0)) work();
    }
    await reading;
    assert.deepEqual(seen, [BLOCK_ROWS, 2 * BLOCK_ROWS, 3 * BLOCK_ROWS - 1]);
    await reader.close();
  });
}

Deno.test("RangeReader does not wait for a turn where it is not told of one", async () => {
  const reader = new RangeReader(rows(2 * BLOCK_ROWS));
  let taken = 0;
  while (await reader.fill()) while (reader.take() >= 0) taken++;
  assert.equal(taken, 2 * BLOCK_ROWS);
});

Deno.test("RangeReader fetches large blocks only while all rows have expired", async () => {
  const sizes = [];
  const next = (count) => {
    const stored = encodeValue(new Uint8Array(1), sizes.push(count) <= 3 ? 50 : 0, 1);
    return Promise.resolve(Array.from({ length: count }, () => [new Uint8Array(1), stored]));
  };
  const reader = new RangeReader({ next }, { nowSeconds: 50 });
  while (sizes.length < 5 && await reader.fill(2)) while (reader.take() >= 0);
  assert.deepEqual(sizes, [2, 32, 512, 4096, 2]);
});
