// A long list goes from its compact form to RESP without being decoded, and gives the same bytes as the list itself.

import assert from "node:assert/strict";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import {
  array,
  decodeReply,
  deferredItemsOf,
  encodeReply,
  isNothing,
} from "../../../../src/redis/evaluator/values/reply.ts";
import { writeReply } from "../../../../src/redis/gateway/reply_writer.ts";
import { randomBytes, seeded } from "../../../support/seed.ts";

const random = seeded("encoded lists");
const pick = (options) => options[random.below(options.length)];

function listOf(pairs, depth) {
  const kind = pick(["array", "map", "set", "pairs", "entries"]);
  return { kind, items: Array.from({ length: 2 * pairs }, () => itemOf(depth)) };
}

function itemOf(depth) {
  return pick([
    () => ({ kind: "bytes", value: randomBytes(random, pick([0, 9, 10, 63, 64, 300])) }),
    () => ({ kind: "double", value: pick([0, -7, 0.1, 2 ** 60, 1e300, -Infinity]) }),
    () => ({ kind: "integer", value: pick([0, -1, 2n ** 62n]) }),
    () => pick([{ kind: "nil" }, { kind: "nilArray" }]),
    () => ({ kind: pick(["simple", "error"]), text: pick(["OK", "ERR é"]) }),
    () => depth < 2 ? listOf(random.below(10), depth + 1) : { kind: "nil" },
  ])();
}

function written(reply, version) {
  const out = new OutBuffer();
  writeReply(out, reply, version);
  return out.take().slice();
}

Deno.test("An encoded list is written and read as the list that it stands for", () => {
  for (let i = 0; i < 100; i++) {
    const list = listOf(8 + random.below(20), 0);
    const [decoded] = decodeReply(encodeReply(array([list]))).items;
    for (const version of [2, 3]) {
      assert.deepEqual(written(decoded, version), written(list, version));
    }
    assert.ok(!isNothing(decoded) && deferredItemsOf(decoded) !== undefined);
    assert.deepEqual(decoded, list);
  }
});

Deno.test("A malformed list is refused at once, or can be decoded later", () => {
  const encoded = encodeReply(array([listOf(10, 1)]));
  for (let end = 0; end < encoded.length; end++) {
    assert.equal(decodeReply(encoded.subarray(0, end)), undefined);
    const reply = decodeReply(encoded.with(end, random.below(16)));
    if (reply?.items?.length === 1) assert.doesNotThrow(() => reply.items[0].items);
  }
});
