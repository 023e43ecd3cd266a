// How much the sockets of a process deliver in one turn of the event loop. The runtime reads from a socket again and
// again while it has more, 2 MiB before it looks at a timer or at the next socket: 64 writes of 100 KB at once were
// turns of up to 4.8 MB and 70 ms of processor time. A connection that delivers when the budget of a turn is spent rests until the
// turn is over; what it has not read waits in the kernel. Every socket delivers at least once per turn.
// P999 of the event loop's delays, with as many operations per second: under YCSB E and the load of its rows of 1 KB 62
// ms instead of 206, under multi_set of 100 rows of 1 KB 74 instead of 210, both with 100 KB in a turn; with 256 KiB 68
// and 86. What is left there are full collections of V8 and waits for a core.

import { realTime } from "../base/real_time.ts";

/** Bytes of a turn: 1 to 3 ms of work. */
export const TURN_BYTES = 128 * 1024;

/** Bytes of a turn for connections that catch up with a backlog. */
const CATCH_UP_BYTES = 16 * TURN_BYTES;

/** Smaller deliveries are not counted: a socket that has more fills what it delivers (16 KiB if it is encrypted). */
const COUNTED_MIN = 16 * 1024;

// Estimates how long the requests of a connection have waited before they were read. A request carries its timeout but
// not the time when it was sent, and the buffers of the sender and of the two kernels hold seconds of work for a busy
// server. Without the estimate, such a server executes only requests whose clients have already given up.
// Invariant: both estimates are 0 for a connection that the server keeps up with.
// docs/operate/overload.md.

const MIB = 1024 * 1024;
/** The client library buffers up to 16 MiB per connection, and the kernels about 8 MiB more. */
const HELD_MIB = 24;
/** A read that leaves bytes behind returns a multiple of this. */
const FULL_READ_BYTES = 16 * 1024;
/** A connection that has not used up the read budget for so many turns of the event loop was drained. */
const GAP_TURNS = 2;
/**
 * Between these ages of a backlog the connection is read faster. That drains a client which bounds its outstanding
 * requests, so that only one which keeps sending is refused.
 */
const CATCH_UP_FROM_MS = 100;
const CATCH_UP_UNTIL_MS = 500;

/** The backlog of one connection. Times are monotonic ms. */
export class Backlog {
  /** How long the connection has not been drained, which is the only bound for a sender with unbounded buffers. */
  ageMs = 0;
  /** An upper bound of how long the bytes of the last read have waited, if the sender is the client library. */
  waitedMs = 0;
  /** The connection gets the larger read budget. */
  isCatchingUp = false;
  readonly #showsEnd: boolean;
  /** When the backlog began and when each further MiB was read, for the last HELD_MIB. Empty: there is no backlog. */
  readonly #marks: number[] = [];
  #since = 0;
  #bytes = 0;
  #fullTurn = 0;

  /** @param isEncrypted TLS delivers record by record, so a short read does not show that the socket is empty. */
  constructor(isEncrypted: boolean) {
    this.#showsEnd = !isEncrypted;
  }

  /** Bytes were read in a turn of the event loop. */
  read(bytes: number, turn: number, now: () => number): void {
    const marks = this.#marks;
    if (marks.length === 0) return;
    if (turn - this.#fullTurn > GAP_TURNS || (this.#showsEnd && bytes % FULL_READ_BYTES !== 0)) {
      marks.length = this.ageMs = this.waitedMs = 0;
      this.isCatchingUp = false;
      return;
    }
    const at = now();
    for (this.#bytes += bytes; this.#bytes >= MIB; this.#bytes -= MIB) {
      if (marks.push(at) > HELD_MIB) marks.shift();
    }
    const ageMs = at - this.#since;
    this.isCatchingUp = ageMs >= CATCH_UP_FROM_MS && ageMs < CATCH_UP_UNTIL_MS;
    if (ageMs < CATCH_UP_UNTIL_MS) return;
    this.ageMs = ageMs;
    this.waitedMs = at - marks[0]!;
  }

  /** Reading stops for the rest of a turn, although the socket may hold more. */
  stopped(turn: number, now: () => number): void {
    this.#fullTurn = turn;
    if (this.#marks.length > 0) return;
    this.#bytes = 0;
    this.#marks.push(this.#since = now());
  }
}

/** A budget has to count so many turns after its last read for backlogs to end. */
const TURNS_AFTER_READ = GAP_TURNS + 1;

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
    now = (): number => realTime.mono(),
  ) {
    this.#now = now;
    this.#turnBytes = turnBytes;
    this.#endOfTurn = endOfTurn;
  }

  /**
   * A connection that does not rest has delivered.
   *
   * @param frameBytes The size of the frame that these bytes continue. A frame that exceeds even the larger budget gets that
   *   budget, because its parts are only copied, and the small requests behind it wait for every turn that it takes.
   */
  spend(source: Source, bytes: number, frameBytes = 0): void {
    const { backlog } = source;
    backlog?.read(bytes, this.#turn, this.#now);
    if (bytes < COUNTED_MIN) return;
    if (this.#turnsLeft === 0) this.#endOfTurn(this.#onTurnEnd);
    this.#turnsLeft = TURNS_AFTER_READ;
    this.#spent += bytes;
    const readsFaster = backlog?.isCatchingUp === true || frameBytes > CATCH_UP_BYTES;
    if (this.#spent < (readsFaster ? CATCH_UP_BYTES : this.#turnBytes)) return;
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
export const readBudget: ReadBudget = new ReadBudget(realTime.setImmediate);

/**
 * Of the sockets that carry replication. They have a larger budget of their own, so that writes which were admitted
 * complete before new ones are read, however many clients there are.
 */
export const peerReadBudget: ReadBudget = new ReadBudget(
  realTime.setImmediate,
  2 * TURN_BYTES,
);
