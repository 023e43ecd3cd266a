// Parts of hash keys in memory, in order: ranges of a database can only be read in the background, and a command that
// pops the smallest member has to know it in the turn in which it becomes a mutation. What is read stays for the next
// command; what has to make room is packed into a few bytes, one span of a hash key, so that many small collections are read
// at the rate of rows. Invariants: a span has all rows between its ends as reads see them, because whatever is applied goes
// through `note`; a packed one is forgotten with the first change of its hash key; a span that is in use stays until its
// user gives it back.

import { Semaphore } from "../../src/base/async.ts";
import { compareBytes, EMPTY, equalBytes, successor } from "../../src/base/bytes.ts";
import { hashOfGroup } from "../../src/schema/key_format.ts";
import { VALUE_HEADER_BYTES } from "../../src/schema/value_format.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import type {
  BatchOp,
  EngineIterator,
  Entry,
  KnownRows,
  LoadedRows,
  RangeOptions,
  RowMemory,
  WantedRows,
} from "./engine.ts";
import { RecentRows } from "./recent_rows.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** Of all databases of a thread: beyond it, spans that are not in use go, the oldest first. */
const memory = threadMemory.caches.rowRanges;
/** So much of it stays when some go: to find the oldest of a set takes as long as many have gone. */
const ROOM_SHARE = 7 / 8;
/** Spans of one hash key. */
const GROUP_MAX = 8;
/** What a row costs beside its bytes. */
const ROW_BYTES = 200;
/** From so many changes on, rows are merged with them in one pass: a single one moves all rows behind it. */
const MERGED_MIN = 16;
/** From so many on a span is forgotten: to merge 50,000 takes a third of the time that it takes to apply them. */
const FORGOTTEN_MIN = 5000;
/** Fewest rows that are read: the next commands want their neighbours. */
const ROWS_MIN = 64;
/** Rows per iteration of the event loop. A small write needs several iterations, and waits for one block of each load in each. */
const BLOCK_ROWS = 400;
const BLOCK_BYTES = 256 * 1024;
/** Only one load of a thread at a time continues beyond this many rows, because each row takes several objects. */
const LONG_LOAD_ROWS = 10_000;
const longLoads = new Semaphore(1);
/** The assumed length of a long load that asks for a whole collection. */
const EXPECTED_ROWS_MAX = 50_000;

/** A longer span, with what its rows cost, is not packed. */
const PACKED_BYTES_MAX = 16 * 1024;

/** Before each string of a packed span. */
const LENGTH_BYTES = 4;

/** All rows from `from` up to `to`. */
interface KnownSpan {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly rows: readonly Entry[];
}

/** One of those in use, or used lately. */
interface Span extends KnownSpan {
  readonly group: number;
  from: Uint8Array;
  to: Uint8Array;
  rows: Entry[];
  bytes: number;
  users: number;
  /** What was applied while it is being read. */
  changes: BatchOp[] | undefined;
  /** Settles when it has been read. */
  loading: Promise<unknown> | undefined;
  /** A command has looked at it. */
  isAsked: boolean;
  /** Makes room. */
  readonly leave: () => void;
}

/** Spans of all databases of this thread, those used last at the end. */
const spans = new Set<Span>();

/** See the file comment. One per database. */
export class KeptRanges implements RowMemory {
  readonly #range: (options: RangeOptions) => EngineIterator;
  /** By the hash of their hash keys. */
  readonly #groups = new Map<number, Set<Span>>();
  /** What the batch that is being noted changes. */
  readonly #noted = new Map<Span, BatchOp[]>();
  /** Spans that had to make room, by their hash keys. */
  readonly #packed = new RecentRows();
  /** There is something in it. */
  #hasCopies = false;

  constructor(range: (options: RangeOptions) => EngineIterator) {
    this.#range = range;
  }

  find({ from, to, reverse, count }: WantedRows): KnownRows {
    const group = this.#groups.get(hashOfGroup(from));
    const rows: Entry[] = [];
    let edge = reverse ? to : from;
    while (rows.length < count && compareBytes(from, to) < 0) {
      const span = this.#spanAt(group, edge, reverse);
      if (span === undefined) return { rows, edge };
      const left = count - rows.length;
      if (reverse) {
        const end = placeIn(span, edge);
        const start = Math.max(placeIn(span, from), end - left);
        for (let i = end - 1; i >= start; i--) rows.push(span.rows[i]!);
        edge = span.from;
        if (compareBytes(edge, from) <= 0) break;
      } else {
        const start = placeIn(span, edge);
        const end = Math.min(placeIn(span, to), start + left);
        for (let i = start; i < end; i++) rows.push(span.rows[i]!);
        edge = span.to;
        if (compareBytes(edge, to) >= 0) break;
      }
    }
    return { rows, edge: undefined };
  }

