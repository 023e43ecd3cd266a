// What is written to a store of backups, as records. Fields are only appended, and each has a meaning when it is absent.
// docs/internals/backup-format.md, "Objects".

import type { LogPosition } from "./log_position.ts";

/** Version of all records here. */
export const BACKUP_VERSION = 1;

/** The head of every record: what a reader must support before it may use it. */
export interface Versioned {
  readonly version: number;
  readonly requires: readonly string[];
}

/** An object that a record needs. */
export interface ObjectRef {
  readonly object: string;
  /** Hex. */
  readonly sha256: string;
  readonly bytes: number;
}

/** One LevelDB table of a part. */
export interface BackupTableFile {
  readonly level: number;
  /** Its number in the database of its source. */
  readonly number: number;
  readonly bytes: number;
  /** Content name: the object is `tables/HH/NAME`. */
  readonly name: string;
  /** Smallest and largest internal key, hex. */
  readonly smallest: string;
  readonly largest: string;
}

/** The object that holds a table, by its content name. */
export function tableObject(name: string): string {
  return `tables/${name.slice(0, 2)}/${name}`;
}

/** One partition as of one decree: its tables, then its tail. */
export interface BackupPart extends Versioned {
  /** As in "3.0". */
  readonly partition: string;
  /** The partition's own count (replication.md, "Split"). */
  readonly count: number;
  readonly engine: "leveldb";
  readonly lastSequence: number;
  readonly nextFile: number;
  /** What the tables hold, at least and at most. */
  readonly tablesDecree: number;
  /** What tables and tail hold together. */
  readonly decree: number;
  /** Of the mutation `decree`, microseconds; 0 = not known. */
  readonly timestampUs: number;
  /** Absent if the tables hold everything. */
  readonly tail?: ObjectRef;
  /** The pieces of a long tail that come before `tail`. Such a part requires {@link TAIL_PIECES}. */
  readonly earlierTails?: readonly ObjectRef[];
  readonly files: readonly BackupTableFile[];
}

/** A reader without this feature would not restore `earlierTails`, and its sweep would delete them. */
export const TAIL_PIECES = "tail-pieces";

/** The objects of a part's tail, in decree order. */
export function tailsOf({ earlierTails = [], tail }: BackupPart): ObjectRef[] {
  return tail === undefined ? [] : [...earlierTails, tail];
}

/** Mutations of one partition in a bundle of the archive. */
export interface ArchiveSection {
  /** As in "3.0". */
  readonly partition: string;
  readonly first: number;
  readonly last: number;
  /** Of these two mutations, microseconds. */
  readonly firstUs: number;
  readonly lastUs: number;
  /** Where in the bundle. */
  readonly offset: number;
  readonly bytes: number;
  /** Hex. */
  readonly sha256: string;
  /** `createdAt` of the table: a cluster that was made anew uses numbers again. Absent = not known. */
  readonly madeAt?: number;
  /** Of the mutation before the first one, microseconds: another history has another one there. Absent = not known. */
  readonly afterUs?: number;
  /** Nothing was before it but what the partition had of which it is a half (replication.md, §18). Absent = not known. */
  readonly isFirst?: boolean;
  /** Whether it has steps of transactions over several partitions. Absent (ed72639b and earlier) = it may. */
  readonly hasTransactions?: boolean;
}

/** How a restore of one table to a time keeps transactions whole (storage/objects/transaction_cut.ts). */
export interface RestoreCut {
  /** The partitions whose logs end before the requested time, with the last timestamp that is included, in microseconds. */
  readonly ends: readonly { readonly index: number; readonly untilUs: number }[];
  /** The transactions whose open locks become rows, and those whose open locks are discarded. */
  readonly committed: readonly string[];
  readonly aborted: readonly string[];
  /** Earlier transactions were not examined, in Unix ms. */
  readonly checkedFrom: number;
  /** The archive did not show enough to keep every transaction whole. */
  readonly isUncertain: boolean;
}

/** Partitions of one table in which everything was archived that was committed when a bundle was made. */
export interface ArchiveWhole {
  readonly table: number;
  /** As in a section. */
  readonly madeAt?: number;
  /** Index, decree of the last mutation, and own count of each. */
  readonly ends: readonly (readonly [index: number, last: number, count: number])[];
  /** The table was dropped: nothing follows. Absent = it was not. */
  readonly isOver?: boolean;
}

/** Mutations that no replica has any more, and that are missing in the archive. */
export interface ArchiveHole {
  readonly partition: string;
  readonly first: number;
  readonly last: number;
  /** As in a section. */
  readonly madeAt?: number;
  /** If the missing mutation is a bulk load, its timestamp in microseconds. */
  readonly loadedUs?: number;
}

/** The index of a bundle of the archive. */
export interface ArchiveIndex extends Versioned {
  readonly sections: readonly ArchiveSection[];
  readonly holes: readonly ArchiveHole[];
  /** When it was made, by the clock of its server, Unix milliseconds. Absent = not known. */
  readonly at?: number;
  /** Absent = nothing is known. */
  readonly whole?: readonly ArchiveWhole[];
}

/** Whether two records are of one table: numbers may come again in a cluster that was made anew. */
export function isSameTable(madeAt: number | undefined, createdAt: number | undefined): boolean {
  return !madeAt || !createdAt || madeAt === createdAt;
}

