// Decides which requests a shard refuses with BUSY because it is overloaded. The signal is how long the work ahead of a
// request has waited, not how much of it there is, so the rule holds for any machine and any value size. Where tables
// compete for the same resource, only those that have asked for at least their fair share are refused.

import type { MemoryAccount } from "../../../src/base/memory_budget.ts";
import { shedCounts, type ShedReason } from "../../../src/base/shed_counts.ts";
import type { MemoryReservation } from "../../../src/rpc/contract.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";

/** The demand of a table is the sum over the current and the previous interval. */
const DEMAND_INTERVAL_MS = 1000;
/** The cost of a request besides its bytes. */
const REQUEST_BYTES = 1024;
/** A request may spend this part of its remaining time in a queue, and needs the rest for its execution. */
const QUEUE_PART = 1 / 3;
/** Slow replication counts as overload only while requests of so many bytes run; with fewer, the cause is a fault. */
const BACKLOG_BYTES = 2 * 1024 * 1024;
/** Writes above this size wait while the engines are behind. */
const LARGE_WRITE_BYTES = 2 * 1024 * 1024;
/** They stop waiting this long before their deadline, so that the client learns that they were not executed. */
const LAST_MS = 1000;

/** The reasons that a shard finds; the RPC layer finds the others. */
export type Reason = Exclude<ShedReason, "socket_backlog">;

/** The details of the BUSY responses. */
export const SHED_DETAILS: Readonly<Record<Reason, string>> = {
  queue_delay: "The server is overloaded: requests wait too long",
  deadline: "The request's deadline passed before it could start",
  request_memory: "The server is overloaded: its memory for requests is used up",
  response_memory: "The server is overloaded: its memory for responses is used up",
};

/** How long the work ahead of a request has waited, ms; 0 if there is none. */
export interface Delays {
  /** In a queue that only its own partition uses. */
  readonly ownMs: number;
  /** For something that all tables share. */
  readonly sharedMs: number;
}

type Accounts = Readonly<
  Record<"requests" | "responses" | "write_behind" | "memtables", MemoryAccount>
>;

/** See the file comment. Each method that returns a reason has counted the request as shed. */
export class LoadShedder {
  readonly #delayMsMax: number;
  readonly #accounts: Accounts;
  #interval = 0;
  #current = new Map<number, number>();
  #previous = new Map<number, number>();

  /** @param delayMsMax The setting `queue-delay-max`; 0 turns shedding by delay off. */
  constructor(delayMsMax: number, accounts: Accounts = threadMemory.accounts) {
    this.#delayMsMax = delayMsMax;
    this.#accounts = accounts;
  }

  /** The time by which a write has to leave a queue that is backed up, monotonic ms. */
  startBy(deadline: number, now: number): number {
    return Math.min(deadline, now + 1.5 * this.#patienceMs(deadline, now));
  }

  write(
    table: number,
    bytes: number,
    { ownMs, sharedMs }: Delays,
    deadline: number,
    now: number,
  ): Reason | undefined {
    this.#demand(table, bytes, now);
    const { requests } = this.#accounts;
    const patienceMs = this.#patienceMs(deadline, now);
    if (ownMs > patienceMs) return count("queue_delay");
    const isSlow = sharedMs > patienceMs && requests.usedBytes >= BACKLOG_BYTES;
    if (!(isSlow || requests.isExceeded) || !this.#hasItsShare(table)) return undefined;
    return count(isSlow ? "queue_delay" : "request_memory");
  }

  /**
   * Holds a large write back until earlier rows have left memory. A database takes a batch of any size if it has none waiting,
   * so each partition could otherwise hold several copies of a large value.
   */
  largeWrite(bytes: number, deadline: number, now: number): "wait" | Reason | undefined {
    if (this.#fitsEngines(bytes)) return undefined;
    return deadline - now > LAST_MS ? "wait" : count("request_memory");
  }

  /**
   * Extends the reservation of an admitted write to the size of its batch, which commands such as COPY make far larger than the
   * request. The write's own size does not count against it, so any write can run once the others have finished.
   *
   * @returns False if the write has to be refused.
   */
  reserve(
    reservation: MemoryReservation | undefined,
    requestBytes: number,
    batchBytes: number,
  ): boolean {
    if (reservation === undefined || batchBytes <= requestBytes) return true;
    const { usedBytes, limitBytes } = this.#accounts.requests;
    const hasRoom = usedBytes - reservation.bytes <= limitBytes && this.#fitsEngines(batchBytes);
    // Admission has decided on a batch of about the request's size, by rules that protect quiet tables.
    if (!hasRoom && batchBytes > 2 * requestBytes + REQUEST_BYTES) {
      count("request_memory");
      return false;
    }
    reservation.resize(batchBytes);
    return true;
  }

  #fitsEngines(bytes: number): boolean {
    const { write_behind: buffered, memtables } = this.#accounts;
    return bytes <= LARGE_WRITE_BYTES || !(buffered.isExhausted || memtables.isExhausted);
  }

  /** A read that has to wait for its turn among the range reads of all tables. */
  rangeRead(
    table: number,
    sharedMs: number,
    deadline: number,
    now: number,
  ): Reason | undefined {
    this.#demand(table, 0, now);
    const isSlow = sharedMs > this.#patienceMs(deadline, now);
    return isSlow && this.#hasItsShare(table) ? count("queue_delay") : undefined;
  }

  /** Any read, at the time when it is about to produce its response. */
  read(deadline: number, now: number): Reason | undefined {
    return this.expired(deadline, now) ??
      (this.#accounts.responses.isOverrun ? count("response_memory") : undefined);
  }

  expired(deadline: number, now: number): Reason | undefined {
    return now >= deadline ? count("deadline") : undefined;
  }

  #patienceMs(deadline: number, now: number): number {
    if (this.#delayMsMax === 0) return Infinity;
    return Math.min(this.#delayMsMax, QUEUE_PART * (deadline - now));
  }

  #demand(table: number, bytes: number, now: number): void {
    const interval = Math.floor(now / DEMAND_INTERVAL_MS);
    if (interval !== this.#interval) {
      this.#previous = interval === this.#interval + 1 ? this.#current : new Map();
      this.#current = new Map([...this.#previous.keys()].map((id) => [id, 0]));
      for (const [id, cost] of this.#previous) if (cost === 0) this.#current.delete(id);
      this.#interval = interval;
    }
    this.#current.set(table, (this.#current.get(table) ?? 0) + bytes + REQUEST_BYTES);
  }

  /** Half of the mean suffices, so that tables with about the same demand are all refused. */
  #hasItsShare(table: number): boolean {
    let total = 0;
    for (const [id, cost] of this.#current) total += cost + (this.#previous.get(id) ?? 0);
    const own = this.#current.get(table)! + (this.#previous.get(table) ?? 0);
    return 2 * own >= total / this.#current.size;
  }
}

function count(reason: Reason): Reason {
  shedCounts[reason]++;
  return reason;
}
