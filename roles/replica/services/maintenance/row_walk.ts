// What walks over all rows of a partition have in common: a budget of rows per second for all partitions of a shard, and
// steps in key order that hold up no request.

import type { Clock } from "../../../../src/base/clock.ts";
import { TokenBucket } from "../../../../src/base/token_bucket.ts";
import { schedulerOf } from "../../../../src/runtime/scheduler.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import type { Engine, Entry } from "../../../../storage/engine/engine.ts";
import { type ShardHost, shareOf } from "../../service.ts";

/** What a walker is made from. */
export interface WalkOptions extends Pick<ShardHost, "clock" | "logger" | "drivers"> {
  /** Rows looked at per second, over all partitions of the shard, see {@link ROW_BYTES}; 0 = none ever. */
  readonly rowsPerSecond: number;
  /** Whether writes may be proposed now: the lease holds, nothing stops. */
  readonly mayWrite: () => boolean;
}

/** What a walker finds in its shard. */
type WalkHost = Pick<
  ShardHost,
  "clock" | "logger" | "drivers" | "lease" | "shardCount"
>;

/** For a walker in a shard. @param rowsPerSecond Of the whole server */
export function walkIn(host: WalkHost, rowsPerSecond: number): WalkOptions {
  const { clock, logger, drivers, lease } = host;
  return {
    rowsPerSecond: shareOf(rowsPerSecond, host),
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

/** Bytes of rows in one write of a walker: a mutation among those of clients. */
export const WALK_WRITE_BYTES = 64 * 1024;
/** What a key costs beyond its bytes. */
export const KEY_OVERHEAD_BYTES = 16;

/** Rows that may be looked at, saved up for a second at most. */
export class RowBudget {
  readonly #clock: Clock;
  readonly #bucket: TokenBucket;

  constructor({ rowsPerSecond: perSecond, clock }: Pick<WalkOptions, "rowsPerSecond" | "clock">) {
    this.#clock = clock;
    this.#bucket = new TokenBucket({ perSecond, capacity: perSecond }, clock.now().mono);
  }

  /** Time has passed. */
  earn(mono: number): void {
    this.#bucket.refill(mono);
  }

  /** Rows the next step may look at; 0 = it is not worth one yet. */
  get rows(): number {
    const rows = Math.min(Math.floor(this.#bucket.tokens), STEP_ROWS_MAX);
    return rows < Math.min(STEP_ROWS_MIN, this.#bucket.perSecond) ? 0 : rows;
  }

  /** A row was looked at. @param share Of what a row costs. */
  spend(stored: Uint8Array, share = 1): void {
    this.#bucket.take(share * Math.max(1, Math.ceil(stored.length / ROW_BYTES)));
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