/**
 * What mutations in an archive have to do with a place in the log of their partition. `former`: they are of a history that
 * had ended before the place was reached; `later`: of one that began afterwards.
 */
export type History = "same" | "former" | "later";

/**
 * Numbers alone do not tell: a partition that lost mutations gives their numbers again. Timestamps do, because they grow
 * with the numbers of one history.
 */
export function historyOf(
  { first, last, firstUs, lastUs, afterUs }: Pick<
    ArchiveSection,
    "first" | "last" | "firstUs" | "lastUs" | "afterUs"
  >,
  { decree, timestampUs }: LogPosition,
): History {
  if (timestampUs === 0 || lastUs === 0) return "same";
  if (last <= decree) return lastUs > timestampUs ? "later" : "same";
  if (lastUs < timestampUs) return "former";
  if (first <= decree) return firstUs > timestampUs ? "later" : "same";
  if (first > decree + 1 || afterUs === undefined || afterUs === timestampUs) return "same";
  return afterUs > timestampUs ? "later" : "former";
}

/** A table as it was at the cut. */
export interface BackupTable {
  readonly id: number;
  readonly name: string;
  readonly partitionCount: number;
  readonly maxReplicaCount: number;
  /** When it was made, Unix seconds. Absent = not known. */
  readonly createdAt?: number;
  readonly envs: Readonly<Record<string, string>>;
  /** Who had rights in it, with the identity of each user. */
  readonly grants?: readonly BackupGrant[];
  /** By index. */
  readonly parts: readonly BackupPartRef[];
}

/** A user or role that the table's variables name. */
export interface BackupGrant {
  /** As the variables have it: a user, or `role:NAME`. */
  readonly user: string;
  /** Unix seconds: a user of this name with another creation time gets no right. */
  readonly createdAt: number;
}

/** One partition of a backup. */
export interface BackupPartRef extends ObjectRef {
  readonly index: number;
  readonly decree: number;
  /** Of that mutation, microseconds. Absent = not known. */
  readonly timestampUs?: number;
  /** Server that copied it: its tables are stored, those of other members differ. Absent = not known. */
  readonly source?: string;
  /** Bytes of its tables and its tail. Absent = not known. */
  readonly data?: number;
}

/** A backup. Its existence is the backup. */
export interface BackupManifest extends Versioned {
  readonly backup: number;
  readonly cluster: string;
  /** Name of the policy; "" = an operator asked for it. */
  readonly policy: string;
  /** `all`: one moment over everything in it. `partition`: one moment for each partition. */
  readonly cut: "all" | "partition";
  /** Unix milliseconds. */
  readonly startedAt: number;
  readonly cutAt: number;
  readonly tables: readonly BackupTable[];
  /** `new`: what this backup added to the store. */
  readonly bytes: { readonly all: number; readonly new: number };
  /** Names of tables that were dropped while it was made, and are not in it. Absent = none. */
  readonly dropped?: readonly string[];
  /** The identity of the cluster's metadata store. Builds up to 6052a369 wrote none. */
  readonly identity?: string;
  /** The cluster had a restored backup policy that no operator had enabled yet. */
  readonly isRecovering?: boolean;
}

/** One moment of some tables: a restore point, or the cut of a backup that is being made. */
export interface BackupPoint extends Versioned {
  readonly cluster: string;
  /** Of a restore point; "" = it has none. */
  readonly name: string;
  readonly cut: "all" | "partition";
  /** Unix milliseconds. */
  readonly at: number;
  readonly tables: readonly PointTable[];
  /** Of a point that meta made by itself: what cannot be restored, as known then. Absent = nothing is known. */
  readonly gaps?: readonly ArchiveGap[];
  /** Bundles from before then may be gone, Unix milliseconds. Absent = 0. */
  readonly since?: number;
}

/** Moments of a table that cannot be restored: after `from`, before `until`. */
export interface ArchiveGap {
  readonly table: number;
  /** Unix milliseconds; 0 = since ever, and 0 = it lasts. */
  readonly from: number;
  readonly until: number;
}

/** A table as it was at a cut. */
export interface PointTable extends Omit<BackupTable, "parts"> {
  readonly cuts: readonly PointPartition[];
}

/** One partition in a cut. */
export interface PointPartition {
  readonly index: number;
  /** All mutations up to it were committed, and none above it had been formed. */
  readonly decree: number;
  /** Of that mutation, microseconds. */
  readonly timestampUs: number;
  /** The partition's own count then (replication.md, "Split"). */
  readonly count: number;
}

/** `pins/ID`: a backup is being read, and nothing may be removed. */
export interface BackupPin extends Versioned {
  /** Unix milliseconds. */
  readonly until: number;
}

/** `sweep/TIME`: objects that no backup needed then. */
export interface SweepList extends Versioned {
  readonly names: readonly string[];
  /** Nor bundles and restore points from before then, by the store's clock, Unix milliseconds. Absent = 0. */
  readonly archiveBefore?: number;
}

/** `store.json`: the one cluster that writes here. */
export interface BackupStoreOwner extends Versioned {
  readonly cluster: string;
  /** Identity of meta's store (docs/internals/meta.md, "Recovery"). */
  readonly identity: string;
}
