// Shares of a file hold each of its lines once, and know how many lines are in front of them.

import assert from "node:assert/strict";
import fc from "fast-check";
import { linesBefore, linesIn, sharesOf } from "../../../../../roles/tools/bulk/shares.ts";

Deno.test("every line is in one share, with its number", async () => {
  const dir = await Deno.makeTempDir();
  const path = `${dir}/rows.jsonl`;
  const word = fc.string({ unit: "grapheme-ascii", maxLength: 12 });
  try {
    await fc.assert(
      fc.asyncProperty(
        fc.array(word, { minLength: 1 }),
        fc.integer({ min: 1, max: 90 }),
        async (words, bytes) => {
          const lines = ["{}", ...words.map((text) => JSON.stringify({ text }))];
          const text = `${lines.join("\n")}${bytes % 2 === 0 ? "\n" : ""}`;
          Deno.writeTextFileSync(path, text);
          const found: string[] = [];
          for (
            const share of await sharesOf(
              [{ path, size: text.length, columns: [] }],
              1000,
              true,
              bytes,
            )
          ) {
            const pieces = await Array.fromAsync(linesIn(share));
            const parts = pieces.map((piece) => new TextDecoder().decode(piece)).join("");
            if (parts === "") continue;
            assert.equal(await linesBefore(share), found.length);
            found.push(...parts.replace(/\n$/, "").split("\n"));
          }
          assert.deepEqual(found, lines);
        },
      ),
      { numRuns: 300 },
    );
    // A quote may hold the line end: no share may begin in the middle.
    Deno.writeTextFileSync(path, 'hash_key,value\n"a\nb",1\n');
    assert.equal((await sharesOf([{ path, size: 24, columns: [] }], 1000, true, 1)).length, 1);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
