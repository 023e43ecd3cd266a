// The cache of a database's committed rows. Single rows, absent rows and small evicted ranges are bytes in a ring
// (recent_rows.ts), and ranges that are in use are spans. Invariant: every applied batch passes through `apply`, which updates the
// spans and invalidates the ring. docs/ARCHITECTURE.md, "Write batches and read views".

import { Semaphore } from "../../src/base/async.ts";
import { compareBytes, EMPTY, equalBytes } from "../../src/base/bytes.ts";
import { encloses } from "../../src/base/key_ranges.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { hashOfGroup } from "../../src/schema/key_format.ts";
import {
  edgeAfter,
  type Entry,
  type KnownRows,
  restOfRange,
  type RowRange,
  RowSpan,
  SpanIndex,
} from "../../src/schema/row_span.ts";
import { EMPTY_PAGE, entriesOf, type RowPage } from "../../src/schema/row_page.ts";
import { VALUE_HEADER_BYTES } from "../../src/schema/value_format.ts";
import { type ChangeCursor, WriteBatch } from "../../src/schema/write_batch.ts";
import type { Engine, LoadedRows, RangeBudget, RowMemory } from "./engine.ts";
import { hashOf, RecentRows } from "./recent_rows.ts";

/** The budget of the spans of all databases of a thread. */
const memory = threadMemory.caches.rowRanges;
/** Eviction stops at this part of the budget. It runs in bulk, because finding the first entry of a Set steps over deleted ones. */
const EVICTION_TARGET = 7 / 8;
/** Every write to a hash key examines all its spans, including those whose rows were all popped. */
const SPANS_PER_KEY = 8;
/** The memory of a row besides its bytes. */
const ROW_BYTES = 200;
/** A span with this many changes is dropped, because merging 50,000 takes a third of the time that it takes to apply them. */
const DROPPED_CHANGES_MIN = 5000;
/** Rows per iteration of the event loop. A small write needs several iterations, and waits for one block of each load in each. */
const BLOCK_ROWS = 400;
const BLOCK_BYTES = 256 * 1024;
/** A load stops at this size, so that its request can give up before large rows exhaust the memory. */
const LOAD_BYTES_MAX = 32 * 1024 * 1024;
/** Only one load of a thread at a time continues beyond this many rows, because each row takes several objects. */
const LONG_LOAD_ROWS = 10_000;
const longLoads = new Semaphore(1);
/** A larger span is not moved to the ring when it is evicted. */
const PACKED_BYTES_MAX = 16 * 1024;
/** A range that was read straight from the database is added to the ring up to this size. */
const SMALL_ROWS_MAX = 32;
const SMALL_BYTES_MAX = 4096;
/** The length prefix of each byte string in a packed span. */
const LENGTH_BYTES = 4;

class CachedSpan extends RowSpan {
  /** What it has charged to the budget. */
  bytes = 0;
  /** The requests that hold it in memory. */
  users = 0;
  /** Set while its rows are being read: the operations that were applied since their snapshot. */
  missed: WriteBatch | undefined;
  loading: Promise<void> | undefined;

  constructor(from: Uint8Array, to: Uint8Array, readonly evict: (span: CachedSpan) => void) {
    // A view would retain the whole buffer of its request.
    super(new Uint8Array(from), new Uint8Array(to));
  }

  charge(bytes: number): void {
    this.bytes += bytes;
    memory.charge(bytes);
  }

  update(changes: ChangeCursor): void {
    this.merge(changes, (row, old) => {
      this.charge(bytesOf(row) - bytesOf(old));
      return row && [new Uint8Array(row[0]), new Uint8Array(row[1])];
    });
  }
}

/** The spans of all databases of this thread, least recently used first. */
const spans = new Set<CachedSpan>();
/** What writes have added to the spans since the last eviction. */
let addedBytes = 0;

