// The shared helpers for waiting and bounded concurrency.

import assert from "node:assert/strict";
import { inParallel, retry, Semaphore, sleep, withTimeout } from "../../../src/base/async.ts";
import { backoffMs } from "../../../src/base/clock.ts";
import { messageOf } from "../../../src/base/errors.ts";

const HOUR_MS = 3_600_000;

Deno.test("A sleep ends when its signal is or was aborted", async () => {
  const controller = new AbortController();
  const sleeping = sleep(HOUR_MS, controller.signal);
  controller.abort();
  assert.equal(await sleeping, undefined);
  assert.equal(await sleep(HOUR_MS, controller.signal), undefined);
});

Deno.test("A timeout passes on the result or error of faster work", async () => {
  assert.equal(await withTimeout(Promise.resolve(1), HOUR_MS), 1);
  await assert.rejects(withTimeout(Promise.reject(new RangeError()), HOUR_MS), RangeError);
  assert.equal(await withTimeout(new Promise(() => {}), 1), undefined);
});

Deno.test("Parallel work is bounded, ordered, and finished before an error is thrown", async () => {
  let [running, peak, started] = [0, 0, 0];
  const run = async (ms: number) => {
    started++;
    if (ms < 0) throw new RangeError();
    peak = Math.max(peak, ++running);
    await sleep(ms);
    running--;
    return ms;
  };
  assert.deepEqual(await inParallel([3, 1, 2, 0], 2, run), [3, 1, 2, 0]);
  assert.equal(peak, 2);
  started = 0;
  await assert.rejects(inParallel([5, -1, 1, 1], 2, run), RangeError);
  assert.deepEqual([running, started], [0, 2]);
});

Deno.test("Backoff doubles up to its limit", () => {
  assert.deepEqual([0, 1, 2, 5000].map((retry) => backoffMs(retry, 10, 30)), [10, 20, 30, 30]);
});

Deno.test("Any thrown value has a message", () => {
  assert.deepEqual([new Error("a"), "b", 1].map(messageOf), ["a", "b", "1"]);
});

Deno.test("A semaphore starts work in order, and work above its limit alone", async () => {
  const semaphore = new Semaphore(3);
  const events: string[] = [];
  const run = (name: string, weight: number) =>
    semaphore.run(async () => {
      events.push(name);
      await sleep(0);
      events.push(name.toUpperCase());
      if (name === "b") throw new RangeError();
    }, weight);
  await Promise.allSettled([run("a", 1), run("b", 1), run("c", 9), run("d", 1)]);
  assert.equal(events.join(""), "abABcCdD");
});

Deno.test("retry repeats until success, and throws the error that it gives up on", async () => {
  let calls = 0;
  const attempt = () => ++calls % 3 === 0 ? calls : Promise.reject(new Error(`failure ${calls}`));
  assert.equal(await retry(attempt, () => 0), 3);
  await assert.rejects(retry(attempt, (_, attempts) => attempts < 2 ? 0 : undefined), /failure 5/);
  calls = 0;
  assert.equal(await retry(attempt, () => 3_600_000, AbortSignal.abort()), 3);
});
