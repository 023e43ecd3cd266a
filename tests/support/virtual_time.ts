// Virtual time for tests that do no I/O. The clock stands still while anything can run, and then jumps to the next timer.
// A sleep therefore lasts until all earlier work is done, and no timeout depends on the speed of the machine.

import nodeTimers from "node:timers";
import { setImmediate } from "node:timers/promises";
import { replace } from "../sim/ambient.ts";

/** The clock advances after this many event-loop iterations in which `timers.setImmediate` was not called. */
const IMMEDIATES = 4;
/** A test that is still running after this much virtual time is waiting for I/O, or will never finish. */
const DURATION_MAX_MS = 3_600_000;

const real = {
  clearTimeout,
  setImmediate: nodeTimers.setImmediate,
  now: performance.now.bind(performance),
};
/** The time that earlier tests have skipped. It stays added, because modules keep readings of the monotonic clock. */
let skippedMs = 0;

class Timer {
  /** The real timer that takes over if this one outlives its test. */
  successor?: number;
  at = 0;
  constructor(readonly run: () => void, readonly ms: number, readonly repeats: boolean) {}

  schedule(now: number): this {
    this.at = now + this.ms;
    timers.splice(timers.findLastIndex(({ at }) => at <= this.at) + 1, 0, this);
    return this;
  }
}

/** Pending timers, in the order in which they fire. */
const timers: Timer[] = [];

globalThis.clearTimeout = globalThis.clearInterval = (timer) => {
  if (!(timer instanceof Timer)) return real.clearTimeout(timer);
  if (timers.includes(timer)) timers.splice(timers.indexOf(timer), 1);
  real.clearTimeout(timer.successor);
};

/** Runs `work` with virtual timers, `performance.now` and `Date.now`. */
export async function inVirtualTime(work: () => unknown): Promise<void> {
  // The thread's scheduler may be waiting for a real timer.
  await new Promise((resolve) => setTimeout(resolve, 0));
  const [start, wall] = [Math.ceil(performance.now()), Date.now()];
  let now = start;
  performance.now = () => now;
  const timerFunction = (repeats: boolean) => (run, ms = 0, ...args) =>
    new Timer(() => run(...args), Math.max(1, Math.ceil(ms)), repeats).schedule(now);
  let idle = 0;
  const restore = [
    replace(nodeTimers, "setImmediate", (...args) => (idle = 0, real.setImmediate(...args))),
    replace(Date, "now", () => wall + now - start),
    replace(globalThis, "setTimeout", timerFunction(false)),
    replace(globalThis, "setInterval", timerFunction(true)),
  ];
  let isDone = false;
  const result = Promise.try(work);
  result.catch(() => {}).then(() => isDone = true);
  try {
    for (;;) {
      for (idle = 0; idle < IMMEDIATES && !isDone; idle++) await setImmediate();
      if (isDone) return void await result;
      const timer = timers.shift();
      if (timer === undefined || timer.at > start + DURATION_MAX_MS) {
        throw new Error("The test hangs, or waits for I/O in virtual time");
      }
      now = timer.at;
      if (timer.repeats) timer.schedule(now);
      timer.run();
    }
  } finally {
    for (const undo of restore) undo();
    skippedMs = Math.max(skippedMs, now - real.now());
    performance.now = () => real.now() + skippedMs;
    for (const timer of timers.splice(0)) {
      timer.successor = (timer.repeats ? setInterval : setTimeout)(timer.run, timer.ms);
    }
  }
}

/** Registers a test that runs in virtual time. */
export function virtualTest(name: string, test: () => unknown): void {
  Deno.test(name, () => inVirtualTime(test));
}
