// Key spans of one database that are known to hold no live row, although a read would have to step over their tombstones or
// expired rows one by one: the consumed front of a queue, or rows that wait for the sweeper. A range that starts in such a span
// starts at its far end instead. Invariant: every row in a span, stored or on its way to the database, has expired by the
// span's `expiredBy`. docs/internals/storage.md, "Reclamation".

import { compareBytes, latin, successor } from "../base/bytes.ts";
import { isExpired } from "../schema/value_format.ts";
import { REMOVED } from "../schema/body_ops.ts";
import type { WriteBatch } from "../schema/write_batch.ts";

/** Expired rows that a read has passed over, by one of their keys (one character per byte). */
export interface SkippedRows {
  readonly key: string;
  readonly bytes: number;
}

/** A read that has no use for expired rows. */
export interface LiveRead {
  /** Seconds since 2016. */
  readonly nowSeconds: number;
  /** Collects the long runs of expired rows that the read meets. */
  readonly skipped?: SkippedRows[] | undefined;
}

/** From `start` up to but excluding `end`. */
export interface KeyRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** It is read from its end. */
  readonly reverse: boolean;
}

type Row = readonly [key: Uint8Array, stored: Uint8Array];

/** Takes each block of a range's rows: an empty one at its end, `undefined` if it is closed. @returns Whether it wants more. */
export type Probe = (rows: readonly Row[] | undefined) => boolean;

interface Span extends KeyRange {
  start: Uint8Array;
  end: Uint8Array;
  /** Seconds since 2016; 0 if the span has no rows at all. */
  expiredBy: number;
}

const SPANS_MAX = 16;
/** Ranges that are observed at a time. */
const PROBES_MAX = 16;
/** One deleted key in this many is remembered. A span without such a key has few tombstones and is not worth keeping. */
const DELETES_PER_SAMPLE = 128;
const SAMPLES_MAX = 32;
/** Fewer expired rows are not worth a span. */
const EXPIRED_ROWS_MIN = 128;
/** The sweeper collects the entries of {@link LiveRead.skipped} every second. */
const SKIPPED_MAX = 1024;
/** LevelDB skips a block that it cannot read and says so only at the end of a range, so no span is trusted for long. */
const KEEP_MS = 5000;
/** Spans of expired rows are kept longer, because reading them again costs several times as much. */
const KEEP_EXPIRED_MS = 60_000;

/** See the file comment. */
export class EmptySpans {
  /** The most recently used one is last. */
  #spans: Span[] = [];
  /** Ranges whose first live key is not known yet; puts shorten them too. */
  readonly #probes: Span[] = [];
  #samples: Uint8Array[] = [];
  #deletes = 0;
  #forgetAt = 0;
  #forgetExpiredAt = 0;

  /** @param now Monotonic ms. */
  tick(now: number): void {
    if (now < this.#forgetAt) return;
    this.#forgetAt = now + KEEP_MS;
    // The next range that passes one of them learns it again.
    this.#samples = [...this.#samples, ...this.#spans.map(({ start }) => start)].slice(
      -SAMPLES_MAX,
    );
    const keepsExpired = now < this.#forgetExpiredAt;
    if (!keepsExpired) this.#forgetExpiredAt = now + KEEP_EXPIRED_MS;
    this.#spans = this.#spans.filter(({ expiredBy }) => keepsExpired && expiredBy > 0);
  }

