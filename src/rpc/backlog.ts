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
export const TURNS_AFTER_READ = GAP_TURNS + 1;
