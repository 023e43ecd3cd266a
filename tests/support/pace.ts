// Paces background load, which would otherwise take all the CPU for as long as a test waits for something else. The workers
// of a process resume together, because concurrent writes share syncs and messages.

import { setTimeout as delay } from "node:timers/promises";
import { rounds } from "./soak.ts";

const WAVE_MS = 1000 / rounds(6);
/** Full speed lasts this long after `hurry`. */
const BURST_MS = 150;
/** The time that resumed workers need to get requests in flight. */
const RAMP_MS = 30;

let burstUntil = 0;
let wave: (PromiseWithResolvers<void> & { timer: number }) | undefined;

function resume(): void {
  clearTimeout(wave?.timer);
  wave?.resolve();
  wave = undefined;
}

/** A worker calls this after each operation. */
export async function pace(): Promise<void> {
  if (performance.now() < burstUntil) return;
  wave ??= { ...Promise.withResolvers(), timer: setTimeout(resume, WAVE_MS) };
  await wave.promise;
}

/** Call this repeatedly while the test waits for the load itself. */
export function hurry(): void {
  burstUntil = performance.now() + BURST_MS;
  resume();
}

/** Brings the workers to full speed, so that the next fault meets requests in flight. */
export async function beforeFault(): Promise<void> {
  const isPaused = wave !== undefined;
  hurry();
  if (isPaused) await delay(RAMP_MS);
}

/** Keeps the workers at full speed until `work` ends. */
export function atFullSpeed<T>(work: Promise<T>): Promise<T> {
  hurry();
  const timer = setInterval(hurry, BURST_MS / 3);
  return work.finally(() => clearInterval(timer));
}
