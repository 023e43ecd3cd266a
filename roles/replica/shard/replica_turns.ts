// Replicas of a shard are made, opened and closed a few at a time, and requests are served in between: each takes files, syncs and a
// database, and a table may have a thousand. Invariant: tables take turns, so that a small one does not wait for a large one.

import { type PartitionId, type TableId, tableOf } from "../../../src/base/ids.ts";
import type { Scheduler } from "../../../src/runtime/scheduler.ts";

/** How many at once, and the pause before the next one begins, ms. */
export interface Pace {
  readonly atOnce: number;
  readonly pauseMs: number;
}

/** Clients may wait for what is stored. Two, for one may be a large database whose files are looked at first. */
export const STORED: Pace = { atOnce: 2, pauseMs: 1 };
/** Beside 500 that are made the P99 of gets was 14 and 28 ms; with two at once, and pauses of 10 ms, 41 and 77. */
export const NEW: Pace = { atOnce: 1, pauseMs: 5 };

/** See the file comment. */
export class ReplicaTurns {
  readonly #pause: (ms: number) => Promise<void>;
  readonly #scheduler: Scheduler;
  readonly #pace: Pace;
  /** By table, in the order in which it is their turn. */
  readonly #waiting = new Map<TableId, (() => void)[]>();
  #running = 0;
  #isOver = false;

  /** @param pause Resolves after so long, ms. */
  constructor(pause: (ms: number) => Promise<void>, scheduler: Scheduler, pace: Pace) {
    this.#pause = pause;
    this.#scheduler = scheduler;
    this.#pace = pace;
  }

  /** Does a work on a replica, at once or when it is its turn. */
  async run(partition: PartitionId, work: () => Promise<void>): Promise<void> {
    if (this.#running < this.#pace.atOnce || this.#isOver) this.#running++;
    else await this.#turnOf(tableOf(partition));
    try {
      await work();
    } finally {
      void this.#next();
    }
  }

  /** Everything that waits begins now: it has little to do any more. */
  end(): void {
    this.#isOver = true;
    for (const turns of this.#waiting.values()) {
      for (const go of turns) {
        this.#running++;
        go();
      }
    }
    this.#waiting.clear();
  }

  #turnOf(table: TableId): Promise<void> {
    return new Promise((go) => {
      const turns = this.#waiting.get(table);
      if (turns === undefined) this.#waiting.set(table, [go]);
      else turns.push(go);
    });
  }

  /** The turn of a replica goes to one that waits. */
  async #next(): Promise<void> {
    if (this.#waiting.size > 0) {
      await this.#pause(this.#pace.pauseMs);
      // On a busy thread this waits for another iteration, and for the slices of other background jobs.
      if (!this.#isOver) await this.#scheduler.yield();
    }
    const [next] = this.#waiting;
    if (next === undefined) return void this.#running--;
    const [table, turns] = next;
    const go = turns.shift()!;
    this.#waiting.delete(table);
    if (turns.length > 0) this.#waiting.set(table, turns);
    go();
  }
}
