// Where one replica has deleted rows that still take disk space, and which span of keys is worth compacting. LevelDB compacts
// only where new writes arrive, so without this an idle replica would keep deleted rows forever. Deleted keys are sampled
// by bytes. Invariants: memory is bounded; a compaction rewrites at most ten bytes per deleted byte, plus its fixed cost.
// docs/internals/storage.md, "Reclamation".

import { latin } from "../base/bytes.ts";

/** A deleted key, one character per byte, that stands for the deleted bytes near it. */
export interface Sample {
  readonly key: string;
  readonly bytes: number;
}

/** When a compaction is worth its cost. */
export interface CompactionPolicy {
  /** Deleted bytes per byte on disk. */
  readonly density: number;
  /** Deleted bytes beyond that, which pay for the memtable flush and for the files at both edges. */
  readonly bytesMin: number;
}

/** Keys to compact, both inclusive, and their size on disk. */
export interface Span {
  readonly start: string;
  readonly end: string;
  readonly diskBytes: number;
}

/** What a stored row or a tombstone takes beyond its key and value. */
export const ROW_OVERHEAD_BYTES = 16;

const KIB = 1024;
const MIB = 1024 * KIB;
const SAMPLES_MAX = 128;
const NOISE_SAMPLES = 4;
const STRIDE_BYTES_MIN = 16 * KIB;
/** Longer keys are sampled by their prefix. */
const KEY_BYTES_MAX = KIB;

/** Compactions of one replica are at least this far apart, unless the last one left a part of its span. */
const PAUSE_MS = 5000;
/** While deletes keep coming, soon after a compaction. */
const BUSY: CompactionPolicy = { density: 0.4, bytesMin: 4 * MIB };
/** While deletes keep coming, {@link SETTLE_MS} after a compaction. */
const STEADY: CompactionPolicy = { density: 0.4, bytesMin: MIB };
/** When no delete has been sampled for {@link SETTLE_MS}. */
const QUIET: CompactionPolicy = { density: 0.1, bytesMin: 128 * KIB };
const SETTLE_MS = 30_000;
/** A span ends after this many bytes on disk, because a replica cannot close during a compaction. */
const SPAN_BYTES_MAX = 64 * MIB;
/** A span takes in the gap before and after it up to this size: unsampled deletes lie there. */
const EDGE_BYTES_MAX = 4 * MIB;
/** Smaller compactions say too little about the compression ratio. */
const FEEDBACK_BYTES_MIN = 32 * MIB;
/** Blocks, filters and indexes make table files somewhat larger than their rows. */
const TABLE_OVERHEAD = 1.25;
const TABLE_OVERHEAD_BYTES = 16 * KIB;
/** A surveyed span is compacted if this part of its size is not explained by its rows. */
const SURPLUS_MIN = 0.25;
const SURVEYED_SPANS_MAX = 256;

/** See the file comment. Times are monotonic ms. */
export class DeletedSpans {
  #samples: Sample[] = [];
  /** Spans that a survey found bloated, in key order. */
  #bloated: (Span & { readonly surplusBytes: number })[] = [];
  #strideBytes = STRIDE_BYTES_MIN;
  #unsampledBytes = 0;
  #sampledBytes = 0;
  #deletedAt = -Infinity;
  #compactedAt = -Infinity;
  /** The last plan that found nothing. */
  #refused: { readonly policy: CompactionPolicy; readonly bytes: number } | undefined;
  #isUnfinished = false;
  /** Disk bytes that a deleted byte frees: less than 1 if rows compress well. */
  #yield = 1;

