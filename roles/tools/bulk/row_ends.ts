// When the rows of a set end: how many of them until when, in a list that stays short whatever the moments are. Invariant:
// no end is told before the real one, so a row that counts as expired has expired.

/** Rows that have ended after a moment in Unix seconds. */
export type RowEnd = readonly [end: number, rows: number];

/** Moments that are told apart; with more of them, neighbours become one. */
const MOMENTS_MAX = 64;

/** Counts rows by their ends. */
export class RowEnds {
  /** Rows that never end. */
  endless = 0;
  /** Rows by the number of a span of `#span` seconds. */
  #rows = new Map<number, number>();
  #span = 1;

  /** @param end Unix seconds; 0 = never. */
  add(end: number, rows = 1): void {
    if (end === 0) {
      this.endless += rows;
      return;
    }
    const place = Math.floor(end / this.#span);
    this.#rows.set(place, (this.#rows.get(place) ?? 0) + rows);
    if (this.#rows.size > MOMENTS_MAX) this.#widen();
  }

  addAll(endless: number, ends: readonly RowEnd[]): void {
    this.endless += endless;
    for (const [end, rows] of ends) this.add(end, rows);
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

/** The first and the last moment of real ends; 0 = no row ends. */
export function boundsOf(
  files: readonly { readonly firstEnd: number; readonly lastEnd: number }[],
): { readonly firstEnd: number; readonly lastEnd: number } {
  const ending = files.filter(({ lastEnd }) => lastEnd > 0);
  return {
    firstEnd: ending.length === 0 ? 0 : Math.min(...ending.map(({ firstEnd }) => firstEnd)),
    lastEnd: Math.max(0, ...ending.map(({ lastEnd }) => lastEnd)),
  };
}
