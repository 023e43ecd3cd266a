// What one replica keeps on disk, as its driver sees it: an engine, a private log, and the generation both
// belong to. Invariant: the manifest names a generation only after its engine is flushed, and a record
// carries the generation that was active when it was appended. On disk: docs/internals/storage.md.

import type { ChildCut, UnbornChild } from "./child_dir.ts";
import type { SnapshotDir } from "./snapshot_dir.ts";
import type { TakeIn } from "./part_dir.ts";
import type { AsideReason } from "./replica_dir.ts";
import type { Ballot, Decree, PartitionId } from "../../src/base/ids.ts";
import type { AppendRecord, RecoveredState } from "../../src/replication/io.ts";
import type { LogHold } from "../../src/schema/log_hold.ts";
import type { LogBase, LogPosition } from "../../src/schema/log_position.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import type { ReplicaEngine } from "../engine/engine.ts";
import type { LogRecord } from "../wal/log.ts";
import type { OlderLog } from "../wal/older_log.ts";
import type { FailedLog, LogRepair } from "./repair_logs.ts";
import type { GivenUp, KeptLog } from "./kept_log.ts";
import type { ReplicaCopier } from "./replica_copy.ts";
import type { RetainedLog } from "./retained_log.ts";

/** The free space on the disk of a replica. */
export interface ReplicaDisk {
  /** The same for all data directories on one disk. */
  readonly device: number | string;
  /** It is about to refuse writes. */
  readonly isScarce: boolean;
  /** What can be written before it is scarce; negative beyond that. */
  readonly spareBytes: number;
  /** What can be written from when it is scarce until it refuses writes. */
  readonly headroomBytes: number;
}

/** What a checkpoint makes durable. */
export interface CheckpointOf {
  readonly decree: Decree;
  /** The timestamp of that mutation, if it is known. */
  readonly timestampUs?: number | undefined;
  readonly ballot: Ballot;
  readonly sessions: Uint8Array;
  readonly whole?: boolean;
  readonly holds?: readonly LogHold[];
}

/** One open replica on disk. */
export interface ReplicaStore {
  readonly partition: PartitionId;
  /** The active one. */
  readonly generation: number;
  /** Engine of the active generation. */
  readonly engine: ReplicaEngine;
  /** Where its files are: for links to tables, never to write there. */
  readonly enginePath: string;
  /** Decree from which on the private log certainly holds everything, with the older log if that is whole. */
  readonly firstDecree: Decree;
  /** The same without it: learners are taught from there on, for before a split it has rows of the other half (§18.5). */
  readonly ownFirstDecree: Decree;
  /** Log from before the image that this generation began with. */
  readonly older: OlderLog;
  /** Its disk is about to refuse writes. */
  readonly isScarce: boolean;
  /** Sets space aside on a full disk for a checkpoint. @returns False if there is not enough */
  reserveSpace?(bytes: number): boolean;
  /** `undefined` if the free space is not watched. */
  readonly disk: ReplicaDisk | undefined;
  /** The log beyond what recovery needs. */
  readonly retained: RetainedLog;
  /**
   * Deletes the log that a checkpoint would delete, without taking one.
   *
   * @param tailBytes The newest segment can be deleted too if it has this size. @default It stays
   * @throws {FilesError}
   */
  trimLog(ballot: Ballot, holdsNow: () => readonly LogHold[], tailBytes?: number): Promise<void>;
  /** Where the log began, with the older log if that is whole. Of a log that was given back in part only its end is there. */
  readonly base: LogBase;
  /**
   * The newest checkpoint, and the last one before the start of the log. Retention can delete the entire log of an idle
   * replica, and a consumer that had read all of it must still be able to continue.
   */
  readonly checkpoints: readonly LogPosition[];
  /** Bytes of the private log, and of the older one. */
  readonly logBytes: number;
  /** Bytes of the private log that are not on stable storage yet. */
  readonly unsyncedBytes: number;
  /** Numbers a record, queues it for the private log and returns it for the shared log. */
  append(record: AppendRecord): LogRecord;
  /** Hands queued records of the private log to the operating system. @throws {FilesError} */
  writeLog(): void;
  /** Syncs the private log if so many bytes were appended since. @default one @throws {FilesError} */
  syncLog(bytesMin?: number): Promise<void>;
  /** Highest sequence of a generation that a restart does not need the shared log for. */
  covered(generation: number): number;
  /** Encoded mutations first..last, up to `bytesMax`; `undefined` if the private log lacks one. */
  readMutations(first: Decree, last: Decree, bytesMax: number): Promise<Uint8Array[] | undefined>;
  /**
   * Makes the state at `decree` survive power loss, then gives back log space that is not needed.
   *
   * @param holdsNow Who needs it by then: some may have come while the database was written. @default `holds`
   * @returns False if another generation became active meanwhile.
   */
  checkpoint(at: CheckpointOf, holdsNow?: () => readonly LogHold[]): Promise<boolean>;
  /** The table as last described, or as its directory tells. */
  readonly table: TableInfo;
  /** Notes what meta says about the table; soon on disk, because meta's store may have to be rebuilt from it. */
  describe(table: TableInfo): void;
  /** The partition's own count from now on; soon on disk. @param isSplit It holds rows of another partition now. */
  setCount(count: number, splitDecree: Decree | undefined): void;
  /** Rows of another partition are stored here. */
  readonly hasForeignRows: boolean;
  /** They are gone; resolves when that is on disk. */
  foreignRowsGone(): Promise<void>;
  /** Makes the partition's child, or makes it ready (child_dir.ts). @throws {Error} There is none. */
  cutChild(cut: ChildCut): Promise<void>;
  /** Forgets what was made ready of a child. */
  dropChild(): Promise<void>;
  /** Its directory: parts wait there to be taken in (part_dir.ts). */
  readonly path: string;
  /**
   * Replaces the engine by one that also has the rows of a part; the log goes on. Everything before `at.decree` is
   * applied, and nothing is meanwhile.
   *
   * @param release Called when the old engine is not handed out any more; it is closed when it is not read.
   * @returns The number of bulk-loaded rows.
   * @throws {Error} The replica must be opened anew.
   */
  takeIn(at: TakeIn, release: () => Promise<void>): Promise<number>;
  /** Starts the work of an additive {@link takeIn} that needs no pause. @returns Whether that has ended. */
  prepareTakeIn?(): boolean;
  /** Removes parts that will not be taken in. @param goes Of which loads */
  dropParts(goes: (load: number) => boolean): Promise<void>;
  /** Creates a directory for a file snapshot; `undefined` if the engine has none. The caller discards it. */
  newSnapshotDir?(): SnapshotDir | undefined;
  /** Begins a new generation with an empty engine, or with the files of a snapshot. At most one at a time. */
  stage(from?: SnapshotDir): Promise<StagedGeneration>;
  /** Approximate bytes of the engine. */
  measure(): Promise<number>;
  /**
   * Syncs and closes everything; afterwards a restart needs nothing of the shared log.
   *
   * @throws {FilesError} `noSpace`: the engine is closed, and the end of the log waits in memory; call it again.
   */
  close(): Promise<void>;
}

