// A Redis command is evaluated without interruption, which can take hundreds of milliseconds. Such evaluations take turns, with a
// pause after each, so that small requests and heartbeats wait for one of them at most. An evaluation that turns out to be long
// while the turn is taken is undone, and repeated in its own turn. docs/operate/overload.md, "Redis clients".

import { Semaphore, sleep } from "../base/async.ts";
import { type Clock, monoOf, systemClock } from "../base/clock.ts";

/** The longest pause, in ms. A small write needs several iterations of the event loop and a log sync. */
const PAUSE_MS_MAX = 25;
/** The pause as a fraction of the evaluation before it, which bounds the throughput that pauses cost. */
const PAUSE_PART = 0.25;
/** A pause consists of steps of this length, so that one slow iteration cannot use up all of it. */
const STEP_MS = 4;

/** The turns of one event loop. */
export class LongEvaluations {
  readonly #clock: Clock;
  readonly #turns = new Semaphore(1);
  /** The evaluations that have the turn or wait for it. */
  #count = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Gives the turn to the evaluation that is running, if no other has it. */
  tryTake(): boolean {
    if (this.#count > 0) return false;
    this.run(() => {});
    return true;
  }

  /** Resolves after the evaluation and its pause. */
  run<T>(evaluate: () => T): Promise<T> {
    this.#count++;
    return this.#turns.run(async () => {
      const startedAt = monoOf(this.#clock);
      const result = evaluate();
      // An embedded gateway encodes the reply in this iteration, which must not count as the pause.
      await sleep(0);
      const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_PART * (monoOf(this.#clock) - startedAt));
      for (let ms = pauseMs; ms > 0; ms -= STEP_MS) await sleep(Math.min(ms, STEP_MS));
      return result;
    }).finally(() => this.#count--);
  }
}

/** The turns of this thread, which a shard shares with its embedded gateway. */
export const threadEvaluations: LongEvaluations = new LongEvaluations(systemClock);
