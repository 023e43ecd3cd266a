// Removes replica directories that were moved aside - damaged ones and garbage - when they were kept long enough
// for an operator to want them back. A few files at a time: a directory of many gigabytes must not stop what runs in
// this thread. Invariants: only directories under a name that moving aside gives are touched; those of a partition
// without a primary stay, for they may be the last copy.
// docs/internals/storage.md, "Directories".

import type { Files } from "../../../src/base/files.ts";
import type { PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { type AsideDir, listAside } from "../../../storage/replicas/replica_dir.ts";

/** How long they are kept, ms. */
export interface AsideSettings {
  readonly garbageKeepMs: number;
  readonly damagedKeepMs: number;
}

/** What a cleaner works with. */
export interface AsideCleanerOptions {
  readonly files: Files;
  /** Paths of the data directories in use. */
  readonly dataDirs: () => readonly string[];
  readonly settings: () => AsideSettings;
  /** Unix ms. */
  readonly wall: () => number;
  readonly logger: Logger;
  /** Those of some partitions that have no primary. @throws If meta cannot be asked */
  readonly leaderless: (partitions: readonly PartitionId[]) => Promise<ReadonlySet<PartitionId>>;
}

/** Files removed at a time: about a millisecond. */
const STEPS = 16;
const STEP_PAUSE_MS = 50;
const CHECK_MS = 600_000;
const FIRST_CHECK_MS = 60_000;

/**
 * Directories whose time is over. Others than damaged ones and garbage stay for ever, and so does everything of a
 * partition that no other server has: its log is kept.
 */
export function expiredAside(
  found: readonly AsideDir[],
  { garbageKeepMs, damagedKeepMs }: AsideSettings,
  wall: number,
): AsideDir[] {
  const needed = new Set(
    found.filter(({ reason }) => reason === "kept").map(({ partition }) => partition),
  );
  return found.filter(({ partition, reason, timestamp }) => {
    if (needed.has(partition)) return false;
    const isDamaged = reason === "err" || reason === "log";
    const keepMs = reason === "gar" ? garbageKeepMs : isDamaged ? damagedKeepMs : Infinity;
    return wall - timestamp * 1000 >= keepMs;
  });
}

/** See the file comment. */
export class AsideCleaner {
  readonly #options: AsideCleanerOptions;
  readonly #doomed: AsideDir[] = [];
  #removing: Iterator<void> | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isStopped = false;

  constructor(options: AsideCleanerOptions) {
    this.#options = options;
  }

  start(): void {
    this.#later(FIRST_CHECK_MS);
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  #later(ms: number): void {
    this.#timer = setTimeout(async () => {
      const next = await this.step();
      if (!this.#isStopped) this.#later(next);
    }, ms);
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
        logger.info("Removed a directory that was moved aside", { path: dir.path });
        this.#next();
        break;
      }
    } catch (error) {
      // The disk has its own watchers; the next look finds the directory again.
      logger.warn("Cannot remove a directory that was moved aside", { error: String(error) });
      this.#next();
    }
    return STEP_PAUSE_MS;
  }

  async #look(): Promise<void> {
    const { files, dataDirs, settings, wall, logger, leaderless } = this.#options;
    try {
      // All together: what is kept of a replica may be on another disk.
      const found = dataDirs().flatMap((path) => listAside(files, path));
      const over = expiredAside(found, settings(), wall());
      if (over.length === 0) return;
      const needed = await leaderless([...new Set(over.map(({ partition }) => partition))]);
      this.#doomed.push(...over.filter(({ partition }) => !needed.has(partition)));
    } catch (error) {
      logger.warn("Cannot look for directories that were moved aside", { error: String(error) });
    }
  }

  #next(): void {
    this.#doomed.shift();
    this.#removing = undefined;
  }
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