/** There is one per database. */
export class RowCache implements RowMemory {
  readonly #source: Pick<Engine, "get" | "range">;
  readonly #rows = new RecentRows();
  readonly #spans = new SpanIndex<CachedSpan>();
  /** One evicted span per hash key. It is created on demand, which saves tables without ranges a hash per written row. */
  #packed: RecentRows | undefined;

  /** @param source Its ranges include all applied batches. */
  constructor(source: Pick<Engine, "get" | "range">) {
    this.#source = source;
  }

  /** Reads a row that no buffered batch changes. */
  get(key: Uint8Array): Uint8Array | undefined {
    const hash = hashOf(key, 0, key.length);
    const cached = this.#rows.find(key, hash);
    if (cached !== undefined) return cached ?? undefined;
    const stored = this.#source.get(key);
    this.#rows.note(key, hash, stored ?? null);
    return stored;
  }

  /** Whether {@link get} can do without the database. */
  has(key: Uint8Array): boolean {
    return this.#rows.peek(key, hashOf(key, 0, key.length)) !== undefined;
  }

  find(range: RowRange): KnownRows {
    let rows: readonly Entry[] = [];
    while (compareBytes(range.from, range.to) < 0) {
      const part = this.#spanAt(range)?.read(range);
      if (part === undefined) return { rows, edge: range.reverse ? range.to : range.from };
      rows = rows.length === 0 ? part.rows : rows.concat(part.rows);
      if (part.edge === undefined) break;
      range = restOfRange(range, part.edge, range.count - part.rows.length);
    }
    return { rows, edge: undefined };
  }

  /** Whether a range starts in a span, which may be packed. */
  hasSpanAt(range: RowRange): boolean {
    return this.#spans.near(range.from).some((span) => !span.missed && span.hasStartOf(range)) ||
      this.#packedAt(range, false) !== undefined;
  }

  /** Keeps all rows that a range has now, if they are so few that the seek costs more than they do. */
  keepIfSmall(range: RowRange, pages: readonly RowPage[]): void {
    const [page = EMPTY_PAGE, second] = pages;
    if (second !== undefined || page.length > SMALL_ROWS_MAX || page.dataBytes > SMALL_BYTES_MAX) {
      return;
    }
    this.#pack(RowSpan.of(range, { rows: entriesOf(page), edge: undefined }));
  }

