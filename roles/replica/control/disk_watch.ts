// Finds out when a data directory stops working: at intervals, and when a replica in it failed. A directory that
// cannot be written, or is not the one it was, is left for good: that is noted in the others first, then the
// shards are told. The only directory is never left, but it is told to be bad as long as it fails: meta gives the server
// nothing new. docs/internals/storage.md, "Several directories".

import { type Files, FilesError, isNoSpace } from "../../../src/base/files.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { BadDir, DataDir, DataDirs } from "../../../storage/replicas/data_dir.ts";

/** Distance of two looks at every directory, ms. */
const LOOK_MS = 5000;

const PROBE = new Uint8Array(512);

/** What a watch is made from. */
export interface DiskWatchOptions {
  readonly files: Files;
  readonly dirs: DataDirs;
  readonly logger: Logger;
  /** A directory was left. */
  readonly onLost: (dir: DataDir) => void;
}

/** See the file comment. */
export class DiskWatch {
  readonly #options: DiskWatchOptions;
  readonly #looking = new Map<string, Promise<void>>();
  /** The only directory, while it fails. */
  #failed: BadDir | undefined;
  #timer: ReturnType<typeof setInterval>;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
    this.#timer = setInterval(() => {
      for (const dir of options.dirs.good) this.#look(dir);
    }, LOOK_MS);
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

  #look(dir: DataDir): void {
    if (this.#looking.has(dir.tag)) return;
    const look = this.#judge(dir).catch((error) => {
      this.#options.logger.error("Cannot record that a data directory failed", {
        ...dir,
        error: String(error),
      });
    }).finally(() => this.#looking.delete(dir.tag));
    this.#looking.set(dir.tag, look);
  }

  async #judge(dir: DataDir): Promise<void> {
    const { dirs, logger, onLost } = this.#options;
    const reason = await this.#probe(dir.path);
    if (reason === undefined) {
      if (this.#failed?.tag === dir.tag) this.#failed = undefined;
      return;
    }
    if (await dirs.exclude(dir.tag, reason)) {
      logger.error("Data directory failed; its replicas are re-replicated elsewhere", {
        ...dir,
        reason,
      });
      return onLost(dir);
    }
    if (reason !== this.#failed?.reason) {
      logger.error("The only data directory failed", { ...dir, reason });
    }
    this.#failed = { ...dir, reason };
  }

  /** @returns What is wrong. Want of room is not, on the disk or for an open file: it comes back. */
  async #probe(path: string): Promise<string | undefined> {
    const { files } = this.#options;
    try {
      if (!files.exists(`${path}/node`)) {
        return `"${path}/node" is missing: is the disk still mounted?`;
      }
      const file = files.open(`${path}/probe`, "create");
      try {
        file.write(PROBE, 0);
        await file.sync();
      } finally {
        file.close();
      }
      files.remove(`${path}/probe`);
      return undefined;
    } catch (error) {
      if (!(error instanceof FilesError)) throw error;
      return isNoSpace(error) ? undefined : error.message;
    }
  }
}
