// A client request in the pipeline of its shard: admit (admission.ts), evaluate (its handler), load what is missing (here).
// After any wait, for rows, a lock, a rate limit or a turn, the request is admitted again in full, because the role, the
// lease, the permissions and the owner of the key may have changed. Invariant: a request waits for each row once, so rows
// that leave memory again at once cannot hold it forever. docs/internals/storage.md, "Reads beyond memory".

import { compareBytes, latin } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { unionOf } from "../../../src/base/key_ranges.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import { encodeKey, hashKeyOf, nextHashKey } from "../../../src/schema/key_format.ts";
import type { RangeBudget, ReplicaEngine } from "../../../storage/engine/engine.ts";
import type { LongEvaluations } from "../../../src/runtime/long_evaluations.ts";
import type { RowRange } from "../../../src/schema/row_span.ts";

/** A load reads ahead to this many rows, unless those have more bytes than this, because the next commands will need them. */
const ROWS_MIN = 64;
const AHEAD_BYTES = 256 * 1024;
/** A command that asks for this many rows reads its range to the end. */
const WHOLE_RANGE_ROWS = 50_000;
/** An evaluation that asks for ranges so often does not converge. */
const ROUNDS_MAX = 100;
/** Rows that every request may hold in memory. One request at a time may hold more, if the memory budget allows it. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;
/** Loading a row and evaluating it a few times takes about 10 µs. */
const LOADED_ROWS_PER_MS = 80;
/** A request that holds this many bytes of rows is expected to have a long evaluation. */
const LONG_BYTES = 2 * 1024 * 1024;
/** A request that has needed this many loads may be asking for rows that depend on the time, which differ in each attempt. */
const ROUNDS_USUAL = 8;
/** Rows next to a range are loaded and held only up to this size. */
const NEIGHBOURS_BYTES_MAX = 1024 * 1024;

/** The members of the same hash key on both sides of a range. */
function neighboursOf({ from, to }: RowRange, count: number): readonly RowRange[] {
  const hashKey = hashKeyOf(from)!;
  return [
    { from: encodeKey(hashKey, new Uint8Array(1)), to: from, reverse: true, count },
    { from: to, to: nextHashKey(hashKey), reverse: false, count },
  ].filter((range) => compareBytes(range.from, range.to) < 0);
}

/** Whether a range has the start of another, reaches at least as far, and needs at least half as many rows. */
function extendsRange(range: RowRange, other: RowRange): boolean {
  if (range.reverse !== other.reverse || 2 * range.count < other.count) return false;
  const [from, to] = [compareBytes(range.from, other.from), compareBytes(range.to, other.to)];
  return range.reverse ? to === 0 && from <= 0 : from === 0 && to >= 0;
}

/** One load that serves two ranges, if it reads little more than they do. */
function combined(range: RowRange, other: RowRange): RowRange | undefined {
  const count = Math.max(range.count, other.count);
  if (extendsRange(range, other)) return { ...range, count };
  const areWhole = Math.min(range.count, other.count) >= WHOLE_RANGE_ROWS;
  const union = areWhole && range.reverse === other.reverse ? unionOf(range, other) : undefined;
  return union && { ...range, ...union, count };
}

/** The state that a request keeps from one attempt to the next. Its deadline is that of its call. */
export class PendingRequest {
  /** Starts the next attempt. */
  readonly retry: () => void;
  /** It has been charged to the table's rate limits. */
  isCharged = false;
  /** It is a write that has waited for a read hold. */
  hasYielded = false;
  /** It has waited for the locks that it found on arrival. Only scans use this. */
  hasWaitedForLocks = false;
  /** It has exceeded the budget of a short range read, or is known to. */
  isLongRead = false;
  /** When it first waited for rows, monotonic ms; `undefined` if it has not. */
  loadedFrom: number | undefined = undefined;

  /** @param missing Only for requests that find out during evaluation which rows they need. */
  constructor(
    readonly call: IncomingCall<never>,
    attempt: (pending: PendingRequest) => void,
    readonly missing?: MissingRows,
  ) {
    this.retry = () => attempt(this);
  }

  /** Ends the request with an error. */
  fail(code: number, detail?: string): void {
    this.missing?.release();
    this.call.fail(code, detail);
  }
}

/** What a request may load beyond the rows that every request may hold. */
export interface RowAllowance {
  readonly bytesMax: number;
  /** Admits one such request at a time. */
  readonly memory: { tryLargeRead(request: object): boolean; endLargeRead(request: object): void };
  /** The time until the deadline of the request. */
  leftMs(): number;
}

/** The rows that an evaluation has found missing, and the ranges that its request holds in memory until it ends. */
export class MissingRows {
  readonly #ranges: RowRange[] = [];
  /** Both are created on demand, because most requests miss nothing. */
  #cold: Map<string, Uint8Array> | undefined;
  #fetched: Set<string> | undefined;
  readonly #releases: (() => void)[] = [];
  #bytes = 0;
  #rounds = 0;
  #fetches = 0;
  /** Rows that the current attempt may still read from disk directly. */
  #directReads = 0;
  /** Rows of ranges that were asked for so far. */
  #rows = 0;
  readonly #turns: LongEvaluations;
  #lacksTurn = false;
  #isLong = false;
  readonly #allowance: RowAllowance | undefined;

