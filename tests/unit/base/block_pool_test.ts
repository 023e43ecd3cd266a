// Blocks that are used again: never by two at a time, and never one that another one owns.

import assert from "node:assert/strict";
import { BLOCK_BYTES, BlockPool, blocks, grown } from "../../../src/base/block_pool.ts";
import { seeded } from "../../support/seed.ts";

Deno.test("BlockPool: a block belongs to one owner until it is given back, whatever its size", () => {
  const random = seeded(3);
  const pool = new BlockPool();
  const lent = new Map<Uint8Array, number>();
  for (let n = 0; n < 5000; n++) {
    if (random.chance(lent.size / 60)) {
      const [block, fill] = random.pick([...lent]);
      assert(block[0] === fill && block.at(-1) === fill, "another owner wrote to it");
      lent.delete(block);
      pool.give(block);
      continue;
    }
    const bytes = 1 + random.below(random.pick([BLOCK_BYTES, 4 * BLOCK_BYTES, 40 * BLOCK_BYTES]));
    const block = pool.take(bytes);
    assert.ok(block.length >= bytes && !lent.has(block));
    lent.set(block, n % 251);
    block.fill(n % 251);
  }
});

Deno.test("BlockPool uses what it gets back, keeps a bounded part of it, and takes nothing foreign", () => {
  const pool = new BlockPool();
  const block = pool.take(100_000);
  pool.give(block);
  assert.equal(pool.take(120_000).buffer, block.buffer);
  pool.give(new Uint8Array(block.buffer));
  const again = pool.take(70_000);
  assert.equal(again.buffer, block.buffer, "a view of it all is the block");

  pool.give(again.subarray(1));
  assert.notEqual(pool.take(70_000).buffer, block.buffer, "not a part of it");
  const foreign = new Uint8Array(128 * 1024);
  pool.give(foreign);
  assert.notEqual(pool.take(foreign.length).buffer, foreign.buffer);
  const twice = pool.take(200_000);
  for (let i = 0; i < 2; i++) pool.give(twice);
  assert.notEqual(pool.take(200_000).buffer, pool.take(200_000).buffer, "not lent twice");

  const many = Array.from({ length: 100 }, () => pool.take(1024 * 1024));
  for (const one of many) pool.give(one);
  const known = new Set(many.map(({ buffer }) => buffer));
  const kept = many.filter(() => known.has(pool.take(1024 * 1024).buffer));
  assert.equal(kept.length, 4);
});

Deno.test("grown() keeps the used bytes and gives a large array back", () => {
  const small = new Uint8Array([1, 2, 3, 4]);
  assert.deepEqual(grown(small, 3, 6), new Uint8Array([1, 2, 3, 0, 0, 0]));
  const large = grown(small, 4, 300_000);
  assert.ok(large.length >= 300_000);
  assert.deepEqual(large.slice(0, 4), small);
  const larger = grown(large, 4, 600_000);
  assert.deepEqual(larger.slice(0, 4), small);
  assert.equal(blocks.take(300_000).buffer, large.buffer);
});
