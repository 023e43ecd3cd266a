// Removes replica directories that were moved aside - damaged ones and garbage - when they were kept long enough
// for an operator to want them back. A few files at a time: a directory of many gigabytes must not stop what runs in
// this thread. Invariants: only directories under a name that moving aside gives are touched; those of a partition
// without a primary stay, for they may be the last copy.
// docs/internals/storage.md, "Directories".

import { sleep } from "../../../../src/base/async.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { type Clock, deletionTime, isTimeInDoubt } from "../../../../src/base/clock.ts";
import type { Files } from "../../../../src/base/files.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { Settings } from "../../../../src/config/settings.ts";
import { LOG_SHARE } from "../../../../src/space/log_reserve.ts";
import type { Logger } from "../../../../src/observe/logger.ts";
import { type DiskSpace, diskSpaceOf } from "../../../../storage/fs/disk_space.ts";
import { type AsideDir, listAside } from "../../../../storage/replicas/replica_dir.ts";
import { mayBeScarce } from "./disk_room.ts";

/** How long they are kept, ms, and how many bytes of garbage. */
export interface AsideSettings {
  readonly garbageKeepMs: number;
  readonly garbageKeepBytes: number;
  readonly damagedKeepMs: number;
  /** `write-stop-free-bytes`: a disk that is nearly full keeps no garbage. @default No disk is */
  readonly stopBytes?: number;
}

/** The limits that follow from a server's settings. */
export function asideSettingsOf({ aside, retention, replicaServer }: Settings): AsideSettings {
  return {
    garbageKeepMs: aside.garbageKeepMs === "auto" ? retention.retentionMs : aside.garbageKeepMs,
    garbageKeepBytes: (1 - LOG_SHARE) * retention.retentionBytes,
    damagedKeepMs: aside.damagedKeepMs,
    stopBytes: replicaServer.writeStopFreeBytes,
  };
}

/** What a cleaner works with. */
export interface AsideCleanerOptions {
  readonly files: Files;
  /** Paths of the data directories in use. */
  readonly dataDirs: () => readonly string[];
  readonly settings: () => AsideSettings;
  /** The cluster time. */
  readonly clock: Clock;
  readonly logger: Logger;
  /** @default The disk of this machine */
  readonly space?: (path: string) => DiskSpace;
  /** Those of some partitions that have no primary. @throws If meta cannot be asked */
  readonly leaderless: (partitions: readonly PartitionId[]) => Promise<ReadonlySet<PartitionId>>;
}

/** Files removed at a time: about a millisecond. */
const STEPS = 16;
/** Files measured at a time. */
const SIZE_STEPS = 128;
const STEP_PAUSE_MS = 50;
const CHECK_MS = 600_000;
const FIRST_CHECK_MS = 60_000;
/** The interval of checks while a disk is nearly full, and of looks at the free space otherwise. */
const SCARCE_CHECK_MS = 2000;
/** Garbage stays this long whatever its size, so that an operator can undo a mistake. */
const GARBAGE_MS_MIN = 3_600_000;
/** An empty file in a quarantined directory. Its name has the Unix time, in seconds, from which the retention counts. */
const DATE_FILE = /^since\.(\d+)$/;

/**
 * Directories whose time is over, and the oldest garbage beyond its size limit. Others than damaged ones and garbage stay for
 * ever, and so does everything of a partition that no other server has: its log is kept.
 *
 * @param sizes Bytes of garbage directories by path.
 * @param scarceDirs Data directories that are nearly full, and keep no garbage.
 */
export function expiredAside(
  found: readonly AsideDir[],
  { garbageKeepMs, garbageKeepBytes, damagedKeepMs }: AsideSettings,
  wall: number,
  sizes: ReadonlyMap<string, number> = new Map(),
  scarceDirs: readonly string[] = [],
): AsideDir[] {
  const needed = new Set(
    found.filter(({ reason }) => reason === "kept").map(({ partition }) => partition),
  );
  let bytes = 0;
  const excess = new Set(
    found.filter(({ reason }) => reason === "gar").sort((a, b) => b.timestamp - a.timestamp)
      .filter(({ path }) => (bytes += sizes.get(path) ?? 0) > garbageKeepBytes),
  );
  return found.filter((dir) => {
    const { partition, reason, timestamp } = dir;
    if (needed.has(partition)) return false;
    if (reason === "gar" && scarceDirs.some((path) => dir.path.startsWith(`${path}/`))) return true;
    if (excess.has(dir) && wall - timestamp * 1000 >= GARBAGE_MS_MIN) return true;
    const isDamaged = reason === "err" || reason === "log";
    const keepMs = reason === "gar" ? garbageKeepMs : isDamaged ? damagedKeepMs : Infinity;
    return wall - timestamp * 1000 >= keepMs;
  });
}

/** See the file comment. */
export class AsideCleaner {
  readonly #options: AsideCleanerOptions;
  /** Monotonic ms. */
  readonly #startedAt: number;
  readonly #doomed: AsideDir[] = [];
  /** Bytes of garbage directories, which do not change. */
  #sizes = new Map<string, number>();
  #removing: Iterator<void> | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isStopped = false;

