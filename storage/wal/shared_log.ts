// The log a prepare waits for: one writer per shard, one fdatasync per group of records of all its
// replicas. Invariants: a position is reported durable only after the bytes of every record up to
// it, and the directory entry of their file, are on stable storage; after one failure nothing is
// reported until `recover` (§13), want of room apart, which is waited for. docs/internals/log-format.md, "Writing" and "Segment deletion".

import { type Files, FilesError, isNoFile, isNoSpace } from "../../src/base/files.ts";
import type { PartitionId } from "../../src/base/ids.ts";
import { BlockBuffer } from "./block_buffer.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import { Extent, GroupSync } from "./group_sync.ts";
import { SegmentKind, type TableEntry } from "./log_format.ts";
import type { LogVisitor } from "./log_reader.ts";
import {
  createSegment,
  type LogContents,
  type OpenSegment,
  readLog,
  removeSegment,
} from "./log_segments.ts";
import type { LogDamage, LogRecord, SharedLog } from "./log.ts";

/** Default of {@link SharedLogOptions.segmentBytes}. */
const SHARED_SEGMENT_BYTES = 64 * 1024 * 1024;
/** A lack of space does not make segments smaller than this. */
const SCARCE_SEGMENT_BYTES = 2 * 1024 * 1024;

export interface SharedLogOptions {
  readonly files: Files;
  /** Made if absent. No other writer may use it. */
  readonly dir: string;
  /** Start of this process, larger than any before (replica_dir.ts). */
  readonly incarnation: number;
  /**
   * "group": durable means fdatasync. "none": durable means written; a power loss may take it back.
   */
  readonly fsync: "group" | "none";
  /** A segment that has reached this size is followed by a new one. @default 64 MiB */
  readonly segmentBytes?: number;
  /** The size that the disk can spare for the current segment, which cannot be deleted. @default Unlimited */
  readonly spareBytes?: (() => number) | undefined;
  /**
   * Shards of this process; recovery uses it to skip logs that cannot concern a shard. @default 1
   */
  readonly shardCount?: number;
  /** Sees segments, damage and a torn tail too, in order with the records. */
  readonly observer?: Pick<LogVisitor, "segment" | "damage" | "torn">;
  /**
   * Sync on the event loop while the disk needs no longer than this on average, ms (group_sync.ts).
   * @default 0: never
   */
  readonly inlineSyncMsMax?: number;
  /** Resolves after `ms`. @default The runtime's timer */
  readonly pause?: (ms: number) => Promise<void>;
  /** Sees every group that became durable. */
  readonly groups?: GroupObserver;
}

/** What a log tells of its groups, for metrics. */
export interface GroupObserver {
  /** Monotonic ms. */
  now(): number;
  /** A group was written and synced in `ms`. */
  synced(records: number, bytes: number, ms: number): void;
}

/**
 * Reads what the log holds, repairs its tail and opens it for appending.
 *
 * @param onRecord Gets every valid record in order; the payload is a view, copy it to keep it.
 * @throws {FilesError}
 * @throws {LogFormatError} If it was written by a newer version.
 */
export async function openSharedLog(
  options: SharedLogOptions,
  onRecord: (record: LogRecord) => void,
): Promise<{ log: SharedLog; damage: LogDamage[] }> {
  const { files, dir, observer } = options;
  await makeDirDurable(files, dir);
  const damage: LogDamage[] = [];
  const highs = new Map<string, HighSequences>();
  const contents = await readLog({ files, dir, kind: SegmentKind.SHARED, repair: true }, {
    segment: (head, path) => observer?.segment?.(head, path),
    block(records, path) {
      let high = highs.get(path);
      if (high === undefined) highs.set(path, high = new HighSequences());
      for (const record of records) {
        high.note(record.partition, record.generation, record.sequence);
        onRecord(record);
      }
    },
    damage(found) {
      damage.push(found);
      observer?.damage?.(found);
    },
    torn: () => observer?.torn?.(),
  });
  const sync = new GroupSync(options.inlineSyncMsMax ?? 0);
  await sync.calibrate();
  return { log: new GroupLog(options, contents, highs, sync), damage };
}

