// What operators ask meta's leader about backups: runs, what is in a store, policies, restore points. Codes 394-408.
// Commands: docs/reference/shell.md; rules: docs/internals/backup-format.md.

import {
  bool,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { defineRpc } from "./rpc.ts";

/** Most tables that one request names. */
const TABLES_MAX = 100_000;

/** What the maintenance command `backup-store` of a server answers if it can use the store. */
export const STORE_FINE = "OK";

/** Makes a backup. Answered when the run is stored: from then on it is made, also by the next leader. */
export const StartBackup = defineRpc({
  code: 394,
  name: "start_backup",
  access: "user",
  touches: ({ tables }) =>
    tables.length === 1 ? [{ table: tables[0]!, right: "admin" }] : ["admin"],
  also: "Writes to the repository, but only adds objects",
  audited: true,
  request: {
    /** Names; none = all tables. */
    tables: list(str, TABLES_MAX),
    store: str,
    /** Ignored, except by the previous release: the opposite of `allowInconsistent`. */
    consistent: bool,
    /** If no common snapshot can be taken, each partition gets its own. */
    allowInconsistent: optional(bool),
  },
  response: { backup: u53 },
});

/** One backup as it is listed. */
export const backupInfo = struct({
  backup: u53,
  /** "" = an operator asked for it. */
  policy: str,
  store: str,
  state: choice("done", "running", "failed", "cancelled"),
  cut: choice("", "all", "partition"),
  /** Unix milliseconds; 0 = not yet. */
  startedAt: u53,
  cutAt: u53,
  tables: list(struct({ id: u32, name: str, partitionCount: u32, bytes: u53 }), TABLES_MAX),
  bytesAll: u53,
  /** What it added to the store. */
  bytesNew: u53,
  /** Why it failed. */
  detail: str,
});
export type BackupInfo = Of<typeof backupInfo>;

/** The backups of a store, newest first. */
export const ListBackups = defineRpc({
  code: 395,
  name: "list_backups",
  access: "user",
  touches: ({ table }) => [table === "" ? "admin" : { table, right: "admin" }],
  audited: false,
  request: {
    /** "" = only tell which stores there are. */
    store: str,
    /** Only backups of this table, and of them only what is about it; "" = all. */
    table: str,
    /** Also those that run or have failed. */
    all: bool,
  },
  response: {
    backups: list(backupInfo, 100_000),
    /** All that the servers know. */
    stores: withDefault(list(str, 1000), []),
  },
});

/** One partition of a run. */
export const backupPartStatus = struct({
  partition: u53,
  state: choice("waiting", "copying", "copied", "finishing", "finished"),
  /** Server that copies it; "" = none yet. */
  source: str,
  /** More than 1: another source was lost, or the cut was taken anew. */
  attempt: u32,
  bytesAll: u53,
  bytesDone: u53,
  /** What it waits for, or what went wrong last. */
  detail: str,
});

/** How far a backup is. */
export const BackupStatus = defineRpc({
  code: 396,
  name: "backup_status",
  access: "user",
  touches: ({ table }) => [table === "" ? "admin" : { table, right: "admin" }],
  audited: false,
  request: {
    backup: u53,
    /** An administrator of a table may ask about backups of that table alone; "" = any. */
    table: str,
    /** Also tell of each partition. */
    parts: bool,
  },
  response: {
    info: backupInfo,
    phase: choice("preparing", "copying", "cutting", "finishing", "sealing", "over"),
    /** 0 to 1000, by bytes; never less than before. */
    progress: u32,
    parts: list(backupPartStatus, 1_000_000),
  },
});

/** Ends a run without a backup. */
export const CancelBackup = defineRpc({
  code: 397,
  name: "cancel_backup",
  access: "admin",
  request: { backup: u53 },
  response: {},
});

/** Removes a backup. What only it needed is given back by the sweep, a day later. */
export const RemoveBackup = defineRpc({
  code: 398,
  name: "remove_backup",
  access: "admin",
  request: { backup: u53, store: str },
  response: {},
});

/** As in `verify_backup`. */
const verifyLevel = choice("no", "files", "bytes", "rows");

/** When backups are made, of what, and how long they are kept. */
const policyFields = {
  name: str,
  store: str,
  /** Names; none = all tables, also later ones. */
  tables: list(str, TABLES_MAX),
  intervalSeconds: u32,
  /** Minutes after midnight, in the time zone of meta's leader. */
  startMinute: u32,
  /** The newest so many are kept; 0 = all. */
  keepCount: u32,
  /** The newest one of each of so many days, and of so many months. */
  keepDaily: u32,
  keepMonthly: u32,
};
export const backupPolicy = struct({
  ...policyFields,
  enabled: bool,
  /** Its tables are archived, and can be restored as of every moment of so long; 0 = they are not. */
  archiveSeconds: withDefault(u32, 0),
  /** How thoroughly each of its backups is verified when it is done. */
  verify: withDefault(verifyLevel, "no"),
});
export type BackupPolicy = Of<typeof backupPolicy>;

/** Adds, changes or removes a policy. */
export const ChangeBackupPolicy = defineRpc({
  code: 399,
  name: "change_backup_policy",
  access: "admin",
  request: {
    name: str,
    action: choice("add", "modify", "enable", "disable", "remove"),
    /** What is not given stays as it is, or gets its default. */
    store: optional(str),
    tables: optional(list(str, TABLES_MAX)),
    /** With `modify`: tables that join or leave. */
    addTables: withDefault(list(str, TABLES_MAX), []),
    removeTables: withDefault(list(str, TABLES_MAX), []),
    intervalSeconds: optional(u32),
    startMinute: optional(u32),
    keepCount: optional(u32),
    keepDaily: optional(u32),
    keepMonthly: optional(u32),
    /** 0 = archive no longer. */
    archiveSeconds: optional(u32),
    verify: optional(verifyLevel),
  },
  response: { policy: backupPolicy },
});

/** Policies and how they go. */
export const ListBackupPolicies = defineRpc({
  code: 400,
  name: "list_backup_policies",
  access: "admin",
  audited: false,
  request: {
    /** None = all. */
    names: list(str, 10_000),
    /** Tell so many of the newest backups of each. */
    backups: u32,
  },
  response: {
    policies: list(
      struct({
        policy: backupPolicy,
        /** When the next one begins, Unix milliseconds; 0 = never. */
        nextAt: u53,
        /** Moment of the newest good backup, Unix milliseconds; 0 = there is none. */
        newestAt: u53,
        /** The newest good backup is not older than two intervals, or none is due yet. */
        healthy: bool,
        /** Newest first. */
        backups: list(backupInfo, 10_000),
        /** With backups: since when and until when each archived table can be restored, in stretches, Unix milliseconds. */
        moments: withDefault(
          list(struct({ table: str, spans: list(struct({ from: u53, until: u53 })) }), TABLES_MAX),
          [],
        ),
        /** Its tables that no good backup has. */
        unsaved: withDefault(list(str, TABLES_MAX), []),
        /** The last backup that was verified, 0 = none since this leader leads, and what is wrong with it; "" = nothing. */
        verified: withDefault(struct({ backup: u53, problem: str }), { backup: 0, problem: "" }),
        /** The policy was restored, and deletes nothing until it is enabled. */
        retentionPaused: withDefault(bool, false),
        /** Why it is not healthy; "" if it is. */
        problem: withDefault(str, ""),
      }),
      10_000,
    ),
  },
});

/** Remembers one moment of all tables. */
export const MakeRestorePoint = defineRpc({
  code: 401,
  name: "make_restore_point",
  access: "admin",
  request: { name: str, store: str },
  response: {
    /** Unix milliseconds. */
    at: u53,
    partitions: u32,
  },
});

/** The meta leader asks a shard for the tables whose log archive is failing in a partition that it leads. */
export const LateArchives = defineRpc({
  code: 416,
  name: "late_archives",
  access: "server",
  request: {},
  response: { tables: list(u53, 100_000) },
});
