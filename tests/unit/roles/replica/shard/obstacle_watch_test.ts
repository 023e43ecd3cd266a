// Only obstacles that last are reported, and a busy partition has none.

import assert from "node:assert/strict";
import { ObstacleWatch } from "../../../../../roles/replica/shard/obstacle_watch.ts";

Deno.test("ObstacleWatch tells a stalled partition from a busy one", () => {
  let obstacle = { cause: "silent", node: "b" };
  const core = { committed: 0, writeObstacle: () => obstacle };
  const replicas = { drivers: new Map([[7, { core, partition: 7 }]]), failed: new Map() };
  const reports = [];
  const watch = new ObstacleWatch("a", replicas, (obstacles) => reports.push(obstacles));
  let now = 0;
  const run = (ms, commits) => {
    for (const end = now + ms; now < end; now += 500) {
      core.committed += commits;
      watch.tick(now);
    }
    return reports.splice(0);
  };
  assert.deepEqual(run(10_000, 1), []);
  assert.deepEqual(run(1000, 0), []);
  assert.deepEqual(run(5000, 0), [[{ ...obstacle, partitions: [7] }]]);
  assert.deepEqual(run(500, 1), [[]]);
  obstacle = { cause: "diskFull", node: "b" };
  assert.deepEqual(run(5000, 1), [[{ ...obstacle, partitions: [7] }]]);
});