  #pack(span: RowSpan): void {
    this.#packed ??= new RecentRows();
    this.#packed.keep(hashKeyPart(span.from), hashOfGroup(span.from), packRows(span));
  }

  #packedAt(range: RowRange, hasRows: boolean): RowSpan | undefined {
    const [key, hash] = [hashKeyPart(range.from), hashOfGroup(range.from)];
    const packed = hasRows ? this.#packed?.find(key, hash) : this.#packed?.peek(key, hash);
    const span = packed ? unpackRows(packed, hasRows) : undefined;
    return span?.hasStartOf(range) ? span : undefined;
  }

  #spanAt(range: RowRange): RowSpan | undefined {
    for (const span of this.#spans.near(range.from)) {
      if (span.missed !== undefined || !span.hasStartOf(range)) continue;
      spans.delete(span);
      spans.add(span);
      return span;
    }
    return this.#packedAt(range, true);
  }

  async load(
    range: RowRange,
    aheadRows = 0,
    aheadBytes = 0,
    budget?: RangeBudget,
  ): Promise<LoadedRows> {
    const { from, to } = range;
    // Requests for the same long range share one load. A failure is reported to the request that started it.
    const running = range.count > LONG_LOAD_ROWS && this.#spans.near(from)
      .find((span) => span.missed && equalBytes(span.from, from) && equalBytes(span.to, to));
    if (running) {
      budget?.extend();
      await running.loading!.catch(() => {});
    }
    const known = this.#spans.near(from).find((span) => !span.missed && span.readAll(range));
    const span = known ?? this.#add(from, to);
    span.users++;
    if (known === undefined) {
      await (span.loading = this.#fill(
        span,
        range,
        this.#read(range, aheadRows, aheadBytes, budget),
      ));
    }
    // A released span stays until the next eviction even if it exceeds the limit, because queued requests may need it too.
    const release = (): void => {
      span.users--;
      evictRanges(span);
    };
    return { identity: span, bytes: span.bytes, release };
  }

  async #fill(span: CachedSpan, range: RowRange, reading: Promise<KnownRows>): Promise<void> {
    const missed = span.missed = new WriteBatch();
    const known = await reading.catch((error) => {
      this.#drop(span);
      throw error;
    });
    // If it was dropped in the meantime, its request finds nothing and asks again.
    if (!spans.has(span)) return;
    Object.assign(
      span,
      RowSpan.of({ ...range, from: span.from, to: span.to, count: Infinity }, known),
    );
    span.missed = undefined;
    span.charge(span.rows.reduce((sum, row) => sum + bytesOf(row), ROW_BYTES));
    span.update(missed.cursor(span.from, span.to));
    this.#dropCovered(span);
  }

  async #read(
    range: RowRange,
    aheadRows: number,
    aheadBytes: number,
    budget: RangeBudget | undefined,
  ): Promise<KnownRows> {
    const { from, to, reverse, count } = range;
    const iterator = this.#source.range({ gte: from, lt: to, reverse, budget });
    const most = Math.max(count, aheadRows);
    const rows: Entry[] = [];
    let [bytes, total, hasEnded] = [0, 0, false];
    const needs = (end: number): boolean =>
      !hasEnded && total <= LOAD_BYTES_MAX && rows.length < end &&
      (rows.length < count || bytes < aheadBytes);
    const readUntil = async (end: number): Promise<void> => {
      while (needs(end)) {
        const block = await iterator.next(Math.min(end - rows.length, BLOCK_ROWS), BLOCK_BYTES);
        hasEnded = block.length === 0;
        for (const row of copiesOf(block)) {
          total += bytesOf(row);
          if (rows.push(row) >= count) bytes += bytesOf(row);
        }
      }
    };
    try {
      await readUntil(Math.min(most, LONG_LOAD_ROWS));
      if (needs(most)) {
        await longLoads.run(() => readUntil(most));
      }
    } finally {
      await iterator.close();
    }
    return { rows, edge: hasEnded ? undefined : edgeAfter(rows, reverse) };
  }

  begin(prefix: Uint8Array): void {
    const span = this.#add(prefix, behindAll(prefix));
    span.charge(ROW_BYTES);
    this.#dropCovered(span);
  }

  /** Takes a batch that reads see from now on. */
  apply(batch: WriteBatch): void {
    this.#invalidateRing(batch);
    const before = memory.usedBytes;
    for (const [span, positions] of this.#spans.changedBy(batch, 0)) {
      if (span.missed !== undefined) {
        for (const i of positions) span.missed.overwrite(batch.at(i).key(), batch.at(i).value());
      } else if (positions.length >= DROPPED_CHANGES_MIN) this.#drop(span);
      else span.update(batch.cursorOver(positions));
    }
    // Evicting after every write would drop a large span that queued requests need, and the next tick may be many writes away.
    addedBytes = Math.max(0, addedBytes + memory.usedBytes - before);
    if (addedBytes > memory.limitBytes) evictRanges();
  }

  /** Drops what a batch has changed at an unknown time. */
  invalidate(batch: WriteBatch): void {
    this.#invalidateRing(batch);
    for (const [span] of this.#spans.changedBy(batch, 0)) this.#drop(span);
  }

  /** Drops all rows. */
  forget(): void {
    for (const span of this.#spans.all) this.#drop(span);
    this.#rows.clear();
    this.#packed = undefined;
  }

  #invalidateRing(batch: WriteBatch): void {
    for (let i = 0; i < batch.count; i++) {
      const { bytes, keyAt, keyLength } = batch.at(i);
      this.#rows.forget(hashOf(bytes, keyAt, keyLength));
      this.#packed?.forget(hashOfGroup(bytes, keyAt, keyLength));
    }
  }

  #add(from: Uint8Array, to: Uint8Array): CachedSpan {
    evictRanges();
    const span = new CachedSpan(from, to, this.#evict);
    this.#spans.add(span);
    spans.add(span);
    return span;
  }

  /** A span that was never read is packed too, because a queued job is first read when it is the oldest. */
  readonly #evict = (span: CachedSpan): void => {
    this.#drop(span);
    if (span.bytes <= PACKED_BYTES_MAX) this.#pack(span);
  };

  #drop(span: CachedSpan): void {
    if (!spans.delete(span)) return;
    memory.charge(-span.bytes);
    this.#spans.delete(span);
  }

  /** Drops the unused spans that a new one covers, and the oldest ones if its hash key has too many. */
  #dropCovered(span: CachedSpan): void {
    for (const other of this.#spans.near(span.from)) {
      if (other === span || other.users > 0) continue;
      const isSurplus = this.#spans.near(span.from).length > SPANS_PER_KEY;
      if (isSurplus || encloses(span, other)) this.#drop(other);
    }
  }
}

