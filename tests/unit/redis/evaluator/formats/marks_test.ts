// Marked heads and leases, as commands, tools and the sweeper see them.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../src/base/bytes.ts";
import {
  decodeHead,
  encodeHead,
  hasExpired,
  memberKey,
} from "../../../../../src/redis/evaluator/formats/heads.ts";
import {
  isGarbage,
  largeWriteId,
  leaseKey,
} from "../../../../../src/redis/evaluator/formats/leases.ts";
import {
  HOLD_MS,
  KeyBusy,
  markOf,
  withMark,
} from "../../../../../src/redis/evaluator/formats/marks.ts";
import { MapContext } from "../map_context.ts";

function markedStream(edit: Uint8Array) {
  const context = new MapContext();
  const run = (line: string) => {
    const [name, ...args] = line.split(" ");
    return context.run({ name, args: args.map(utf8) });
  };
  ["xadd k 1-1 f v", "xgroup create k g 0", "expire k 100"].forEach(run);
  const view = context.view(utf8("k"));
  view.put(
    EMPTY,
    withMark(view.get(EMPTY).value, { id: 5n, timeMs: context.nowMs + HOLD_MS, edit }),
    0,
  );
  return { context, run, head: () => view.get(EMPTY).value };
}

Deno.test("marks: a hold delays writes until it expires, and then any write removes it", () => {
  const { context, run, head } = markedStream(EMPTY);
  assert.deepEqual([run("xlen k").value, run("ttl k").value], [1, 100]);
  const writes = [
    "xreadgroup group g c streams k >",
    "xadd k * f v",
    "xdel k 1-1",
    "persist k",
    "del k",
  ];
  for (const write of writes) assert.throws(() => run(write), KeyBusy, write);
  context.nowMs += HOLD_MS;
  assert.equal(run(writes[0]).kind, "entries");
  assert.equal(markOf(head()), undefined);
});

Deno.test("marks: an edit delays reads and expiry, and survives a tool's rewrite of the head", () => {
  const { context, run, head } = markedStream(utf8("progress"));
  context.nowMs += 200_000;
  assert.throws(() => run("exists k"), KeyBusy);
  assert.equal(hasExpired(decodeHead(head(), 0), context.nowMs), false);
  assert.deepEqual(encodeHead(decodeHead(head(), 0)), head());
});

Deno.test("leases: only the generations of an unexpired draft are spared", () => {
  const context = new MapContext();
  const view = context.view(utf8("k"));
  const id = largeWriteId(0x1234_5678_9abcn);
  const garbage = () =>
    [id, id + 3000n, id + 0x10000n].map((generation) =>
      isGarbage(memberKey(generation, "member", utf8("m")), (sortKey) => view.get(sortKey)?.value)
    );
  view.put(leaseKey(id), EMPTY, 0);
  assert.deepEqual(garbage(), [false, false, true]);
  view.put(leaseKey(id), EMPTY, 1);
  assert.deepEqual(garbage(), [true, true, true]);
});
