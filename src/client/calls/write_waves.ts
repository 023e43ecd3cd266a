// When the writes of one process leave: a few at once, more of them in waves. A server logs, syncs and answers
// everything that arrives together for the price of one, and so does each of its secondaries; writes that leave
// one by one, as the answers to their predecessors happen to come in, arrive one by one. While many writes are on
// their way, those that are issued meanwhile wait until most of the wave is answered and leave together as the next
// one. At 32 outstanding that is 22.0 to 24.8 k set/s instead of 16.1 to 18.6 k, and 50 to 62 us of processor time per
// set over all processes instead of 80 to 87; 6.8 k instead of 5.7 k at 8 outstanding, 35 k instead of 29 k at 64, as
// many as without waves at 4 and at 256. Waves for each server on its own make 20.4 k: prepares of three servers meet
// in one sync only when they leave at the same time. Reads gain nothing from waves.
//
// Callers beyond a socket, as clients of a front are, come back one after the other, and a wave waits for them, too. With
// that, and with waits as long as waves take, sets of 32 connections cost three servers 178 to 218 us instead of 251 to
// 296, and those of one program 143 to 190 instead of 182 to 298 (both cores busy with other programs, whose syncs take
// 7 ms). Sets that come at random, 500/s, take as long as before.
//
// Invariants: a process with few writes on their way never waits; no write waits for more than HOLD_MS_MAX, timer
// precision apart, whatever the others do; writes leave in the order in which they came.

import { realTime, type Timer } from "../../base/real_time.ts";
import type { Clock } from "../../base/clock.ts";
import { type Sleeper, Wakeups } from "./wakeups.ts";

/** While fewer of a wave are unanswered, the next one joins it at once. */
const FREE = 4;

/**
 * A wave is over when at most this share of it is unanswered. Not zero: partitions that are slower than the others would
 * slow down all of them: zero made 21.9 to 23.8 k set/s, half 18.8 k, this 22.5 to 24.4 k.
 */
const OVER_SHARE = 1 / 8;

/**
 * Longest wait of a write, ms: twice what the last wave took, within these bounds. Unless a server hangs the wave is over
 * by then.
 */
const HOLD_MS_MIN = 4;
const HOLD_MS_MAX = 32;

/**
 * If so many writes, as a share of the last wave, are of others than its callers, they come at random: the shortest wait
 * is enough, because more of them gain less than each loses.
 */
const OTHERS_SHARE = 1 / 4;

/** Callers are waited for as long as this share of what the last wave took, ms at least. */
const PATIENCE_SHARE = 1 / 3;
const PATIENCE_MS_MIN = 1;

/** After several waits in vain so many waves do not wait for callers, at most. */
const HURRIED_MAX = 15;

/** A write that leaves with a wave. */
export interface WaveMember {
  /** The wave it left with; the field belongs to {@link WriteWaves}. */
  wave: number;
}

/** See the file comment. */
export class WriteWaves<W extends WaveMember> implements Sleeper {
  waitId = 0;
  readonly #send: (write: W, now: number) => void;
  readonly #clock: Clock;
  readonly #wakeups: Wakeups<WriteWaves<W>>;
  /** Number of the wave that is on its way, how many left with it, and how many of them are unanswered. */
  #wave = 0;
  #size = 0;
  #unanswered = 0;
  /** When it left, monotonic ms, and how long the last one took until it was over. */
  #leftAt = 0;
  #tookMs = 0;
  /** The next wave. */
  #held: W[] = [];
  /** It leaves at the end of a turn: with what the answers of this one bring, or when most callers are back. */
  #isDue = false;
  #isLooking = false;
  /** Callers that were answered since the last wave left, and have not come back. */
  #away = 0;
  /** Writes of others since then. */
  #others = 0;
  #patience: Timer | undefined;
  /** So many waves do not wait for callers, and how many will not after one more wait in vain. */
  #hurried = 0;
  #vain = 0;

