// The two logs behind every replica (docs/internals/log-format.md). A *shared log* per shard is the one place a
// prepare must be durable in before it is acknowledged: one writer, one fdatasync per group. A *private
// log* per replica holds the same records without anybody waiting for it; it is synced in the background and
// feeds learners. A record names its partition, the generation of the replica and a sequence number that
// grows by one per record of that replica, so recovery is exact: private log first, then from the shared
// log whatever continues it.

import type { Decree, PartitionId } from "../../src/base/ids.ts";

/** What a record says. Numbers are on disk: frozen. */
export const RecordKind = {
  /** Payload: an encoded mutation (src/schema/mutation.ts). */
  MUTATION: 1,
  /**
   * Payload: u64 ballot, u64 reconcile end. The replica adopted `ballot`; on replay every mutation with a
   * decree above `reconcile end` and a smaller ballot is dropped. 2^53-1 as reconcile end drops nothing.
   */
  BALLOT: 2,
} as const;
export type RecordKind = (typeof RecordKind)[keyof typeof RecordKind];

/** One record of either log. */
export interface LogRecord {
  readonly partition: PartitionId;
  /** Life of the replica: a replica whose state was replaced by an image starts a new generation. */
  readonly generation: number;
  /** 1, 2, 3, ... within (partition, generation). */
  readonly sequence: number;
  readonly kind: RecordKind;
  /** Decree of a mutation; 0 for other kinds. Kept outside the payload so that collection need not parse it. */
  readonly decree: Decree;
  readonly payload: Uint8Array;
}

/** Where a recovery stopped trusting a log. */
export interface LogDamage {
  readonly file: string;
  readonly offset: number;
  readonly reason: string;
}

/** Group-committed log of one shard. */
export interface SharedLog {
  /**
   * Queues a record. The bytes of the payload must not change afterwards.
   *
   * @returns The record's position: `onDurable(p)` later reports every position <= p as durable.
   * A record that is appended to a poisoned log, or is unreported when it fails, may be lost whatever is reported later.
   */
  append(record: LogRecord): number;
  /**
   * Reports durability; called from the event loop, never from `append`. `diskMs`: so long the disk has worked since the
   * oldest record of this report was appended, at most; 0 = not measured.
   */
  onDurable: (position: number, diskMs?: number) => void;
  /** Reports that the log has become poisoned. */
  onFailed: (error: Error) => void;
  /**
   * The disk is full, or no more files may be open: what waits is kept in memory and tried again until there is room.
   * Repeated.
   */
  onFull: (error: Error) => void;
  /** True after a failed write or fsync: the log accepts nothing until it has recovered (§13). */
  readonly poisoned: boolean;
  /**
   * Verifies and repairs the last segment of a poisoned log, as a restart would, and continues in a new segment.
   *
   * @throws {FilesError} If the disk still fails or has lost confirmed records. The log stays poisoned.
   */
  recover(): Promise<void>;
  /**
   * Deletes the oldest segments in which every record is covered. Never the current one.
   *
   * @param covered Highest sequence of (partition, generation) that is durable elsewhere; Infinity if the
   * replica or generation is gone.
   * @returns Number of segments deleted.
   */
  collect(covered: (partition: PartitionId, generation: number) => number): Promise<number>;
  /** Segments before the current one wait until their records are durable elsewhere. @default false */
  readonly hasOld?: boolean;
  /** Bytes of all segments. */
  readonly bytes: number;
  /** Waits for queued records, then closes. */
  close(): Promise<void>;
}

/** Log of one replica, in its directory. */
export interface PrivateLog {
  /** Queues a record, whose payload must not change afterwards. It reaches the file at the next `write` or `sync`. */
  append(record: LogRecord): void;
  /**
   * Writes queued records to the file without fsync. Synchronous.
   *
   * @throws {FilesError} `noSpace`: they wait on, and the next call tries again. Any other failure is final.
   */
  write(): void;
  /**
   * Writes and syncs; then `syncedSequence` covers everything appended before the call.
   *
   * @param endAtBytes Ends the current segment if it has this size, even below the configured one.
   */
  sync(endAtBytes?: number): Promise<void>;
  readonly lastSequence: number;
  readonly syncedSequence: number;
  /** Appended since. */
  readonly unsyncedBytes: number;
  readonly poisoned: boolean;
  /** Decree from which on the log certainly holds every mutation; Infinity if it holds none. */
  readonly firstDecree: Decree;
  /** Bytes of the newest segments that fit into `bytesMax` and hold a decree from `from` on. */
  recentBytes(from: Decree, bytesMax: number): number;
  /** Bytes of the newest segments that hold a decree from `from` on, up to the one that reaches `bytesMin`. */
  coveringBytes(from: Decree, bytesMin: number): number;
  /** Starts an empty segment if the newest one has at least `bytesMin`, so that `collect` can delete that one too. */
  roll(bytesMin: number): Promise<void>;
  /** Deletes segments that end at or below `durable`, keeping at least `reserveBytes`. @returns segments deleted. */
  collect(durable: Decree, reserveBytes: number): Promise<number>;
  /**
   * Encoded mutations of decrees from..to in order, the newest version of each (records of larger ballots
   * replace earlier ones), stopping after `bytesMax`. `undefined` if the log does not hold all of them.
   */
  readMutations(from: Decree, to: Decree, bytesMax: number): Promise<Uint8Array[] | undefined>;
  readonly bytes: number;
  close(): Promise<void>;
}
