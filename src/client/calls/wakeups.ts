// Waking operations up: one coarse timer for all pauses and deadlines of a client, instead of one timer per
// operation. Runs only while an operation waits. Precision is TICK_MS, late never early.

import { realTime, type Timer } from "../../base/real_time.ts";
import type { Clock } from "../../base/clock.ts";

/** Distance of two looks at the waiting ones, ms. */
const TICK_MS = 4;

/** Something that waits. */
export interface Sleeper {
  /** Changes whenever a wait begins or ends; an entry made under another number is void. */
  waitId: number;
}

interface Entry<S extends Sleeper> {
  readonly sleeper: S;
  readonly waitId: number;
  /** Monotonic ms. */
  readonly at: number;
}

/** See the file comment. */
export class Wakeups<S extends Sleeper> {
  readonly #clock: Clock;
  readonly #wake: (sleeper: S) => void;
  /** Entries by the tick in which they are due, so that a tick does not look at the thousands that wait under overload. */
  readonly #slots = new Map<number, Entry<S>[]>();
  #timer: Timer | undefined;

  /** @param wake Called once per due entry whose sleeper still waits. */
  constructor(clock: Clock, wake: (sleeper: S) => void) {
    this.#clock = clock;
    this.#wake = wake;
  }

  /** Wakes the sleeper at `at` unless its `waitId` changes before. */
  add(sleeper: S, at: number): void {
    const entry = { sleeper, waitId: sleeper.waitId, at };
    const slot = Math.floor(at / TICK_MS);
    const entries = this.#slots.get(slot);
    if (entries === undefined) this.#slots.set(slot, [entry]);
    else entries.push(entry);
    this.#timer ??= realTime.setInterval(() => this.#tick(), TICK_MS);
  }

  /** Wakes everybody who waits, now, and stops the timer. */
  drain(): S[] {
    const waiting = [...this.#slots.values()].flat().filter(isWaiting);
    this.#slots.clear();
    this.#stop();
    return waiting.map((e) => e.sleeper);
  }

  #tick(): void {
    const now = this.#clock.now().mono;
    const due: Entry<S>[] = [];
    for (const [slot, entries] of this.#slots) {
      if (slot * TICK_MS <= now) {
        let kept = 0;
        for (const entry of entries) {
          if (entry.at <= now) due.push(entry);
          else entries[kept++] = entry;
        }
        entries.length = kept;
      }
      // Void entries must keep neither the timer running nor their operations in memory.
      while (entries.length > 0 && !isWaiting(entries.at(-1)!)) entries.pop();
      if (entries.length === 0) this.#slots.delete(slot);
    }
    // Woken operations may add new entries: the slots must be complete before.
    for (const entry of due) if (isWaiting(entry)) this.#wake(entry.sleeper);
    if (this.#slots.size === 0) this.#stop();
  }

  #stop(): void {
    realTime.clearInterval(this.#timer);
    this.#timer = undefined;
  }
}

function isWaiting({ sleeper, waitId }: Entry<Sleeper>): boolean {
  return sleeper.waitId === waitId;
}
