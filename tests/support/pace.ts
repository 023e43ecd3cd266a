// Paces background load, which would otherwise take all the CPU for as long as a test waits for something else.

import { setTimeout as delay } from "node:timers/promises";

/** Full speed lasts this long after `hurry`, which covers the fault that a test injects next. */
const BURST_MS = 150;

export class Pace {
  readonly #pauseMs: number;
  #burstUntil = 0;

  constructor(pauseMs: number) {
    this.#pauseMs = pauseMs;
  }

  /** Call this repeatedly while the test waits for the load itself. */
  hurry(): void {
    this.#burstUntil = performance.now() + BURST_MS;
  }

  /** A worker calls this after each operation. */
  async pause(): Promise<void> {
    if (performance.now() > this.#burstUntil) await delay(this.#pauseMs);
  }
}
