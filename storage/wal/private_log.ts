// The log of one replica: the same records as in the shared log, synced behind everybody's back,
// kept for learners. Invariants: sequences are consecutive over all segments; `syncedSequence`
// never claims a record whose bytes or directory entry a power loss could take. docs/internals/log-format.md,
// "Writing" and "Segment deletion".

import { assert } from "../../src/base/assert.ts";
import { type Files, FilesError, isNoFile, isNoSpace } from "../../src/base/files.ts";
import type { Decree } from "../../src/base/ids.ts";
import { BlockBuffer } from "./block_buffer.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import { decodeBallot, SegmentKind } from "./log_format.ts";
import {
  createSegment,
  type LogContents,
  type OpenSegment,
  readLog,
  readOldSegment,
  removeSegment,
} from "./log_segments.ts";
import { type LogDamage, type LogRecord, type PrivateLog, RecordKind } from "./log.ts";
import { listOldSegments, type OldSegment, type SavedLog } from "./old_segments.ts";
import { type BallotMark, DecreeIndex, readDecrees } from "./private_log_index.ts";

/** Default of {@link PrivateLogOptions.segmentBytes}. */
const PRIVATE_SEGMENT_BYTES = 32 * 1024 * 1024;
/** Records that wait for {@link PrivateLog.write} are written without it when they have so many bytes. */
const WRITE_AT_BYTES = 128 * 1024;
/** A turn syncs about so many at the end of a segment; 32 MiB took a tenth of a second, in which no request was served. */
const END_BYTES_MAX = 256 * 1024;
/** A disk that is slower than what is written does not keep the segment from its end. */
const ROUNDS_MAX = 8;

export interface PrivateLogOptions {
  readonly files: Files;
  /** Made if absent. No other writer may use it. */
  readonly dir: string;
  readonly generation: number;
  /**
   * A segment that has reached this size ends at the next sync, or at twice the size. @default 32
   * MiB
   */
  readonly segmentBytes?: number;
  /** The directory is there, and on stable storage. @default It is made so */
  readonly isDurable?: boolean;
  /** Segments that have nothing beyond this are not read (old_segments.ts). @default All are */
  readonly saved?: SavedLog;
}

/** An opened private log and what recovery must know of it. */
export interface OpenedPrivateLog {
  readonly log: PrivateLog;
  readonly damage: LogDamage[];
  /**
   * Last sequence and largest decree of segments that were collected, or were not read: the first
   * record follows them.
   */
  readonly previousSequence: number;
  readonly previousDecree: Decree;
  /** It ended in bytes that are no records. */
  readonly torn: boolean;
}

/**
 * Reads what the log holds, repairs its tail and opens it for appending.
 *
 * @param onRecord Gets every valid record of the segments that are read, in order; the payload is a view, copy it to
 * keep it.
 * @throws {FilesError}
 * @throws {LogFormatError} If it was written by a newer version.
 */
export async function openPrivateLog(
  options: PrivateLogOptions,
  onRecord: (record: LogRecord) => void,
): Promise<OpenedPrivateLog> {
  const { files, dir, saved, isDurable = false } = options;
  if (!isDurable) await makeDirDurable(files, dir);
  const old = saved === undefined ? [] : listOldSegments(files, dir, saved);
  const damage: LogDamage[] = [];
  let torn = false;
  const state: ReadState = { indexes: new Map(), ballots: [], lastSequence: 0, maxDecree: 0 };
  const from = old.at(-1)?.next.index ?? 0;
  const contents = await readLog({ files, dir, kind: SegmentKind.PRIVATE, repair: true, from }, {
    segment(head) {
      state.lastSequence = Math.max(state.lastSequence, head.previousSequence);
      state.maxDecree = Math.max(state.maxDecree, head.previousDecree);
    },
    block(records, path, offset, end) {
      let index = state.indexes.get(path);
      if (index === undefined) state.indexes.set(path, index = new DecreeIndex());
      addBlock({ index, ballots: state.ballots }, records, offset, end);
      for (const record of records) {
        state.lastSequence = Math.max(state.lastSequence, record.sequence);
        onRecord(record);
      }
      state.maxDecree = Math.max(state.maxDecree, index.maxDecree);
    },
    damage: (found) => damage.push(found),
    torn: () => torn = true,
  });
  const first = contents.segments[0]?.head;
  return {
    log: new ReplicaLog(options, old, contents, state),
    damage,
    previousSequence: first?.previousSequence ?? 0,
    previousDecree: first?.previousDecree ?? 0,
    torn,
  };
}

interface ReadState {
  readonly indexes: Map<string, DecreeIndex>;
  readonly ballots: BallotMark[];
  lastSequence: number;
  maxDecree: Decree;
}