  constructor(turns: LongEvaluations, allowance?: RowAllowance) {
    this.#turns = turns;
    this.#allowance = allowance;
  }

  get loadableRows(): number {
    return Math.floor((this.#allowance?.leftMs() ?? Infinity) * LOADED_ROWS_PER_MS);
  }

  /** Whether a long evaluation may continue. A request that has waited for its turn always may. */
  mayRunLong(): boolean {
    if (this.#turns.tryTake() || this.#isLong) return true;
    this.#lacksTurn = true;
    return false;
  }

  /** Sliding windows and ranks ask for many overlapping ranges, which are loaded once. */
  readonly want = (range: RowRange): void => {
    const at = this.#ranges.findLastIndex((earlier) => combined(range, earlier) !== undefined);
    if (at < 0) this.#ranges.push(range);
    else this.#ranges[at] = combined(range, this.#ranges[at]!)!;
  };

  /** Whether the evaluation has to stop for a row that is only on disk. False if the row was fetched before. */
  readonly mustFetch = (key: Uint8Array): boolean => {
    const name = latin(key);
    if (this.#fetched?.has(name) === true || this.#directReads-- > 0) return false;
    (this.#cold ??= new Map()).set(name, key.slice());
    return true;
  };

  get rounds(): number {
    return this.#rounds;
  }

  get hasRanges(): boolean {
    return this.#ranges.length > 0;
  }

  /** Whether the attempt after a load has to wait for a turn. */
  get isLong(): boolean {
    return this.#isLong;
  }

  get isEmpty(): boolean {
    return !this.hasRanges && this.#cold === undefined && !this.#lacksTurn;
  }

  /** Brings everything into memory. @returns Why the request cannot continue, if so. @throws {EngineError} */
  async load(
    engine: ReplicaEngine,
    budget?: RangeBudget,
  ): Promise<{ code: number; detail?: string } | undefined> {
    const tooMuch = (detail: string) => ({ code: Err.INVALID_DATA, detail });
    if (this.hasRanges && ++this.#rounds > ROUNDS_MAX) {
      return tooMuch("The rows that the command reads change faster than they can be loaded");
    }
    // The queue of range loads bounds the rows that requests hold while they wait for a turn, and this request is not in it.
    if (this.#lacksTurn && !this.hasRanges) this.release();
    const keys = [...this.#cold?.values() ?? []];
    for (const name of this.#cold?.keys() ?? []) (this.#fetched ??= new Set()).add(name);
    this.#cold = undefined;
    if (keys.length > 0) {
      this.#fetches++;
      await engine.fetch(keys);
    }
    // A row whose name contains the time cannot be fetched in advance.
    this.#directReads = Math.floor(this.#fetches / ROUNDS_USUAL);
    // Each attempt starts from the beginning, so a request that keeps asking for a few rows gets as many as it has had.
    const ahead = this.#bytes < HELD_BYTES_MAX / 4 ? this.#rows : 0;
    const aheadBytes = Math.max(AHEAD_BYTES, ahead > 0 ? this.#bytes : 0);
    const counted = new Set<object>();
    for (const range of this.#ranges.splice(0)) {
      const count = Math.max(range.count, ahead, ROWS_MIN);
      this.#rows += count;
      const { identity, bytes, release } = await engine.kept.load(range, count, aheadBytes, budget);
      this.#releases.push(release);
      if (!counted.has(identity)) this.#bytes += bytes;
      counted.add(identity);
      if (this.#bytes > HELD_BYTES_MAX) {
        const most = Math.max(HELD_BYTES_MAX, this.#allowance?.bytesMax ?? 0);
        if (this.#bytes > most) {
          return tooMuch(`The command needs more than ${most} bytes of rows at once`);
        }
        if (this.#allowance?.memory.tryLargeRead(this) === false) {
          return { code: Err.BUSY, detail: "Another request is using the memory for large reads" };
        }
      }
      if (this.#rounds < ROUNDS_USUAL) continue;
      budget?.extend();
      await this.#loadNeighbours(engine, range);
    }
    this.#isLong ||= this.#lacksTurn || this.#bytes >= LONG_BYTES;
    this.#lacksTurn = false;
    return undefined;
  }

  /** The bounds of a range may move with the time, so that the next attempt needs the rows next to it. */
  async #loadNeighbours(engine: ReplicaEngine, range: RowRange): Promise<void> {
    for (const wanted of neighboursOf(range, ROWS_MIN * (1 + this.#rounds - ROUNDS_USUAL))) {
      if (this.#bytes >= NEIGHBOURS_BYTES_MAX) return;
      const { bytes, release } = await engine.kept.load(
        { ...wanted, count: 1 },
        wanted.count,
        AHEAD_BYTES,
      );
      if (bytes > NEIGHBOURS_BYTES_MAX) return release();
      this.#releases.push(release);
      this.#bytes += bytes;
    }
  }

  release(): void {
    this.#allowance?.memory.endLargeRead(this);
    while (this.#releases.length > 0) this.#releases.shift()!();
  }
}
