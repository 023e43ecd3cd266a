// expire through a whole shard, and the expiry that multi_get and batch_get report.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { fingerprintOf, ownsWrite, specOf } from "../../../../../storage/rows/ops.ts";
import { decode } from "../../../../../src/schema/codec/codec.ts";
import { encodeKey, partitionIndexOfKey } from "../../../../../src/schema/key_format.ts";
import {
  BatchGet,
  Expire,
  expireResult,
  Put,
} from "../../../../../src/schema/messages/client_rpc.ts";
import { encodeHead } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { LeadShard, WRITE_HEAD } from "../shard_fixture.ts";

const key = encodeKey(utf8("h"), utf8("s"));
const value = utf8("v");

async function expire(shard: LeadShard, expireTs: number): Promise<boolean> {
  const { result } = await shard.must(Expire, { ...WRITE_HEAD, key, expireTs });
  return decode(expireResult, result!, "expireResult").exists;
}

async function stored(shard: LeadShard) {
  const { rows } = await shard.must(BatchGet, { stale: false, stalenessMaxMs: 0, keys: [key] });
  return rows.toArray().map((row) => [row.value, row.expireTs]);
}

Deno.test("expire changes the expiry and keeps the value, whatever the default TTL is", async () => {
  const shard = await LeadShard.start({ envs: { default_ttl: "50" } });
  await shard.must(Put, { ...WRITE_HEAD, key, value, expireTs: 0 });
  for (const expireTs of [shard.seconds + 1000, shard.seconds + 5, 0, 0]) {
    assert.equal(await expire(shard, expireTs), true);
    assert.deepEqual(await stored(shard), [[value, expireTs || undefined]]);
  }
  await shard.close();
});

Deno.test("expire neither creates a row nor revives an expired one", async () => {
  const shard = await LeadShard.start({});
  assert.equal(await expire(shard, shard.seconds + 100), false);
  await shard.must(Put, { ...WRITE_HEAD, key, value, expireTs: shard.seconds - 1 });
  assert.equal(await expire(shard, 0), false);
  assert.deepEqual(await stored(shard), []);
  await shard.close();
});

Deno.test("expire keeps the value of a write that is not committed yet", async () => {
  const shard = await LeadShard.start({});
  await shard.must(Put, { ...WRITE_HEAD, key, value, expireTs: 0 });
  const newer = utf8("newer");
  const expireTs = shard.seconds + 100;
  await Promise.all([
    shard.must(Put, { ...WRITE_HEAD, key, value: newer, expireTs: 0 }),
    expire(shard, expireTs),
  ]);
  assert.deepEqual(await stored(shard), [[newer, expireTs]]);
  await shard.close();
});

Deno.test("expire refuses a Redis key that stores its expiry in its value", async () => {
  const shard = await LeadShard.start({});
  const head = encodeKey(utf8("h"), EMPTY);
  const errors = [];
  for (const expireMs of [0, 4e12]) {
    const value = encodeHead({ type: "string", value: utf8("v"), expireMs });
    await shard.must(Put, { ...WRITE_HEAD, key: head, value, expireTs: 0 });
    errors.push((await shard.ask(Expire, { ...WRITE_HEAD, key: head, expireTs: 0 })).error);
  }
  assert.deepEqual(errors, [Err.OK, Err.INVALID_ARGUMENT]);
  await shard.close();
});

Deno.test("expire belongs to its key's partition, waits for locks, and has a fingerprint", () => {
  const op = { kind: "expire", key, expireTs: 7 } as const;
  const owners = [0, 1, 2, 3].filter((index) => ownsWrite(op, index, 4));
  assert.deepEqual(owners, [partitionIndexOfKey(key, 4)]);
  assert.deepEqual(specOf(op).keys(op), [key]);
  assert.notEqual(fingerprintOf(op), fingerprintOf({ ...op, expireTs: 8 }));
});
