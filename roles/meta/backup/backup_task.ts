// Performs the effects of BackupCore: calls to replica servers, operations at stores, nodes of meta's store.

import type { Now } from "../../../src/base/clock.ts";
import { Err, errorName, StoreError } from "../../../src/base/errors.ts";
import { background } from "../../../src/observe/background.ts";
import type { StoredNode } from "../../../src/coordination/coordinator.ts";
import { BackupCore } from "../../../src/backup/backup.ts";
import {
  BACKUP_REQUESTS,
  BACKUP_ROOT,
  type BackupEffect,
  type BackupEvent,
  type BackupNote,
  type BackupRequest,
  type BackupSettings,
} from "../../../src/backup/io.ts";
import type { LogLevel } from "../../../src/observe/logger.ts";
import type { BackupPolicy } from "../../../src/schema/messages/backup_admin_rpc.ts";
import type { AnyRpc } from "../../../src/schema/messages/rpc.ts";
import { CoreView } from "../cluster_view.ts";
import { handler, type LeaderTask, type TaskHost, type TaskReign } from "../leader_tasks.ts";
import { ArchiveWatch } from "./archive_watch.ts";
import type { OwnerTask } from "./owner_task.ts";
import type { VerifyBackup } from "./restore_task.ts";
import { type OpenStores, StoreWorker, troubleOf } from "./store_worker.ts";
import { newestOf } from "../../../src/backup/policies.ts";
import type { Stored } from "../../../src/backup/backup_state.ts";
import { archives } from "../../../src/backup/points/switches.ts";
import { hasBackup, isRecovering } from "../../../src/backup/policy_tables.ts";
import type { RunRecord } from "../../../src/backup/records.ts";
import type { LoadStatus } from "../../../src/schema/messages/part_rpc.ts";
import { ARCHIVE_ENV } from "../../../src/schema/table_envs.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import type { Metrics } from "../../../src/observe/metrics.ts";

/** From one look at the operator's file of stores to the next, ms. */
const LOOK_MS = 10_000;
const REOPEN_MS = 600_000;
const WARN_MS = 5000;

/** Where backups are stored, and how they are made. */
export interface BackupOptions {
  readonly stores: OpenStores;
  /** Looked at whenever something is decided: changes count from then on. */
  readonly settings: BackupSettings;
  /** @default nothing is counted */
  readonly metrics?: BackupMetrics;
}

