// Gets that come in one message: what each of them is answered.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { getI32LE } from "../../../../../src/base/integers.ts";
import {
  ANSWER_HEAD_BYTES,
  ASK_ALONE,
  GET_HEAD_BYTES,
  NO_ROW,
} from "../../../../../src/schema/codec/point_gets.ts";
import { Gets, Put } from "../../../../../src/schema/messages/client_rpc.ts";
import { MemoryEngine } from "../../../../sim/memory_engine.ts";
import { key } from "../reads_fixture.ts";
import { LeadShard, WRITE_HEAD } from "../shard_fixture.ts";
import { putGetHead } from "../../../../support/point_gets.ts";

/** Asks partition 0 of table 1. @returns Lengths of the values, or what stands instead */
function lengthsOf(shard: LeadShard, names: readonly string[]): number[] {
  const gets = names.flatMap((name) => {
    const raw = key("h", name);
    const head = new Uint8Array(GET_HEAD_BYTES);
    putGetHead(head, 0, 1, 0, raw.length);
    return [...head, ...raw];
  });
  const { answers } = shard.call(Gets, { gets: new Uint8Array(gets) }).response!;
  const lengths = [];
  for (let at = 0; at < answers.length;) {
    const length = getI32LE(answers, at);
    lengths.push(length);
    at += ANSWER_HEAD_BYTES + Math.max(0, length);
  }
  return lengths;
}

Deno.test("Gets of one message: the lease counts for each of them", async () => {
  const engine = new MemoryEngine();
  const shard = await LeadShard.start({ engine });
  for (const name of ["a", "b"]) {
    await shard.must(Put, { ...WRITE_HEAD, key: key("h", name), value: utf8(name), expireTs: 0 });
  }
  assert.deepEqual(lengthsOf(shard, ["a", "none", "b"]), [1, NO_ROW, 1]);
  const get = engine.get.bind(engine);
  engine.get = (raw) => {
    shard.endLease();
    return get(raw);
  };
  assert.deepEqual(lengthsOf(shard, ["a", "b", "none"]), [1, ASK_ALONE, ASK_ALONE]);
  await shard.close();
});