  #spanAt(group: ReadonlySet<Span> | undefined, edge: Uint8Array, reverse: boolean) {
    const span = group && spanAt(group, edge, reverse);
    if (span !== undefined) {
      touch(span);
      return span;
    }
    if (!this.#hasCopies) return undefined;
    const packed = this.#packed.find(hashKeyPart(edge), hashOfGroup(edge));
    const known = packed ? unpackRows(packed) : undefined;
    return known !== undefined && isKnown(known, edge, reverse) ? known : undefined;
  }

  /** Requests for the same long range share one load, and one copy of its rows. */
  async load(wanted: WantedRows): Promise<LoadedRows> {
    const group = hashOfGroup(wanted.from);
    const find = (test: (span: Span, wanted: WantedRows) => boolean): Span | undefined =>
      this.#groups.get(group)?.values().find((span) => test(span, wanted));
    const running = wanted.count > LONG_LOAD_ROWS ? find(isLoading) : undefined;
    // A failure is reported to the request that started that load.
    if (running !== undefined) await running.loading!.catch(() => {});
    const known = find(contains);
    if (known !== undefined) {
      known.users++;
      return loadedRowsOf(known);
    }
    evictRanges();
    // Whatever they are views of would live as long as the span.
    const [from, to] = [copyOf(wanted.from), copyOf(wanted.to)];
    const leave = () => this.#pack(span);
    const span: Span = { ...spanOf(group, from, to, leave), users: 1, changes: [] };
    this.#add(span);
    return await (span.loading = this.#read(span, wanted).finally(() => span.loading = undefined));
  }

  async #read(span: Span, { reverse, count }: WantedRows): Promise<LoadedRows> {
    const { from, to } = span;
    const iterator = this.#range({ gte: from, lt: to, reverse });
    try {
      const most = Math.max(count, ROWS_MIN);
      const rows: Entry[] = [];
      let isWhole = false;
      const readUntil = async (end: number): Promise<void> => {
        while (!isWhole && rows.length < end) {
          const block = await iterator.next(Math.min(end - rows.length, BLOCK_ROWS), BLOCK_BYTES);
          isWhole = block.length === 0;
          for (const row of copiesOf(block)) rows.push(row);
        }
      };
      await readUntil(Math.min(most, LONG_LOAD_ROWS));
      if (!isWhole && rows.length < most) {
        await longLoads.run(() => {
          threadMemory.willHandleRows(Math.min(most, EXPECTED_ROWS_MAX));
          return readUntil(most);
        });
      }
      const last = rows.at(-1)?.[0];
      if (!isWhole && last !== undefined) {
        if (reverse) span.from = last;
        else span.to = successor(last);
      }
      if (reverse) rows.reverse();
      span.rows = rows;
    } catch (error) {
      this.#drop(span);
      throw error;
    } finally {
      await iterator.close();
    }
    const changes = span.changes!;
    span.changes = undefined;
    // Cleared meanwhile: a reader finds nothing, and asks again.
    if (!spans.has(span)) return { identity: span, bytes: 0, release: () => {} };
    span.bytes = span.rows.reduce((sum, row) => sum + bytesOf(row), 0);
    memory.charge(span.bytes);
    changeRows(span, changes);
    this.#forgetCovered(span);
    return loadedRowsOf(span);
  }

  begin(from: Uint8Array): void {
    // What is written and not read drives out nothing.
    const leave = () => span.isAsked ? this.#pack(span) : this.#drop(span);
    const span = spanOf(hashOfGroup(from), from, behindAll(from), leave);
    span.bytes = ROW_BYTES;
    memory.charge(span.bytes);
    this.#add(span);
    this.#forgetCovered(span);
    evictRanges();
  }

