// All work that meta's leader does beside its core, and what of the settings it needs: a new feature is a line here.
// docs/ARCHITECTURE.md, "Extension points".

import { SubscriptionTask } from "./subscription_task.ts";
import { systemClock } from "../../src/base/clock.ts";
import { BACKUP_DEFAULTS } from "../../src/backup/io.ts";
import { openStore, storeNames } from "../process/backup_stores.ts";
import type { PeerClusters } from "../server/peer_clusters.ts";
import type { ServerProcess } from "../server/server_process.ts";
import { storesFileOf } from "../server/stored_config.ts";
import type { BarrierHost } from "./access_barrier.ts";
import { BackupMetrics, type BackupOptions, BackupTask } from "./backup/backup_task.ts";
import type { MetadataHost } from "./backup/metadata_restore.ts";
import { MetadataTask } from "./backup/metadata_task.ts";
import { OwnerTask } from "./backup/owner_task.ts";
import { RestoreTask } from "./backup/restore_task.ts";
import { NO_STORES } from "./backup/store_worker.ts";
import type { LeaderTask, TaskHost } from "./leader_tasks.ts";
import { LoadTask } from "./loads/load_task.ts";
import { PeerMetas, type Peers } from "./regions/peer_metas.ts";
import { RegionTask } from "./regions/region_task.ts";
import { followerCheck } from "./regions/revocations.ts";

/** What tasks are told by the settings of the process. */
export interface TaskSettings {
  /** @default there are no stores */
  readonly backups?: BackupOptions;
  /** How other clusters are reached. @default tables are in this one only */
  readonly peers?: Peers;
}

/** The list. */
export function tasksOf(
  host: TaskHost,
  { backups = { stores: NO_STORES, settings: BACKUP_DEFAULTS }, peers }: TaskSettings,
): LeaderTask[] {
  const { open } = backups.stores;
  const used = (): string[] => backup.usedRepositories;
  const owners = new OwnerTask(host, backups.stores, used, backups.metrics?.families);
  const restores: RestoreTask = new RestoreTask(
    { ...host, writerHistory: owners.writerHistory.bind(owners) },
    open,
    (store) => backup.isRecovering(store),
  );
  const backup: BackupTask = new BackupTask(host, backups, restores.verify, owners);
  return [
    owners,
    new SubscriptionTask(host),
    new LoadTask(host, open, backup),
    restores,
    backup,
    ...peers === undefined ? [] : [new RegionTask(host, peers)],
  ];
}

/** How revocations are checked against other clusters. */
export function followerChecksOf(
  core: TaskHost["core"],
  { peers }: TaskSettings = {},
): BarrierHost["followerCheck"] {
  return (request) => core.reign && peers && followerCheck(core.reign, peers, request);
}

/** The task that backs up what the core, the stored configuration and `tasks` keep. */
export function metadataTaskOf(
  host: Omit<MetadataHost, "open" | "backups" | "confirmOwner">,
  tasks: readonly LeaderTask[],
  settings: TaskSettings = {},
): MetadataTask {
  const { open } = settings.backups?.stores ?? NO_STORES;
  const backups = tasks.find((task) => task instanceof BackupTask)!;
  const owners = tasks.find((task) => task instanceof OwnerTask)!;
  return new MetadataTask({ ...host, open, backups, confirmOwner: owners.confirm.bind(owners) });
}

/** Changed settings count from the next decision on. */
export function taskSettings(
  { settings, live, metrics }: ServerProcess,
  peers: PeerClusters,
): TaskSettings {
  const file = storesFileOf("meta", settings);
  const decisionsOf = ({ backupRuns, restorePoints }: typeof settings) => {
    return { ...backupRuns, pointMs: restorePoints.restorePointIntervalMs };
  };
  const decisions = decisionsOf(settings);
  live.onChange((next) => Object.assign(decisions, decisionsOf(next)));
  const stores = {
    names: () => storeNames(file),
    open: (name: string, cluster: string) => openStore(file, name, cluster, "remove"),
  };
  const backups = { stores, settings: decisions, metrics: new BackupMetrics(metrics.live.meta) };
  return { backups, peers: new PeerMetas(peers, systemClock) };
}
