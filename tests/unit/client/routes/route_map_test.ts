// The route map: answers of meta to addresses, and what may replace what.

import { redisPolicyOf } from "../../../../src/schema/redis_policy.ts";
import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import {
  placesIn,
  readyCount,
  type RouteAnswer,
  updateRoutes,
} from "../../../../src/client/routes/route_map.ts";

function answer(
  tableId: number,
  ballots: number[],
  primaries: string[],
  store = "w",
): RouteAnswer {
  return {
    tableId,
    partitionCount: ballots.length,
    partitions: ballots.map((ballot, index) => ({
      partition: partitionId(tableId, index),
      ballot,
      primary: primaries[index]!,
      secondaries: ["c:9"],
      lastDrops: [],
      maxReplicaCount: 3,
      committedHint: 0,
      count: 0,
    })),
    nodes: [{ node: "a:1", shardPorts: [101, 102], redisPorts: [] }, {
      node: "b:1",
      shardPorts: [1],
      redisPorts: [],
    }],
    asOf: undefined,
    store,
    isSlotted: false,
    redisPolicy: redisPolicyOf(new Map()),
    writesGoTo: [],
    otherNamedAt: undefined,
    term: 0,
    revision: 0,
  };
}

Deno.test("updateRoutes builds addresses and leaves the old picture alone", () => {
  const first = updateRoutes(undefined, answer(1, [3, 3], ["a:1", ""]));
  assert.equal(first.routes[0]!.primary, "a:101");
  assert.deepEqual(first.routes[0]!.members, ["a:101", "c:9"]);
  assert.equal(first.routes[1]!.primary, "");
  assert.equal(readyCount(first), 1);
  const second = updateRoutes(first, answer(1, [4, 4], ["b:1", "b:1"]));
  assert.equal(second.routes[0]!.primary, "b:1");
  assert.equal(readyCount(second), 2);
  assert.equal(first.routes[0]!.primary, "a:101");
});

Deno.test("updateRoutes ignores an older ballot, partition by partition", () => {
  const first = updateRoutes(undefined, answer(1, [5, 5], ["a:1", "a:1"]));
  const second = updateRoutes(first, answer(1, [4, 6], ["b:1", "b:1"]));
  assert.equal(second.routes[0]!.primary, "a:101");
  assert.equal(second.routes[1]!.primary, "b:1");
});

Deno.test("updateRoutes starts afresh for a re-created or split table", () => {
  const first = updateRoutes(undefined, answer(1, [5, 5], ["a:1", "a:1"]));
  const recreated = updateRoutes(first, answer(2, [1, 1], ["b:1", ""]));
  assert.equal(recreated.tableId, 2);
  assert.deepEqual(recreated.routes.map((r) => r.primary), ["b:1", ""]);
  const split = updateRoutes(first, answer(1, [1, 1, 1, 1], ["b:1", "b:1", "b:1", "b:1"]));
  assert.deepEqual(split.routes.map((r) => r.ballot), [1, 1, 1, 1]);
});

Deno.test("updateRoutes starts afresh for a table of another cluster, whatever its numbers are", () => {
  const old = updateRoutes(undefined, answer(1, [5, 5], ["a:1", "a:1"], ""));
  const west = updateRoutes(old, answer(1, [4, 5], ["b:1", "b:1"], "w"));
  assert.deepEqual([west.store, west.moves], ["w", 0], "who did not say it before is the same");
  assert.equal(west.routes[0]!.primary, "a:101");
  const untold = updateRoutes(west, answer(1, [5, 5], ["b:1", "b:1"], ""));
  assert.deepEqual([untold.store, untold.moves], ["w", 0]);
  const east = updateRoutes(west, answer(1, [1, 1], ["b:1", ""], "e"));
  assert.deepEqual([east.store, east.moves], ["e", 1]);
  assert.deepEqual(east.routes.map(({ primary }) => primary), ["b:1", ""]);
});

Deno.test("updateRoutes ignores partitions that are not of the table", () => {
  const odd = answer(1, [1, 1], ["a:1", "a:1"]);
  const stranger = { ...odd.partitions[0]!, partition: partitionId(9, 0) };
  const far = { ...odd.partitions[0]!, partition: partitionId(1, 7) };
  const map = updateRoutes(undefined, { ...odd, partitions: [stranger, far] });
  assert.equal(readyCount(map), 0);
});

Deno.test("placesIn() tells which partitions have become two while a table is split", () => {
  const map = updateRoutes(undefined, answer(1, [7, 5, 1, 0], ["a:1", "b:1", "a:1", "b:1"]));
  assert.deepEqual(placesIn(map), [
    { index: 0, count: 4 },
    { index: 1, count: 2 },
    { index: 2, count: 4 },
  ]);
  const whole = updateRoutes(map, answer(1, [7, 6, 1, 1], ["a:1", "b:1", "", "b:1"]));
  assert.deepEqual(placesIn(whole).map(({ count }) => count), [4, 4, 4, 4]);
  // A table that is being made.
  assert.equal(placesIn(updateRoutes(undefined, answer(2, [0, 0], ["", ""]))).length, 2);
});
