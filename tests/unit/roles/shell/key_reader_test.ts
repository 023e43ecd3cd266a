// A scan that continues in another snapshot, as after a failover, must not yield a key that never existed.

import assert from "node:assert/strict";
import { readUnits } from "../../../../roles/shell/redis/key_reader.ts";
import { fromHex, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { redisLayoutOf } from "../../../../src/schema/redis_layout.ts";
import { MapContext } from "../../redis/evaluator/map_context.ts";

Deno.test("A key that changes while a scan resumes inside it is read again", async () => {
  const context = new MapContext();
  const hashKey = utf8("k");
  const [before, after] = ["a", "b"].map((member) => {
    context.run({ name: "sadd", args: [hashKey, utf8(member)] });
    const rows = context.rows.get(toHex(hashKey));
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

Deno.test("The rows of a large key wait in a file until the next batch", async () => {
  const context = new MapContext();
  const hashKey = utf8("k");
  for (let i = 0; i < 2500; i++) context.run({ name: "rpush", args: [hashKey, utf8("x")] });
  const stored = context.rows.get(toHex(hashKey));
  const rows = [...stored.keys()].sort().map((key, i) => ({
    hashKey,
    sortKey: fromHex(key),
    ...stored.get(key),
    ...i > 0 && { value: new Uint8Array(4000).fill(i) },
  }));
  const table = { fullScan: () => ({ batches: () => [rows] }) };
  const brief = ({ sortKey, value }) => `${toHex(sortKey)} ${value.length} ${value.at(-1)}`;
  let members;
  for await (const [key] of readUnits(table, redisLayoutOf([["redis.types", "all"]]), {}, true)) {
    if (key === undefined) continue;
    members = key.members;
    assert.ok(members.heldBytes < key.bytes / 2);
    assert.deepEqual(Array.from(members, brief), rows.slice(1).map(brief));
  }
  assert.throws(() => [...members], Deno.errors.BadResource);
});
