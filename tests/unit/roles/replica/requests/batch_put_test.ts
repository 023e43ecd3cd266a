// batch_put through a whole shard: each row has a hash key and an end of its own, and each must belong here.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { ownsWrite } from "../../../../../storage/rows/ops.ts";
import { BatchPut, Ttl } from "../../../../../src/schema/messages/client_rpc.ts";
import { RowBlock } from "../../../../../src/schema/codec/row_block.ts";
import { encodeKey, partitionIndexOfKey } from "../../../../../src/schema/key_format.ts";
import { EXPIRE_TS_MAX } from "../../../../../src/schema/value_format.ts";
import { LeadShard, WRITE_HEAD } from "../shard_fixture.ts";

const READ_HEAD = { stale: false, stalenessMaxMs: 0 };

Deno.test("batch_put stores rows of several hash keys, each with its own end", async () => {
  const shard = await LeadShard.start({ envs: { default_ttl: "50" } });
  const ends = [0, EXPIRE_TS_MAX, shard.seconds + 100];
  const keys = ends.map((_, i) => encodeKey(utf8(`h${i}`), utf8("s")));
  const rows = ends.map((expireTs, i) => ({ key: keys[i]!, value: utf8("v"), expireTs }));
  await shard.must(BatchPut, { ...WRITE_HEAD, rows: RowBlock.of(rows) });
  const lives = [];
  for (const key of keys) {
    lives.push((await shard.must(Ttl, { ...READ_HEAD, key })).seconds);
  }
  assert.ok(lives[0]! >= 49 && lives[0]! <= 51, `${lives}`);
  assert.deepEqual(lives.slice(1), [-1, 100]);
  const bad = RowBlock.of([rows[0]!, { ...rows[1]!, key: utf8("\u00ff") }]);
  assert.equal((await shard.ask(BatchPut, { ...WRITE_HEAD, rows: bad })).error, Err.INVALID_DATA);
  await shard.close();
});

Deno.test("One row that belongs elsewhere refuses the whole batch", () => {
  const keys = Array.from({ length: 50 }, (_, i) => encodeKey(utf8(`h${i}`), utf8("s")));
  const own = keys.filter((key) => partitionIndexOfKey(key, 4) === 1);
  const stranger = keys.find((key) => partitionIndexOfKey(key, 4) === 2)!;
  const owns = (all: readonly Uint8Array[]) => {
    const rows = all.map((key) => ({ key, value: utf8("v"), expireTs: 0 }));
    return ownsWrite({ kind: "put", rows, isMixed: true }, 1, 4);
  };
  assert.deepEqual([own.length > 3, owns(own), owns([...own, stranger])], [true, true, false]);
});
