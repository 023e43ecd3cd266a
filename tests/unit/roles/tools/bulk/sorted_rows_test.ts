// Rows in the order of their keys: in one piece of memory and merged from many, whatever the keys are.

import assert from "node:assert/strict";
import fc from "fast-check";
import { compareBytes, toHex } from "../../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { userDataOf } from "../../../../../src/schema/value_format.ts";
import { u32 } from "../../../../../roles/tools/bulk/row_order.ts";
import { withSortedRows } from "../../../../../roles/tools/bulk/sorted_rows.ts";
import { HEAD_BYTES, SpillWriter } from "../../../../../roles/tools/bulk/spill.ts";

function rawOf(key: Uint8Array): Uint8Array {
  return encodeKey(key.subarray(0, key.length / 2), key.subarray(key.length / 2));
}

/** The beginning of a key, and how long it is. */
function textOf(key: Uint8Array): string {
  return `${toHex(key.subarray(0, 9))} of ${key.length}`;
}

/** Sorts keys through a spill file with blocks and pieces of so many bytes. */
async function sorted(
  dir: string,
  keys: readonly Uint8Array[],
  blockBytes: number,
  pieceBytes: number,
): Promise<string[]> {
  const spill = new SpillWriter(`${dir}/spill`, 2, blockBytes);
  keys.forEach((key, row) => {
    const value = new Uint8Array(row % 50).fill(key[0] ?? 0);
    const [hashKey, sortKey] = [key.subarray(0, key.length / 2), key.subarray(key.length / 2)];
    const origin = { file: 0, row, version: 0 };
    spill.add(row % 2, { hashKey, sortKey, value, expireTs: 0, timestampUs: 0, ...origin });
  });
  const [even, odd] = spill.end() as [
    ReturnType<SpillWriter["end"]>[0],
    ReturnType<SpillWriter["end"]>[0],
  ];
  assert.equal(even.rows + odd.rows, keys.length);
  return await withSortedRows(dir, [...even.blocks, ...odd.blocks], pieceBytes, (rows) => {
    assert.ok([...Deno.readDirSync(dir)].filter(({ name }) => name !== "spill").length <= 64);
    const found: string[] = [];
    while (rows.next()) {
      const { bytes, start } = rows;
      const end = start + HEAD_BYTES + u32(bytes, start);
      const row = u32(bytes, start + 12);
      const value = userDataOf(bytes.subarray(end, end + u32(bytes, start + 4)));
      assert.equal(value.length, row % 50);
      assert.ok(value.every((byte) => byte === (keys[row]![0] ?? 0)));
      found.push(textOf(bytes.subarray(start + HEAD_BYTES, end)));
    }
    return Promise.resolve(found);
  });
}

Deno.test("rows come in the order of their keys, in one piece and in many", async () => {
  const dir = await Deno.makeTempDir();
  // Few different bytes: long common beginnings, keys that begin others, keys that are there again and again.
  const key = fc.array(fc.constantFrom(0, 1, 0xff), { maxLength: 9 }).map((x) => new Uint8Array(x));
  try {
    await fc.assert(
      fc.asyncProperty(fc.array(key, { maxLength: 200 }), async (keys) => {
        const expected = keys.map(rawOf).sort(compareBytes).map(textOf);
        assert.deepEqual(await sorted(dir, keys, 4096, 1 << 20), expected);
        assert.deepEqual(await sorted(dir, keys, 100, 400), expected);
      }),
      { numRuns: 60 },
    );
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("rows larger than a block or a read of a sorted file stay whole", async () => {
  const dir = await Deno.makeTempDir();
  try {
    const keys = Array.from({ length: 12 }, (_, i) => {
      const large = new Uint8Array(i % 3 === 0 ? 100_000 : 20);
      large[0] = 255 - i;
      return large;
    });
    const expected = keys.map(rawOf).sort(compareBytes).map(textOf);
    assert.deepEqual(await sorted(dir, keys, 4096, 150_000), expected);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("hundreds of pieces are merged with at most 64 files at a time", async () => {
  const dir = await Deno.makeTempDir();
  try {
    const keys = Array.from({ length: 200 }, (_, i) => Uint8Array.of(i * 77, i));
    assert.deepEqual(await sorted(dir, keys, 1, 1), keys.map(rawOf).sort(compareBytes).map(textOf));
    assert.deepEqual([...Deno.readDirSync(dir)].map(({ name }) => name), ["spill"]);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
