// Importing this makes production code follow the global timers and clocks, which tests and the simulator replace.

import nodeTimers from "node:timers";
import { realTime } from "../../src/base/real_time.ts";
// These serve real sockets, and keep the timers that they find when they are loaded.
import "../../src/rpc/outbox.ts";
import "../../src/rpc/read_budget.ts";
import "../../src/runtime/beat.ts";

Object.assign(realTime, {
  setTimeout: (run: () => void, ms: number) => setTimeout(run, ms),
  setInterval: (run: () => void, ms: number) => setInterval(run, ms),
  clearTimeout: (timer: number) => clearTimeout(timer),
  clearInterval: (timer: number) => clearInterval(timer),
  setImmediate: (run: () => void) => nodeTimers.setImmediate(run),
  mono: () => performance.now(),
  wall: () => Date.now(),
});
