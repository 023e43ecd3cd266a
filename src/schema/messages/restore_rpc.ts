// What operators ask meta's leader about restores: making a table out of a backup, proving that it would work, reading some
// rows of one. Codes 410-419. Commands: docs/reference/shell.md; rules: docs/internals/backup-format.md, "Restoring".

import {
  bool,
  bytes,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u16,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { rowBlock } from "../codec/row_block.ts";
import { defineRpc, defineTableChange, meantTable, seenRevision } from "./rpc.ts";

/** How far a restore is, or how it ended. */
export const restoreInfo = struct({
  restore: u53,
  /** As in `restore_partition`. */
  work: choice("restore", "files", "bytes", "rows", "read"),
  store: str,
  backup: u53,
  /** The moment that the rows are of, Unix milliseconds. */
  at: u53,
  cut: choice("all", "partition"),
  /** Names in the backup. */
  tables: list(str, 100_000),
  /** The table that is made; "" = none is. */
  target: str,
  partitionCount: u32,
  state: choice("working", "done", "failed", "cancelled"),
  /** What it does now, for people, or why it failed: then partition and object are named. */
  detail: str,
  parts: u32,
  partsDone: u32,
  rows: u53,
  bytesAll: u53,
  bytesDone: u53,
  /** Unix milliseconds; 0 = not yet. */
  startedAt: u53,
  endedAt: u53,
  /** With `replace`: the name that the former table has now. */
  former: str,
  /** Parts that were damaged and left out, because that was asked for. */
  skipped: list(str, 100_000),
  /** Users who get into the table that is made, as text; "" = the cluster has no users. */
  access: withDefault(str, ""),
  /** The archive tells nothing of what was written after this moment, Unix milliseconds; 0 = it has all up to `at`. */
  lacksSince: withDefault(u53, 0),
  /** The restored rows may include only a part of a transaction over several partitions. It is final when the restore is done. */
  partialTransactions: withDefault(bool, false),
  /** The replica count of the new table. */
  replicaCount: withDefault(u16, 0),
  /** Unused, and always 0. */
  reducedFrom: withDefault(u16, 0),
  /** The same for all restores that replace their tables together; 0 for others. */
  group: withDefault(u53, 0),
  /** The name of the cluster that made the backup. */
  cluster: withDefault(str, ""),
  /** The data is that of an earlier cluster, which this one replaces. */
  lostCluster: withDefault(bool, false),
  /** The rows are those of a backup in which each partition has its own snapshot time. */
  inconsistentBackup: withDefault(bool, false),
  /** In a dry run for all tables of a lost cluster, those that cannot be restored because they have no backup. */
  missingTables: withDefault(list(str), []),
  /** In the response to `start_restore`: what may be wrong with the repository, for people. */
  warning: optional(str),
});
export type RestoreInfo = Of<typeof restoreInfo>;

/** Begins. Answered when it is stored: from then on it goes on, also under the next leader. */
export const StartRestore = defineTableChange({
  code: 410,
  name: "start_restore",
  access: "admin",
  touches: ({ store, table, target }) => [{ store }, { newName: target || table }],
  changedTable: ({ replace, target, table }) => replace ? target || table : undefined,
  request: {
    work: choice("restore", "files", "bytes", "rows", "read"),
    store: str,
    /** Cluster that made the backup; "" = this one. */
    cluster: str,
    /** 0 = the newest one that is old enough. */
    backup: u53,
    /** The time to restore to, Unix milliseconds; 0 = that of the newest backup, or now with `exact`. */
    untilMs: u53,
    /** Name of a restore point; "" = none. */
    point: str,
    /** Name in the backup; "" = all, which only a look at a backup can do. With `replace`, "*" replaces all together. */
    table: str,
    /** Name of the table that is made; "" = as in the backup. */
    target: str,
    /** 0 = as in the backup. */
    partitionCount: u32,
    maxReplicaCount: u16,
    /** Only these; none = all. */
    hashKeys: list(bytes, 10_000),
    ttl: choice("keep", "shift", "none"),
    /** The table that has the name gives it up at the end, and stays under another one. */
    replace: bool,
    /** Parts that are damaged are left out instead of ending it. */
    skipDamaged: bool,
    /** Only tell what would be done. */
    dryRun: bool,
    /** Without `untilMs`, restore to the current time. A table is always restored to exactly `untilMs`. */
    exact: bool,
    /** Which of several tables is meant that had the name around then; 0 = it is clear. */
    tableId: withDefault(u32, 0),
    meant: meantTable,
    revision: seenRevision,
    /** Ignore this cluster's own backups. Without a time, the lost cluster's log archive is applied up to its end. */
    lostCluster: withDefault(bool, false),
    /** If clusters with the same identity have written to the repository, whose data to use, as the refusal numbers them; 0 = none. */
    writer: withDefault(u32, 0),
    /** Accept an inconsistent backup, parts of transactions, and data that ends before `untilMs`. */
    allowInconsistent: optional(bool),
  },
  response: { info: restoreInfo },
});

/** How far restores are; those that ended are known for a week. */
export const RestoreStatus = defineRpc({
  code: 411,
  name: "restore_status",
  access: "admin",
  audited: false,
  request: {
    /** 0 = all. */
    restore: u53,
  },
  response: {
    /** Newest first. */
    restores: list(restoreInfo, 10_000),
    /** Rows that one of them was asked to read. */
    found: rowBlock,
  },
});

/** Ends a restore; what it has made goes. */
export const CancelRestore = defineRpc({
  code: 412,
  name: "cancel_restore",
  access: "admin",
  request: { restore: u53 },
  response: {},
});

/** Backs up the cluster metadata now. */
export const BackupMetadata = defineRpc({
  code: 413,
  name: "backup_metadata",
  access: "admin",
  request: { store: str },
  response: { /** Unix milliseconds. */ at: u53 },
});

/** Makes this cluster the only one that writes to a repository. */
export const ClaimRepository = defineRpc({
  code: 415,
  name: "claim_backup_store",
  access: "admin",
  request: { store: str },
  response: {},
});

/** What became of one item of a metadata backup. */
const metadataItem = struct({
  kind: choice("user", "role", "membership", "repository", "setting", "policy", "cluster", "link"),
  name: str,
  /** `kept`: the cluster already has an item of this name. */
  result: choice("restored", "kept", "skipped"),
  /** The reason or the next step, for people. */
  detail: str,
});
export type MetadataItem = Of<typeof metadataItem>;

/** Adds what a metadata backup has and the cluster lacks. The response contains no password verifiers. */
export const RestoreMetadata = defineRpc({
  code: 414,
  name: "restore_metadata",
  access: "admin",
  request: {
    store: str,
    /** The cluster that made the backup; "" for this one. */
    cluster: str,
    /** The last backup up to this time is used, Unix milliseconds; 0 for the newest. */
    untilMs: u53,
    resumeRetention: bool,
    resumeReplication: bool,
    dryRun: bool,
  },
  response: {
    /** The time of the backup, Unix milliseconds. */
    at: u53,
    ageMs: u53,
    items: list(metadataItem, 1_000_000),
  },
});
