// Backups and their policies, as asked of the meta leader: `cluster.admin.backups`. docs/operate/backup-restore.md.

import * as rpc from "../schema/messages/backup_admin_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../schema/messages/rpc.ts";
import { checkOptions, type NamesOf, needOptions } from "./option_names.ts";
import type { MetaClient, Patience } from "./routes/meta_client.ts";

/** What a backup is made of. */
interface StartBackupOptions {
  /** Name of the store, as the operator's file calls it. */
  readonly store: string;
  /** Names; none = all tables. @default [] */
  readonly tables?: readonly string[];
  /** Rather fail than be one moment for each partition only. @default false */
  readonly consistent?: boolean;
}

const START_OPTIONS: NamesOf<StartBackupOptions> = { store: true, tables: true, consistent: true };

/** Which backups are listed. */
interface ListBackupsOptions {
  /** Only backups of this table. @default of any */
  readonly table?: string;
  /** Also those that run or have failed. @default false */
  readonly all?: boolean;
}

const LIST_OPTIONS: NamesOf<ListBackupsOptions> = { table: true, all: true };

/** How far a backup is. */
export type BackupProgress = ResponseOf<typeof rpc.BackupStatus>;

/** What a policy is, or is to be; what is absent stays as it is, or gets its default. */
export type PolicyChange = Partial<
  Omit<RequestOf<typeof rpc.ChangeBackupPolicy>, "name" | "action">
>;

const POLICY_OPTIONS: NamesOf<PolicyChange> = {
  store: true,
  tables: true,
  addTables: true,
  removeTables: true,
  intervalSeconds: true,
  startMinute: true,
  keepCount: true,
  keepDaily: true,
  keepMonthly: true,
  archiveSeconds: true,
  verify: true,
};

/** A policy and how it goes. */
export type PolicyState = ResponseOf<typeof rpc.ListBackupPolicies>["policies"][number];

/** See the file comment. All methods throw {@link StoreError}. */
export class Backups {
  readonly #meta: MetaClient;
  readonly #patience: Patience;

  constructor(meta: MetaClient, patience: Patience) {
    this.#meta = meta;
    this.#patience = patience;
  }

  /** Begins a backup. @returns Its number; from now on it is made, also by the next leader */
  async start(options: StartBackupOptions): Promise<number> {
    needOptions("start", options, START_OPTIONS);
    const { store, tables = [], consistent = false } = options;
    return (await this.#change(rpc.StartBackup, { store, tables: [...tables], consistent })).backup;
  }

  /** Names of the stores that there are. @param table An administrator of this table alone has to name it */
  async stores(table = ""): Promise<string[]> {
    return (await this.#ask(rpc.ListBackups, { store: "", table, all: false })).stores;
  }

  /** What is in a store, newest first. */
  async list(store: string, options: ListBackupsOptions = {}): Promise<rpc.BackupInfo[]> {
    checkOptions("list", options, LIST_OPTIONS);
    const { table = "", all = false } = options;
    return (await this.#ask(rpc.ListBackups, { store, table, all })).backups;
  }

  /** How far a backup is. @param table An administrator of this table alone has to name it */
  status(backup: number, parts = false, table = ""): Promise<BackupProgress> {
    return this.#ask(rpc.BackupStatus, { backup, parts, table });
  }

  /** Ends a run without a backup. */
  async cancel(backup: number): Promise<void> {
    await this.#change(rpc.CancelBackup, { backup });
  }

  /** Removes a backup from a store. */
  async remove(backup: number, store: string): Promise<void> {
    await this.#change(rpc.RemoveBackup, { backup, store });
  }

  /** Adds, changes or removes a policy. */
  async changePolicy(
    name: string,
    action: RequestOf<typeof rpc.ChangeBackupPolicy>["action"],
    change: PolicyChange = {},
  ): Promise<rpc.BackupPolicy> {
    checkOptions("changePolicy", change, POLICY_OPTIONS);
    const request = {
      name,
      action,
      store: change.store,
      tables: change.tables,
      addTables: change.addTables ?? [],
      removeTables: change.removeTables ?? [],
      intervalSeconds: change.intervalSeconds,
      startMinute: change.startMinute,
      keepCount: change.keepCount,
      keepDaily: change.keepDaily,
      keepMonthly: change.keepMonthly,
      archiveSeconds: change.archiveSeconds,
      verify: change.verify,
    };
    return (await this.#change(rpc.ChangeBackupPolicy, request)).policy;
  }

  /** Policies and how they go. @param names None = all. @param backups So many of the newest of each */
  async policies(names: readonly string[] = [], backups = 0): Promise<PolicyState[]> {
    return (await this.#ask(rpc.ListBackupPolicies, { names: [...names], backups })).policies;
  }

  /** Remembers one moment of all tables. */
  restorePoint(name: string, store: string): Promise<ResponseOf<typeof rpc.MakeRestorePoint>> {
    return this.#change(rpc.MakeRestorePoint, { name, store });
  }

  #ask<Q, A>(declared: Rpc<Q, A>, request: Q): Promise<A> {
    return this.#meta.call(declared, request, { ...this.#patience, isRead: true });
  }

  #change<Q, A>(declared: Rpc<Q, A>, request: Q): Promise<A> {
    return this.#meta.call(declared, request, this.#patience);
  }
}