  /** An estimate of the disk space that compactions would free. */
  get bytes(): number {
    const surplus = sum(this.#bloated.map(({ surplusBytes }) => surplusBytes));
    return Math.round(this.#sampledBytes * this.#yield + surplus);
  }

  /** A survey read `rowBytes` in a span. Rows deleted before the engine was opened show only as surplus size on disk. */
  surveyed(span: Span, rowBytes: number): void {
    const surplusBytes = span.diskBytes - rowBytes * TABLE_OVERHEAD - TABLE_OVERHEAD_BYTES;
    if (surplusBytes < SURPLUS_MIN * span.diskBytes) return;
    const previous = this.#bloated.at(-1);
    if (previous?.end === span.start && previous.diskBytes < SPAN_BYTES_MAX) {
      this.#bloated[this.#bloated.length - 1] = {
        start: previous.start,
        end: span.end,
        diskBytes: previous.diskBytes + span.diskBytes,
        surplusBytes: previous.surplusBytes + surplusBytes,
      };
      return;
    }
    if (previous !== undefined && previous.surplusBytes < QUIET.bytesMin) this.#bloated.pop();
    if (this.#bloated.length < SURVEYED_SPANS_MAX) this.#bloated.push({ ...span, surplusBytes });
  }

  /** Counts `bytes` of deleted data at a key. */
  add(key: Uint8Array, bytes: number, now: number): void {
    this.#unsampledBytes += bytes;
    if (this.#unsampledBytes < this.#strideBytes) return;
    this.#samples.push({ key: latin(key.subarray(0, KEY_BYTES_MAX)), bytes: this.#unsampledBytes });
    this.#sampledBytes += this.#unsampledBytes;
    this.#unsampledBytes = 0;
    this.#deletedAt = now;
    if (this.#samples.length > SAMPLES_MAX) this.#thin();
  }

  /** Whether {@link plan} may find a span that it did not find before. */
  isWorthPlanning(now: number): boolean {
    if (!this.#isUnfinished && now - this.#compactedAt < PAUSE_MS) return false;
    const policy = this.#policy(now);
    if (this.#nextBloated() !== undefined) return true;
    if (this.#sampledBytes * this.#yield < policy.bytesMin) return false;
    const refused = this.#refused;
    if (refused === undefined || refused.policy !== policy) return true;
    return this.#sampledBytes >= refused.bytes + Math.max(policy.bytesMin, refused.bytes / 16);
  }

  /** The samples in key order, between the first and the last possible key. */
  outline(): Sample[] {
    return [{ key: "\x00\x00", bytes: 0 }, ...this.#sorted(), { key: "\xff\xff", bytes: 0 }];
  }

  /**
   * Chooses the span that gains most, and forgets its samples.
   *
   * @param gaps Bytes on disk between each sample of the outline and the next one.
   */
  plan(outline: readonly Sample[], gaps: readonly number[], now: number): Span | undefined {
    const policy = this.#policy(now);
    const deleted = outline.map(({ bytes }) => bytes * this.#yield);
    const best = densest(deleted, gaps, policy.density);
    // A few samples can lie close together by chance, unless the replica as a whole is dense enough.
    const noise = sum(deleted) >= policy.density * sum(gaps)
      ? 0
      : NOISE_SAMPLES * Math.max(...deleted.slice(best.first, best.last + 1));
    this.#isUnfinished = false;
    if (best.gain < policy.bytesMin + noise) {
      const bloated = this.#nextBloated();
      if (bloated !== undefined) this.forget(bloated.start, bloated.end);
      this.#refused = { policy, bytes: this.#sampledBytes };
      return bloated;
    }
    let { first } = best;
    let last = first;
    let diskBytes = 0;
    while (last < best.last && diskBytes < SPAN_BYTES_MAX) diskBytes += gaps[last++]!;
    this.#isUnfinished = last < best.last;
    const edgeBytes = Math.max(EDGE_BYTES_MAX, 4 * diskBytes / (last - first + 1));
    if (first > 0 && gaps[first - 1]! <= edgeBytes) diskBytes += gaps[--first]!;
    if (last < gaps.length && gaps[last]! <= edgeBytes) diskBytes += gaps[last++]!;
    const [start, end] = [outline[first]!.key, outline[last]!.key];
    this.forget(start, end);
    return { start, end: end.length < KEY_BYTES_MAX ? end : `${end}\xff`, diskBytes };
  }

  /** Forgets what is known about keys that are being compacted, both inclusive; by default all. */
  forget(start = "", end = "\xff\xff"): void {
    this.#samples = this.#samples.filter(({ key }) => key < start || key > end);
    this.#bloated = this.#bloated.filter((span) => span.start < start || span.end > end);
    this.#sampledBytes = sum(this.#samples.map(({ bytes }) => bytes));
    this.#strideBytes = Math.max(STRIDE_BYTES_MIN, this.#sampledBytes / SAMPLES_MAX);
    this.#refused = undefined;
  }

  /** A span was compacted and now takes `diskBytes`. */
  compacted(span: Span, diskBytes: number, now: number): void {
    const { density } = this.#policy(now);
    this.#compactedAt = now;
    if (span.diskBytes < FEEDBACK_BYTES_MIN) return;
    const freed = 1 - diskBytes / span.diskBytes;
    if (freed < density / 2) this.#yield = Math.max(1 / 16, this.#yield / 2);
    else if (freed > 1.25 * density) this.#yield = Math.min(1, this.#yield * 2);
  }

  #nextBloated(): Span | undefined {
    return this.#bloated.find(({ surplusBytes }) => surplusBytes >= QUIET.bytesMin);
  }

  #policy(now: number): CompactionPolicy {
    if (now - this.#deletedAt >= SETTLE_MS) return QUIET;
    return now - this.#compactedAt >= SETTLE_MS ? STEADY : BUSY;
  }

  #sorted(): Sample[] {
    return this.#samples.sort((a, b) => a.key < b.key ? -1 : a.key > b.key ? 1 : 0);
  }

  /** Merges light neighbours until about half of the samples are left. */
  #thin(): void {
    this.#strideBytes = Math.max(this.#strideBytes, 2 * this.#sampledBytes / SAMPLES_MAX);
    const merged: Sample[] = [];
    for (const sample of this.#sorted()) {
      const previous = merged.at(-1);
      if (previous === undefined || previous.bytes + sample.bytes > 1.5 * this.#strideBytes) {
        merged.push(sample);
        continue;
      }
      // The heavier one keeps its key; on a tie they alternate, so that samples do not drift to one side.
      const isLater = sample.bytes === previous.bytes
        ? merged.length % 2 === 0
        : sample.bytes > previous.bytes;
      const { key } = isLater ? sample : previous;
      merged[merged.length - 1] = { key, bytes: previous.bytes + sample.bytes };
    }
    this.#samples = merged;
  }
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/** The run of samples whose deleted bytes exceed `density` times its disk bytes by most (Kadane's algorithm). */
function densest(
  deleted: readonly number[],
  gaps: readonly number[],
  density: number,
): { readonly first: number; readonly last: number; readonly gain: number } {
  let best = { first: 0, last: 0, gain: 0 };
  for (let first = 0, last = 0, gain = 0; last < deleted.length; last++) {
    gain -= density * (gaps[last - 1] ?? 0);
    if (gain <= 0) [first, gain] = [last, 0];
    gain += deleted[last]!;
    if (gain > best.gain) best = { first, last, gain };
  }
  return best;
}