/** Pause before something is tried again for which there was no room, ms. */
const FULL_RETRY_MS = 200;

/**
 * The disk was full, or no file could be opened, before anything was synced. A sync that fails is another thing,
 * whatever its reason: the kernel may have dropped what it could not write.
 */
class NoRoom extends Error {
  constructor(readonly reason: Error) {
    super(reason.message, { cause: reason });
  }
}

function withRoom<T>(write: () => T): T {
  try {
    return write();
  } catch (error) {
    throw isNoSpace(error) ? new NoRoom(error as Error) : error;
  }
}

interface OldSegment {
  readonly path: string;
  readonly bytes: number;
  readonly highs: HighSequences;
}

class GroupLog implements SharedLog {
  readonly #files: Files;
  readonly #dir: string;
  readonly #incarnation: number;
  readonly #shardCount: number;
  readonly #fsync: boolean;
  readonly #segmentBytes: number;
  readonly #spareBytes: () => number;
  readonly #groups: GroupObserver | undefined;
  readonly #pause: (ms: number) => Promise<void>;
  readonly #sync: GroupSync;
  readonly #extent: Extent;
  /** Everything appended and not yet written. */
  readonly #queue = new BlockBuffer(256 * 1024);
  /** Oldest first; never the current one. */
  readonly #old: OldSegment[];
  #current: OpenSegment | undefined;
  /**
   * Of the segment the queued records will go to: the current one, or the next if there is none.
   */
  #highs = new HighSequences();
  #nextIndex: number;
  /** Position of the end of what is written, and of what is on stable storage. */
  #end: number;
  #synced: number;
  /** Position of the end of the last group that was reported durable. */
  #confirmed: number;
  /** Position at which the current segment starts, or the next one if there is none. */
  #segmentStart: number;
  /** Records appended so far; the number of a record is its public position. */
  #appended = 0;
  /** Position that was last reported durable. */
  #durable = 0;
  #running: Promise<void> | undefined;
  #failed = false;
  #closed = false;
  #collecting = false;

  onDurable: (position: number, diskMs?: number) => void = () => {};
  onFailed: (error: Error) => void = () => {};
  onFull: (error: Error) => void = () => {};

