// How often a pass over all replicas runs.

import assert from "node:assert/strict";
import { pacedPass } from "../../../../../roles/replica/shard/replica_pass.ts";

Deno.test("A pass over all replicas runs less often on a larger shard, but in every tenth tick", () => {
  const passesOf = (size: number) => {
    let passes = 0;
    const tick = pacedPass({ size }, () => passes++);
    for (let i = 0; i < 30; i++) tick();
    return passes;
  };
  assert.deepEqual([0, 100, 256, 1000, 5000].map(passesOf), [30, 30, 10, 3, 3]);
});
