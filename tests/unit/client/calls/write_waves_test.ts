// Which writes leave at once, which together with others, and that none waits for long or is lost.

import assert from "node:assert/strict";
import { setImmediate } from "node:timers";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { type WaveMember, WriteWaves } from "../../../../src/client/calls/write_waves.ts";
import { FakeCluster } from "../fake_cluster.ts";
import { waitFor } from "../../../support/wait.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

interface Write extends WaveMember {
  readonly name: number;
}

const endOfTurn = () => new Promise<void>((resolve) => setImmediate(resolve));

/** Waves whose time moves by hand; `sent` is what has left and is unanswered. */
function setUp() {
  let mono = 1000;
  let name = 0;
  const sent: Write[] = [];
  const clock = { now: () => ({ mono, wall: 1e12 }) };
  const waves = new WriteWaves<Write>(clock, (write) => sent.push(write));
  return {
    waves,
    sent,
    add: (count: number) => {
      for (let i = 0; i < count; i++) waves.add({ name: name++, wave: -1 }, mono);
    },
    /** Answers the oldest ones. */
    answer: (count: number) => {
      for (const { wave } of sent.splice(0, count)) waves.answered(wave);
    },
    names: () => sent.map((write) => write.name),
    pass: (ms: number) => mono += ms,
    /** Waits for a timer. */
    soon: async (isSo: () => boolean) => {
      await waitFor(isSo);
    },
  };
}

Deno.test("few writes never wait", async () => {
  const { add, answer, sent } = setUp();
  for (let i = 0; i < 20; i++) {
    add(4);
    assert.equal(sent.length, 4);
    answer(1 + i % 4);
    add(1 + i % 4);
    assert.equal(sent.length, 4);
    answer(4);
    await endOfTurn();
  }
});

virtualTest("what is issued while a wave is on its way leaves together, in its order", async () => {
  const { add, answer, names } = setUp();
  add(20);
  assert.deepEqual(names(), [0, 1, 2, 3]);
  answer(1);
  // Not before the other answers of this turn have brought theirs.
  add(1);
  assert.deepEqual(names(), [1, 2, 3]);
  await endOfTurn();
  assert.deepEqual(names(), Array.from({ length: 20 }, (_, i) => i + 1));
  add(3);
  answer(17);
  add(14);
  await endOfTurn();
  assert.deepEqual(names(), Array.from({ length: 20 }, (_, i) => i + 18));
});

virtualTest("callers beyond a socket come back one by one and leave together", async () => {
  const { add, answer, names } = setUp();
  add(20);
  answer(4);
  await endOfTurn();
  answer(16);
  for (let i = 0; i < 12; i++) {
    await endOfTurn();
    assert.deepEqual(names(), []);
    add(1);
  }
  await endOfTurn();
  assert.equal(names().length, 12, "the last four are not waited for");
});

virtualTest("who does not come back is waited for in vain, and not often", async () => {
  const { add, answer, names, pass, soon } = setUp();
  add(20);
  answer(4);
  await endOfTurn();
  pass(30);
  answer(16);
  const waits: boolean[] = [];
  for (let i = 0; i < 40; i++) {
    add(8);
    await endOfTurn();
    const isWaiting = names().length === 0;
    waits.push(isWaiting);
    if (isWaiting) {
      pass(9);
      await endOfTurn();
      assert.equal(names().length, 0);
      pass(1);
      await soon(() => names().length === 8);
    }
    pass(30);
    // Others come meanwhile, and all callers go.
    answer(8);
    await endOfTurn();
  }
  assert(waits[0]);
  assert(waits.filter((isWaiting) => isWaiting).length <= 8, String(waits));
});

virtualTest(
  "a wave is over when an eighth of it is unanswered, and that eighth counts no more",
  async () => {
    const { waves, sent, add, answer, names } = setUp();
    add(68);
    answer(4);
    await endOfTurn();
    assert.equal(sent.length, 64);
    answer(55);
    add(52);
    await endOfTurn();
    assert.equal(sent.length, 9);
    answer(1);
    await endOfTurn();
    assert.equal(sent.length, 60);
    const slow = sent.splice(0, 8);
    add(1);
    for (const { wave } of slow) waves.answered(wave);
    await endOfTurn();
    assert.equal(names().length, 52, "late answers end no other wave");
  },
);

virtualTest("writes behind a server that hangs leave all the same", async () => {
  const { waves, sent, add, pass, soon } = setUp();
  add(10);
  await endOfTurn();
  assert.equal(sent.length, 4);
  pass(3);
  await new Promise((resolve) => setTimeout(resolve, 20));
  assert.equal(sent.length, 4);
  pass(1);
  await soon(() => sent.length === 10);
  assert.deepEqual(waves.drain(), []);
});

virtualTest("while waves take long writes wait as long, unless many callers are new", async () => {
  for (const { took, held } of [{ took: 10, held: 20 }, { took: 100, held: 32 }]) {
    const { sent, add, answer, pass, soon } = setUp();
    add(20);
    answer(4);
    await endOfTurn();
    pass(took);
    // The first callers are back before the wave is over, and the last ones hang.
    answer(14);
    add(14);
    await endOfTurn();
    assert.equal(sent.length, 16);
    answer(8);
    add(8);
    pass(held - 1);
    await new Promise((resolve) => setTimeout(resolve, 20));
    assert.equal(sent.length, 8);
    pass(1);
    await soon(() => sent.length === 16);
    add(4);
    pass(4);
    await soon(() => sent.length === 20);
  }
});

virtualTest("what has not left can be taken back", async () => {
  const { waves, sent, add, answer } = setUp();
  add(10);
  assert.deepEqual(waves.drain().map((write) => write.name), [4, 5, 6, 7, 8, 9]);
  answer(4);
  await endOfTurn();
  assert.equal(sent.length, 0);
});

virtualTest("a client that closes knows which writes never left", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 1);
  const cluster = new Cluster(fake, { meta: ["m1:1"], exactlyOnce: false });
  const table = cluster.table("t");
  await table.set("h", "s", "v");
  fake.fault = () => ({ silent: true });
  const failures = Array.from(
    { length: 10 },
    () => table.set("h", "s", "w").then(() => undefined, (error: unknown) => error),
  );
  await Promise.resolve();
  await cluster.close();
  for (const [i, failure] of failures.entries()) {
    if (i < 4) continue; // On their way: the connections, which are not here, would tell.
    const error = await failure;
    assert(error instanceof StoreError);
    assert.deepEqual([error.code, error.outcome], [Err.CLOSED, "not done"]);
  }
});
