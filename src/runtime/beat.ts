// One timer for everything in a process that has to look at the clock now and then. Separate timers would each wake
// an idle process. Invariant: the timer runs only while it has listeners, and keeps no process alive.

import { realTime, type Timer } from "../base/real_time.ts";
import { Rounds, threadScheduler } from "./scheduler.ts";

/**
 * Distance of two beats, ms: deadlines and pauses are exact to this. A server with 256 idle partitions takes 0.75 % of
 * a core at 100 and 1.1 % at 50.
 */
export const BEAT_MS = 100;

interface Listener {
  readonly run: () => void;
  readonly beats: number;
  left: number;
}

// The timer is shared by the whole process, so it must not follow the virtual time of one test.
const { setInterval, clearInterval } = realTime;

const listeners = new Set<Listener>();
/** Their time has come. */
const due = new Set<Listener>();
let timer: Timer | undefined;

const rounds = new Rounds<Listener>(threadScheduler, (listener) => {
  due.delete(listener);
  try {
    if (listeners.has(listener)) listener.run();
  } catch (error) {
    // As if it had a timer of its own: no other listener notices.
    queueMicrotask(() => {
      throw error;
    });
  }
});

function beat(): void {
  for (const listener of listeners) {
    if (--listener.left > 0) continue;
    listener.left = listener.beats;
    due.add(listener);
  }
  rounds.begin(due);
}

/**
 * Runs something every `ms`, in whole beats, at least one.
 *
 * @returns Ends it; harmless if called again.
 */
export function everyBeat(ms: number, run: () => void): () => void {
  const beats = Math.max(1, Math.round(ms / BEAT_MS));
  const listener = { run, beats, left: beats };
  listeners.add(listener);
  if (timer === undefined) {
    timer = setInterval(beat, BEAT_MS);
    timer.unref();
  }
  return () => {
    listeners.delete(listener);
    if (listeners.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };
}