/** See the file comment. */
export class BackupTask implements LeaderTask {
  readonly name = "backups";
  readonly root = BACKUP_ROOT;
  readonly handlers = Object.entries(BACKUP_REQUESTS).map(([name, rpc]) =>
    handler(rpc as AnyRpc, (body) => this.#request({ name, body } as BackupRequest))
  );
  readonly #host: TaskHost;
  readonly #options: BackupOptions;
  readonly #verify: VerifyBackup;
  readonly #core: BackupCore;
  readonly #worker: StoreWorker;
  readonly #view: CoreView;
  readonly #archives: ArchiveWatch;
  readonly #inbox: BackupEvent[] = [];
  /** Answers that callers wait for: tokens of their requests. */
  readonly #waiting = new Set<PromiseWithResolvers<unknown>>();
  #isDraining = false;
  #reign: TaskReign | undefined;
  #lookAt = -Infinity;
  #reopenAt = -Infinity;
  #warnAt = -Infinity;

  constructor(host: TaskHost, options: BackupOptions, verify: VerifyBackup, owners: OwnerTask) {
    this.#host = host;
    this.#options = options;
    this.#verify = verify;
    this.#worker = new StoreWorker(options.stores, host.core.cluster, owners.confirm.bind(owners));
    const view = this.#view = new CoreView(host.core, () => this.#worker.names);
    const zone = (at: number) => -new Date(at).getTimezoneOffset();
    const archives = this.#archives = new ArchiveWatch(view, host.client);
    this.#core = new BackupCore(options.settings, view, zone, {
      isForeign: (store) => owners.isForeign(store),
      isLate: (table) => archives.isLate(table),
    });
  }

  begin(reign: TaskReign, nodes: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#deliver({ kind: "begin", epoch: reign.epoch, nodes });
  }

  tick(now: Now): void {
    const { mono } = now;
    this.#archives.tick(now);
    if (mono >= this.#lookAt) {
      this.#lookAt = mono + LOOK_MS;
      const reopens = mono >= this.#reopenAt;
      if (reopens) this.#reopenAt = mono + REOPEN_MS;
      void background("list_repositories", () => this.#worker.look(reopens));
    }
    this.#deliver({ kind: "tick" });
    if (mono < this.#warnAt) return;
    this.#warnAt = mono + WARN_MS;
    const failing = [...this.#core.problems].find(([, problem]) => problem !== "");
    this.#host.core.policyWarning = failing === undefined
      ? ""
      : `Backup policy "${failing[0]}" is failing: see query_backup_policy`;
  }

  end(): void {
    this.#deliver({ kind: "end" });
    const error = new StoreError(
      Err.OUTCOME_UNKNOWN,
      "Leadership was lost, or the metadata store did not respond",
    );
    for (const { reject } of this.#waiting) reject(error);
    this.#waiting.clear();
  }

  collect(): void {
    this.#options.metrics?.collect(this.#core, this.#host.clock.now().wall);
  }

  /** Whether this leader has read the policies. */
  get isReady(): boolean {
    return this.#reign?.mayAct === true && this.#core.reign !== undefined;
  }

  get policies(): BackupPolicy[] {
    return this.#core.policies;
  }

  /** The configured repositories, and for each whether a policy or a backup uses it. */
  get repositories(): Map<string, boolean> {
    const { policies, runs, over } = this.#core.reign!;
    const done = over.values().filter(({ record }) => record.state === "done");
    const used = new Set(
      [...policies.values(), ...runs.values(), ...done].map(({ record }) => record.store),
    );
    return new Map(this.#worker.names.map((name) => [name, used.has(name)]));
  }

  /** The repositories that a policy, a backup or a log archive uses. */
  get usedRepositories(): string[] {
    if (!this.isReady) return [];
    const archives = new Set(Array.from(this.#view.tables, ({ envs }) => envs.get(ARCHIVE_ENV)));
    return [...this.repositories].filter(([name, isUsed]) => isUsed || archives.has(name))
      .map(([name]) => name);
  }

  /** Whether a repository has a restored policy that no operator has enabled yet. @throws {StoreError} If that is not known yet */
  isRecovering(store: string): boolean {
    const { reign } = this.#core;
    if (reign !== undefined) return isRecovering(reign, store);
    throw new StoreError(Err.SERVICE_NOT_ACTIVE, "The meta leader is loading the backup policies");
  }

  /** The state of the backup from which a table's log archive continues after a bulk load. @param loadedAt Unix ms */
  backupAfterLoad({ tableId, envs }: TableInfo, loadedAt: number): LoadStatus["backup"] {
    const store = envs.get(ARCHIVE_ENV) ?? "";
    const { reign } = this.#core;
    if (store === "") return "unneeded";
    if (reign === undefined) return "pending";
    if (hasBackup({ reign }, store, tableId, loadedAt)) return "done";
    const isOwn = ({ record }: Stored<RunRecord>): boolean =>
      record.store === store && record.backup >= loadedAt && record.tables.includes(tableId);
    if (reign.runs.values().some(isOwn)) return "pending";
    const hasPolicy = reign.policies.values()
      .some(({ record }) => record.enabled && record.store === store && archives(record, tableId));
    return hasPolicy && !reign.over.values().some(isOwn) ? "pending" : "missing";
  }

  /** Adds a policy of a metadata backup. @throws {StoreError} */
  async restorePolicy(policy: BackupPolicy, retentionPaused: boolean): Promise<void> {
    await this.#submit((token) => ({ kind: "restorePolicy", token, policy, retentionPaused }));
  }

  #request(request: BackupRequest): Promise<unknown> {
    return this.#submit((token) => ({ kind: "request", token, request }));
  }

  async #submit(eventOf: (token: unknown) => BackupEvent): Promise<unknown> {
    // The operator may just have added a store.
    await this.#worker.look();
    const token = Promise.withResolvers<unknown>();
    this.#waiting.add(token);
    this.#deliver(eventOf(token));
    return await token.promise.finally(() => this.#waiting.delete(token));
  }

  /** Gives the core an event, after those that are already waiting. */
  #deliver(event: BackupEvent): void {
    this.#inbox.push(event);
    if (this.#isDraining) return;
    this.#isDraining = true;
    try {
      for (let next = this.#inbox.shift(); next !== undefined; next = this.#inbox.shift()) {
        const effects: BackupEffect[] = [];
        this.#core.step(next, this.#host.clock.now(), effects);
        for (const effect of effects) this.#perform(effect);
      }
    } catch (error) {
      this.#inbox.length = 0;
      // After this event: it ends with another one.
      queueMicrotask(() => this.#reign?.restart(error));
    } finally {
      this.#isDraining = false;
    }
  }

  /** Tells the core how an effect has ended. */
  #await(number: number, work: Promise<unknown>): void {
    work.then(
      (result) => this.#deliver({ kind: "done", number, result }),
      (error) => this.#deliver({ kind: "failed", number, trouble: troubleOf(error) }),
    );
  }

  #perform(effect: BackupEffect): void {
    switch (effect.kind) {
      case "store":
        return void this.#store(effect);
      case "call": {
        const { number, to, rpc, body, timeoutMs } = effect;
        return this.#await(number, this.#host.client.call(to, rpc, body, timeoutMs));
      }
      case "object":
        return this.#await(effect.number, this.#worker.run(effect.store, effect.what));
      case "verify": {
        const { number, store, backup, level } = effect;
        return this.#await(number, this.#verify(store, backup, level));
      }
      case "env":
        return void this.#setEnv(effect);
      case "reply":
        return (effect.token as PromiseWithResolvers<unknown>).resolve(effect.response);
      case "fail": {
        const { token, error, detail } = effect;
        return (token as PromiseWithResolvers<unknown>).reject(new StoreError(error, detail));
      }
      case "note": {
        const { event, details } = effect;
        this.#options.metrics?.noted(event, details);
        return this.#host.logger[NOTES[event][0]](NOTES[event][1], details);
      }
    }
  }

  async #setEnv({ table, key, value }: Extract<BackupEffect, { kind: "env" }>): Promise<void> {
    const change = value === ""
      ? { action: "delete" as const, set: new Map(), keys: [key] }
      : { action: "set" as const, set: new Map([[key, value]]), keys: [] };
    const { error, detail } = await this.#host.ask("updateTableEnvs", { table, ...change });
    if (error === Err.OK) return;
    const fields = { table, key, detail: detail || errorName(error) };
    this.#host.logger.warn("Cannot change a table setting yet", fields);
  }

  /** After an open outcome the core begins anew. */
  async #store({ number, changes }: Extract<BackupEffect, { kind: "store" }>): Promise<void> {
    try {
      this.#deliver({ kind: "done", number, result: await this.#reign!.write(changes) });
    } catch (error) {
      const { code, detail } = error as StoreError;
      if (code !== Err.INVALID_STATE) return;
      this.#deliver({ kind: "failed", number, trouble: { kind: "denied", detail } });
    }
  }
}

const NOTES: Readonly<Record<BackupNote, readonly [LogLevel, string]>> = {
  backupStarted: ["info", "Backup started"],
  backupDone: ["info", "Backup completed"],
  backupFailed: ["error", "Backup failed"],
  backupCancelled: ["info", "Backup cancelled"],
  backupRemoved: ["info", "Backup removed"],
  backupVerified: ["info", "Backup verified"],
  backupDamaged: ["error", "Backup cannot be restored"],
  backupSource: ["warn", "Restarting the backup of a partition"],
  cutVoid: ["info", "No consistent snapshot for a backup yet"],
  backupPolicy: ["info", "Backup policy changed"],
  restorePoint: ["info", "Restore point created"],
  archiveGap: ["error", "The log archive has a gap; the next backup closes it"],
  backupSweep: ["info", "Backup repository swept"],
  retentionDeferred: ["info", "Expired backups are kept until a restore has finished"],
  backupStoreFails: ["warn", "Backup repository operation failed"],
};

// What meta's leader tells to /metrics about backups. Events are counted when they happen, ages are looked at at each
// asks. Alarms on them: docs/operate/troubleshooting.md, "Alerts".

const RESULTS: Partial<Record<BackupNote, string>> = {
  backupDone: "done",
  backupFailed: "failed",
  backupCancelled: "cancelled",
  backupDamaged: "damaged",
};

/** See the file comment. */
export class BackupMetrics {
  constructor(readonly families: Metrics["meta"]) {}

  /** Something happened inside the core. */
  noted(event: BackupNote, { policy }: Readonly<Record<string, unknown>>): void {
    const result = RESULTS[event];
    if (result !== undefined) this.families.backups.child(String(policy ?? ""), result).add();
  }

  /** Looks at runs and policies; a standby has none. */
  collect({ reign, problems }: Pick<BackupCore, "reign" | "problems">, now: number): void {
    const { backupAge, backupInterval, backupsRunning, policyHealthy } = this.families;
    for (const family of [backupAge, backupInterval, backupsRunning, policyHealthy]) family.clear();
    if (reign === undefined) return;
    for (const [name, problem] of problems) policyHealthy.child(name).set(problem === "" ? 1 : 0);
    const running = [...reign.runs.values()].filter(({ record }) => record.state === "running");
    backupsRunning.child().set(running.length);
    for (const { record } of reign.policies.values()) {
      if (!record.enabled) continue;
      const last = Math.max(record.since, newestOf(reign, record.name));
      backupAge.child(record.name).set(Math.max(0, (now - last) / 1000));
      backupInterval.child(record.name).set(record.intervalSeconds);
    }
  }
}
