// A command that has loaded many rows is evaluated without interruption, which can take hundreds of milliseconds. Commands that
// waited for the same load would be evaluated back to back, so they are spaced out, and small requests complete in between.
// docs/operate/overload.md, "Redis clients".

import { Semaphore, sleep } from "../../../src/base/async.ts";
import { type Clock, monoOf } from "../../../src/base/clock.ts";

/** An evaluation is large if its request holds this many bytes of rows. */
export const LARGE_EVALUATION_BYTES = 2 * 1024 * 1024;
/** The pause between two large evaluations, in ms. A small write needs several iterations of the event loop and a log sync. */
const PAUSE_MS = 25;

/** Runs the large evaluations of one shard one at a time, with pauses between them. */
export class LargeEvaluations {
  readonly #clock: Clock;
  readonly #turns = new Semaphore(1);
  #endedAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  run(evaluate: () => void): Promise<void> {
    return this.#turns.run(async () => {
      if (monoOf(this.#clock) - this.#endedAt < PAUSE_MS) {
        // An embedded gateway encodes the previous reply in this iteration, which must not count as the pause.
        await sleep(0);
        await sleep(PAUSE_MS);
      }
      evaluate();
      this.#endedAt = monoOf(this.#clock);
    });
  }
}
