// The gets that are on their way to one server. A connection refuses calls beyond `inflightMax`, and an application may start
// far more at once. Those beyond the limit here wait in order, instead of failing with BUSY and backing off.

import type { Sleeper } from "./wakeups.ts";

/** Well below the default of `inflightMax`, which the other calls of the connection share. */
export const GETS_IN_FLIGHT_MAX = 4096;

/** See the file comment. */
export class GetLane<G extends Sleeper> {
  inFlight = 0;
  #waiting: { readonly get: G; readonly waitId: number }[] = [];
  #head = 0;

  get isFull(): boolean {
    return this.inFlight >= GETS_IN_FLIGHT_MAX;
  }

  /** Queues a get. It leaves the queue when its `waitId` changes. */
  wait(get: G): void {
    this.#waiting.push({ get, waitId: get.waitId });
  }

  /** The waiting get that may be sent now, if any. */
  next(): G | undefined {
    while (this.#head < this.#waiting.length && !this.isFull) {
      const { get, waitId } = this.#waiting[this.#head++]!;
      if (2 * this.#head >= this.#waiting.length) {
        this.#waiting = this.#waiting.slice(this.#head);
        this.#head = 0;
      }
      if (get.waitId === waitId) return get;
    }
    return undefined;
  }
}
