// Whether the cores of this machine are busy. A thread that wakes another then waits for a core, and so does the thread.

import { cpus } from "node:os";

/** Distance of two looks, ms: one takes 0.2 to 0.6 ms. */
const LOOK_MS = 1000;
/** Cores are busy when they did something for this share of the time. */
const BUSY_SHARE = 0.9;

/** Processor time of all cores since the machine started, ms, and how many there are. */
export interface CoreTimes {
  readonly busyMs: number;
  readonly count: number;
}

/** See the file comment. */
export class BusyCores {
  readonly #read: () => CoreTimes;
  readonly #now: () => number;
  #seen: CoreTimes | undefined;
  #seenAt = -Infinity;
  #areBusy = false;

  /** @param now Monotonic ms. */
  constructor(read: () => CoreTimes = coreTimes, now: () => number = () => performance.now()) {
    this.#read = read;
    this.#now = now;
  }

  /** Whether they were busy between the last two looks; looks again if the last one is old. */
  areBusy(): boolean {
    const now = this.#now();
    const ms = now - this.#seenAt;
    if (ms < LOOK_MS) return this.#areBusy;
    const times = this.#read();
    const before = this.#seen;
    this.#seen = times;
    this.#seenAt = now;
    this.#areBusy = before !== undefined &&
      times.busyMs - before.busyMs >= BUSY_SHARE * ms * times.count;
    return this.#areBusy;
  }
}

/** What the system says; without the right to ask it nothing, so that cores never look busy. */
export function coreTimes(): CoreTimes {
  try {
    const cores = cpus();
    let busyMs = 0;
    for (const { times } of cores) busyMs += times.user + times.nice + times.sys + times.irq;
    return { busyMs, count: cores.length };
  } catch {
    return { busyMs: 0, count: 1 };
  }
}
