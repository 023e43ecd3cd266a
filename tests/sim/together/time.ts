// Timers and clocks of the runtime, made of a world's own time: production code that knows no others runs in it unchanged. What
// a process has planned ends with it.

import { nextTick } from "node:process";
import nodeTimers from "node:timers";
import type { Clock } from "../../../src/base/clock.ts";
import { replace } from "../ambient.ts";
import { WALL_START } from "../env.ts";
import type { Planned, Scheduler } from "../scheduler.ts";

/** No timer of a runtime is shorter. */
const LEAST_MS = 0.001;

type Run = (...words: unknown[]) => void;

/** See the file comment. @returns What gives the runtime its own ones back */
export function simulateTime(scheduler: Scheduler): () => void {
  const timers = new Map<number, Planned>();
  let last = 0;
  const plan = (id: number, wanted: number, isRepeated: boolean, run: Run, words: unknown[]) => {
    // What is left until a deadline may be too little to bring the time there.
    const ms = wanted > 0 ? Math.max(wanted, LEAST_MS) : wanted;
    const owner = scheduler.acting;
    if (owner !== undefined && scheduler.isGone(owner)) return;
    timers.set(
      id,
      scheduler.after(Math.max(isRepeated ? 1 : 0, Number(ms) || 0), "timer", owner, () => {
        timers.delete(id);
        if (isRepeated) plan(id, ms, true, run, words);
        run(...words);
      }),
    );
  };
  const begin = (isRepeated: boolean) => (run: Run, ms = 0, ...words: unknown[]) => {
    plan(++last, ms, isRepeated, run, words);
    return last;
  };
  const end = (id: number) => {
    const planned = timers.get(id);
    if (planned !== undefined) scheduler.cancel(planned);
    timers.delete(id);
  };
  const all = [
    [globalThis, "setTimeout", begin(false)],
    [globalThis, "setInterval", begin(true)],
    [globalThis, "clearTimeout", end],
    [globalThis, "clearInterval", end],
    [nodeTimers, "setImmediate", (run: Run) => plan(++last, 0, false, run, [])],
    [Date, "now", () => Math.floor(WALL_START + scheduler.now)],
    [performance, "now", () => scheduler.now],
  ] as const;
  const undo = all.map(([holder, name, value]) => replace(holder, name, value));
  return () => undo.forEach((one) => one());
}

/**
 * Resolves when every chain of promises has ended, if it is called from a microtask: the runtime empties that queue before it
 * runs the next tick. An iteration of the event loop would cost more than most events do.
 */
export function microtasksDone(): Promise<void> {
  return new Promise((resolve) => nextTick(resolve));
}

/** A clock whose wall shows whole milliseconds, as that of the runtime. */
export function wholeMs(clock: Clock): Clock {
  return {
    now: () => {
      const now = clock.now();
      const wall = Math.floor(now.wall);
      return { ...now, wall, deletion: Math.min(wall, now.deletion ?? wall) };
    },
  };
}

/** Runs something again and again in the process that asks for it, as everyBeat of src/runtime/beat.ts. */
export function everySimulated(ms: number, run: () => void): () => void {
  const timer = setInterval(run, ms);
  return () => clearInterval(timer);
}
