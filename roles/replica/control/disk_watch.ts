// Probes the data directories, periodically and when a replica in one has failed. A directory that is unmounted, or whose I/O
// errors last, is taken out of use: that is recorded in the others first, and then the shards are told. It is taken back when
// it works again. A directory that the server cannot do without stays in use, but is reported as bad while it fails, so that
// the meta server gives the server nothing new. docs/internals/storage.md, "Several directories".

import { messageOf } from "../../../src/base/errors.ts";
import { type Files, FilesError, isNoSpace } from "../../../src/base/files.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { probeDir } from "../../../storage/fs/probe_dir.ts";
import type { BadDir, DataDir, DataDirs } from "../../../storage/replicas/data_dir.ts";

/** The interval between probes of a directory, ms. */
const LOOK_MS = 5000;

/** A directory with I/O errors is left when this many periodic probes in a row have failed. */
const FAILED_PROBES_MAX = 3;

/** A bad directory is taken back after this many successful probes in a row. Each relapse doubles the number, up to the maximum. */
const GOOD_PROBES_MIN = 2;
const GOOD_PROBES_MAX = 64;

/** What a watch is made from. */
export interface DiskWatchOptions {
  readonly files: Files;
  readonly dirs: DataDirs;
  readonly logger: Logger;
  /** A directory was left. */
  readonly onLost: (dir: DataDir) => void;
  /** A directory that was reported as bad, but stayed in use, works again. */
  readonly onRecovered?: () => void;
  /** Prepares the replicas in a directory that is about to be taken back. */
  readonly review: (dir: DataDir) => Promise<void>;
  /** A directory that was left is in use again. */
  readonly onReturned: (dir: DataDir) => void;
}

/** The probation of a directory that has been bad. It ends after {@link GOOD_PROBES_MAX} successful probes in use. */
interface Probation {
  /** Consecutive successful probes, since it was left or taken back. */
  passed: number;
  required: number;
}

/** Decides which data directories of a server are in use. */
export class DiskWatch {
  readonly #options: DiskWatchOptions;
  readonly #looking = new Map<string, Promise<void>>();
  /** Consecutive periodic probes that failed, by tag. */
  readonly #failedProbes = new Map<string, number>();
  /** The failing directories that the server cannot do without, by tag. */
  readonly #failing = new Map<string, BadDir>();
  readonly #probations = new Map<string, Probation>();
  #timer: ReturnType<typeof setInterval>;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
    this.#timer = setInterval(() => void this.probeAll(), LOOK_MS);
  }

  /** The periodic probe of every directory. */
  async probeAll(): Promise<void> {
    const { good, bad } = this.#options.dirs;
    for (const dir of good) this.#look(dir, () => this.#judge(dir, true));
    for (const { tag, path } of bad) this.#look({ tag, path }, () => this.#retry({ tag, path }));
    await Promise.all(this.#looking.values());
  }

  /** The directories as the last looks found them. */
  get found(): { readonly good: readonly DataDir[]; readonly bad: readonly BadDir[] } {
    const { good, bad } = this.#options.dirs;
    if (this.#failing.size === 0) return { good, bad };
    return { good: [], bad: [...bad, ...this.#failing.values()] };
  }

  /** Something in the directory failed. */
  suspect(tag: string): void {
    const dir = this.#options.dirs.good.find((good) => good.tag === tag);
    if (dir !== undefined) this.#look(dir, () => this.#judge(dir, false));
  }

  /** Looks no more; resolves when nothing runs. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#looking.values());
  }

  #look(dir: DataDir, work: () => Promise<void>): void {
    if (this.#looking.has(dir.tag)) return;
    const look = work().catch((error) => {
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
    if (error === undefined) return await this.#onWorking(dir, isPeriodic);
    const { message: reason } = error;
    const isIoError = error.kind === "io" || error.kind === "damaged";
    const failedProbes = (this.#failedProbes.get(dir.tag) ?? 0) + Number(isPeriodic);
    this.#failedProbes.set(dir.tag, failedProbes);
    const isOnly = dirs.good.length === 1;
    const holdsLogs = `${dirs.plan.logDir}/`.startsWith(`${dir.path}/`);
    const isNeeded = isOnly || (isIoError && holdsLogs);
    if (!isNeeded && isIoError && failedProbes < FAILED_PROBES_MAX) return;
    // If all disks fail at once, the cause is usually a shared one, and there is nowhere to keep the logs.
    const doAllFail = isIoError && dirs.good.every(({ tag }) => this.#failedProbes.has(tag));
    if (!isNeeded && !doAllFail && await dirs.exclude(dir.tag, reason)) {
      logger.error("Data directory failed; its replicas are re-replicated elsewhere", {
        ...dir,
        reason,
      });
      this.#failedProbes.delete(dir.tag);
      this.#failing.delete(dir.tag);
      this.#prolongProbation(dir.tag);
      return onLost(dir);
    }
    if (reason !== this.#failing.get(dir.tag)?.reason) {
      const message = isOnly
        ? "The only data directory failed"
        : isNeeded
        ? "The directory of the shared logs failed"
        : "All data directories failed";
      logger.error(message, { ...dir, reason });
    }
    this.#failing.set(dir.tag, { ...dir, reason });
  }

  async #onWorking({ tag }: DataDir, isPeriodic: boolean): Promise<void> {
    const probation = isPeriodic ? this.#probations.get(tag) : undefined;
    if (probation !== undefined && ++probation.passed >= GOOD_PROBES_MAX) {
      this.#probations.delete(tag);
    }
    if (this.#failing.delete(tag)) this.#options.onRecovered?.();
    if (!this.#failedProbes.delete(tag)) return;
    // An attempt to leave the directory may have changed some of the records before it failed.
    await this.#options.dirs.keepMark().catch((error: unknown) => {
      this.#failedProbes.set(tag, 0);
      throw error;
    });
  }

  #prolongProbation(tag: string): void {
    const before = this.#probations.get(tag)?.required ?? GOOD_PROBES_MIN / 2;
    this.#probations.set(tag, { passed: 0, required: Math.min(GOOD_PROBES_MAX, 2 * before) });
  }

  /** Probes a bad directory, and takes it back when it has worked for long enough. */
  async #retry(dir: DataDir): Promise<void> {
    const { dirs, logger, review, onReturned } = this.#options;
    if (!this.#probations.has(dir.tag)) this.#prolongProbation(dir.tag);
    const probation = this.#probations.get(dir.tag)!;
    probation.passed = await this.#probe(dir.path) === undefined ? probation.passed + 1 : 0;
    if (probation.passed < probation.required) return;
    probation.passed = 0;
    try {
      await dirs.takeBack(dir, () => review(dir));
    } catch (error) {
      logger.warn("Cannot take back a data directory", { ...dir, reason: messageOf(error) });
      return this.#prolongProbation(dir.tag);
    }
    logger.info("Data directory works again", { ...dir });
    onReturned(dir);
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