  /** Updates the cached ranges with a batch that reads see from now on. */
  note(batch: WriteBatch): void {
    if (this.#groups.size === 0 && !this.#hasCopies) return;
    for (let i = 0; i < batch.count; i++) {
      const op = batch.at(i);
      const group = hashOfGroup(op.bytes, op.keyAt, op.keyLength);
      this.#forget(group);
      const held = this.#groups.get(group);
      if (held !== undefined) this.#noteIn(held, batch.opAt(i));
    }
    for (const [span, changes] of this.#noted) changeRows(span, changes);
    this.#noted.clear();
  }

  #noteIn(group: ReadonlySet<Span>, op: BatchOp): void {
    for (const span of group) {
      if (!isWithin(span, op.key)) continue;
      if (span.changes !== undefined) {
        const key = copyOf(op.key);
        span.changes.push(
          op.type === "del" ? { type: "del", key } : { ...op, key, value: copyOf(op.value) },
        );
        continue;
      }
      const noted = this.#noted.get(span);
      if (noted === undefined) this.#noted.set(span, [op]);
      else if (noted.push(op) >= FORGOTTEN_MIN) {
        this.#noted.delete(span);
        this.#drop(span);
      }
    }
  }

  /** Gives back all memory. */
  forget(): void {
    for (const group of this.#groups.values()) for (const span of group) this.#drop(span);
    this.#packed.clear();
    this.#hasCopies = false;
  }

  /** A row with this key may be another from now on, or none. */
  forgetKey(key: Uint8Array): void {
    const group = hashOfGroup(key);
    this.#forget(group);
    for (const span of this.#groups.get(group) ?? []) this.#drop(span);
  }

  #add(span: Span): void {
    let group = this.#groups.get(span.group);
    if (group === undefined) this.#groups.set(span.group, group = new Set());
    group.add(span);
    spans.add(span);
  }

  /** Keeps a span in few bytes. */
  #pack(span: Span): void {
    this.#drop(span);
    if (span.bytes > PACKED_BYTES_MAX) return;
    this.#packed.keep(hashKeyPart(span.from), span.group, packRows(span));
    this.#hasCopies = true;
  }

  /** A row of a hash key is written. */
  #forget(group: number): void {
    if (this.#hasCopies) this.#packed.forget(group);
  }

  #drop(span: Span): void {
    const group = this.#groups.get(span.group);
    if (!spans.delete(span) || group === undefined) return;
    memory.charge(-span.bytes);
    group.delete(span);
    if (group.size === 0) this.#groups.delete(span.group);
  }

  /**
   * The newest span makes those within it superfluous. Others go if they are many, the oldest first: each costs every write
   * to its hash key a look, also when all of its rows were popped.
   */
  #forgetCovered(span: Span): void {
    const group = this.#groups.get(span.group)!;
    for (const other of group) {
      const isCovered = compareBytes(span.from, other.from) <= 0 &&
        compareBytes(other.to, span.to) <= 0;
      const isUsed = other === span || other.users > 0;
      if (!isUsed && (isCovered || group.size > GROUP_MAX)) this.#drop(other);
    }
  }
}

/** Evicts unused spans of this thread while they exceed their limit. @param spared A span that stays in any case. */
export function evictRanges(spared?: object): void {
  if (!memory.isExceeded) return;
  for (const span of spans) {
    if (memory.usedBytes <= ROOM_SHARE * memory.limitBytes) return;
    if (span.users === 0 && span !== spared) span.leave();
  }
}

/** A released span stays until the next eviction even if it exceeds the limit, because queued requests may need it too. */
function loadedRowsOf(span: Span): LoadedRows {
  const release = (): void => {
    span.users--;
    evictRanges(span);
  };
  return { identity: span, bytes: span.bytes, release };
}

function isLoading(span: Span, { from, to }: WantedRows): boolean {
  return span.loading !== undefined && equalBytes(span.from, from) && equalBytes(span.to, to);
}

/** Whether a span has all the rows that a load would read. */
function contains(span: Span, { from, to, reverse, count }: WantedRows): boolean {
  if (span.changes !== undefined || !isKnown(span, reverse ? to : from, reverse)) return false;
  const isWhole = compareBytes(span.from, from) <= 0 && compareBytes(to, span.to) <= 0;
  return isWhole || placeIn(span, to) - placeIn(span, from) >= count;
}

function spanOf(group: number, from: Uint8Array, to: Uint8Array, leave: () => void): Span {
  const parts = { changes: undefined, loading: undefined, isAsked: false, leave };
  return { group, from, to, rows: [], bytes: 0, users: 0, ...parts };
}

function touch(span: Span): void {
  span.isAsked = true;
  spans.delete(span);
  spans.add(span);
}