  constructor(
    options: SharedLogOptions,
    contents: LogContents,
    highs: ReadonlyMap<string, HighSequences>,
    sync: GroupSync,
  ) {
    this.#sync = sync;
    this.#files = options.files;
    this.#dir = options.dir;
    this.#incarnation = options.incarnation;
    this.#shardCount = options.shardCount ?? 1;
    this.#fsync = options.fsync === "group";
    this.#segmentBytes = options.segmentBytes ?? SHARED_SEGMENT_BYTES;
    this.#extent = new Extent(this.#segmentBytes);
    this.#spareBytes = options.spareBytes ?? (() => Infinity);
    this.#groups = options.groups;
    this.#pause = options.pause ?? ((ms) => new Promise((resolve) => setTimeout(resolve, ms)));
    this.#old = contents.segments.map(({ path, bytes }) => ({
      path,
      bytes,
      highs: highs.get(path) ?? new HighSequences(),
    }));
    this.#nextIndex = contents.nextIndex;
    this.#end = contents.endPosition;
    this.#synced = contents.endPosition;
    this.#confirmed = contents.endPosition;
    this.#segmentStart = contents.endPosition;
  }

  get poisoned(): boolean {
    return this.#failed;
  }

  get hasOld(): boolean {
    return this.#old.length > 0;
  }

  get bytes(): number {
    return this.#old.reduce((sum, segment) => sum + segment.bytes, this.#current?.size ?? 0);
  }

  append(record: LogRecord): number {
    const position = ++this.#appended;
    if (this.#failed || this.#closed) return position;
    this.#queue.append(record);
    this.#highs.note(record.partition, record.generation, record.sequence);
    // Not at once: everything appended by the code that is running now shares the group. While a
    // group is in flight the running loop picks up what gathers.
    this.#running ??= this.#sync.gathered().then(() => this.#run());
    return position;
  }

  async #run(): Promise<void> {
    // Records of a group were appended while the one before was on its way.
    let beforeMs = 0;
    while (this.#queue.size > 0 && !this.#failed) {
      let upTo = 0;
      let ms = 0;
      try {
        if (this.#current === undefined) await this.#startSegment();
        upTo = this.#appended;
        const startedAt = this.#groups?.now() ?? 0;
        const bytes = await this.#writeGroup(this.#current!);
        if (this.#groups !== undefined) {
          ms = this.#groups.now() - startedAt;
          this.#groups.synced(upTo - this.#durable, bytes, ms);
        }
        this.#durable = upTo;
        this.#confirmed = this.#end;
      } catch (error) {
        if (error instanceof NoRoom && !this.#closed) {
          await this.#awaitRoom(error.reason);
          continue;
        }
        this.#fail(error);
        break;
      }
      this.onDurable(upTo, beforeMs + ms);
      beforeMs = ms;
      if (this.#queue.size > 0 && this.#sync.isInline) await this.#sync.gathered();
    }
    this.#running = undefined;
  }

  // One group of 200 B, write and fdatasync, took 97 us with the asynchronous sync and 78 us with
  // syncNow() on an idle machine; with both cores busy the hop to another thread and back costs
  // hundreds of us, which is why a fast disk is synced on the event loop. 64 writers: 357k records of
  // 200 B/s against 499k/s.
  async #writeGroup(segment: OpenSegment): Promise<number> {
    const place = { at: segment.size, position: this.#end };
    const bytes = withRoom(() => this.#queue.write(segment.file, place, this.#synced));
    segment.size += bytes;
    this.#end += bytes;
    this.#queue.clear();
    const full = segment.size >= this.#segmentBytes ||
      (segment.size >= SCARCE_SEGMENT_BYTES && segment.size >= this.#spareBytes());
    // Decided before the first wait: what is appended from here on is queued for the next segment,
    // and must not be counted to this one, or the next table would promise records that are not
    // written yet.
    const highs = this.#highs;
    if (full) this.#highs = new HighSequences();
    if (this.#fsync || full) {
      // A full segment is synced with fsync "none" as well: a torn tail is legal in the last
      // segment only.
      const end = this.#end;
      if (full) this.#extent.trim(segment.file, segment.size);
      else this.#extent.ensure(segment.file, segment.size, bytes);
      await this.#sync.sync(segment.file, bytes);
      this.#synced = end;
    }
    if (!full) return bytes;
    segment.file.close();
    this.#old.push({ path: segment.path, bytes: segment.size, highs });
    this.#segmentStart = this.#end;
    this.#current = undefined;
    return bytes;
  }

  async #startSegment(): Promise<void> {
    const table = new HighSequences();
    for (const segment of this.#old) table.merge(segment.highs);
    const head = {
      kind: SegmentKind.SHARED,
      index: this.#nextIndex,
      startPosition: this.#end,
      owner: this.#incarnation,
      previousSequence: 0,
      previousDecree: 0,
      shardCount: this.#shardCount,
      table: table.list(),
    };
    const segment = withRoom(() => createSegment(this.#files, this.#dir, head));
    this.#nextIndex++;
    this.#current = segment;
    this.#extent.reset();
    await segment.file.sync();
    await this.#syncEntry();
  }

  /** The new segment is there; a directory that cannot even be opened is no failed sync. */
  async #syncEntry(): Promise<void> {
    for (;;) {
      try {
        return await this.#files.syncDir(this.#dir);
      } catch (error) {
        if (!isNoFile(error) || this.#closed) throw error;
        await this.#awaitRoom(error as Error);
      }
    }
  }

  /** Nothing was lost: the same group goes to the same place again, over what was written of it. */
  async #awaitRoom(reason: Error): Promise<void> {
    this.onFull(reason);
    await this.#pause(FULL_RETRY_MS);
  }

  #fail(error: unknown): void {
    this.#failed = true;
    this.#queue.clear();
    this.onFailed(error instanceof Error ? error : new Error(String(error)));
  }

  async recover(): Promise<void> {
    if (!this.#failed || this.#closed || this.#running !== undefined) return;
    const recovering = this.#repairTail().then(() => this.#startSegment());
    // `close` waits for it, and the caller gets the error.
    this.#running = recovering.catch(() => {});
    try {
      await recovering;
      this.#durable = this.#appended;
      this.#failed = false;
    } finally {
      this.#running = undefined;
    }
  }

  /** Ends the segment that failed after its last valid block. */
  async #repairTail(): Promise<void> {
    const failed = this.#current;
    this.#current = undefined;
    this.#nextIndex = failed?.index ?? this.#nextIndex;
    failed?.file.close();
    const tail = {
      files: this.#files,
      dir: this.#dir,
      kind: SegmentKind.SHARED,
      from: this.#nextIndex,
    };
    const lost = () =>
      new FilesError("damaged", `Confirmed records in "${this.#dir}" cannot be read`);
    const highs = new HighSequences();
    const read = async (repair: boolean): Promise<LogContents> => {
      const contents = await readLog({ ...tail, repair }, {
        block(records) {
          if (repair) {
            for (const one of records) highs.note(one.partition, one.generation, one.sequence);
          }
        },
        damage() {
          throw lost();
        },
      });
      if (Math.max(contents.endPosition, this.#segmentStart) < this.#confirmed) throw lost();
      return contents;
    };
    // A repair would cut off what is only unreadable for the time being.
    await read(false);
    const { segments: [segment], endPosition } = await read(true);
    this.#end = segment === undefined ? this.#segmentStart : endPosition;
    this.#synced = this.#confirmed = this.#segmentStart = this.#end;
    this.#highs = new HighSequences();
    if (segment === undefined) return;
    this.#old.push({ path: segment.path, bytes: segment.bytes, highs });
    this.#nextIndex++;
  }

  async collect(
    covered: (partition: PartitionId, generation: number) => number,
  ): Promise<number> {
    if (this.#collecting) return 0;
    this.#collecting = true;
    let count = 0;
    try {
      for (let oldest = this.#old[0]; oldest?.highs.isCovered(covered); oldest = this.#old[0]) {
        await removeSegment(this.#files, oldest.path);
        this.#old.shift();
        count++;
      }
    } finally {
      this.#collecting = false;
    }
    return count;
  }

  async close(): Promise<void> {
    this.#closed = true;
    while (this.#running !== undefined) await this.#running;
    if (this.#current !== undefined) {
      this.#extent.trimLast(this.#current.file, this.#current.size);
      this.#current.file.close();
    }
    this.#current = undefined;
  }
}

interface Entry {
  readonly generation: number;
  sequence: number;
  /** Other generations of the partition; rare, hence a list. */
  readonly next: Entry | undefined;
}

/**
 * Highest sequence by replica and generation: what a segment holds. Invariant: never less than what was written, because
 * a segment may go only when all of it is safe elsewhere, and the table of the next segment is made of it. Rules:
 * docs/internals/log-format.md, "Segment" and "Segment deletion".
 */
class HighSequences {
  readonly #entries = new Map<PartitionId, Entry>();

  /**
   * Records that (partition, generation) reached `sequence`. Called for every append: one map
   * lookup.
   */
  note(partition: PartitionId, generation: number, sequence: number): void {
    const first = this.#entries.get(partition);
    for (let entry = first; entry !== undefined; entry = entry.next) {
      if (entry.generation !== generation) continue;
      if (sequence > entry.sequence) entry.sequence = sequence;
      return;
    }
    this.#entries.set(partition, { generation, sequence, next: first });
  }

  /** Adds everything another one holds. */
  merge(other: HighSequences): void {
    for (const { partition, generation, sequence } of other.list()) {
      this.note(partition, generation, sequence);
    }
  }

  /** All entries. */
  list(): TableEntry[] {
    const list: TableEntry[] = [];
    for (const [partition, first] of this.#entries) {
      for (let entry: Entry | undefined = first; entry !== undefined; entry = entry.next) {
        list.push({ partition, generation: entry.generation, sequence: entry.sequence });
      }
    }
    return list;
  }

  /** Whether `covered` reaches every entry. */
  isCovered(covered: (partition: PartitionId, generation: number) => number): boolean {
    for (const { partition, generation, sequence } of this.list()) {
      if (covered(partition, generation) < sequence) return false;
    }
    return true;
  }
}