/** A generation that is being filled. `activate` or `discard` ends it. */
export interface StagedGeneration {
  readonly engine: ReplicaEngine;
  /** Makes the manifest name it. Its engine must have been flushed. @param holds Who needs log, as last heard */
  commit(
    ballot: Ballot,
    durable: Decree,
    holds?: readonly LogHold[],
    hasForeignRows?: boolean,
  ): Promise<void>;
  /**
   * After `commit`: switches over, synchronously. The old generation is closed and removed later, but not
   * before `released` resolves: its engine is not read then.
   */
  activate(released: Promise<void>): void;
  /** Instead of `activate`: forgets it, also after a failed `commit`. */
  discard(): Promise<void>;
}

/** A store and what its core starts from. */
export interface OpenedReplica {
  readonly store: ReplicaStore;
  readonly recovered: RecoveredState;
  readonly maxReplicaCount: number;
  /** Partitions of the table when it was last known; 0 or absent = unknown. */
  readonly partitionCount?: number;
}

/** Makes and finds replicas on disk. */
export interface ReplicaStores {
  /** An empty replica. Fails if its directory exists. */
  create(partition: PartitionId, table: TableInfo | undefined): Promise<OpenedReplica>;
  /**
   * One that was closed cleanly by this process, or was not opened at the start; `undefined` if it is not stored. If it
   * does not open it stays where it is.
   */
  reopen(partition: PartitionId): Promise<OpenedReplica | undefined>;
  /** Prepares replicas that were closed after an I/O error for {@link reopen}. @throws {FilesError} */
  repairLogs(failed: readonly FailedLog[]): Promise<Map<PartitionId, LogRepair>>;
  /** Children that wait for their birth. */
  children(): UnbornChild[];
  /**
   * Makes a child a replica and opens it; `undefined` if there is none.
   *
   * @param isNewborn This process has cut it.
   * @throws {UnopenedChildError} If it has become a closed replica. After any other error it is still a child.
   */
  bear(partition: PartitionId, isNewborn: boolean): Promise<OpenedReplica | undefined>;
  /** Removes a child that came to nothing. */
  removeChild(partition: PartitionId): Promise<void>;
  /** Renames the directory of a closed replica: `err` = damaged, `gar` = meta has no use for it. */
  moveAside(partition: PartitionId, reason: AsideReason): Promise<void>;
  /** Tag of the data directory that holds the replica; "" if none does. */
  locate(partition: PartitionId): string;
  /** Why the data directory cannot take the replica; `undefined` if it can. */
  refusal(partition: PartitionId, tag: string): string | undefined;
  /** Begins a copy of a replica in another data directory. @throws {FilesError} If there is a {@link refusal}. */
  copierOf(partition: PartitionId, tag: string): ReplicaCopier;
  /** Makes a copy the replica, which must be closed. If it fails, the replica is where it was, or not located any more. */
  move(copier: ReplicaCopier): Promise<void>;
  /** Gives a data directory up. @returns The partitions whose replicas were in it. */
  drop(tag: string): PartitionId[];
  /**
   * Keeps what the shared log has of replicas that were given up and are closed: it need not be there any more when
   * this resolves.
   *
   * @throws {FilesError} Nothing is kept.
   */
  keepLogs(lost: readonly GivenUp[]): Promise<{ readonly kept: KeptLog[]; readonly bytes: number }>;
  /** Others hold what one of them had. */
  dropLog(log: KeptLog): Promise<void>;
}