/** Takes a block into the index of its segment, and its ballots into their list. */
function addBlock(
  { index, ballots }: { readonly index: DecreeIndex; readonly ballots: BallotMark[] },
  records: readonly LogRecord[],
  offset: number,
  end: number,
): void {
  const range = { min: Infinity, max: 0 };
  for (const record of records) note(record, range, ballots);
  index.add(offset, end, range.min, range.max);
}

interface DecreeRange {
  min: Decree;
  max: Decree;
}

/** Takes a record into the range of its block, or into the list of ballots. */
function note(record: LogRecord, range: DecreeRange, ballots: BallotMark[]): void {
  if (record.kind === RecordKind.MUTATION) {
    range.min = Math.min(range.min, record.decree);
    range.max = Math.max(range.max, record.decree);
    return;
  }
  const ballot = decodeBallot(record.payload);
  if (ballot !== undefined) ballots.push({ ...ballot, sequence: record.sequence });
}

interface SegmentState {
  readonly path: string;
  bytes: number;
  /** Of one that was not read yet it has the decrees that may be there, and no places. */
  index: DecreeIndex;
  isRead: boolean;
  /** Largest decree of all earlier segments. */
  readonly previousDecree: Decree;
  /** Last sequence in it. */
  lastSequence: number;
}

function unread({ path, bytes, head, next }: OldSegment): SegmentState {
  const index = new DecreeIndex();
  index.minDecree = head.previousDecree + 1;
  index.maxDecree = next.previousDecree;
  const { previousDecree } = head;
  return { path, bytes, index, isRead: false, previousDecree, lastSequence: next.previousSequence };
}

class ReplicaLog implements PrivateLog {
  readonly #files: Files;
  readonly #dir: string;
  readonly #generation: number;
  readonly #segmentBytes: number;
  readonly #queue = new BlockBuffer(4 * 1024);
  #queuedDecrees: DecreeRange = { min: Infinity, max: 0 };
  /** What waits is written when it has so many bytes. */
  #writeAt = WRITE_AT_BYTES;
  /** Oldest first; the last one is the current one if there is one. */
  readonly #segments: SegmentState[];
  /** So many of the oldest are given back: their files go, and they are not read any more. */
  #givenBack = 0;
  readonly #ballots: BallotMark[];
  #current: OpenSegment | undefined;
  /** The current file's directory entry is not known to be on stable storage. */
  #entryUnsynced = false;
  #nextIndex: number;
  #end: number;
  #syncedEnd: number;
  #lastSequence: number;
  #writtenSequence: number;
  #syncedSequence: number;
  #maxDecree: Decree;
  #failure: Error | undefined;
  #syncing: Promise<void> | undefined;
  #closed = false;

  constructor(
    options: PrivateLogOptions,
    old: readonly OldSegment[],
    contents: LogContents,
    state: ReadState,
  ) {
    this.#files = options.files;
    this.#dir = options.dir;
    this.#generation = options.generation;
    this.#segmentBytes = options.segmentBytes ?? PRIVATE_SEGMENT_BYTES;
    const read = contents.segments.map(({ path, bytes, head }, i) => ({
      path,
      bytes,
      index: state.indexes.get(path) ?? new DecreeIndex(),
      isRead: true,
      previousDecree: head?.previousDecree ?? 0,
      // A segment ends where the next one says; the last one where the log ends.
      lastSequence: contents.segments[i + 1]?.head?.previousSequence ?? state.lastSequence,
    }));
    this.#segments = [...old.map(unread), ...read];
    this.#ballots = state.ballots;
    this.#nextIndex = contents.nextIndex;
    this.#end = contents.endPosition;
    this.#syncedEnd = contents.endPosition;
    this.#lastSequence = state.lastSequence;
    this.#writtenSequence = state.lastSequence;
    this.#syncedSequence = state.lastSequence;
    this.#maxDecree = state.maxDecree;
  }

  get lastSequence(): number {
    return this.#lastSequence;
  }

  get syncedSequence(): number {
    return this.#syncedSequence;
  }

  get unsyncedBytes(): number {
    return this.#end - this.#syncedEnd + this.#queue.size;
  }

  get poisoned(): boolean {
    return this.#failure !== undefined;
  }

  get firstDecree(): Decree {
    let first = this.#queuedDecrees.min;
    const kept = this.#kept;
    for (const segment of kept) first = Math.min(first, segment.index.minDecree);
    // Decrees that were collected may be back in part, prepared again under a larger ballot.
    return Math.max(first, (kept[0]?.previousDecree ?? 0) + 1);
  }

