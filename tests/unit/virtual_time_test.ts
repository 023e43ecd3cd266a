// Virtual time orders timers by their deadlines, whatever the work between them takes.

import assert from "node:assert/strict";
import { sleep } from "../../src/base/async.ts";
import { inVirtualTime, virtualTest } from "../support/virtual_time.ts";

virtualTest(
  "A chain of short sleeps ends before a longer one, even if the thread stalls",
  async () => {
    const [start, events] = [performance.now(), []];
    const note = (name) => events.push([name, performance.now() - start]);
    clearTimeout(setTimeout(note, 1, "cancelled"));
    setTimeout(note, 5, "long");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    await sleep(2);
    await sleep(2);
    note("chain");
    await sleep(600_000);
    assert.deepEqual(events, [["chain", 4], ["long", 5]]);
  },
);

Deno.test("A failure or a hang in virtual time fails the test", async () => {
  await assert.rejects(inVirtualTime(() => sleep(1).then(() => assert.fail("own"))), /own/);
  await assert.rejects(inVirtualTime(() => new Promise(() => {})), /hangs/);
});

Deno.test("After virtual time, pending timers fire and the clock does not go back", async () => {
  let [pending, last] = [];
  await inVirtualTime(async () => {
    await sleep(1000);
    [pending, last] = [sleep(1), performance.now()];
  });
  await pending;
  assert.ok(performance.now() >= last);
});
