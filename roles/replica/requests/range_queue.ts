// Long range reads take turns: each holds rows in memory until it answers, and what LevelDB's threads have read for all of
// them is made into objects by the event loop, in one turn if it comes back in one. So only so many run at a time, and
// the others wait as the requests they are, until the turn in which one of them answers is over: if the next began at
// once, what it reads would come back into the same turn, which then would not end. Invariant: at most
// RANGES_RUNNING_MAX run and WAITING_MAX wait; a read is checked again in full when its turn comes. docs/reference/limits.md.

import { type Clock, monoOf } from "../../../src/base/clock.ts";
import { shedCounts } from "../../../src/base/shed_counts.ts";
import { schedulerOf } from "../../../src/runtime/scheduler.ts";

/** Long range reads that run at the same time, per shard. With 8 MiB each they hold 32 MiB at most. */
export const RANGES_RUNNING_MAX = 4;
/**
 * And if several came back in one turn: they wait for this thread, not for the disk. Scans of 100 rows, 32
 * outstanding, on three servers that share two busy cores, at as many scans per second: on a slow machine 5 to 9 % of
 * the delays of the event loop were above 10 ms with two that begin at the end of a turn, 11 % with four, 20 % with
 * four that begin at once; on a faster one above 20 ms were 0.4 % with two (0 to 0.9 in eight runs) and 0.2 % with one
 * (0 to 0.5).
 */
const RUNNING_WHILE_BUSY = 1;
/** Range reads that wait for their turn, per shard. */
const WAITING_MAX = 10_000;

interface Waiting {
  /** Monotonic ms. */
  readonly queuedAt: number;
  /** Monotonic ms; the answer is not waited for after that. */
  readonly deadline: number;
  readonly go: () => void;
  readonly late: () => void;
}

/** See the file comment. */
export class RangeQueue {
  readonly #clock: Clock;
  readonly #endOfTurn: (work: () => void) => void;
  /** Runs once per turn in which reads have answered. */
  readonly #onTurnEnd = () => this.#turnEnds();
  #running = 0;
  #runningMax: number;
  readonly #isAdaptive: boolean;
  /** In this turn of the event loop; above 0, its end is awaited. */
  #answered = 0;
  #isCalling = false;
  // Taken from `#head` on; the rest is dropped when half of the list is taken.
  #waiting: Waiting[] = [];
  #head = 0;

  /**
   * @param endOfTurn Runs work at the end of the turn of the event loop; absent: at once.
   * @param slots A fixed number of running reads, for short ones.
   */
  constructor(
    clock: Clock,
    endOfTurn: (work: () => void) => void = (work) => work(),
    slots?: number,
  ) {
    this.#runningMax = slots ?? RANGES_RUNNING_MAX;
    this.#isAdaptive = slots === undefined;
    this.#clock = clock;
    this.#endOfTurn = endOfTurn;
  }

  get running(): number {
    return this.#running;
  }

  get waiting(): number {
    return this.#waiting.length - this.#head;
  }

  /** How long the oldest waiting read has waited, ms; 0 if a read that asks now will not wait behind it. */
  get delayMs(): number {
    const oldest = this.#isCalling ? undefined : this.#waiting[this.#head];
    return oldest === undefined ? 0 : monoOf(this.#clock) - oldest.queuedAt;
  }

  /**
   * Whether a read may run now; it then has the turn until {@link done}. Otherwise `go` is called when it
   * may ask again, unless too many wait. None overtakes those that wait. `late` hears of one whose deadline passed first.
   */
  take(deadline: number, go: () => void, late: () => void = () => {}): "run" | "wait" | "full" {
    if (this.tryTake()) return "run";
    if (this.waiting >= WAITING_MAX) return "full";
    this.#waiting.push({ queuedAt: monoOf(this.#clock), deadline, go, late });
    return "wait";
  }

  /** Takes a turn only if that needs no waiting. */
  tryTake(): boolean {
    const isFree = this.#running < this.#runningMax && (this.#isCalling || this.waiting === 0);
    if (isFree) this.#running++;
    return isFree;
  }

  /** A read has answered. */
  done(): void {
    this.#running--;
    if (!this.#isAdaptive && this.waiting === 0) return;
    if (this.#answered++ === 0) this.#endOfTurn(this.#onTurnEnd);
  }

  #turnEnds(): void {
    const isBusy = this.#answered > 1;
    if (this.#isAdaptive) {
      this.#runningMax = isBusy
        ? RUNNING_WHILE_BUSY
        : Math.min(RANGES_RUNNING_MAX, this.#runningMax + 1);
    }
    try {
      // Thousands of waiting reads may be refused or have expired, so they are started within the scheduler's budget.
      if (this.waiting > 0) schedulerOf(this.#clock).repeat(this.#startNext);
    } finally {
      this.#answered = 0;
    }
  }

  /** Starts the oldest waiting read, and returns whether the next one may start. One that is refused takes no slot. */
  readonly #startNext = (): boolean => {
    if (!this.#mayStart) return false;
    const { deadline, go, late } = this.#waiting[this.#head++]!;
    if (this.#head * 2 > this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#head);
      this.#head = 0;
    }
    this.#isCalling = true;
    try {
      if (deadline > monoOf(this.#clock)) go();
      else {
        shedCounts.deadline++;
        late();
      }
    } finally {
      this.#isCalling = false;
    }
    return this.#mayStart;
  };

  get #mayStart(): boolean {
    return this.#running < this.#runningMax && this.waiting > 0;
  }
}
