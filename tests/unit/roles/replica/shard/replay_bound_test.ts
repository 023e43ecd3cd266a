// Checkpoints that are due because of the bytes of log to replay.

import assert from "node:assert/strict";
import { ReplayBound } from "../../../../../roles/replica/shard/replay_bound.ts";

Deno.test("ReplayBound asks the largest replicas for checkpoints until the rest fits", () => {
  const asked: number[] = [];
  const sizes = [10, 50, 30, 20];
  const replicas = new Map(sizes.map((replayBytes, i) => {
    return [i, { replayBytes, core: {}, deliver: () => void asked.push(i) }];
  }));
  for (const [bytesMax, expected] of [[110, []], [100, [1]], [40, [1, 2]]] as const) {
    asked.length = 0;
    const bound = new ReplayBound(replicas, bytesMax);
    for (let tick = 0; tick < 5; tick++) bound.tick();
    assert.deepEqual(asked, expected);
  }
});
