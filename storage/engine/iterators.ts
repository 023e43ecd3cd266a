// Iterators that wrap those of a database. One waits until the database is open, and the other adds the rows that it lacks.

import { EMPTY, successor } from "../../src/base/bytes.ts";
import { compareHeads } from "../../src/schema/read_view.ts";
import { entriesOf, EntryRows, type Rows } from "../../src/schema/row_page.ts";
import type { ChangeCursor, WriteBatch } from "../../src/schema/write_batch.ts";
import type { Probe } from "../../src/space/empty_spans.ts";
import {
  BUDGET_ROW_BYTES,
  type EngineIterator,
  type Entry,
  type PinnedBuffer,
  type RangeOptions,
} from "./engine.ts";

/** A change may delete a stored row, so a merge reads up to this many more rows than it needs, or as many as it has skipped. */
const SPARE_ROWS = 8;

/** The bounds of a range as `from` up to but excluding `to`. As in LevelDB, an inclusive bound overrides an exclusive one. */
export function boundsOf(
  { gte, gt, lt, lte }: RangeOptions,
): [from: Uint8Array, to: Uint8Array | undefined] {
  return [gte ?? (gt ? successor(gt) : EMPTY), lte ? successor(lte) : lt];
}

/** {@link EngineIterator.nextRows} of any iterator. */
export async function nextRows(
  iterator: EngineIterator,
  count: number,
  bytesMax: number,
): Promise<Rows> {
  return await iterator.nextRows?.(count, bytesMax) ??
    new EntryRows(await iterator.next(count, bytesMax));
}

/** A range of a database that is still opening. */
export class LateIterator implements EngineIterator {
  pinned: readonly PinnedBuffer[] | undefined;
  readonly #inner: Promise<EngineIterator>;
  #target: Uint8Array | undefined;

  constructor(inner: Promise<EngineIterator>) {
    this.#inner = inner;
    inner.then(({ pinned }) => this.pinned = pinned, () => {
      // Reported by `next`.
    });
  }

  seek(key: Uint8Array): void {
    this.#target = key;
  }

  async next(count: number, bytesMax?: number): Promise<Entry[]> {
    const inner = await this.#inner;
    if (this.#target !== undefined) inner.seek(this.#target);
    this.#target = undefined;
    return await inner.next(count, bytesMax);
  }

  async close(): Promise<void> {
    const inner = await this.#inner.catch(() => undefined);
    await inner?.close();
  }
}

/** A snapshot of a range of a database, with the changes of a batch or a read view on top. */
export class MergingIterator implements EngineIterator {
  readonly #stored: EngineIterator;
  readonly #changes: ChangeCursor;
  readonly #batches: readonly PinnedBuffer[] | undefined;
  readonly #options: RangeOptions;
  #probe: Probe | undefined;
  /** The stored rows that were read last, and how many of them are consumed. */
  #block: readonly Entry[] = [];
  #at = 0;
  #hasEnded = false;

  /** @param stored The same range of the database. @param probe Observes the first rows. */
  constructor(
    stored: EngineIterator,
    changes: Pick<WriteBatch, "cursor"> & { readonly batches?: readonly WriteBatch[] },
    options: RangeOptions,
    probe?: Probe,
  ) {
    this.#stored = stored;
    this.#changes = changes.cursor(...boundsOf(options), options.reverse);
    this.#batches = this.#changes.key === undefined ? undefined : changes.batches;
    this.#options = options;
    this.#probe = probe;
  }

  get pinned(): readonly PinnedBuffer[] {
    return [...this.#stored.pinned ?? [], ...this.#batches ?? []];
  }

  seek(key: Uint8Array): void {
    this.#report(undefined);
    // The range may have been shortened by a part without rows, and LevelDB ends an iterator that seeks outside of its range.
    const { gte, lte, reverse } = this.#options;
    const first = (reverse ? lte : gte) ?? key;
    if (compareHeads(key, first, reverse === true) < 0) key = first;
    this.#stored.seek(key);
    this.#changes.seek(key);
    this.#block = [];
    this.#at = 0;
    this.#hasEnded = false;
  }

  /** Whether all that is left is what the database has not returned yet. */
  get #isPlain(): boolean {
    return this.#changes.key === undefined && this.#at === this.#block.length;
  }

  async nextRows(count: number, bytesMax = Infinity): Promise<Rows> {
    if (!this.#isPlain) return new EntryRows(await this.next(count, bytesMax));
    const rows = await nextRows(this.#stored, count, bytesMax);
    if (this.#probe === undefined || count <= 0 || bytesMax <= 0) return rows;
    // A probe ends at the first row that does not expire.
    this.#report(entriesOf(rows, rows.length > 0 && rows.expireTs(0) === 0 ? 1 : rows.length));
    return rows;
  }

  async next(count: number, bytesMax = Infinity): Promise<Entry[]> {
    const entries =
      await (this.#isPlain ? this.#stored.next(count, bytesMax) : this.#merge(count, bytesMax));
    if (count > 0 && bytesMax > 0) this.#report(entries);
    return entries;
  }

  async #merge(count: number, bytesMax: number): Promise<Entry[]> {
    const changes = this.#changes;
    const { reverse = false, values = true, budget } = this.#options;
    const entries: Entry[] = [];
    for (let bytes = 0, skipped = 0; entries.length < count && bytes < bytesMax;) {
      if (this.#at === this.#block.length && !this.#hasEnded) {
        const spare = Math.min(changes.remaining, SPARE_ROWS + skipped);
        this.#block = await this.#stored.next(count - entries.length + spare, bytesMax - bytes);
        this.#at = 0;
        this.#hasEnded = this.#block.length === 0;
      }
      let entry = this.#block[this.#at];
      if (entry === undefined && changes.key === undefined) break;
      const order = compareHeads(entry?.[0], changes.key, reverse);
      if (order <= 0) this.#at++;
      if (order >= 0) {
        entry = changes.value && [changes.key!, values ? changes.value : EMPTY];
        if (entry) budget?.spend(entry[0].length + entry[1].length + BUDGET_ROW_BYTES);
        changes.next();
      }
      if (entry === undefined) skipped++;
      else {
        entries.push(entry);
        bytes += entry[0].length + entry[1].length;
      }
    }
    return entries;
  }

  #report(rows: readonly Entry[] | undefined): void {
    if (this.#probe?.(rows) === false) this.#probe = undefined;
  }

  close(): Promise<void> {
    this.#report(undefined);
    return this.#stored.close();
  }
}