/** Evicts unused spans of this thread while they exceed their limit. @param spared A span that stays in any case. */
export function evictRanges(spared?: object): void {
  if (spared === undefined) addedBytes = 0;
  if (!memory.isExceeded) return;
  for (const span of spans) {
    if (memory.usedBytes <= EVICTION_TARGET * memory.limitBytes) return;
    if (span.users === 0 && span !== spared) span.evict(span);
  }
}

function bytesOf(row: Entry | undefined): number {
  return row === undefined ? 0 : row[0].length + row[1].length + ROW_BYTES;
}

/** The smallest key above all that begin with these bytes, of which one is no ff. */
function behindAll(start: Uint8Array): Uint8Array {
  let length = start.length;
  while (start[length - 1] === 0xff) length--;
  const next = start.slice(0, length);
  next[length - 1]!++;
  return next;
}

/** Rows of a span in one array, which goes with the last of them: an array for each part takes several times as long. */
function copiesOf(block: readonly Entry[]): Entry[] {
  const bytes = new Uint8Array(
    block.reduce((sum, [key, value]) => sum + key.length + value.length, 0),
  );
  const { buffer } = bytes;
  let at = 0;
  const copy = (part: Uint8Array): Uint8Array => {
    bytes.set(part, at);
    at += part.length;
    return new Uint8Array(buffer, at - part.length, part.length);
  };
  // Set members that were added together have the same value, which is only a header.
  let last = EMPTY;
  return block.map(([key, value]) => {
    if (value.length > VALUE_HEADER_BYTES || !equalBytes(value, last)) last = copy(value);
    return [copy(key), last];
  });
}

/** A span in one array: as objects, a row of 60 bytes takes 300 and more, which V8's collector has to go through. */
function packRows({ from, to, rows }: RowSpan): Uint8Array {
  const parts = [from, to, ...rows.flat()];
  let length = 0;
  for (const part of parts) length += LENGTH_BYTES + part.length;
  const packed = new Uint8Array(length);
  const view = new DataView(packed.buffer);
  let at = 0;
  for (const part of parts) {
    view.setUint32(at, part.length);
    packed.set(part, at += LENGTH_BYTES);
    at += part.length;
  }
  return packed;
}

/** Views of what {@link packRows} was given. */
function unpackRows(packed: Uint8Array, hasRows: boolean): RowSpan {
  let at = 0;
  const next = (): Uint8Array => {
    const start = at + LENGTH_BYTES;
    let length = 0;
    while (at < start) length = length * 0x100 + packed[at++]!;
    return packed.subarray(start, at += length);
  };
  const [from, to] = [next(), next()];
  const rows: Entry[] = [];
  while (hasRows && at < packed.length) rows.push([next(), next()]);
  return new RowSpan(from, to, rows);
}

/** What all raw keys of a hash key begin with. */
function hashKeyPart(raw: Uint8Array): Uint8Array {
  return raw.subarray(0, 2 + ((raw[0]! << 8) | raw[1]!));
}
