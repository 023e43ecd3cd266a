// Reads a range of an engine in blocks, one row at a time for the caller. Invariant: what is held in memory is
// two blocks, and rows fetched but not consumed stay for the next caller, so a scan can pause anywhere. One block is
// handed out per turn of the event loop: LevelDB's threads bring the next one while this one is used, for as many
// readers as there are, and a turn would last until the last of them is done.

import { compareBytes } from "../../../src/base/bytes.ts";
import { EMPTY_PAGE, type Rows } from "../../../src/schema/row_page.ts";
import { hasPassed } from "../../../src/schema/value_format.ts";
import { nextRows } from "../../../storage/engine/iterators.ts";
import { type EngineIterator, isShort, type RangeBudget } from "../../../storage/engine/engine.ts";

/** Rows and bytes of one block. */
export interface BlockSize {
  readonly rows: number;
  readonly bytes: number;
}

/** An iterator call costs about 25 us, so single rows would be slow. */
export const BLOCK: BlockSize = { rows: 256, bytes: 128 * 1024 };
/** Inside a run of expired rows. With small blocks, a read would advance no faster than the sweeper that shares its turns. */
const SKIPPING_BLOCK: BlockSize = { rows: 4096, bytes: 512 * 1024 };

/** A seek is made if a block ends with this many rows that it would have skipped. Shorter runs are cheaper to read. */
const SEEK_RUN_ROWS = 8;

/** How a range is read. */
export interface ReaderOptions {
  /** The caller skips rows that have expired by this time, in seconds since 2016. */
  readonly nowSeconds?: number;
  /** The range will be read to its end: the next block is read while this one is used. @default false */
  readonly readsAhead?: boolean;
  /** That of the range. A short read does not read ahead, because that would spend its budget. */
  readonly budget?: RangeBudget | undefined;
  /** Rows that are not shown are passed over. @default all are */
  readonly shows?: ((key: Uint8Array) => boolean) | undefined;
  /** For a row that the caller will discard, returns a later key before which it discards all. Only for ascending ranges. */
  readonly skipTo?: ((key: Uint8Array) => Uint8Array | undefined) | undefined;
  /** The size of the next block. @default 256 rows, 128 KiB */
  readonly atOnce?: () => BlockSize;
  /** Runs work at the end of the turn of the event loop. @default turns are as long as they are */
  readonly endOfTurn?: ((work: () => void) => void) | undefined;
}

function areExpired(rows: Rows, nowSeconds: number): boolean {
  let row = 0;
  while (row < rows.length && hasPassed(rows.expireTs(row), nowSeconds)) row++;
  return row === rows.length;
}

/** See the file comment. Close it always. */
export class RangeReader {
  readonly #iterator: EngineIterator;
  readonly #options: ReaderOptions;
  #block: Rows = EMPTY_PAGE;
  #at = 0;
  #ahead: Promise<Rows> | undefined;
  #ended = false;
  /** Blocks are small after a seek, because another one may follow, and then double. */
  #rowsMax = Infinity;

  constructor(iterator: EngineIterator, options: ReaderOptions = {}) {
    this.#iterator = iterator;
    this.#options = options;
  }

  /**
   * Makes the next row available to {@link take}.
   *
   * @param rows How many rows the caller still wants; fetches no more than that at once, unless it reads ahead.
   * @returns False at the end of the range.
   */
  async fill(rows = Infinity): Promise<boolean> {
    if (this.#at < this.#block.length) return true;
    if (this.#ended) return false;
    const { budget, endOfTurn, nowSeconds } = this.#options;
    const readsAhead = this.#options.readsAhead === true && !isShort(budget);
    const isFirst = this.#block.length === 0;
    const isSkipping = !isFirst && nowSeconds !== undefined && areExpired(this.#block, nowSeconds);
    const atOnce = isSkipping ? SKIPPING_BLOCK : this.#options.atOnce?.() ?? BLOCK;
    const wanted = isSkipping && rows > 1 ? Math.max(rows, 16 * this.#block.length) : rows;
    const count = readsAhead ? atOnce.rows : Math.max(1, Math.min(wanted, atOnce.rows));
    const reading = this.#ahead ??
      nextRows(this.#iterator, Math.min(count, this.#rowsMax), atOnce.bytes);
    this.#ahead = undefined;
    this.#block = await reading;
    this.#at = 0;
    this.#ended = this.#block.length === 0;
    if (this.#ended) return false;
    this.#seekIfUseful();
    if (readsAhead) {
      this.#ahead = nextRows(this.#iterator, Math.min(atOnce.rows, this.#rowsMax), atOnce.bytes);
      // The reader of the block hears of its failure.
      this.#ahead.catch(() => {});
    }
    if (!isFirst && endOfTurn !== undefined) {
      await new Promise<void>((resolve) => endOfTurn(resolve));
    }
    return true;
  }

  #seekIfUseful(): void {
    // A block of large values has few rows.
    const block = this.#block;
    const target = this.#options.skipTo?.(block.key(Math.max(0, block.length - SEEK_RUN_ROWS)));
    const isUseful = target !== undefined && compareBytes(block.key(block.length - 1), target) < 0;
    if (isUseful) this.#iterator.seek(target);
    this.#rowsMax = isUseful ? 2 * SEEK_RUN_ROWS : 2 * this.#rowsMax;
  }

  /** An estimate of its memory: the block, the one that is read ahead, and the engine's copy of that. */
  get heldBytes(): number {
    return 3 * this.#block.dataBytes;
  }

  /** The rows that {@link take} refers to, until the next call of {@link fill}. */
  get block(): Rows {
    return this.#block;
  }

  /** The position of the next row in the block; -1 if that is used up: then call {@link fill}. */
  take(): number {
    const { shows } = this.#options;
    while (this.#at < this.#block.length) {
      const row = this.#at++;
      if (shows === undefined || shows(this.#block.key(row))) return row;
    }
    return -1;
  }

  close(): Promise<void> {
    const close = () => this.#iterator.close();
    return this.#ahead === undefined ? close() : this.#ahead.then(close, close);
  }
}