/** The span that knows the row at a key, or if reversed the one before it. */
function spanAt(group: ReadonlySet<Span>, edge: Uint8Array, reverse: boolean): Span | undefined {
  for (const span of group) {
    if (span.changes !== undefined) continue;
    if (isKnown(span, edge, reverse)) return span;
  }
  return undefined;
}

function isKnown({ from, to }: KnownSpan, edge: Uint8Array, reverse: boolean): boolean {
  const [low, high] = [compareBytes(from, edge), compareBytes(edge, to)];
  return reverse ? low < 0 && high <= 0 : low <= 0 && high < 0;
}

/** How many rows of a span are before a key. Most reads are of all that it has. */
function placeIn({ from, to, rows }: KnownSpan, key: Uint8Array): number {
  if (compareBytes(key, to) >= 0) return rows.length;
  return compareBytes(key, from) <= 0 ? 0 : placeOf(rows, key);
}

/** How many rows are before a key. @param low So many are known to be */
function placeOf(rows: readonly Entry[], key: Uint8Array, low = 0): number {
  let high = rows.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareBytes(rows[middle]![0], key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function isWithin({ from, to }: Span, key: Uint8Array): boolean {
  return compareBytes(key, from) >= 0 && compareBytes(key, to) < 0;
}

/** Does what was applied, in its order. */
function changeRows(span: Span, ops: readonly BatchOp[]): void {
  // One that was read may have become shorter than what was asked for.
  const own = ops.filter(({ key }) => isWithin(span, key));
  const before = span.bytes;
  if (own.length < MERGED_MIN) { for (const op of own) changeRow(span, op); }
  else mergeRows(span, own);
  memory.charge(span.bytes - before);
}

function changeRow(span: Span, op: BatchOp): void {
  const { rows } = span;
  const at = placeOf(rows, op.key);
  const isThere = at < rows.length && equalBytes(rows[at]![0], op.key);
  if (isThere) span.bytes -= bytesOf(rows[at]!);
  const row = rowOf(op);
  if (row !== undefined) span.bytes += bytesOf(row);
  rows.splice(at, isThere ? 1 : 0, ...(row === undefined ? [] : [row]));
}

function mergeRows(span: Span, ops: readonly BatchOp[]): void {
  const { rows } = span;
  const merged: Entry[] = [];
  // Operations on one key keep their order.
  const sorted = ops.toSorted((a, b) => compareBytes(a.key, b.key));
  let at = 0;
  for (let i = 0; i < sorted.length; i++) {
    const op = sorted[i]!;
    const next = sorted[i + 1];
    if (next !== undefined && equalBytes(next.key, op.key)) continue;
    const isNext = at < rows.length && equalBytes(rows[at]![0], op.key);
    const place = isNext ? at : placeOf(rows, op.key, at);
    while (at < place) merged.push(rows[at++]!);
    if (at < rows.length && equalBytes(rows[at]![0], op.key)) span.bytes -= bytesOf(rows[at++]!);
    const row = rowOf(op);
    if (row === undefined) continue;
    span.bytes += bytesOf(row);
    merged.push(row);
  }
  while (at < rows.length) merged.push(rows[at++]!);
  span.rows = merged;
}

function rowOf(op: BatchOp): Entry | undefined {
  return op.type === "del" ? undefined : [copyOf(op.key), copyOf(op.value)];
}

function bytesOf([key, value]: Entry): number {
  return key.length + value.length + ROW_BYTES;
}

/** The smallest key above all that begin with these bytes, of which one is no ff. */
function behindAll(start: Uint8Array): Uint8Array {
  let length = start.length;
  while (start[length - 1] === 0xff) length--;
  const next = start.slice(0, length);
  next[length - 1]!++;
  return next;
}

function copyOf(view: Uint8Array): Uint8Array {
  return new Uint8Array(view);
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
function packRows({ from, to, rows }: KnownSpan): Uint8Array {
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
function unpackRows(packed: Uint8Array): KnownSpan {
  let at = 0;
  const next = (): Uint8Array => {
    const start = at + LENGTH_BYTES;
    let length = 0;
    while (at < start) length = length * 0x100 + packed[at++]!;
    return packed.subarray(start, at += length);
  };
  const [from, to] = [next(), next()];
  const rows: Entry[] = [];
  while (at < packed.length) rows.push([next(), next()]);
  return { from, to, rows };
}

/** What all raw keys of a hash key begin with. */
function hashKeyPart(raw: Uint8Array): Uint8Array {
  return raw.subarray(0, 2 + ((raw[0]! << 8) | raw[1]!));
}
