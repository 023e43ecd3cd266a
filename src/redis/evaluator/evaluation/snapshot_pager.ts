// The context of a paged evaluation (paging.ts). It holds only the rows of the current step, and tells its driver which rows of the
// snapshot that step lacks.

import { latin } from "../../../base/bytes.ts";
import { Prng } from "../../../base/prng.ts";
import { HASH_KEY_BYTES_MAX } from "../../../schema/key_format.ts";
import {
  type CommandContext,
  deriveContext,
  EMPTY_CONTEXT,
  type KeyView,
  type Pager,
} from "../view/context.ts";
import { Refusal } from "../values/reply.ts";
import type { Row, StoredRow } from "../formats/rows.ts";
import { behind } from "../formats/heads.ts";
import type { Work } from "../view/paging.ts";

/** Decoding and encoding a page of this size takes a few milliseconds. */
const PAGE_ROWS_MAX = 2048;
const STEP_BYTES_MAX = 64 * 1024 * 1024;

export interface RowLookup {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  /** `null` until it is loaded. */
  row: StoredRow | undefined | null;
}

/** The rows from `from` up to `to`, exclusive. Each load moves one of these bounds. */
export interface RangeLookup {
  readonly hashKey: Uint8Array;
  readonly reverse: boolean;
  from: Uint8Array;
  to: Uint8Array;
  /** The number of rows that are missing. */
  count: number;
  rows: readonly Row[];
  isComplete: boolean;
}

export interface SnapshotOptions
  extends Pick<CommandContext, "memory" | "rules" | "nowMs" | "isWhole"> {
  readonly seed: string;
  /** The size of the first pages. Small ones grow slowly, so that a low threshold does not cost a request for every few rows. */
  readonly pageRows: number;
  readonly sortBytes: () => number;
}

const RANGE_MISSING = new Error("A range has to be loaded first");

function readOnly(): never {
  throw new Error("A snapshot cannot be written");
}

/** Supplies a paged evaluation with the rows of a snapshot. */
export class SnapshotPager implements Pager {
  readonly context: CommandContext;
  #missingRows: RowLookup[] = [];
  #missingRange: RangeLookup | undefined;
  readonly #options: SnapshotOptions;
  readonly #rows = new Map<string, RowLookup>();
  readonly #ranges = new Map<string, RangeLookup>();
  #bytes = 0;
  #steps = 0;
  /** It shrinks when a load is cut short by the size of its rows, and doubles with each step. */
  #pageRows = Infinity;
  #isReading = false;

  constructor(options: SnapshotOptions) {
    this.#options = options;
    const { memory, rules, nowMs, isWhole, seed } = options;
    // A step that is repeated must ask for the same rows.
    const chance = new Prng(seed).float();
    this.context = deriveContext(EMPTY_CONTEXT, {
      mode: { kind: "paged", pager: this },
      memory,
      rules,
      nowMs,
      isWhole,
      view: (hashKey) => this.#view(hashKey),
      lacksRows: () => this.#isWaiting,
      nextGeneration: readOnly,
      chance: () => chance,
    });
  }

  get sortBytes(): number {
    return this.#options.sortBytes();
  }

  get #isWaiting(): boolean {
    return this.#missingRange !== undefined || this.#missingRows.length > 0;
  }

  *load<T>(read: (pageRows: number) => T): Work<T> {
    if (this.#isReading) return read(this.#pageRows);
    const most = Math.max(this.#options.pageRows, ++this.#steps >> 2);
    this.#pageRows = Math.min(2 * this.#pageRows, most, PAGE_ROWS_MAX);
    return yield* this.#step(read);
  }

  *#step<T>(read: (pageRows: number) => T): Work<T> {
    const isSmallest = this.#pageRows === 1;
    this.#rows.clear();
    this.#ranges.clear();
    for (this.#bytes = 0; this.#bytes <= STEP_BYTES_MAX; yield []) {
      this.takeMissing();
      this.#isReading = true;
      try {
        const result = read(this.#pageRows);
        if (!this.#isWaiting) return result;
      } catch (error) {
        // Whatever a step does without its rows is meaningless.
        if (!this.#isWaiting) throw error;
      } finally {
        this.#isReading = false;
      }
    }
    // The rows of many partitions may be too large together, although no load was cut short.
    this.#shrink(1);
    if (!isSmallest) return yield* this.#step(read);
    throw new Refusal(`ERR the command needs more than ${STEP_BYTES_MAX} bytes of rows at once`);
  }

  /** What the current step waits for, once. The driver loads it, and passes it to {@link takeRows} and {@link takeRange}. */
  takeMissing(): { readonly rows: readonly RowLookup[]; readonly range: RangeLookup | undefined } {
    const missing = { rows: this.#missingRows, range: this.#missingRange };
    this.#missingRows = [];
    this.#missingRange = undefined;
    return missing;
  }

  /** @param rows Those of the first lookups, at least one. */
  takeRows(lookups: readonly RowLookup[], rows: readonly (StoredRow | undefined)[]): void {
    rows.forEach((row, i) => this.#bytes += (lookups[i]!.row = row)?.value.length ?? 0);
    if (rows.length < lookups.length) this.#shrink(rows.length);
  }

  /** @param isComplete The range has no further rows. Otherwise `rows` has at least one. */
  takeRange(range: RangeLookup, rows: readonly Row[], isComplete: boolean): void {
    for (const { sortKey, value } of rows) this.#bytes += sortKey.length + value.length;
    range.rows = range.rows.concat(rows);
    range.isComplete = isComplete;
    if (isComplete) return;
    if (rows.length < range.count) this.#shrink(rows.length);
    if (range.reverse) range.to = rows.at(-1)!.sortKey;
    else range.from = behind(rows.at(-1)!.sortKey);
  }

  #shrink(rows: number): void {
    this.#pageRows = Math.min(this.#pageRows, rows);
  }

  #view(hashKey: Uint8Array): KeyView {
    if (hashKey.length > HASH_KEY_BYTES_MAX) {
      throw new Refusal(`ERR the key is longer than ${HASH_KEY_BYTES_MAX} bytes`);
    }
    const prefix = `${hashKey.length} ${latin(hashKey)}`;
    const nameOf = (sortKey: Uint8Array): string => {
      if (!this.#isReading) throw new Error("A paged command must read rows through loaded()");
      return prefix + latin(sortKey);
    };
    return {
      get: (sortKey) => {
        const name = nameOf(sortKey);
        let lookup = this.#rows.get(name);
        if (lookup === undefined) this.#rows.set(name, lookup = { hashKey, sortKey, row: null });
        if (lookup.row === null) this.#missingRows.push(lookup);
        return lookup.row ?? undefined;
      },
      range: (from, to, reverse, count) => {
        const name = `${reverse} ${from.length} ${nameOf(from)}${latin(to)}`;
        const range = this.#ranges.get(name) ??
          { hashKey, reverse, from, to, count, rows: [], isComplete: false };
        if (range.isComplete || range.rows.length >= count) return range.rows.slice(0, count);
        range.count = Math.min(count - range.rows.length, PAGE_ROWS_MAX);
        this.#ranges.set(name, this.#missingRange = range);
        throw RANGE_MISSING;
      },
      put: readOnly,
      remove: readOnly,
    };
  }
}
