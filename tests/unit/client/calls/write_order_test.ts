// The order of writes to one hash key: as a list of its own, and as the client keeps it against a cluster that refuses,
// loses and delays.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { type OrderedWrite, WriteOrder } from "../../../../src/client/calls/write_order.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { FakeCluster } from "../fake_cluster.ts";
import { virtualTest } from "../../../support/virtual_time.ts";
import { seeded } from "../../../support/seed.ts";

const SESSION = {};

function write(order: WriteOrder<OrderedWrite>, hashKey: string, sequence: number): OrderedWrite {
  const one: OrderedWrite = {
    session: SESSION,
    sequence,
    orderHash: 0,
    before: undefined,
    behind: undefined,
    isOut: false,
    isAlone: false,
    isEarly: false,
    isHeld: false,
  };
  order.enter(one, { hashKey: utf8(hashKey), sortKey: EMPTY });
  return one;
}

virtualTest(
  "writes to one hash key follow each other, and wait while the one before is not out",
  () => {
    const order = new WriteOrder<OrderedWrite>();
    const [a, other, b, c] = [
      ...[write(order, "h", 1), write(order, "x", 2), write(order, "h", 3), write(order, "h", 4)],
    ];
    assert.equal(order.mayLeave(c!), false);
    assert.equal(order.mayLeave(b!), false);
    assert.equal(order.mayLeave(other!), true);
    assert.equal(order.mayLeave(a!), true);
    assert.equal(order.left(a!), b);
    assert.equal(order.sequenceBefore(b!), 1);
    assert.equal(order.left(b!), c);
    assert.equal(order.left(c!), undefined);
    // The first is refused and goes again, alone; the second one came too early for it.
    order.ended(a!);
    order.ended(b!);
    assert.equal(order.wasEarly(a!, Err.BUSY), false);
    assert.equal(order.wasEarly(b!, Err.BUSY), true);
    assert.equal(order.mayLeave(b!), false);
    assert.equal(order.mayLeave(a!), true);
    assert.equal(order.left(a!), undefined);
    assert.equal(order.over(a!), b);
    assert.equal(order.left(b!), undefined, "the third one is on its way");
    assert.equal(order.sequenceBefore(b!), 0);
    assert.equal(order.over(b!), undefined);
    assert.equal(order.sequenceBefore(c!), 0);
  },
);

virtualTest("a write of another session waits until the one before it is over", () => {
  const order = new WriteOrder<OrderedWrite>();
  const [first, second] = [write(order, "h", 1), write(order, "h", 2)];
  Object.assign(second, { session: undefined });
  assert.equal(order.left(first), undefined);
  assert.equal(order.mayLeave(second), false);
  assert.equal(order.over(first), second);
  // The first one has lost its session when the second one was let go already.
  const [third, fourth] = [write(order, "k", 3), write(order, "k", 4)];
  assert.equal(order.left(third), undefined);
  assert.equal(order.mayLeave(fourth), true);
  Object.assign(third, { session: {}, sequence: 1 });
  assert.equal(order.sequenceBefore(fourth), 4);
});

/** A cluster whose partitions apply everything behind a door that refuses some of it. */
function open(fate: (name: string) => number | undefined, exactlyOnce = true) {
  const fake = new FakeCluster();
  fake.addTable("t", 2);
  fake.fault = ({ name }) => {
    const before = name === "put" || name === "open_session" ? fate(name) : undefined;
    return before === undefined ? undefined : { before };
  };
  const cluster = new Cluster(fake, { meta: ["m1:1"], exactlyOnce, timeoutMs: 60_000 });
  return { fake, cluster, table: cluster.table("t") };
}

virtualTest("the last call wins, whatever was refused or lost on the way", async () => {
  for (const exactlyOnce of [true, false]) {
    const chance = seeded(7);
    const refusals = [Err.BUSY, Err.INVALID_STATE, Err.NOT_ENOUGH_MEMBER, Err.CONNECT_FAILED];
    // What was lost may have happened: a bare write would fail.
    if (exactlyOnce) refusals.push(Err.TIMEOUT as never, Err.CONNECTION_LOST as never);
    const { fake, cluster, table } = open(
      () => chance.chance(0.25) ? chance.pick(refusals) : undefined,
      exactlyOnce,
    );
    const writes = [];
    for (let i = 0; i < 30; i++) {
      for (const hashKey of ["a", "b"]) writes.push(table.set(hashKey, "s", `${i}`));
    }
    await Promise.all(writes);
    for (const hashKey of ["a", "b"]) {
      fake.fault = () => undefined;
      assert.equal(fromUtf8((await table.get(hashKey, "s"))!), "29", `${hashKey} ${exactlyOnce}`);
    }
    await cluster.close();
  }
});

virtualTest("nothing waits while nothing is refused, and other hash keys never do", async () => {
  let isOpen = true;
  const { fake, cluster, table } = open(() => isOpen ? undefined : Err.BUSY);
  await table.set("a", "s", "0");
  fake.calls.length = 0;
  const many = Array.from({ length: 50 }, (_, i) => table.set("a", `${i}`, "1"));
  const first = many[0]!.then(() => fake.calls.length);
  await Promise.all(many);
  assert.ok(await first >= 4, "they were sent before the first one was answered");
  assert.equal(fake.calls.length, 50);
  isOpen = false;
  const refused = table.set("a", "s", "2", { timeoutMs: 300 }).catch((error) => error);
  const behind = table.set("a", "s", "3", { timeoutMs: 200 }).catch((error) => error);
  fake.fault = ({ request }) => {
    const isA = request.key !== undefined && fromUtf8(request.key).includes("a");
    return isA ? { before: Err.BUSY } : undefined;
  };
  await table.set("b", "s", "4");
  const [error, later] = [await refused, await behind];
  assert.ok(error instanceof StoreError && error.code === Err.BUSY, String(error));
  assert.ok(later instanceof StoreError && later.outcome === "not done", String(later));
  await cluster.close();
});

virtualTest("thousands of writes that wait for one leave behind it", async () => {
  let refused = 0;
  const { cluster, table, fake } = open((name) =>
    name === "put" && refused++ < 4 ? Err.BUSY : undefined
  );
  await Promise.all(Array.from({ length: 5000 }, (_, i) => table.set("a", "s", `${i}`)));
  assert.equal(fromUtf8((await table.get("a", "s"))!), "4999");
  assert.ok(fake.calls.length < 15_000, `${fake.calls.length} calls`);
  await cluster.close();
});

virtualTest("writes that wait when the client closes are never sent", async () => {
  const { fake, cluster, table } = open((name) => name === "put" ? Err.BUSY : undefined);
  const writes = Array.from({ length: 10 }, (_, i) => table.set("a", "s", `${i}`));
  const all = Promise.allSettled(writes);
  const sent = () => fake.calls.filter(({ name }) => name === "put").length;
  while (sent() === 0) await new Promise((resolve) => setTimeout(resolve));
  const before = sent();
  fake.fault = () => undefined;
  await cluster.close();
  for (const one of await all) {
    assert.ok(one.status === "rejected" && one.reason.outcome === "not done", String(one));
  }
  assert.equal(sent(), before);
});
