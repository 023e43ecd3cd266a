// Divides the rows that a cross-partition command needs of one key into responses that every server accepts.
// docs/internals/transactions.md, "Redis commands".

import type { FoundRows, WantedRows } from "../../redis/evaluator/commands/stored_rows.ts";
import { behind } from "../../redis/evaluator/formats/heads.ts";

/** The first page has this many rows of each range, because their size is unknown. */
export const FIRST_ROWS = 4096;
/** Later pages aim at this size, which takes a server some tens of milliseconds. */
const PAGE_BYTES = 4 * 1024 * 1024;
const PAGE_ROWS_MAX = 20_000;
const SHRINKING = 8;

type Range = WantedRows["ranges"][number];

/** The progress of one query. */
export class RowPages {
  /** The rows of all pages so far. */
  readonly found: Pick<FoundRows, "single" | "ranges">;
  /** What to request next. */
  page: WantedRows;
  readonly #single: WantedRows["single"];
  /** The rest of each range, whose count is 0 once it is complete. */
  readonly #rests: Range[];
  /** The position in {@link #rests} of each range of the page. */
  #positions: number[];

  constructor({ single, ranges }: WantedRows) {
    this.found = { single: [], ranges: ranges.map(() => []) };
    this.#single = single;
    this.#rests = [...ranges];
    this.#positions = ranges.map((_, i) => i);
    const first = ranges.map((range) => ({ ...range, count: Math.min(range.count, FIRST_ROWS) }));
    this.page = { single, ranges: first };
  }

  /** Takes the response to {@link page}. @returns Whether all rows have been read. */
  add({ single, ranges }: FoundRows, bytes: number): boolean {
    let count = single.length;
    for (const row of single) this.found.single.push(row);
    ranges.forEach((rows, i) => {
      const at = this.#positions[i]!;
      const rest = this.#rests[at]!;
      for (const row of rows) this.found.ranges[at]!.push(row);
      count += rows.length;
      const left = rows.length < this.page.ranges[i]!.count ? 0 : rest.count - rows.length;
      const last = rows.at(-1)?.sortKey;
      const bound = last && (rest.isReverse ? { to: last } : { from: behind(last) });
      this.#rests[at] = { ...rest, ...bound, count: left };
    });
    this.#plan(Math.ceil(PAGE_BYTES * Math.max(1, count) / bytes));
    return this.page.single.length + this.page.ranges.length === 0;
  }

  /** Asks for fewer rows after a server has refused the page. @returns False if it cannot be smaller. */
  shrink(): boolean {
    const { single, ranges } = this.page;
    const rows = ranges.reduce((sum, { count }) => sum + count, single.length);
    this.#plan(Math.ceil(rows / SHRINKING));
    return rows > 1;
  }

  #plan(rows: number): void {
    const size = Math.min(rows, PAGE_ROWS_MAX);
    const done = this.found.single.length;
    this.page = { single: this.#single.slice(done, done + size), ranges: [] };
    this.#positions = [];
    let left = size - this.page.single.length;
    for (const [at, rest] of this.#rests.entries()) {
      const count = Math.min(left, rest.count);
      if (count === 0) continue;
      this.page.ranges.push({ ...rest, count });
      this.#positions.push(at);
      left -= count;
    }
  }
}
