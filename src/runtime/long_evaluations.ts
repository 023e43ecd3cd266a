// A Redis command is evaluated without interruption, which can take hundreds of milliseconds. Such evaluations take turns, one per
// iteration of the event loop, so that small requests and heartbeats pass between them. An evaluation that turns out to be long
// while the turn is taken is undone, and repeated in its own turn. docs/operate/overload.md, "Redis clients".

import { Semaphore, sleep } from "../base/async.ts";

/** The turns of one event loop. */
export class LongEvaluations {
  readonly #turns = new Semaphore(1);
  /** The evaluations that have the turn or wait for it. */
  #count = 0;

  /** Gives the turn to the evaluation that is running, if no other has it. */
  tryTake(): boolean {
    if (this.#count > 0) return false;
    this.run(() => {});
    return true;
  }

  /** Resolves after the evaluation, in a later iteration of the event loop. */
  run<T>(evaluate: () => T): Promise<T> {
    this.#count++;
    return this.#turns.run(async () => {
      const result = evaluate();
      await sleep(0);
      return result;
    }).finally(() => this.#count--);
  }
}

/** The turns of this thread, which a shard shares with its embedded gateway. */
export const threadEvaluations: LongEvaluations = new LongEvaluations();
