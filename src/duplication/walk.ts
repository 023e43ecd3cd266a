// A comparison of a partition's rows with those of another cluster, range by range in the order of keys: first a sum, then a
// number for each row, then the rows that are wanted. A target that has nothing in a range gets the next ones as they are:
// so a comparison is the first copy, too. docs/internals/duplication.md, "Comparing".

import { compareBytes, EMPTY, hashBytes } from "../base/bytes.ts";
import { crc32 } from "../base/crc.ts";
import type { SeenUntil } from "../schema/messages/dup_rpc.ts";
import { clusterIdOf, isExpired, isTombstone, userDataOf } from "../schema/value_format.ts";

/** Sorts the rows of a range. */
export function toRange(
  all: readonly StoredRow[],
  rest: Omit<Range, "rows" | "living" | "due">,
): Range {
  const living = all.filter(({ value }) => !isExpired(value, rest.nowSeconds));
  const deleted = all.filter(({ value }) => isTombstone(value));
  const ended = all.filter(({ value }) => isExpired(value, rest.nowSeconds) && !isTombstone(value));
  const due = living.length + deleted.length;
  return { ...rest, rows: [...living, ...deleted, ...ended], living: living.length, due };
}

/** Divides a range into at most `count` consecutive ones of similar size. */
export function divideRange(range: Range, count: number): Range[] {
  const rows = range.rows.toSorted((a, b) => compareBytes(a.key, b.key));
  const sizeOf = ({ key, value }: StoredRow): number => key.length + value.length;
  const share = rows.reduce((sum, row) => sum + sizeOf(row), 0) / count;
  const parts: Range[] = [];
  let [after, first, bytes] = [range.after, 0, 0];
  for (const [i, row] of rows.slice(0, -1).entries()) {
    bytes += sizeOf(row);
    if (bytes < share) continue;
    parts.push(toRange(rows.slice(first, i + 1), { ...range, after, until: row.key }));
    [after, first, bytes] = [row.key, i + 1, 0];
  }
  return [...parts, toRange(rows.slice(first), { ...range, after })];
}

/** A row as it is stored. */
export interface StoredRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Rows of the source for one target, between two keys. */
export interface Range {
  /** Behind this key; empty = from the first row on. */
  readonly after: Uint8Array;
  /** Up to this key; empty = to the last row. */
  readonly until: Uint8Array;
  /** Living ones first, then tombstones, then what has ended: a version, too, which may be newer than one of the target. */
  readonly rows: readonly StoredRow[];
  readonly living: number;
  /** The target must have so many of them: also tombstones, for a third cluster may still send what they removed. */
  readonly due: number;
  /** By the source's clock, when it read them, seconds since 2016. */
  readonly nowSeconds: number;
  /** What the source had seen, itself included, when they were read. */
  readonly seen: readonly SeenUntil[];
  /** Of living rows only those are sent that were written in this cluster: others come from where they were. */
  readonly origin?: number;
}

/** How a range is told: see `DupCompare`. */
export type CompareStep = "sum" | "versions" | "rows";

export type WalkEffect =
  | {
    readonly kind: "readRange";
    readonly after: Uint8Array;
    readonly rowsMax: number;
    /** The row that reaches so many is the last one. */
    readonly bytesMax: number;
    /** All rows will be sent, because the target had none of the previous range. */
    readonly isCopy: boolean;
  }
  | {
    readonly kind: "compare";
    /** Number of the comparison. */
    readonly walk: number;
    readonly step: CompareStep;
    readonly range: Range;
    /** With `rows`: those that are sent; the list of the range if it is all of them. */
    readonly rows: readonly StoredRow[];
  };

/** What the target answers. */
export interface Compared {
  readonly isEqual: boolean;
  /** It has no row in the range. */
  readonly hasNone: boolean;
  /** Places in the range's rows. */
  readonly wanted: readonly number[];
  /** Rows that only the target had. */
  readonly dropped: number;
  readonly target: WalkPlace;
}

/** How far the target says it is. */
export interface WalkPlace {
  readonly isComparing: boolean;
  readonly compared: Uint8Array;
  readonly walk: number;
}

const ROWS_MAX = 1000;
/** Rows that are sent without a question. */
const COPY_ROWS_MAX = 4000;
/** After so many ranges without a row for the target it is told how far it is. */
const UNTOLD_MAX = 64;

/** See the file comment. */
export class Walk {
  /** Rows that differed, in the comparison that runs or was the last. */
  differing = 0;
  /** Comparisons that came to their end. */
  ended = 0;
  #isRunning = false;
  #number = 0;
  #after: Uint8Array = EMPTY;
  #isReading = false;
  #range: Range | undefined;
  #step: CompareStep = "sum";
  #rows: readonly StoredRow[] = [];
  /** The last range was new to the target. */
  #isCopying = false;
  /** Ranges of which the target wanted only rows that others send. */
  #untold = 0;

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Nothing is compared until the target has said where it is. */
  stop(): void {
    this.#range = undefined;
    this.#isRunning = false;
  }

