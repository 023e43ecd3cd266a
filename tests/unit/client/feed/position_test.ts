// Positions as text: whole ones come back as they were, and nothing else is taken for one.

import assert from "node:assert/strict";
import type { Prng } from "../../../../src/base/prng.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import {
  decodePosition,
  encodePosition,
  type FeedPosition,
  storeMark,
} from "../../../../src/client/feed/position.ts";
import { seeded } from "../../../support/seed.ts";

function some(chance: Prng): FeedPosition {
  const count = 1 << chance.below(5);
  const places = Array.from({ length: count }, (_, index) => {
    const decree = chance.below(2 ** 31) * (chance.below(2) === 0 ? 1 : 2 ** 20);
    const timestampUs = 1_790_000_000_000_000 + chance.below(2 ** 31);
    return { index, count, decree, timestampUs, taken: chance.below(3) };
  });
  return { store: storeMark("a store"), tableId: 1 + chance.below(1000), places };
}

Deno.test("A position comes back as it was", () => {
  const chance = seeded("positions");
  for (let i = 0; i < 200; i++) {
    const position = some(chance);
    const text = encodePosition(position);
    assert.match(text, /^c1\.[0-9A-Za-z_-]+$/);
    assert.deepEqual(decodePosition(text), position);
  }
});

Deno.test("A position that was cut or changed is refused", () => {
  const text = encodePosition(some(seeded("cut")));
  const wrong = [
    "",
    "rows ",
    "c2" + text.slice(2),
    text.slice(0, -1),
    text.slice(0, 20),
    "c1.",
    "c1.*",
  ];
  for (let at = 3; at < text.length; at += 5) {
    wrong.push(text.slice(0, at) + (text[at] === "A" ? "B" : "A") + text.slice(at + 1));
  }
  for (const one of wrong) {
    assert.throws(
      () => decodePosition(one),
      (error) => error instanceof StoreError && error.code === Err.INVALID_ARGUMENT,
      one,
    );
  }
});
