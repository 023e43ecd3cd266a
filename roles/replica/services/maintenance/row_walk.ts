// What walks over all rows of a partition have in common: a budget of rows per second for all partitions of a server, and
// steps in key order that hold up no request.

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { type Clock, machineWall } from "../../../../src/base/clock.ts";
import { TokenBucket } from "../../../../src/base/token_bucket.ts";
import { schedulerOf } from "../../../../src/runtime/scheduler.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import type { Engine, Entry } from "../../../../storage/engine/engine.ts";
import type { ShardHost } from "../../service.ts";

/** What a walker is made from. */
export interface WalkOptions extends Pick<ShardHost, "clock" | "logger" | "drivers"> {
  /** Rows looked at per second, over all partitions of the server, see {@link ROW_BYTES}; 0 = none ever. */
  readonly rowsPerSecond: number;
  /** A small row counts as a fraction of a row, which makes the rate one of KiB per second. */
  readonly countsBytes?: boolean;
  /** Shares that rate with the other shards. */
  readonly paceMemory?: SharedArrayBuffer | undefined;
  /** Whether writes may be proposed now: the lease holds, nothing stops. */
  readonly mayWrite: () => boolean;
}

/** What a walker finds in its shard. */
type WalkHost = Pick<
  ShardHost,
  "clock" | "logger" | "drivers" | "lease" | "shardCount"
>;

/** For a walker in a shard. @param rowsPerSecond Of the whole server */
export function walkIn(
  host: WalkHost,
  rowsPerSecond: number,
  paceMemory?: SharedArrayBuffer,
): WalkOptions {
  const { clock, logger, drivers, lease } = host;
  return {
    rowsPerSecond,
    paceMemory: host.shardCount > 1 ? paceMemory : undefined,
    clock,
    logger,
    drivers,
    mayWrite: () => lease.held || lease.isInOutage,
  };
}

/** Fewest rows worth an iterator, which costs as much as 50 rows; most rows of one step. */
const STEP_ROWS_MIN = 32;
const STEP_ROWS_MAX = 5000;
const STEP_BYTES_MAX = 1024 * 1024;
/**
 * A larger row counts as several. With 1000 rows of 10 KB per second a server read 10 MB/s and made 6 % fewer sets of that
 * size (geometric mean of four runs beside each other).
 */
const ROW_BYTES = 1024;
/** With `countsBytes`, this is added to each value for its key and its CPU time. */
const ROW_OVERHEAD_BYTES = 128;

/** Bytes of rows in one write of a walker: a mutation among those of clients. */
export const WALK_WRITE_BYTES = 64 * 1024;
/** What a key costs beyond its bytes. */
export const KEY_OVERHEAD_BYTES = 16;

/** Rows that may be looked at, saved up for a second at most. A shard has the whole rate, and pauses for what others use. */
export class RowBudget {
  readonly #clock: Clock;
  readonly #countsBytes: boolean;
  readonly #bucket: TokenBucket;
  readonly #shared: BytePace | undefined;
  /** The rows that were spent but not yet charged to the shared rate. */
  #uncharged = 0;
  #pausedUntil = -Infinity;
  #isPaused = false;

  constructor(
    options: Pick<WalkOptions, "rowsPerSecond" | "countsBytes" | "paceMemory" | "clock">,
  ) {
    const { rowsPerSecond: perSecond, paceMemory, clock } = options;
    this.#clock = clock;
    this.#countsBytes = options.countsBytes ?? false;
    this.#shared = paceMemory && new BytePace(perSecond, paceMemory);
    // Shards are charged afterward, so each saves up less to keep their combined burst small.
    const capacity = paceMemory ? Math.max(STEP_ROWS_MIN, perSecond / 5) : perSecond;
    this.#bucket = new TokenBucket({ perSecond, capacity }, clock.now().mono);
  }

  /** Time has passed. */
  earn(mono: number): void {
    this.#bucket.refill(mono);
    if (this.#shared !== undefined && this.#uncharged > 0) {
      // The sweeper's own clock reads 0 while the cluster time is in doubt.
      const wall = machineWall((this.#clock.machine ?? this.#clock).now());
      this.#pausedUntil = mono + this.#shared.take(this.#uncharged, wall);
    }
    this.#uncharged = 0;
    this.#isPaused = mono < this.#pausedUntil;
  }

  /** Rows the next step may look at; 0 = it is not worth one yet. */
  get rows(): number {
    if (this.#isPaused) return 0;
    const rows = Math.min(Math.floor(this.#bucket.tokens), STEP_ROWS_MAX);
    return rows < Math.min(STEP_ROWS_MIN, this.#bucket.perSecond) ? 0 : rows;
  }

  /** A row was looked at. @param share Of what a row costs. */
  spend(stored: Uint8Array, share = 1): void {
    const cost = this.#countsBytes
      ? (stored.length + ROW_OVERHEAD_BYTES) / ROW_BYTES
      : Math.max(1, Math.ceil(stored.length / ROW_BYTES));
    const rows = share * cost;
    this.#bucket.take(rows);
    this.#uncharged += rows;
  }

  /**
   * Visits up to `rows` user rows after a key, charges each, and yields to requests between them.
   *
   * @param visit Returns false to end the step after this row.
   * @returns The last visited key, from which the next step continues, or `undefined` if no row is left.
   * @throws {EngineError}
   */
  async step(
    engine: Engine,
    after: Uint8Array | undefined,
    rows: number,
    visit: (key: Uint8Array, stored: Uint8Array) => boolean | void,
  ): Promise<Uint8Array | undefined> {
    const entries = await rowsBehind(engine, after, rows);
    const scheduler = schedulerOf(this.#clock);
    scheduler.begin("background");
    for (const [key, stored] of entries) {
      const pause = scheduler.pause();
      if (pause !== undefined) await pause;
      this.spend(stored);
      if (visit(key, stored) === false) return key;
    }
    return entries.at(-1)?.[0];
  }
}

/** The users' rows behind a key, or the first ones. @throws {EngineError} */
async function rowsBehind(
  engine: Engine,
  after: Uint8Array | undefined,
  rows: number,
): Promise<Entry[]> {
  const start = after === undefined ? { gte: USER_KEYS_START } : { gt: after };
  const iterator = engine.range({ ...start, lt: USER_KEYS_END });
  try {
    return await iterator.next(rows, Math.min(STEP_BYTES_MAX, rows * ROW_BYTES));
  } finally {
    await iterator.close();
  }
}
