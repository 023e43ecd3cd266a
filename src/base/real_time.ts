// The runtime's timers and clocks, for the code that the client library loads. An application's tests may replace the global ones
// with fakes that never fire, but the servers at the other end keep running in real time.

import { performance } from "node:perf_hooks";
import { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from "node:timers";

/** The handle of a timeout or an interval. */
export type Timer = ReturnType<typeof setTimeout>;

interface RealTime {
  setTimeout(run: () => void, ms: number): Timer;
  setInterval(run: () => void, ms: number): Timer;
  clearTimeout(timer: Timer | undefined): void;
  clearInterval(timer: Timer | undefined): void;
  setImmediate(run: () => void): void;
  /** Monotonic ms. */
  mono(): number;
  /** Unix ms. */
  wall(): number;
}

/** Captured at import, because fake timers may also patch the modules. Only this project's tests replace its members. */
export const realTime: RealTime = {
  setTimeout,
  setInterval,
  clearTimeout,
  clearInterval,
  setImmediate,
  mono: performance.now.bind(performance),
  wall: Date.now,
};

const RESOLVED = Promise.resolve();

/** Like `queueMicrotask`, which may have been replaced even before this module was loaded. */
export function inMicrotask(run: () => void): void {
  RESOLVED.then(run);
}