  /** @param send Called once per write that leaves; `now` is read once per wave. */
  constructor(clock: Clock, send: (write: W, now: number) => void) {
    this.#clock = clock;
    this.#send = send;
    this.#wakeups = new Wakeups<WriteWaves<W>>(clock, () => this.#leave());
  }

  /** A write that wants to leave, at `now` (monotonic ms) or with the next wave. */
  add(write: W, now: number): void {
    const isBack = this.#away > 0;
    if (isBack) this.#away--;
    const isOver = this.#isOver();
    if (!this.#isDue && isOver && this.#size <= FREE) {
      write.wave = this.#wave;
      this.#unanswered++;
      this.#size = Math.max(this.#size, this.#unanswered);
      return this.#send(write, now);
    }
    if (this.#held.push(write) === 1) this.#wakeups.add(this, now + this.#holdMs());
    if (!isBack && ++this.#others === Math.ceil(this.#size * OTHERS_SHARE)) {
      this.#wakeups.add(this, now + HOLD_MS_MIN);
    }
    if (this.#isDue ? this.#areBack() : isOver) this.#leaveSoon();
  }

  #holdMs(): number {
    return Math.min(HOLD_MS_MAX, Math.max(HOLD_MS_MIN, 2 * this.#tookMs));
  }

  /** A write of that wave has its answer, or is not waited for any more. */
  answered(wave: number): void {
    this.#away++;
    if (wave !== this.#wave) return;
    const wasOver = this.#isOver();
    this.#unanswered--;
    if (wasOver || this.#isDue || !this.#isOver()) return;
    if (this.#size <= FREE && this.#held.length === 0) return;
    this.#tookMs = this.#clock.now().mono - this.#leftAt;
    this.#leaveSoon();
  }

  #leaveSoon(): void {
    this.#isDue = true;
    if (this.#isLooking) return;
    this.#isLooking = true;
    // Called through the module object, where the simulator replaces it.
    realTime.setImmediate(() => {
      this.#isLooking = false;
      if (!this.#isDue) return;
      if (this.#areBack()) this.#vain = 0;
      else if (this.#hurried > 0) this.#hurried--;
      else {
        const ms = Math.max(PATIENCE_MS_MIN, this.#tookMs * PATIENCE_SHARE);
        this.#patience ??= this.#awaitCallers(this.#clock.now().mono + ms, ms);
        return;
      }
      this.#leave();
    });
  }

  /** Whether so few callers are away that they are not waited for. */
  #areBack(): boolean {
    return this.#away <= FREE || this.#away <= (this.#held.length + this.#away) * OVER_SHARE;
  }

  #awaitCallers(until: number, ms: number): Timer {
    return realTime.setTimeout(() => {
      const left = until - this.#clock.now().mono;
      if (left > 0) return void (this.#patience = this.#awaitCallers(until, left));
      this.#hurried = this.#vain;
      this.#vain = Math.min(HURRIED_MAX, 2 * this.#vain + 1);
      this.#leave();
    }, ms);
  }

  /** @returns What has not left; it never will. */
  drain(): W[] {
    const held = this.#held;
    this.#held = [];
    realTime.clearTimeout(this.#patience);
    this.#wakeups.drain();
    return held;
  }

  #isOver(): boolean {
    return this.#unanswered < FREE || this.#unanswered <= this.#size * OVER_SHARE;
  }

  #leave(): void {
    const held = this.#held;
    const now = this.#clock.now().mono;
    realTime.clearTimeout(this.#patience);
    this.#patience = undefined;
    this.#held = [];
    this.waitId++;
    this.#isDue = false;
    this.#away = this.#others = 0;
    if (held.length === 0) return;
    this.#wave++;
    this.#size = held.length;
    this.#unanswered = held.length;
    this.#leftAt = now;
    for (const write of held) {
      write.wave = this.#wave;
      this.#send(write, now);
    }
  }
}
