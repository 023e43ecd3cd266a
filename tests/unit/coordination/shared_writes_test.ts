// Which groups share a packet to ZooKeeper, and what becomes of the others when one of them is refused.

import assert from "node:assert/strict";
import {
  CoordinatorError,
  type StoreErrorKind,
  type StoreOp,
} from "../../../src/coordination/coordinator.ts";
import { SharedWrites } from "../../../src/coordination/shared_writes.ts";

function set(name: string): StoreOp {
  return { op: "set", path: `/${name}`, value: new Uint8Array(0), version: -1 };
}

/** A store that writes down its packets, and refuses those with a bad name. */
function storeOf(code: StoreErrorKind = "badVersion") {
  const packets: string[][] = [];
  const writes = new SharedWrites(async (ops) => {
    await Promise.resolve();
    packets.push(ops.map(({ path }) => path.slice(1)));
    if (ops.some(({ path }) => path.includes("bad"))) throw new CoordinatorError(code, "refused");
    return ops.map((_, i) => i);
  });
  return { packets, writes };
}

Deno.test("Groups that wait for the store share a packet, in their order", async () => {
  const { packets, writes } = storeOf();
  const first = [writes.write([set("a"), set("b")]), writes.write([set("c")])];
  assert.deepEqual(await Promise.all(first), [[0, 1], [2]]);
  const many = Array.from({ length: 500 }, (_, i) => writes.write([set(`${i}`)]));
  await Promise.all(many);
  assert.deepEqual(packets[0], ["a", "b", "c"]);
  assert.equal(packets.length, 4);
  assert.deepEqual(packets.slice(1).flat(), many.map((_, i) => `${i}`));
});

Deno.test("A group that the store refuses fails alone, and nothing is written twice", async () => {
  const { packets, writes } = storeOf();
  const outcomes = await Promise.allSettled(
    ["a", "bad", "c"].map((name) => writes.write([set(name)])),
  );
  assert.deepEqual(outcomes.map(({ status }) => status), ["fulfilled", "rejected", "fulfilled"]);
  assert.deepEqual(packets, [["a", "bad", "c"], ["a"], ["bad"], ["c"]]);
});

Deno.test("The outcome of every group of a packet is open when its answer was lost", async () => {
  const { packets, writes } = storeOf("unknown");
  const outcomes = await Promise.allSettled(["a", "bad"].map((name) => writes.write([set(name)])));
  assert.deepEqual(outcomes.map(({ status }) => status), ["rejected", "rejected"]);
  assert.equal(packets.length, 1);
});