  /** Goes on where the target is. */
  resume({ isComparing, compared, walk }: WalkPlace): void {
    this.#range = undefined;
    this.#isRunning = isComparing;
    if (!isComparing) return;
    if (walk !== this.#number) this.differing = 0;
    this.#number = walk;
    this.#after = compared;
  }

  /** The target may have begun a comparison by itself. */
  heard(target: WalkPlace): void {
    if (target.isComparing && target.walk !== this.#number) this.resume(target);
  }

  /** What comes next; `undefined` = nothing, or a read is on its way. @param bytesMax Of rows in a message. */
  next(bytesMax: number): WalkEffect | undefined {
    if (!this.#isRunning) return undefined;
    if (this.#range !== undefined) {
      const [step, range, rows] = [this.#step, this.#range, this.#rows];
      return { kind: "compare", walk: this.#number, step, range, rows };
    }
    if (this.#isReading) return undefined;
    this.#isReading = true;
    const rowsMax = this.#isCopying ? COPY_ROWS_MAX : ROWS_MAX;
    return { kind: "readRange", after: this.#after, rowsMax, bytesMax, isCopy: this.#isCopying };
  }

  /** The answer to `readRange`. */
  read(range: Range): void {
    this.#isReading = false;
    // Read for a place that has been left.
    if (!this.#isRunning || range.after !== this.#after) return;
    this.#range = range;
    this.#step = this.#isCopying ? "rows" : "sum";
    this.#rows = this.#isCopying ? range.rows : [];
  }

  /** The answer to `compare`. */
  answered({ isEqual, hasNone, wanted, dropped, target }: Compared): void {
    const range = this.#range;
    if (range === undefined || target.walk !== this.#number) return this.resume(target);
    this.differing += dropped;
    if (this.#step === "rows") {
      this.differing += this.#rows.length;
      this.#isCopying = hasNone && range.origin === undefined;
    } else if (!isEqual) {
      const isNew = hasNone && this.#step === "sum";
      this.#rows = ownOf(range, isNew ? range.rows : pick(range.rows, wanted));
      this.#step = isNew || this.#step === "versions" ? "rows" : "versions";
      if (this.#step === "versions" || this.#rows.length > 0) return;
      // The target writes that down when rows come, be it none: at the end, and now and then.
      const isOpen = isNew || wanted.length > 0;
      if (isOpen && (range.until.length === 0 || ++this.#untold % UNTOLD_MAX === 0)) return;
    }
    this.#advance(range, target);
  }

  #advance(range: Range, { isComparing }: WalkPlace): void {
    this.#range = undefined;
    this.#after = range.until;
    if (range.until.length > 0 && isComparing) return;
    this.#isRunning = false;
    this.ended++;
  }
}

/** Those that the source sends; the same list if it is all of them. */
function ownOf({ origin, nowSeconds }: Range, rows: readonly StoredRow[]): readonly StoredRow[] {
  if (origin === undefined) return rows;
  return rows.filter(({ value }) => clusterIdOf(value) === origin || isExpired(value, nowSeconds));
}

function pick(rows: readonly StoredRow[], places: readonly number[]): StoredRow[] {
  return places.flatMap((at) => rows[at] ?? []);
}

const SEED = 0x811c9dc5;

/**
 * Numbers of 8 bytes that stand for rows, one for each: half of the key, half of the value with its version.
 *
 * @param walk Two keys that look equal in one comparison do not in the next one.
 */
export function rowNumbers(rows: readonly StoredRow[], walk: number): Uint8Array {
  const numbers = new Uint8Array(8 * rows.length);
  const view = new DataView(numbers.buffer);
  rows.forEach(({ key, value }, i) => {
    view.setUint32(8 * i, hashBytes(key, 0, key.length, SEED + walk) >>> 0);
    view.setUint32(8 * i + 4, crc32(value));
  });
  return numbers;
}

/** Stands for what users see of a stored value. */
export function contentSum(value: Uint8Array): number {
  return crc32(userDataOf(value));
}

/** The sum of such numbers and what was summed up before, 8 bytes. */
export function sumOf(numbers: Uint8Array, before?: Uint8Array): Uint8Array {
  const view = new DataView(numbers.buffer, numbers.byteOffset, numbers.length);
  const sum = new DataView(new ArrayBuffer(8));
  if (before !== undefined) new Uint8Array(sum.buffer).set(before);
  for (let at = 0; at < numbers.length; at += 8) {
    // A key and a value that changed places must not add up to the same.
    const mixed = Math.imul(view.getUint32(at), 0x9e37_79b1) ^ view.getUint32(at + 4);
    sum.setUint32(0, sum.getUint32(0) + view.getUint32(at));
    sum.setUint32(4, sum.getUint32(4) + mixed);
  }
  return new Uint8Array(sum.buffer);
}
