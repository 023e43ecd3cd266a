// The shared timer: each at its own pace, none harmed by another, nothing left running.

import assert from "node:assert/strict";
import { BEAT_MS, everyBeat } from "../../../src/runtime/beat.ts";
import { waitFor } from "../../support/wait.ts";

Deno.test("everyBeat() runs each at its pace and stops", async () => {
  let [fast, slow] = [0, 0];
  const stopFast = everyBeat(1, () => fast++);
  const stopSlow = everyBeat(3 * BEAT_MS, () => slow++);
  await waitFor(() => slow === 2);
  assert.equal(fast, 6);
  stopFast();
  await waitFor(() => slow === 3);
  assert.equal(fast, 6);
  stopSlow();
  stopSlow();
});

Deno.test("everyBeat() gives others a turn behind a listener that takes long", async () => {
  const order: string[] = [];
  const stops = ["first", "second"].map((name) =>
    everyBeat(BEAT_MS, () => {
      if (order.length >= 3) return;
      order.push(name);
      const end = performance.now() + 5;
      while (performance.now() < end);
      // Is due before the next listener, unless that has the same turn.
      if (name === "first") setTimeout(() => order.push("other"), 0);
    })
  );
  await waitFor(() => order.length >= 3);
  for (const stop of stops) stop();
  assert.deepEqual(order, ["first", "other", "second"]);
});

Deno.test("everyBeat() keeps running for the others when one throws, and the error is not lost", async () => {
  const errors: unknown[] = [];
  const onError = (event: ErrorEvent) => {
    event.preventDefault();
    errors.push(event.error.message);
  };
  globalThis.addEventListener("error", onError);
  let runs = 0;
  const stopBad = everyBeat(BEAT_MS, () => {
    throw new Error("bad");
  });
  const stopGood = everyBeat(BEAT_MS, () => runs++);
  await waitFor(() => runs === 2);
  stopBad();
  stopGood();
  globalThis.removeEventListener("error", onError);
  assert.deepEqual(errors, ["bad", "bad"]);
});
