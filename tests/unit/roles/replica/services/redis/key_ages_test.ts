// Every event that changes what a read returns resets the age of the key.

import assert from "node:assert/strict";
import { ShardAges } from "../../../../../../roles/replica/services/redis/key_ages.ts";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { encodeHead } from "../../../../../../src/redis/evaluator/formats/heads.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";

Deno.test("Ages restart with a write, a field's expiry, a ballot and a load", async () => {
  const now = { mono: 0, wall: 1_800_000_000_000 };
  const engine = new WriteBehindEngine(new MemoryEngine());
  const shard = new ShardAges({ now: () => now });
  let ballot = 1;
  const ageOf = (key, stored) =>
    shard.of(engine.watchers, ballot).ageOf(encodeKey(utf8(key), EMPTY), stored, now);
  const put = (key) => ({ key: encodeKey(utf8(key), utf8("member")), value: EMPTY });
  assert.equal(ageOf("a"), 0);
  now.mono = 100;
  await engine.write(WriteBatch.from([put("b")]));
  now.mono = 150;
  engine.apply(WriteBatch.from([put("a")]));
  now.mono = 160;
  assert.deepEqual([ageOf("a"), ageOf("b")], [10, 60]);

  const hash = (first, last) => {
    const fieldTtls = { count: 2, firstMs: now.wall + first, lastMs: now.wall + last };
    return encodeValue(
      encodeHead({ type: "hash", expireMs: 0, generation: 1n, members: 3, fieldTtls }),
      0,
      0,
    );
  };
  assert.deepEqual([ageOf("b", hash(1, 2)), ageOf("b", hash(-9, -5))], [60, 5]);
  assert.ok(ageOf("b", hash(-9, 5)) <= 0);

  // Many of these keys share a slot with another one.
  const names = Array.from({ length: 2000 }, (_, i) => `key ${i}`);
  engine.apply(WriteBatch.from(names.map(put)));
  assert.ok(names.every((name) => ageOf(name) === 0));
  assert.ok(names.filter((name) => ageOf(`other ${name}`) === 0).length < 40);
  now.mono++;
  ballot++;
  assert.equal(ageOf("b"), 0);
  await engine.close();
});
