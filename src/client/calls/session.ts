// Numbers of exactly-once writes: one session per partition. Invariant: a sequence
// names one operation for ever, and `answeredBelow` never passes a sequence whose operation may still be
// repeated, because the partition forgets every result below it. See docs/internals/clients.md, "Operations".

import { SESSION_RENEWAL_MS } from "../../schema/session_lifetime.ts";

/**
 * Sequences begin anywhere below this. A partition whose rows were given up counts its decrees again, so that two
 * clients may hold sessions of one name: their sequences must not meet. Small integers are cheap: no more bits.
 */
const FIRST_MAX = 1 << 29;

/** An open session in one partition. */
export class Session {
  /** Name of the session: the decree of the write that opened it. */
  readonly id: number;
  /** The partition has used it at this time or later, monotonic ms. */
  usedAt: number;
  #next: number;
  // Invariant: every sequence below #low is finished, #low itself is not; #finished holds those above.
  #low: number;
  readonly #finished = new Set<number>();

  constructor(id: number, usedAt = 0) {
    this.usedAt = usedAt;
    this.id = id;
    const chance = crypto.getRandomValues(new Uint32Array(1))[0]!;
    this.#next = this.#low = 1 + chance % FIRST_MAX;
  }

  /** Whether it is idle, and could expire while a write that starts `now` is still being retried. */
  needsRenewal(now: number): boolean {
    return now - this.usedAt >= SESSION_RENEWAL_MS && this.#low === this.#next;
  }

  /** The next sequence. It must be given to {@link finish} some day. */
  take(): number {
    return this.#next++;
  }

  /** The application has its answer: this sequence is never sent again. */
  finish(sequence: number): void {
    if (sequence !== this.#low) {
      if (sequence > this.#low) this.#finished.add(sequence);
      return;
    }
    this.#low++;
    while (this.#finished.delete(this.#low)) this.#low++;
  }

  /** The lowest sequence that may still be sent again. */
  get answeredBelow(): number {
    return this.#low;
  }
}