  /** Takes a batch no later than reads see it. */
  apply(batch: WriteBatch): void {
    for (let i = 0; i < batch.count; i++) {
      const op = batch.at(i);
      if (op.valueLength === REMOVED) {
        if (++this.#deletes % DELETES_PER_SAMPLE !== 0) continue;
        if (this.#samples.push(new Uint8Array(op.key())) > SAMPLES_MAX) this.#samples.shift();
      } else if (this.#spans.length + this.#probes.length > 0) {
        const key = op.key();
        for (const span of this.#spans) stopAt(span, key);
        for (const span of this.#probes) stopAt(span, key);
      }
    }
  }

  /** The part of a range that may have rows, or live rows. It is the same object if nothing is known. */
  skip(range: KeyRange, live?: LiveRead): KeyRange {
    const span = this.#spanAt(range, live);
    if (span === undefined) return range;
    return range.reverse ? { ...range, end: span.start } : { ...range, start: span.end };
  }

  /**
   * Observes a range that is created now, that sees all batches so far, and is read as {@link skip} has shortened it.
   *
   * @returns What must be called until it returns false; `undefined` if the range is of no interest.
   */
  probe(range: KeyRange, live?: LiveRead): Probe | undefined {
    if (this.#probes.length === PROBES_MAX) return undefined;
    if (live === undefined && !this.#hasTombstones(range)) return undefined;
    const known = this.#spanAt(range, live);
    const { reverse } = range;
    const probe: Span = {
      start: new Uint8Array(reverse ? range.start : (known ?? range).start),
      end: new Uint8Array(reverse ? (known ?? range).end : range.end),
      reverse,
      expiredBy: known?.expiredBy ?? 0,
    };
    this.#probes.push(probe);
    const run = { rows: 0, bytes: 0 };
    return (rows) => {
      const goesOn = rows !== undefined && this.#learn(probe, rows, run, live);
      if (!goesOn) this.#probes.splice(this.#probes.indexOf(probe), 1);
      return goesOn;
    };
  }

  /** @param run The expired rows that the range has returned so far, and their unreported bytes. */
  #learn(
    probe: Span,
    rows: readonly Row[],
    run: { rows: number; bytes: number },
    live: LiveRead | undefined,
  ): boolean {
    let count = 0;
    for (const [key, stored] of rows) {
      if (live === undefined || !isExpired(stored, live.nowSeconds)) break;
      probe.expiredBy = Math.max(probe.expiredBy, live.nowSeconds);
      run.bytes += key.length + stored.length;
      count++;
    }
    run.rows += count;
    const span = { ...probe };
    const goesOn = count > 0 && count === rows.length;
    const edge = rows[goesOn ? count - 1 : count]?.[0];
    if (edge !== undefined) stopAt(span, edge);
    const isLong = run.rows >= EXPIRED_ROWS_MIN;
    if (isLong && count > 0 && live?.skipped !== undefined && live.skipped.length < SKIPPED_MAX) {
      live.skipped.push({ key: latin(rows[0]![0]), bytes: run.bytes });
      run.bytes = 0;
    }
    if (isLong || this.#hasTombstones(span)) {
      this.#samples = this.#samples.filter((key) => !contains(span, key));
      this.#spans = [...this.#spans.filter((other) => !replaces(span, other)), span]
        .slice(-SPANS_MAX);
    }
    return goesOn;
  }

  /** A span stands for the samples that it has replaced. */
  #hasTombstones(range: KeyRange): boolean {
    return this.#samples.some((key) => contains(range, key)) ||
      this.#spans.some(({ start, expiredBy }) => expiredBy === 0 && contains(range, start));
  }

  /** The span that reaches furthest among those in which a range starts. */
  #spanAt({ start, end, reverse }: KeyRange, live: LiveRead | undefined): Span | undefined {
    const edge = reverse ? end : start;
    let best: Span | undefined;
    for (const span of this.#spans) {
      if (span.reverse !== reverse || span.expiredBy > (live?.nowSeconds ?? 0)) continue;
      if (compareBytes(edge, span.start) < 0 || compareBytes(edge, span.end) > 0) continue;
      const lead = best &&
        (reverse ? compareBytes(best.start, span.start) : compareBytes(span.end, best.end));
      if (lead === undefined || lead > 0) best = span;
    }
    if (best !== undefined) this.#spans.push(...this.#spans.splice(this.#spans.indexOf(best), 1));
    return best;
  }
}

function contains({ start, end }: KeyRange, key: Uint8Array): boolean {
  return compareBytes(key, end) < 0 && compareBytes(key, start) >= 0;
}

/** A span without rows is not replaced by one with expired rows, which fewer ranges may use. */
function replaces(span: Span, other: Span): boolean {
  return span.reverse === other.reverse && (span.expiredBy === 0 || other.expiredBy > 0) &&
    compareBytes(span.start, other.start) <= 0 && compareBytes(span.end, other.end) >= 0;
}

/** Shortens a span so that a read in its direction leaves it just before a key. */
function stopAt(span: Span, key: Uint8Array): void {
  if (!contains(span, key)) return;
  if (span.reverse) span.start = successor(key);
  else span.end = new Uint8Array(key);
}