  get #kept(): readonly SegmentState[] {
    return this.#givenBack === 0 ? this.#segments : this.#segments.slice(this.#givenBack);
  }

  get bytes(): number {
    return this.#segments.reduce((sum, segment) => sum + segment.bytes, this.#queue.size);
  }

  append(record: LogRecord): void {
    if (this.#closed) return;
    assert(record.sequence === this.#lastSequence + 1, "Private log sequence is not the next one", {
      sequence: record.sequence,
      last: this.#lastSequence,
    });
    // Also after a failure: until a caller hears of it, the shared log gets records under these numbers.
    this.#lastSequence = record.sequence;
    if (this.#failure !== undefined) return;
    this.#queue.append(record);
    note(record, this.#queuedDecrees, this.#ballots);
    if (this.#queue.size >= this.#writeAt) this.#writeEarly();
  }

  /** Large records do not gather in memory: what eight logs hold of a burst made a server grow by 20 MB. */
  #writeEarly(): void {
    try {
      this.write();
    } catch {
      // The next writer hears of it. On a full disk the same bytes are sealed again each time: not for each record.
      this.#writeAt = 2 * this.#queue.size;
    }
  }

  write(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#queue.size === 0) return;
    try {
      this.#current ??= this.#startSegment();
      this.#writeQueue(this.#current);
      // Without anybody calling sync() the segment must end too.
      if (this.#current.size >= 2 * this.#segmentBytes && this.#syncing === undefined) {
        this.#endSegment(this.#current);
      }
    } catch (error) {
      // What waits stays in memory, and is written to the same place when there is room.
      if (isNoSpace(error)) throw error;
      throw this.#poison(error);
    }
  }

  #startSegment(): OpenSegment {
    const segment = createSegment(this.#files, this.#dir, {
      kind: SegmentKind.PRIVATE,
      index: this.#nextIndex,
      startPosition: this.#end,
      owner: this.#generation,
      previousSequence: this.#writtenSequence,
      previousDecree: this.#maxDecree,
      shardCount: 0,
      table: [],
    });
    this.#nextIndex++;
    this.#entryUnsynced = true;
    this.#segments.push({
      path: segment.path,
      bytes: segment.size,
      index: new DecreeIndex(),
      isRead: true,
      previousDecree: this.#maxDecree,
      lastSequence: this.#writtenSequence,
    });
    return segment;
  }

  #writeQueue(segment: OpenSegment): void {
    const place = { at: segment.size, position: this.#end };
    const bytes = this.#queue.write(segment.file, place, this.#syncedEnd);
    const state = this.#segments.at(-1)!;
    const { min, max } = this.#queuedDecrees;
    state.index.add(segment.size, segment.size + bytes, min, max);
    segment.size += bytes;
    state.bytes = segment.size;
    state.lastSequence = this.#lastSequence;
    this.#end += bytes;
    this.#writtenSequence = this.#lastSequence;
    this.#maxDecree = Math.max(this.#maxDecree, max);
    this.#queuedDecrees = { min: Infinity, max: 0 };
    this.#queue.clear();
    this.#writeAt = WRITE_AT_BYTES;
  }

  /** Of a segment that ends: while it was synced, a busy partition has written on, and the end is synced in one turn. */
  async #syncMost({ file }: OpenSegment): Promise<void> {
    for (let i = 0; i < ROUNDS_MAX && this.#end - this.#syncedEnd > END_BYTES_MAX; i++) {
      const end = this.#end;
      await file.sync();
      this.#syncedEnd = end;
    }
  }

  /**
   * The old segment is on stable storage before a next one exists: only the last one may have a
   * torn tail.
   */
  #endSegment(segment: OpenSegment): void {
    if (this.#syncedEnd < this.#end) {
      try {
        segment.file.syncNow();
      } catch (error) {
        // Also for want of space: the kernel may have dropped what it could not write.
        throw this.#poison(error);
      }
      this.#syncedEnd = this.#end;
    }
    segment.file.close();
    this.#current = undefined;
  }

  async sync(endAtBytes = Infinity): Promise<void> {
    while (this.#syncing !== undefined) await this.#syncing;
    this.#syncing = this.#syncOnce(Math.min(endAtBytes, this.#segmentBytes));
    try {
      await this.#syncing;
    } finally {
      this.#syncing = undefined;
    }
  }

  async #syncOnce(endAtBytes: number): Promise<void> {
    this.write();
    const segment = this.#current;
    const sequence = this.#writtenSequence;
    const end = this.#end;
    try {
      if (segment !== undefined && this.#syncedEnd < end) {
        await segment.file.sync();
        this.#syncedEnd = Math.max(this.#syncedEnd, end);
      }
      // Also for segments that ended in between: their entries are in the same directory.
      if (this.#entryUnsynced) {
        // Cleared first: a segment may start while this waits.
        this.#entryUnsynced = false;
        await this.#files.syncDir(this.#dir);
      }
      this.#syncedSequence = Math.max(this.#syncedSequence, sequence);
      if (segment === undefined || segment.size < endAtBytes) return;
      await this.#syncMost(segment);
      this.#endSegment(segment);
    } catch (error) {
      if (!isNoFile(error)) throw this.#poison(error);
      // The directory could not even be opened: that is no failed sync.
      this.#entryUnsynced = true;
      throw error;
    }
  }

  #poison(error: unknown): Error {
    // A failed sync is no full disk that could be waited for.
    const reason = isNoSpace(error) ? new FilesError("io", String(error), { cause: error }) : error;
    this.#failure ??= reason instanceof Error ? reason : new Error(String(reason));
    this.#queue.clear();
    return this.#failure;
  }

  recentBytes(from: Decree, bytesMax: number): number {
    let total = this.#queue.size;
    for (const { index, bytes } of this.#kept.toReversed()) {
      // A segment that has only ballot records has no age.
      if (total + bytes > bytesMax || (index.maxDecree > 0 && index.maxDecree < from)) break;
      total += bytes;
    }
    return total;
  }

  coveringBytes(from: Decree, bytesMin: number): number {
    let total = this.#queue.size;
    for (const { index, bytes } of this.#kept.toReversed()) {
      if (total >= bytesMin || (index.maxDecree > 0 && index.maxDecree < from)) break;
      total += bytes;
    }
    return total;
  }

  async roll(bytesMin: number): Promise<void> {
    if (this.#closed || (this.#segments.at(-1)?.bytes ?? 0) < bytesMin) return;
    await this.sync(bytesMin);
    if (this.#closed || this.#failure !== undefined || this.#current !== undefined) return;
    const segment = this.#current = this.#startSegment();
    try {
      // A header has no position, so no later sync would see that it is unsynced.
      segment.file.syncNow();
    } catch (error) {
      throw this.#poison(error);
    }
  }

  async collect(durable: Decree, reserveBytes: number): Promise<number> {
    this.#giveBack(durable, reserveBytes);
    if (this.#givenBack === 0) return 0;
    // The newest segment stays, also after a restart: its head says which sequence comes next. So
    // it must be on stable storage before an older one goes, or a power loss could leave nothing at
    // all.
    await this.sync();
    let count = 0;
    for (; this.#givenBack > 0; count++) {
      const segment = this.#segments[0]!;
      // First, or one that stays would stand before a gap at the next start.
      await removeSegment(this.#files, segment.path);
      if (this.#segments[0] !== segment) break;
      this.#segments.shift();
      this.#givenBack--;
      while ((this.#ballots[0]?.sequence ?? Infinity) <= segment.lastSequence) {
        this.#ballots.shift();
      }
    }
    return count;
  }

  /** At once, and not one by one as their files go: readers that look how far the log reaches back rely on it. */
  #giveBack(durable: Decree, reserveBytes: number): void {
    const kept = this.#kept;
    let total = kept.reduce((sum, { bytes }) => sum + bytes, this.#queue.size);
    for (const { index, bytes } of kept.slice(0, -1)) {
      if (index.maxDecree > durable || total - bytes < reserveBytes) return;
      total -= bytes;
      this.#givenBack++;
    }
  }

  async readMutations(
    from: Decree,
    to: Decree,
    bytesMax: number,
  ): Promise<Uint8Array[] | undefined> {
    this.write();
    await this.#readOld(from);
    return readDecrees(this.#files, this.#kept, this.#ballots, { from, to, bytesMax });
  }

  /** Finds out what is where in segments that the start has left out, as far back as `from`. */
  async #readOld(from: Decree): Promise<void> {
    for (;;) {
      const segment = this.#kept.findLast(({ isRead }) => !isRead);
      if (segment === undefined || segment.index.maxDecree < from) return;
      const found = { index: new DecreeIndex(), ballots: [] as BallotMark[] };
      let expected = 0;
      // Records that corruption has destroyed may have replaced any mutation before them.
      const checkGap = (sequence: number): void => {
        if (sequence === expected) return;
        found.ballots.push({ sequence: sequence - 1, ballot: Infinity, reconcileEnd: 0 });
      };
      readOldSegment(this.#files, segment.path, {
        segment: (head) => expected = head.previousSequence + 1,
        block(records, _path, offset, end) {
          for (const { sequence } of records) {
            checkGap(sequence);
            expected = sequence + 1;
          }
          addBlock(found, records, offset, end);
        },
      });
      checkGap(segment.lastSequence + 1);
      segment.index = found.index;
      segment.isRead = true;
      this.#ballots.unshift(...found.ballots);
      // 32 MiB take some 30 ms: others get their turn.
      await this.#files.syncDir(this.#dir);
    }
  }

  async close(): Promise<void> {
    try {
      if (this.#failure === undefined) await this.sync();
    } finally {
      this.#closed = true;
      this.#current?.file.close();
      this.#current = undefined;
    }
  }
}
