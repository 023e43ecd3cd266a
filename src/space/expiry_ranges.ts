// Bytes by key range and expiry time for one partition: the rows that do not fit into the expiry queue. It decides which
// range is scanned next and how urgently. Each scan step replaces the counts of the keys it covered by exact ones.
// Invariants: the ranges cover all user keys; a row that was added keeps its range due from its expiry time (rounded up) until
// a scan has covered its key; urgent scans read about four bytes per byte that came due, at most.
// docs/internals/storage.md, "Reclamation".

import type { SkippedRows } from "./empty_spans.ts";
import type { ExpiringRow } from "./expiry_queue.ts";

/** `urgent`: as fast as possible. `survey`: the contents are unknown. `background`: little is due. */
export type ScanKind = "urgent" | "survey" | "background";

/** Keys to scan, from `start` up to but excluding `end`; one character per byte. */
export interface ScanOrder {
  readonly start: string;
  readonly end: string;
  readonly kind: ScanKind;
}

/** What one scan step found. */
export interface ScanResult {
  /** The last key it read; `undefined` if it reached the end of the order. */
  readonly last: string | undefined;
  readonly bytes: number;
  /** The part of `bytes` that is being deleted. */
  readonly removedBytes: number;
}

/** Rows whose expiry times are close together. Their bytes are taken to come due evenly from `first` to `last`. */
interface Bucket {
  first: number;
  last: number;
  bytes: number;
}

interface Range {
  start: string;
  /** Size at the last scan. */
  bytes: number;
  /** Bytes that are not due yet, by the end of their bucket's interval. */
  readonly later: Map<number, Bucket>;
  nextAt: number;
  dueBytes: number;
  /** Seconds since 2016; Infinity if nothing is due. */
  dueSince: number;
  urgentSince: number;
  /** Bytes that the scan in progress has read and removed before `start`. */
  scannedBytes: number;
  removedBytes: number;
  isUnknown: boolean;
  /** The step before it was productive. */
  isDense: boolean;
  /** An operator asked for the scan. */
  isForced: boolean;
}

const FIRST_KEY = "\x00\x00";
const END_KEY = "\xff\xff";
/** A range is urgent when one in this many bytes is due. */
const SCAN_BYTES_PER_DUE_BYTE = 4;
/** Less than this is left to background scans. */
const URGENT_BYTES_MIN = 64 * 1024;
/** Neighbouring ranges are merged up to this size, and beyond it when there are too many. */
const RANGE_BYTES = 2 * 1024 * 1024;
const RANGES_MAX = 64;
/** A bucket spans at most this fraction of the remaining TTL, which bounds the number of buckets. */
const ROUNDING = 1 / 8;
/** Within a bucket, expiry times are rounded up by at most this many seconds. */
const ROUNDING_SECONDS_MAX = 4096;

/** See the file comment. All times are seconds since 2016. */
export class ExpiryRanges {
  readonly #ranges: Range[];
  /** No range has work before this time. */
  #nextAt: number;
  /** The range being scanned, and rows added to it meanwhile, which the scan may miss. */
  #scan: { readonly range: Range; readonly added: ExpiringRow[] } | undefined;

  /** @param isUnknown The partition may have expiring rows that were not added. */
  constructor(isUnknown: boolean) {
    this.#ranges = [{ ...emptyRange(FIRST_KEY), isUnknown }];
    this.#nextAt = isUnknown ? 0 : Infinity;
  }

  /** Whether every key has been surveyed. */
  get isKnown(): boolean {
    return this.#ranges.every(({ isUnknown }) => !isUnknown);
  }

