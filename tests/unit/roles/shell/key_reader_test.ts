// A scan that continues in another snapshot, as after a failover, must not yield a key that never existed.

import assert from "node:assert/strict";
import { readUnits } from "../../../../roles/shell/redis/key_reader.ts";
import { fromHex, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { redisLayoutOf } from "../../../../src/schema/redis_layout.ts";
import { MapScene } from "../../redis/evaluator/map_scene.ts";

Deno.test("A key that changes while a scan resumes inside it is read again", async () => {
  const scene = new MapScene();
  const hashKey = utf8("k");
  const [before, after] = ["a", "b"].map((member) => {
    scene.run({ name: "sadd", args: [hashKey, utf8(member)] });
    const rows = scene.rows.get(toHex(hashKey));
    return [...rows.keys()].sort().map((key) => ({
      hashKey,
      sortKey: fromHex(key),
      ...rows.get(key),
    }));
  });
  for (const [current, expected] of [[after, [[2, undefined]]], [after.slice(1), []]]) {
    const table = {
      fullScan: () => ({ batches: () => [before.slice(0, 1), after.slice(1)] }),
      scan: () => ({ batches: () => [current] }),
    };
    const units = await Array.fromAsync(
      readUnits(table, redisLayoutOf([["redis.types", "all"]]), {}, true),
    );
    assert.deepEqual(units.flat().map(({ size, problem }) => [size, problem]), expected);
  }
});
