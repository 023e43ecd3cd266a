// How much the sockets of a process deliver in one turn of the event loop. The runtime reads from a socket again and
// again while it has more, 2 MiB before it looks at a timer or at the next socket: 64 writes of 100 KB at once were
// turns of up to 4.8 MB and 70 ms of processor time. A connection that delivers when the budget of a turn is spent rests until the
// turn is over; what it has not read waits in the kernel. Every socket delivers at least once per turn.
// P999 of the event loop's delays, with as many operations per second: under YCSB E and the load of its rows of 1 KB 62
// ms instead of 206, under multi_set of 100 rows of 1 KB 74 instead of 210, both with 100 KB in a turn; with 256 KiB 68
// and 86. What is left there are full collections of V8 and waits for a core.

import { setImmediate } from "node:timers";
import { type Backlog, TURNS_AFTER_READ } from "./backlog.ts";

/** Bytes of a turn: 1 to 3 ms of work. */
export const TURN_BYTES = 128 * 1024;

/** Bytes of a turn for connections that catch up with a backlog. */
const CATCH_UP_BYTES = 16 * TURN_BYTES;

/** Smaller deliveries are not counted: a socket that has more fills what it delivers (16 KiB if it is encrypted). */
const COUNTED_MIN = 16 * 1024;

/** One that delivers. */
export interface Source {
  /** Absent: it is not estimated. */
  readonly backlog?: Backlog | undefined;
  /** Delivers nothing until {@link Source.wake}. */
  rest(): void;
  wake(): void;
}

/** See the file comment. */
export class ReadBudget {
  readonly #endOfTurn: (work: () => void) => void;
  readonly #onTurnEnd = () => this.#turnEnds();
  readonly #turnBytes: number;
  readonly #now: () => number;
  #spent = 0;
  #turn = 0;
  /** Number of turns that are still counted; 0 = no end of a turn is awaited. */
  #turnsLeft = 0;
  #resting: Source[] = [];

  /** @param endOfTurn Runs work at the end of the turn of the event loop. */
  constructor(
    endOfTurn: (work: () => void) => void,
    turnBytes = TURN_BYTES,
    now = (): number => performance.now(),
  ) {
    this.#now = now;
    this.#turnBytes = turnBytes;
    this.#endOfTurn = endOfTurn;
  }

  /** A connection that does not rest has delivered. */
  spend(source: Source, bytes: number): void {
    const { backlog } = source;
    backlog?.read(bytes, this.#turn, this.#now);
    if (bytes < COUNTED_MIN) return;
    if (this.#turnsLeft === 0) this.#endOfTurn(this.#onTurnEnd);
    this.#turnsLeft = TURNS_AFTER_READ;
    this.#spent += bytes;
    if (this.#spent < (backlog?.isCatchingUp === true ? CATCH_UP_BYTES : this.#turnBytes)) return;
    backlog?.stopped(this.#turn, this.#now);
    this.#resting.push(source);
    source.rest();
  }

  #turnEnds(): void {
    const resting = this.#resting;
    this.#spent = 0;
    this.#resting = [];
    this.#turn++;
    if (--this.#turnsLeft > 0) this.#endOfTurn(this.#onTurnEnd);
    for (const source of resting) source.wake();
  }
}

/** Of all sockets of this thread but those of {@link peerReadBudget}. */
export const readBudget: ReadBudget = new ReadBudget((work) => setImmediate(work));

/**
 * Of the sockets that carry replication. They have a larger budget of their own, so that writes which were admitted
 * complete before new ones are read, however many clients there are.
 */
export const peerReadBudget: ReadBudget = new ReadBudget(
  (work) => setImmediate(work),
  2 * TURN_BYTES,
);
