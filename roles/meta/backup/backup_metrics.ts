// What meta's leader tells to /metrics about backups. Events are counted when they happen, ages are looked at at each
// asks. Alarms on them: docs/operate/alerts.md, "Alerts".

import type { BackupCore } from "../../../src/backup/backup.ts";
import type { BackupNote } from "../../../src/backup/io.ts";
import { newestOf } from "../../../src/backup/policies.ts";
import type { Metrics } from "../../../src/observe/metrics.ts";

const RESULTS: Partial<Record<BackupNote, string>> = {
  backupDone: "done",
  backupFailed: "failed",
  backupCancelled: "cancelled",
  backupDamaged: "damaged",
};

/** See the file comment. */
export class BackupMetrics {
  readonly #metrics: Metrics["meta"];

  constructor(metrics: Metrics["meta"]) {
    this.#metrics = metrics;
  }

  /** Something happened inside the core. */
  noted(event: BackupNote, { policy }: Readonly<Record<string, unknown>>): void {
    const result = RESULTS[event];
    if (result !== undefined) this.#metrics.backups.child(String(policy ?? ""), result).add();
  }

  /** Looks at runs and policies; a standby has none. */
  collect({ reign }: Pick<BackupCore, "reign">, now = Date.now()): void {
    const { backupAge, backupInterval, backupsRunning } = this.#metrics;
    for (const family of [backupAge, backupInterval, backupsRunning]) family.clear();
    if (reign === undefined) return;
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
