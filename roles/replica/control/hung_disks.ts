// Notices a data directory whose reads or syncs do not return, so that the meta leader can exclude the server. It counts its
// own checks instead of time, so a suspended process blames no disk. docs/operate/degraded-servers.md, "Hung disks".

import type { Logger } from "../../../src/observe/logger.ts";
import type { DiskActivity } from "../../../storage/leveldb/addon/level_library.ts";
import type { DataDir } from "../../../storage/replicas/data_dir.ts";
import type { SyncProbe } from "./sync_probe.ts";

/** The interval between checks. */
export const DISK_CHECK_MS = 500;
/** A client waits for a read, and must still reach another replica within its timeout of 5 s. */
const READ_CHECKS = 3;
/** A busy disk can take longer to sync the probe, but it completes SST files meanwhile. */
const SYNC_CHECKS = 6;
const CHECKS_PER_PROBE = 2;

type Probe = Pick<SyncProbe, "sync" | "close">;

/** The dependencies of {@link HungDisks}. */
export interface HungDisksOptions {
  readonly logger: Logger;
  readonly dirs: () => readonly DataDir[];
  readonly activityOf: (path: string) => DiskActivity;
  /** Returns `undefined` for a directory whose syncs are measured elsewhere. */
  readonly probeOf: (path: string) => Probe | undefined;
}

interface Watched {
  readonly probe: Probe | undefined;
  activity: DiskActivity | undefined;
  isSyncing: boolean;
  /** Consecutive checks without progress. */
  stuckReads: number;
  stuckSyncs: number;
}

/** Watches the data directories of a server. */
export class HungDisks {
  /** Names a hung disk and its symptom, for people. */
  evidence: string | undefined;
  readonly #options: HungDisksOptions;
  readonly #watched = new Map<string, Watched>();
  #checks = 0;

  constructor(options: HungDisksOptions) {
    this.#options = options;
  }

  /** Call it every {@link DISK_CHECK_MS}. */
  check(): void {
    const { logger } = this.#options;
    const dirs = this.#options.dirs();
    for (const [path, { probe }] of this.#watched) {
      if (dirs.some((dir) => dir.path === path)) continue;
      this.#watched.delete(path);
      void probe?.close();
    }
    this.#checks++;
    const [evidence] = dirs.flatMap((dir) => this.#check(dir) ?? []);
    if (evidence === this.evidence) return;
    if (evidence === undefined) logger.info("The data directories respond again");
    else logger.error("A data directory does not respond", { evidence });
    this.evidence = evidence;
  }

  #check({ tag, path }: DataDir): string | undefined {
    const { activityOf, probeOf } = this.#options;
    const disk = this.#watched.get(path) ??
      { probe: probeOf(path), activity: undefined, isSyncing: false, stuckReads: 0, stuckSyncs: 0 };
    this.#watched.set(path, disk);
    const [before, now] = [disk.activity, disk.activity = activityOf(path)];
    const isSameRead = now.oldestRead !== 0 && now.oldestRead === before?.oldestRead;
    disk.stuckReads = isSameRead ? disk.stuckReads + 1 : 0;
    const isSameSync = disk.isSyncing && now.syncedFiles === before?.syncedFiles;
    disk.stuckSyncs = isSameSync ? disk.stuckSyncs + 1 : 0;
    if (disk.probe !== undefined && !disk.isSyncing && this.#checks % CHECKS_PER_PROBE === 0) {
      disk.isSyncing = true;
      void disk.probe.sync().then(() => disk.isSyncing = false);
    }
    if (disk.stuckReads >= READ_CHECKS) return `a read hangs on its disk ${tag}`;
    return disk.stuckSyncs >= SYNC_CHECKS ? `a sync hangs on its disk ${tag}` : undefined;
  }

  /** Waits for the running probes. No check may follow. */
  async close(): Promise<void> {
    await Promise.all(this.#watched.values().map(({ probe }) => probe?.close()));
  }
}
