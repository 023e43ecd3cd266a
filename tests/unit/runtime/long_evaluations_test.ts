// Long evaluations leave room for small requests (docs/operate/overload.md, "Redis clients").

import assert from "node:assert/strict";
import { sleep } from "../../../src/base/async.ts";
import { LongEvaluations } from "../../../src/runtime/long_evaluations.ts";

Deno.test("the event loop runs between two long evaluations", async () => {
  const turns = new LongEvaluations();
  const order = [];
  const small = sleep(0).then(() => order.push("small"));
  const long = ["first", "second"].map((name) => turns.run(() => order.push(name)));
  await Promise.all([small, ...long]);
  assert.deepEqual(order, ["first", "small", "second"]);
});

Deno.test("a long evaluation that throws gives up its turn", async () => {
  const turns = new LongEvaluations();
  await assert.rejects(turns.run(() => assert.fail("refused")), /refused/);
  assert.equal(await turns.run(() => "next"), "next");
});
