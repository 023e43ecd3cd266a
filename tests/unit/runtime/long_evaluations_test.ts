// Long evaluations leave room for small requests (docs/operate/overload.md, "Redis clients").

import assert from "node:assert/strict";
import { sleep } from "../../../src/base/async.ts";
import { LongEvaluations } from "../../../src/runtime/long_evaluations.ts";

Deno.test("a request that needs several slow iterations completes between two long evaluations", async () => {
  let mono = 0;
  const turns = new LongEvaluations({ now: () => ({ mono, wall: mono }) });
  const order = [];
  const long = ["first", "second"].map((name) => turns.run(() => (mono += 200, order.push(name))));
  for (let i = 0; i < 4; i++) {
    await sleep(0);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  }
  order.push("small");
  assert.deepEqual(await Promise.all(long), [1, 3]);
});

Deno.test("a long evaluation that throws gives up its turn", async () => {
  const turns = new LongEvaluations({ now: () => ({ mono: 0, wall: 0 }) });
  await assert.rejects(turns.run(() => assert.fail("refused")), /refused/);
  assert.equal(await turns.run(() => "next"), "next");
});
