// Backups and their policies, as asked of the meta leader: `cluster.admin.backups`. docs/operate/backup-restore.md.

import * as rpc from "../schema/messages/backup_admin_rpc.ts";
import { BackupMetadata, ClaimRepository } from "../schema/messages/restore_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { checkOptions, type NamesOf, needOptions } from "./option_names.ts";
import type { MetaCalls } from "./routes/meta_client.ts";

/** What a backup is made of. */
interface StartBackupOptions {
  /** Name of the store, as the operator's file calls it. */
  readonly store: string;
  /** Names; none = all tables. @default [] */
  readonly tables?: readonly string[];
  /** Has no effect, because a backup is consistent by default. */
  readonly consistent?: boolean;
  /** If no common snapshot can be taken, take a separate one of each partition. @default false */
  readonly allowInconsistent?: boolean;
}

const START_OPTIONS: NamesOf<StartBackupOptions> = {
  store: true,
  tables: true,
  consistent: true,
  allowInconsistent: true,
};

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

/**
 * Backups and backup policies: `cluster.admin.backups`. A `store` is the name of a backup
 * repository.
 */
export class Backups {
  readonly #meta: MetaCalls;

  /** @internal */
  constructor(meta: MetaCalls) {
    this.#meta = meta;
  }

  /** After a restart of the whole cluster, the first write to a repository waits 40 s for a possible other owner. */
  get #writeMs(): number {
    return Math.max(60_000, this.#meta.patience.timeoutMs);
  }

  /**
   * Starts a backup and returns its id. The backup continues in the cluster, even across a meta
   * failover.
   *
   * @param options `tables` defaults to all tables. The backup is one consistent snapshot, unless
   * `allowInconsistent` permits a separate snapshot of each partition in an emergency.
   */
  async start(options: StartBackupOptions): Promise<number> {
    needOptions("start", options, START_OPTIONS);
    const { store, tables = [], allowInconsistent = false } = options;
    const request = {
      store,
      tables: [...tables],
      consistent: !allowInconsistent,
      allowInconsistent,
    };
    return (await this.#meta.change(rpc.StartBackup, request)).backup;
  }

  /**
   * Lists the names of the backup repositories.
   *
   * @param table Required if the caller administers only that table.
   */
  async stores(table = ""): Promise<string[]> {
    return (await this.#meta.ask(rpc.ListBackups, { store: "", table, all: false })).stores;
  }

  /**
   * Lists the backups in a repository, newest first.
   *
   * @param options `table` selects the backups of one table, and `all` includes running and failed
   * ones.
   */
  async list(store: string, options: ListBackupsOptions = {}): Promise<rpc.BackupInfo[]> {
    checkOptions("list", options, LIST_OPTIONS);
    const { table = "", all = false } = options;
    return (await this.#meta.ask(rpc.ListBackups, { store, table, all })).backups;
  }

  /**
   * Returns the progress of a backup.
   *
   * @param parts Includes the progress of each partition.
   * @param table Required if the caller administers only that table.
   */
  status(backup: number, parts = false, table = ""): Promise<BackupProgress> {
    return this.#meta.ask(rpc.BackupStatus, { backup, parts, table });
  }

  /** Cancels a running backup. */
  async cancel(backup: number): Promise<void> {
    await this.#meta.change(rpc.CancelBackup, { backup });
  }

  /** Removes a backup from a repository. */
  async remove(backup: number, store: string): Promise<void> {
    await this.#meta.change(rpc.RemoveBackup, { backup, store }, this.#writeMs);
  }

  /**
   * Adds, modifies, enables, disables or removes a backup policy. Omitted fields keep their value
   * or get their default.
   */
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
    return (await this.#meta.change(rpc.ChangeBackupPolicy, request)).policy;
  }

  /**
   * Lists backup policies and their state.
   *
   * @param names Defaults to all policies.
   * @param backups Number of recent backups to include for each policy.
   */
  async policies(names: readonly string[] = [], backups = 0): Promise<PolicyState[]> {
    return (await this.#meta.ask(rpc.ListBackupPolicies, { names: [...names], backups })).policies;
  }

  /** Backs up the cluster metadata now, and returns the time in Unix milliseconds. */
  async saveMetadata(store: string): Promise<number> {
    return (await this.#meta.change(BackupMetadata, { store }, this.#writeMs)).at;
  }

  /** Makes this cluster the only one that writes to a repository, which locks out its previous writer. */
  async claimRepository(store: string): Promise<void> {
    await this.#meta.change(ClaimRepository, { store }, this.#writeMs);
  }

  /** Creates a named restore point across all tables. */
  restorePoint(name: string, store: string): Promise<ResponseOf<typeof rpc.MakeRestorePoint>> {
    return this.#meta.change(rpc.MakeRestorePoint, { name, store }, this.#writeMs);
  }
}
