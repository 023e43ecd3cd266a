// Finds out when a data directory stops working: at intervals, and when a replica in it failed. A directory that
// cannot be written, or is not the one it was, is left for good: that is noted in the others first, then the
// shards are told. I/O errors have to last for that. The only directory is never left, nor that of the shared logs for I/O
// errors, but it is reported as bad while it fails, so that meta gives the server nothing new.
// docs/internals/storage.md, "Several directories".

import { type Files, FilesError, isNoSpace } from "../../../src/base/files.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { probeDir } from "../../../storage/fs/probe_dir.ts";
import type { BadDir, DataDir, DataDirs } from "../../../storage/replicas/data_dir.ts";

/** Distance of two looks at every directory, ms. */
const LOOK_MS = 5000;

/** A directory with I/O errors is left when this many periodic probes in a row have failed. */
const FAILED_PROBES_MAX = 3;

/** What a watch is made from. */
export interface DiskWatchOptions {
  readonly files: Files;
  readonly dirs: DataDirs;
  readonly logger: Logger;
  /** A directory was left. */
  readonly onLost: (dir: DataDir) => void;
  /** A directory that was reported as bad works again. */
  readonly onRecovered?: () => void;
}

/** See the file comment. */
export class DiskWatch {
  readonly #options: DiskWatchOptions;
  readonly #looking = new Map<string, Promise<void>>();
  /** Consecutive periodic probes that failed, by tag. */
  readonly #failedProbes = new Map<string, number>();
  /** The directory that the server cannot do without, while it fails. */
  #failed: BadDir | undefined;
  #timer: ReturnType<typeof setInterval>;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
    this.#timer = setInterval(() => void this.probeAll(), LOOK_MS);
  }

  /** The periodic probe of every directory. */
  async probeAll(): Promise<void> {
    for (const dir of this.#options.dirs.good) this.#look(dir, true);
    await Promise.all(this.#looking.values());
  }

  /** The directories as the last looks found them. */
  get found(): { readonly good: readonly DataDir[]; readonly bad: readonly BadDir[] } {
    const { good, bad } = this.#options.dirs;
    return this.#failed === undefined ? { good, bad } : { good: [], bad: [...bad, this.#failed] };
  }

  /** Something in the directory failed. */
  suspect(tag: string): void {
    const dir = this.#options.dirs.good.find((good) => good.tag === tag);
    if (dir !== undefined) this.#look(dir);
  }

  /** Looks no more; resolves when nothing runs. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#looking.values());
  }

  #look(dir: DataDir, isPeriodic = false): void {
    if (this.#looking.has(dir.tag)) return;
    const look = this.#judge(dir, isPeriodic).catch((error) => {
      this.#options.logger.error("Cannot record that a data directory failed", {
        ...dir,
        error: String(error),
      });
    }).finally(() => this.#looking.delete(dir.tag));
    this.#looking.set(dir.tag, look);
  }

  async #judge(dir: DataDir, isPeriodic: boolean): Promise<void> {
    const { dirs, logger, onLost } = this.#options;
    const error = await this.#probe(dir.path);
    if (error === undefined) {
      if (this.#failed?.tag === dir.tag) {
        this.#failed = undefined;
        this.#options.onRecovered?.();
      }
      // An attempt to leave the directory may have changed some of the records before it failed.
      if (this.#failedProbes.has(dir.tag)) await dirs.keepMark();
      return void this.#failedProbes.delete(dir.tag);
    }
    const { message: reason, kind } = error;
    const failedProbes = (this.#failedProbes.get(dir.tag) ?? 0) + Number(isPeriodic);
    this.#failedProbes.set(dir.tag, failedProbes);
    const isOnly = dirs.good.length === 1;
    const isNeeded = isOnly || (kind === "io" && `${dirs.plan.logDir}/`.startsWith(`${dir.path}/`));
    if (!isNeeded && kind === "io" && failedProbes < FAILED_PROBES_MAX) return;
    if (!isNeeded && await dirs.exclude(dir.tag, reason)) {
      logger.error("Data directory failed; its replicas are re-replicated elsewhere", {
        ...dir,
        reason,
      });
      return onLost(dir);
    }
    if (reason !== this.#failed?.reason) {
      logger.error(
        isOnly ? "The only data directory failed" : "The directory of the shared logs failed",
        { ...dir, reason },
      );
    }
    this.#failed = { ...dir, reason };
  }

  /** @returns What is wrong. Want of room is not, on the disk or for an open file: it comes back. */
  async #probe(path: string): Promise<FilesError | undefined> {
    const { files } = this.#options;
    try {
      if (!files.exists(`${path}/node`)) {
        return new FilesError("notFound", `"${path}/node" is missing: is the disk still mounted?`);
      }
      await probeDir(files, path);
      return undefined;
    } catch (error) {
      if (!(error instanceof FilesError)) throw error;
      return isNoSpace(error) ? undefined : error;
    }
  }
}
