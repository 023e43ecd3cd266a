// The invariants that a rank node must satisfy before it is stored.

import assert from "node:assert/strict";
import { encodeNode } from "../../../../../src/redis/evaluator/formats/rank_nodes.ts";

const leaf = (bound: number, count = 1) => ({ from: Uint8Array.of(bound), id: undefined, count });

Deno.test("an inconsistent rank node cannot be encoded", () => {
  encodeNode(0, [leaf(9), leaf(1), leaf(2)]);
  assert.throws(() => encodeNode(0, []), /1 to 255 children/);
  const tooMany = Array.from({ length: 256 }, (_, i) => leaf(i));
  assert.throws(() => encodeNode(0, tooMany), /1 to 255 children/);
  assert.throws(() => encodeNode(1, [leaf(0)]), /Only the lowest rank nodes have leaves/);
  assert.throws(() => encodeNode(0, [{ ...leaf(0), id: 1n }]), /Only the lowest/);
  assert.throws(() => encodeNode(0, [leaf(0, -1)]), /out of range/);
  assert.throws(() => encodeNode(0, [leaf(0), leaf(2), leaf(2)]), /out of order/);
});
