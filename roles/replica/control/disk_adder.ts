// Data directories that an operator adds to a running server, by the maintenance command `add-disk`. Invariants: all of
// them are used from now on or none is; the server's own records name them before a replica is placed there; the next
// start uses them too. docs/operate/disks.md, "Disks".

import { Semaphore } from "../../../src/base/async.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { FilesError } from "../../../src/base/files.ts";
import { listedPath } from "../../../src/config/field.ts";
import { REPLICA_SERVER } from "../../../src/config/replica_settings.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { deviceOf } from "../../../storage/fs/disk_space.ts";
import type { DataDir, DataDirs } from "../../../storage/replicas/data_dir.ts";
import type { NewDirOptions } from "../../../storage/replicas/new_dir.ts";
import { type RemoteCommandSpec, wrong } from "../../server/remote_commands.ts";

/** What an adder is made from. */
export interface DiskAdderOptions extends NewDirOptions {
  readonly dirs: Pick<DataDirs, "good" | "bad" | "add">;
  /** Those of this start, including the bad ones. */
  readonly configured: readonly DataDir[];
  readonly logger: Logger;
  /** A directory is in use: shards and meta should know. */
  readonly onAdded: (dir: DataDir) => void;
  /** Stores directories for the next start. @returns A function that undoes it */
  readonly remember: (disks: readonly DataDir[]) => Promise<() => Promise<void>>;
  /** What paths on one disk have in common. @default The device, as this machine says */
  readonly device?: (path: string) => number | string;
}

/** What the command answers, as a line of JSON. */
export interface AddedDisks {
  readonly disks: readonly DataDir[];
  /** The value of `data-dir` that names all directories. */
  readonly setting: string;
  /** Those that share their disk with another directory, which may be a disk that is not mounted. */
  readonly shared: readonly string[];
}

const { dataDir: SETTING } = REPLICA_SERVER.fields;

/** See the file comment. */
export class DiskAdder {
  readonly #options: DiskAdderOptions;
  #configured: readonly DataDir[];
  /** One at a time: each is held against those before it. */
  readonly #adding = new Semaphore(1);

  constructor(options: DiskAdderOptions) {
    this.#options = options;
    this.#configured = options.configured;
  }

  /** For `remote_command`. */
  get command(): RemoteCommandSpec {
    return {
      args: "[TAG:]PATH[,...]",
      brief: "Add data directories to the running server",
      run: async ([text = "", ...rest]) => {
        if (text === "" || rest.length > 0) {
          throw wrong("Expected comma-separated directories, such as big2:/mnt/hdd2");
        }
        return JSON.stringify(await this.add(text));
      },
    };
  }

  /**
   * Adds what `text` names, written as in the settings.
   *
   * @throws {StoreError} INVALID_ARGUMENT, DISK_INSUFFICIENT: what is wrong; nothing was changed.
   */
  add(text: string): Promise<AddedDisks> {
    return this.#adding.run(() => this.#add(text));
  }

  async #add(text: string): Promise<AddedDisks> {
    const { dirs, logger, onAdded, remember, device = deviceOf } = this.#options;
    const { all, disks } = this.#parse(text);
    try {
      const forget = await remember(disks);
      await dirs.add(disks, this.#options).catch(async (error: unknown) => {
        await forget();
        throw error;
      });
    } catch (error) {
      if (!(error instanceof FilesError)) throw error;
      const code = error.kind === "noSpace" ? Err.DISK_INSUFFICIENT : Err.INVALID_ARGUMENT;
      throw new StoreError(code, `No disk was added: ${error.message}`);
    }
    this.#configured = all;
    for (const dir of disks) {
      logger.info("Data directory added", { ...dir });
      onAdded(dir);
    }
    const shared = disks.filter(({ path }) =>
      dirs.good.some((other) => other.path !== path && device(other.path) === device(path))
    );
    return { disks, setting: SETTING.format(all), shared: shared.map(({ tag }) => tag) };
  }

  /** Read behind those that are there, so that places, tags and paths count as they will at the next start. */
  #parse(text: string): { readonly all: readonly DataDir[]; readonly disks: readonly DataDir[] } {
    const { bad } = this.#options.dirs;
    const items = text.split(/(?<!\\),/).map((item) => item.trim().replace(/(.)\/+$/, "$1"));
    // A new disk in the place of a failed one.
    const isReplaced = ({ tag, path }: DataDir) =>
      bad.some((dir) => dir.tag === tag) &&
      items.some((item) => `:${item}`.endsWith(`:${listedPath(path)}`));
    const kept = this.#configured.filter((dir) => !isReplaced(dir));
    const own = SETTING.format(kept);
    const whole = SETTING.parse(`${own},${text}`);
    if (!whole.ok) throw wrong(`Cannot add "${text}" to "${own}": expected ${whole.expected}`);
    const disks = whole.value.slice(kept.length);
    const relative = disks.find(({ path }) => !path.startsWith("/"));
    if (relative === undefined) return { all: whole.value, disks };
    throw wrong(`"${relative.path}" is a relative path: expected an absolute one`);
  }
}
