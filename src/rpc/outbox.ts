// When and in which order the connections of a thread send what they queued. Everything queued in one turn of the event
// loop leaves in one socket write per connection, and connections whose writes take long go last: on a machine whose
// cores are shared, a write may wake the process at the other end on this very core, which then runs first, and the one that
// is written to next waits for it. Against the opposite order, in turns of half a second: single sets 4 % sooner at the
// median, gets 2 to 11 % and sets 1 to 3 % more per second at 32 outstanding.

import { inMicrotask, realTime } from "../base/real_time.ts";
import { clear } from "../base/arrays.ts";

/** A connection with something to send. */
export interface Sender {
  /** Bytes that wait. */
  readonly queuedBytes: number;
  /** How long its socket writes took lately, ms. */
  readonly writeMs: number;
  flush(): void;
}

/**
 * Rounds of microtasks that wait for more frames. With 32 callers whose promise chains differ by up to three awaits it
 * makes 0.06 socket writes per call instead of 0.16, at no measurable latency.
 */
const ROUNDS_MAX = 4;

/** See the file comment. */
export class Outbox {
  readonly #schedule: (run: () => void) => void;
  readonly #roundsMax: number;
  #senders: Sender[] = [];
  /** The other list: one is filled while the other is flushed. */
  #spare: Sender[] = [];
  #rounds = 0;
  #seenBytes = 0;

  /** @param schedule Runs a function later. @param roundsMax See {@link ROUNDS_MAX}. */
  constructor(schedule: (run: () => void) => void, roundsMax: number) {
    this.#schedule = schedule;
    this.#roundsMax = roundsMax;
  }

  /** The sender is flushed when its turn comes; harmless if it is empty by then. */
  add(sender: Sender): void {
    if (this.#senders.push(sender) > 1) return;
    this.#rounds = this.#seenBytes = 0;
    this.#schedule(this.#run);
  }

  readonly #run = (): void => {
    if (this.#rounds < this.#roundsMax && this.#hasGrown()) {
      this.#rounds++;
      return inMicrotask(this.#run);
    }
    const senders = this.#senders;
    this.#senders = this.#spare;
    this.#spare = senders;
    if (senders.length > 1) senders.sort(byWriteMs);
    for (const sender of senders) sender.flush();
    clear(senders);
  };

  /** Whether the last round of microtasks brought more. */
  #hasGrown(): boolean {
    let bytes = 0;
    for (const sender of this.#senders) bytes += sender.queuedBytes;
    const hasGrown = bytes !== this.#seenBytes;
    this.#seenBytes = bytes;
    return hasGrown;
  }
}

function byWriteMs(a: Sender, b: Sender): number {
  return a.writeMs - b.writeMs;
}

/** Leaves as soon as a round of microtasks brings nothing more. */
export const soon = new Outbox(inMicrotask, ROUNDS_MAX);

/** Leaves with what all sockets that are readable now bring about. */
export const atTurnEnd = new Outbox(realTime.setImmediate, 0);
