// Redis keys that have expired between a backup and its restore.

import assert from "node:assert/strict";
import { RestoredRows } from "../../../../../../roles/replica/services/restore/restored_rows.ts";
import { fromHex, utf8 } from "../../../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { redisLayoutOf } from "../../../../../../src/schema/redis_layout.ts";
import { MapContext } from "../../../../redis/evaluator/map_context.ts";

const AGE_MS = 100_000;

function run(context, line) {
  const [name, ...args] = line.split(" ");
  return Number(context.run({ name, args: args.map(utf8) }).value);
}

/** Restores what some commands wrote, one row per block. */
function restore(lines, settings, shiftMs) {
  const [source, target] = [new MapContext(), new MapContext()];
  for (const line of lines) run(source, line);
  target.nowMs += AGE_MS;
  const ttl = { asOfMs: source.nowMs, shiftMs };
  const restored = new RestoredRows(redisLayoutOf(settings), ttl, () => target.nowMs);
  const blocks = [...source.rows].flatMap(([hashKey, rows]) =>
    [...rows.keys()].sort().map((sortKey) =>
      restored.take([{ key: encodeKey(fromHex(hashKey), fromHex(sortKey)), ...rows.get(sortKey) }])
    )
  ).concat(restored.end());
  for (const { hashKey, sortKey, value, expireTs } of blocks.flatMap(({ rows }) => rows)) {
    target.view(hashKey).put(sortKey, value, expireTs);
  }
  return { target, count: blocks.reduce((sum, { count }) => sum + count, 0) };
}

Deno.test("A restore counts exactly the rows of the keys that it brings back", () => {
  const lines = [
    "set s v px 1500",
    "sadd c a b",
    "pexpire c 2500",
    "sadd deleted a",
    "del deleted",
  ];
  for (
    const [shiftMs, expected] of [[0, [0, -2, -2]], [AGE_MS, [4, 1500, 2500]], [Infinity, [
      4,
      -1,
      -1,
    ]]]
  ) {
    const { target, count } = restore(lines, [["redis.types", "all"]], shiftMs);
    assert.deepEqual([count, run(target, "pttl s"), run(target, "pttl c")], expected);
  }
});

Deno.test("A Redis string gets its new TTL in a table without Redis settings too", () => {
  assert.equal(run(restore(["set s v ex 2"], [], AGE_MS).target, "ttl s"), 2);
  assert.equal(run(restore(["set s v ex 2"], [], Infinity).target, "ttl s"), -1);
});
