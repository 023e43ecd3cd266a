// What goes into the core of backups and what comes out of it. It runs beside meta's own core (src/meta/meta.ts), only
// while this process leads, and only reads what that one knows. roles/meta/backup/ performs the effects. Invariant:
// whatever a server is asked to do was stored before, so that the next leader knows of it. docs/operate/backup-restore.md.

import type { ArchiveIndex, Versioned } from "../schema/backup_records.ts";
import {
  type BackupPolicy,
  BackupStatus,
  CancelBackup,
  ChangeBackupPolicy,
  ListBackupPolicies,
  ListBackups,
  MakeRestorePoint,
  RemoveBackup,
  StartBackup,
} from "../schema/messages/backup_admin_rpc.ts";
import type { AnyRpc, RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import type { MetaEffect, StoreChange, StoredValue, Token } from "../meta/state/io.ts";

/** The requests that this core answers, by name. The driver registers a handler for each. */
export const BACKUP_REQUESTS = {
  startBackup: StartBackup,
  listBackups: ListBackups,
  backupStatus: BackupStatus,
  cancelBackup: CancelBackup,
  removeBackup: RemoveBackup,
  changeBackupPolicy: ChangeBackupPolicy,
  listBackupPolicies: ListBackupPolicies,
  makeRestorePoint: MakeRestorePoint,
} as const;

/** Name of a request. */
export type BackupRequestName = keyof typeof BACKUP_REQUESTS;
/** Body of a request by its name. */
export type BackupBody<Name extends BackupRequestName> = RequestOf<(typeof BACKUP_REQUESTS)[Name]>;
/** Response to a request by its name. */
export type BackupAnswer<Name extends BackupRequestName> = ResponseOf<
  (typeof BACKUP_REQUESTS)[Name]
>;

/** One request, decoded. */
export type BackupRequest = {
  [Name in BackupRequestName]: { readonly name: Name; readonly body: BackupBody<Name> };
}[BackupRequestName];

/** One operation at a store of backups. Records are text with their hash (storage/objects/record_text.ts). */
export type ObjectOp =
  /** Before anything is written or removed: that is not done in the store of another cluster. */
  | { readonly op: "claim" }
  | { readonly op: "put"; readonly name: string; readonly record: Versioned }
  | { readonly op: "get"; readonly name: string }
  /** Everything below `prefix`, at most `max` after the name `after`. */
  | {
    readonly op: "list";
    readonly prefix: string;
    readonly after: string;
    readonly max: number;
  }
  /** What a bundle of the archive has. */
  | { readonly op: "index"; readonly name: string; readonly bytes: number }
  | { readonly op: "remove"; readonly names: readonly string[] };

/** One object in a listing. */
export interface ListedName {
  readonly name: string;
  readonly bytes: number;
  /** By the store's clock, Unix milliseconds. */
  readonly modifiedAt: number;
}

/** Result of each operation. */
export interface ObjectResults {
  readonly claim: undefined;
  readonly put: { readonly sha256: string; readonly bytes: number };
  readonly get: unknown;
  readonly list: readonly ListedName[];
  readonly index: ArchiveIndex;
  readonly remove: undefined;
}

/** Why an effect brought nothing. `kind`: of a store, see storage/objects/object_store.ts; of a call, its error's name. */
export interface Trouble {
  readonly kind: string;
  readonly detail: string;
}

export type BackupEvent =
  /** This process leads, and meta's own core decides. `nodes`: everything below {@link BACKUP_ROOT}. */
  | { readonly kind: "begin"; readonly epoch: number; readonly nodes: readonly StoredValue[] }
  /** It leads no more, or what it knows of meta's store is not sure any more: `begin` follows if it still leads. */
  | { readonly kind: "end" }
  /** Time passes. Every 100 ms while this process may act. */
  | { readonly kind: "tick" }
  | { readonly kind: "request"; readonly token: Token; readonly request: BackupRequest }
  | {
    readonly kind: "restorePolicy";
    readonly token: Token;
    readonly policy: BackupPolicy;
    readonly retentionPaused: boolean;
  }
  /** The end of an effect with a number. */
  | { readonly kind: "done"; readonly number: number; readonly result: unknown }
  | { readonly kind: "failed"; readonly number: number; readonly trouble: Trouble };

export type BackupEffect =
  /** All changes of meta's store or none. `done` with the versions. Whatever else happens is an `end`. */
  | {
    readonly kind: "store";
    readonly number: number;
    readonly epoch: number;
    readonly changes: readonly StoreChange[];
  }
  /** A call to a replica server. `to`: "host:port". */
  | {
    readonly kind: "call";
    readonly number: number;
    readonly to: string;
    readonly rpc: AnyRpc;
    readonly body: unknown;
    readonly timeoutMs: number;
  }
  | {
    readonly kind: "object";
    readonly number: number;
    readonly store: string;
    readonly what: ObjectOp;
  }
  /** `done` with what is wrong with a backup; "" = nothing. */
  | {
    readonly kind: "verify";
    readonly number: number;
    readonly store: string;
    readonly backup: number;
    readonly level: "no" | "files" | "bytes" | "rows";
  }
  /** A variable of a table; "" = it has none. It is not waited for: what did not happen is wanted again. */
  | {
    readonly kind: "env";
    readonly table: string;
    readonly key: string;
    readonly value: string;
  }
  | Extract<MetaEffect, { kind: "reply" | "fail" }>
  | {
    readonly kind: "note";
    readonly event: BackupNote;
    readonly details: Readonly<Record<string, unknown>>;
  };

/** Things worth knowing that happened. */
export type BackupNote =
  | "backupStarted"
  | "backupDone"
  | "backupFailed"
  | "backupCancelled"
  | "backupRemoved"
  | "backupVerified"
  | "backupDamaged"
  | "backupSource"
  | "cutVoid"
  | "backupPolicy"
  | "restorePoint"
  | "archiveGap"
  | "backupSweep"
  | "retentionDeferred"
  | "backupStoreFails";

/** Settings of backups. All times in ms. */
export interface BackupSettings {
  /** Partitions that a server copies at the same time. */
  readonly parallel: number;
  /** A source without progress for so long is replaced. */
  readonly stallMs: number;
  /** A run that takes longer fails. */
  readonly runMaxMs: number | "auto";
  /** From one restore point to the next; 0 = only those that a user asks for. */
  readonly pointMs: number;
}

/** Defaults of {@link BackupSettings}. */
export const BACKUP_DEFAULTS: BackupSettings = {
  parallel: 2,
  stallMs: 120_000,
  runMaxMs: "auto",
  pointMs: 60_000,
};

/** Parent of everything that backups keep in meta's store. */
export const BACKUP_ROOT = "/backup";