  /** Counts a row. With 0 bytes it causes a background scan, but never an urgent one. */
  add(row: ExpiringRow, now: number): void {
    const range = this.#ranges[this.#indexOf(row.key)]!;
    this.#count(range, row, now);
    if (range === this.#scan?.range) this.#scan.added.push(row);
  }

  /** Counts expired rows that a read has passed over as due, so that a range becomes urgent before reads waste much on it. */
  addSkipped({ key, bytes }: SkippedRows, now: number): void {
    const isUrgent = kindOf(this.#ranges[this.#indexOf(key)]!) === "urgent";
    if (!isUrgent) this.add({ key, at: now, bytes }, now);
  }

  /** Makes every range urgent that may hold an expired row. */
  force(): void {
    for (const range of this.#ranges) {
      range.isForced = range.isUnknown || range.dueSince < Infinity || range.nextAt < Infinity;
    }
    this.#nextAt = 0;
  }

  /** Whether any range is due or unknown. */
  hasWork(now: number): boolean {
    if (now < this.#nextAt) return false;
    this.#nextAt = Infinity;
    for (const range of this.#ranges) {
      advance(range, now);
      this.#nextAt = Math.min(this.#nextAt, kindOf(range) === undefined ? range.nextAt : 0);
    }
    return this.#nextAt <= now;
  }

  /** Starts a scan step, which {@link finish} or {@link abort} must end. Only one runs at a time. */
  begin(now: number, mayRunSlow: boolean): ScanOrder | undefined {
    if (this.#scan !== undefined || !this.hasWork(now)) return undefined;
    const ranges = this.#ranges;
    const range = oldest(ranges, ({ urgentSince }) => urgentSince) ??
      (mayRunSlow
        ? ranges.find(({ isUnknown }) => isUnknown) ?? oldest(ranges, ({ dueSince }) => dueSince)
        : undefined);
    if (range === undefined) return undefined;
    this.#scan = { range, added: [] };
    const end = ranges[ranges.indexOf(range) + 1]?.start ?? END_KEY;
    return { start: range.start, end, kind: kindOf(range)! };
  }

  /** Ends a scan step that failed. */
  abort(): void {
    this.#scan = undefined;
  }

  /** Ends a scan step. The caller then adds the rows that it saw and that expire later. */
  finish({ last, bytes, removedBytes }: ScanResult, now: number): void {
    const { range, added } = this.#scan!;
    this.#scan = undefined;
    const ranges = this.#ranges;
    const at = ranges.indexOf(range);
    const scanned = { ...emptyRange(range.start), bytes: bytes - removedBytes };
    if (last === undefined) ranges[at] = scanned;
    else {
      ranges.splice(at, 0, scanned);
      range.start = `${last}\x00`;
      range.bytes = Math.max(0, range.bytes - bytes);
      range.scannedBytes += bytes;
      range.removedBytes += removedBytes;
    }
    const next = ranges[at + 1];
    if (next !== undefined) {
      next.isDense = removedBytes > 0 && removedBytes * SCAN_BYTES_PER_DUE_BYTE >= bytes;
    }
    for (const row of added) {
      if (last === undefined || row.key <= last) this.#count(scanned, row, now);
    }
    if (this.#mergedBytes(at - 1) <= RANGE_BYTES) this.#merge(at - 1);
    if (ranges.length > RANGES_MAX) {
      const sizes = ranges.map((_, i) => this.#mergedBytes(i));
      const smallest = Math.min(...sizes);
      if (smallest < Infinity) this.#merge(sizes.indexOf(smallest));
    }
  }

  /** Bytes that are due, and for how many seconds the oldest urgent range has waited. */
  backlog(now: number): { readonly bytes: number; readonly lagSeconds: number } {
    let [bytes, since] = [0, now];
    for (const range of this.hasWork(now) ? this.#ranges : []) {
      bytes += Math.max(0, range.dueBytes - range.removedBytes);
      since = Math.min(since, range.urgentSince);
    }
    return { bytes, lagSeconds: now - since };
  }

  #count(range: Range, { at, bytes }: ExpiringRow, now: number): void {
    const step = 2 ** Math.floor(Math.log2(Math.max(1, (at - now) * ROUNDING)));
    const rounded = Math.max(now, roundUp(at, Math.min(step, ROUNDING_SECONDS_MAX)));
    addBucket(range, roundUp(rounded, step), { first: rounded, last: rounded, bytes });
    range.nextAt = Math.min(range.nextAt, rounded);
    this.#nextAt = Math.min(this.#nextAt, rounded);
  }

  #indexOf(key: string): number {
    let [low, high] = [0, this.#ranges.length - 1];
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if (this.#ranges[middle]!.start <= key) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** The size of a range and the next one together; Infinity if merging them would undo the progress of a scan. */
  #mergedBytes(at: number): number {
    const [first, second] = [this.#ranges[at], this.#ranges[at + 1]];
    if (first === undefined || second === undefined) return Infinity;
    const isBusy = (range: Range) => range.isUnknown || range.isForced || range.scannedBytes > 0;
    return isBusy(first) || isBusy(second) ? Infinity : first.bytes + second.bytes;
  }

  #merge(at: number): void {
    const first = this.#ranges[at]!;
    const second = this.#ranges.splice(at + 1, 1)[0]!;
    first.bytes += second.bytes;
    first.dueBytes += second.dueBytes;
    first.dueSince = Math.min(first.dueSince, second.dueSince);
    first.nextAt = Math.min(first.nextAt, second.nextAt);
    for (const [end, bucket] of second.later) addBucket(first, end, bucket);
  }
}

function roundUp(time: number, step: number): number {
  return Math.ceil(time / step) * step;
}

function addBucket({ later }: Range, end: number, added: Bucket): void {
  const bucket = later.get(end);
  if (bucket === undefined) return void later.set(end, added);
  bucket.first = Math.min(bucket.first, added.first);
  bucket.last = Math.max(bucket.last, added.last);
  bucket.bytes += added.bytes;
}

/** Removes the bytes that are due from a bucket, and returns their number. */
function takeDue(bucket: Bucket, now: number): number {
  const { first, last, bytes } = bucket;
  if (now < first) return 0;
  const share = (now - first + ROUNDING_SECONDS_MAX) / (last - first + ROUNDING_SECONDS_MAX);
  const due = Math.ceil(bytes * Math.min(1, share));
  bucket.first = Math.min(last, now + ROUNDING_SECONDS_MAX);
  bucket.bytes -= due;
  return due;
}

function emptyRange(start: string): Range {
  return {
    start,
    bytes: 0,
    later: new Map(),
    nextAt: Infinity,
    dueBytes: 0,
    dueSince: Infinity,
    urgentSince: Infinity,
    scannedBytes: 0,
    removedBytes: 0,
    isUnknown: false,
    isDense: false,
    isForced: false,
  };
}

/** Moves the bytes whose time has come to `dueBytes`. */
function advance(range: Range, now: number): void {
  if (range.nextAt <= now) {
    range.dueSince = Math.min(range.dueSince, now);
    range.nextAt = Infinity;
    for (const [end, bucket] of range.later) {
      range.dueBytes += takeDue(bucket, now);
      if (bucket.last <= now) range.later.delete(end);
      else range.nextAt = Math.min(range.nextAt, bucket.first);
    }
  }
  range.urgentSince = kindOf(range) === "urgent" ? Math.min(range.urgentSince, now) : Infinity;
}

function kindOf(range: Range): ScanKind | undefined {
  const { dueBytes, bytes, scannedBytes, isUnknown } = range;
  if (range.isForced) return "urgent";
  if (!isUnknown && range.dueSince === Infinity) return undefined;
  const isWorthIt = dueBytes >= URGENT_BYTES_MIN &&
    dueBytes * SCAN_BYTES_PER_DUE_BYTE >= bytes + scannedBytes;
  return isWorthIt || range.isDense ? "urgent" : isUnknown ? "survey" : "background";
}

/** The range with the earliest finite time. */
function oldest(ranges: readonly Range[], timeOf: (range: Range) => number): Range | undefined {
  const first = ranges.reduce((best, range) => timeOf(range) < timeOf(best) ? range : best);
  return timeOf(first) < Infinity ? first : undefined;
}
