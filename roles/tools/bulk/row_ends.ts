// When the rows of a set end: how many of them until when, in a list that stays short whatever the moments are. Invariant:
// no end is told before the real one, so a row that counts as expired has expired.

import type { BulkSet } from "../../../src/schema/bulk_records.ts";

/** Rows that have ended after a moment in Unix seconds. */
type RowEnd = readonly [end: number, rows: number];

/** Moments that are told apart; with more of them, neighbours become one. */
const MOMENTS_MAX = 64;

/** The expiry times of some rows, as a dataset records them. */
export type ExpirySummary = Required<Pick<BulkSet, "endless" | "firstEnd" | "lastEnd" | "ends">>;

/** Counts rows by their ends. */
export class RowEnds {
  /** Rows that never end. */
  endless = 0;
  /** Rows by the number of a span of `#span` seconds. */
  #rows = new Map<number, number>();
  #span = 1;
  #first = 0;
  #last = 0;

  /** @param end Unix seconds; 0 = never. */
  add(end: number, rows = 1): void {
    if (end === 0) {
      this.endless += rows;
      return;
    }
    this.#include(end, end);
    this.#count(end, rows);
  }

  #include(first: number, last: number): void {
    this.#first = Math.min(this.#first || first, first);
    this.#last = Math.max(this.#last, last);
  }

  #count(end: number, rows: number): void {
    const place = Math.floor(end / this.#span);
    this.#rows.set(place, (this.#rows.get(place) ?? 0) + rows);
    if (this.#rows.size > MOMENTS_MAX) this.#widen();
  }

  addAll({ endless, firstEnd, lastEnd, ends }: ExpirySummary): void {
    this.endless += endless;
    if (lastEnd > 0) this.#include(firstEnd, lastEnd);
    for (const [end, rows] of ends) this.#count(end, rows);
  }

  get summary(): ExpirySummary {
    return { endless: this.endless, firstEnd: this.#first, lastEnd: this.#last, ends: this.list };
  }

  /** In the order of time. */
  get list(): RowEnd[] {
    return [...this.#rows]
      .map(([place, rows]): RowEnd => [(place + 1) * this.#span - 1, rows])
      .sort(([a], [b]) => a - b);
  }

  #widen(): void {
    while (this.#rows.size > MOMENTS_MAX) {
      const narrow = this.#rows;
      this.#rows = new Map();
      this.#span *= 2;
      for (const [place, rows] of narrow) {
        const wide = Math.floor(place / 2);
        this.#rows.set(wide, (this.#rows.get(wide) ?? 0) + rows);
      }
    }
  }
}