  constructor(options: AsideCleanerOptions) {
    this.#options = options;
    this.#startedAt = options.clock.now().mono;
  }

  start(): void {
    this.#later(FIRST_CHECK_MS);
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  /** Takes the next step after `ms`, or sooner if a disk becomes nearly full. */
  #later(ms: number): void {
    const waitMs = Math.min(ms, SCARCE_CHECK_MS);
    this.#timer = setTimeout(async () => {
      const isDue = waitMs === ms || this.#scarceDirs().length > 0;
      const next = isDue ? await this.step() : ms - waitMs;
      if (!this.#isStopped) this.#later(next);
    }, waitMs);
  }

  #scarceDirs(): string[] {
    const { dataDirs, settings, space = diskSpaceOf } = this.#options;
    const { stopBytes = 0 } = settings();
    return dataDirs().filter((path) => mayBeScarce(space(path), stopBytes));
  }

  /** Looks for directories, or removes some files of one. @returns Ms until the next step. */
  async step(): Promise<number> {
    if (this.#removing === undefined && this.#doomed.length === 0) await this.#look();
    const dir = this.#doomed[0];
    if (dir === undefined) return CHECK_MS;
    const { files, logger } = this.#options;
    try {
      this.#removing ??= removal(files, dir.path);
      for (let i = 0; i < STEPS; i++) {
        if (this.#removing.next().done !== true) continue;
        logger.info("Removed a quarantined directory", { path: dir.path });
        this.#next();
        break;
      }
    } catch (error) {
      // The disk has its own watchers; the next look finds the directory again.
      logger.warn("Cannot remove a quarantined directory", { error: String(error) });
      this.#next();
    }
    return STEP_PAUSE_MS;
  }

  async #look(): Promise<void> {
    const { files, dataDirs, settings, clock, logger, leaderless } = this.#options;
    try {
      // All together: what is kept of a replica may be on another disk.
      const found: AsideDir[] = [];
      for (const dir of dataDirs().flatMap((path) => listAside(files, path))) {
        found.push({ ...dir, timestamp: await this.#dateOf(dir) });
      }
      const sizes = new Map<string, number>();
      for (const { path, reason } of found) {
        if (reason === "gar") sizes.set(path, this.#sizes.get(path) ?? await sizeOf(files, path));
      }
      this.#sizes = sizes;
      const wall = deletionTime(clock.now());
      const over = expiredAside(found, settings(), wall, sizes, this.#scarceDirs());
      if (over.length === 0) return;
      const needed = await leaderless([...new Set(over.map(({ partition }) => partition))]);
      this.#doomed.push(...over.filter(({ partition }) => !needed.has(partition)));
    } catch (error) {
      logger.warn("Cannot list quarantined directories", { error: String(error) });
    }
  }

  /**
   * The Unix time, in seconds, from which a directory's retention counts. The time in its name may come from a wrong clock,
   * because replicas are also quarantined before the cluster time is known. It is therefore limited to the life of this process.
   */
  async #dateOf({ path, reason, timestamp }: AsideDir): Promise<number> {
    if (!["gar", "err", "log"].includes(reason)) return timestamp;
    const { files, clock } = this.#options;
    const stored = files.list(path).map((name) => DATE_FILE.exec(name)).find((match) => match);
    if (stored) return Number(stored[1]);
    const now = clock.now();
    if (isTimeInDoubt(now)) return Number.MAX_SAFE_INTEGER;
    const startedAt = now.wall - (now.mono - this.#startedAt);
    const date = Math.floor(Math.min(Math.max(timestamp * 1000, startedAt), now.wall) / 1000);
    await files.writeFileAtomic(`${path}/since.${date}`, EMPTY).catch(() => {
      // The disk may be full. The next look dates the directory again, and not earlier.
    });
    return date;
  }

  #next(): void {
    this.#doomed.shift();
    this.#removing = undefined;
  }
}

/** Bytes of the engines and logs in a replica's directory. */
async function sizeOf(files: Files, path: string): Promise<number> {
  let [bytes, count] = [0, 0];
  for (const name of files.list(path).filter((name) => /^(data|log|older)\.\d+$/.test(name))) {
    for (const file of files.list(`${path}/${name}`)) {
      try {
        const handle = files.open(`${path}/${name}/${file}`, "read");
        try {
          bytes += handle.size();
        } finally {
          handle.close();
        }
      } catch {
        // A file that cannot be read counts as empty; the age limit still removes it.
      }
      if (++count % SIZE_STEPS === 0) await sleep(0);
    }
  }
  return bytes;
}

/** Removes a replica's directory file by file: manifest, engines and logs are one level below. */
function* removal(files: Files, path: string): Generator<void> {
  for (const name of files.list(path)) {
    const inner = `${path}/${name}`;
    if (/^((data|log)\.\d+|shared)$/.test(name)) {
      for (const file of files.list(inner)) {
        files.remove(`${inner}/${file}`);
        yield;
      }
    }
    files.remove(inner);
    yield;
  }
  files.remove(path);
}
