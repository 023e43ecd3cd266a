// Hard links to a primary's SST files, made just before an additive bulk load pauses its writes. They only save time: the
// ingestion links whatever is missing. docs/internals/storage.md, "Bulk-load ingestion".

import { dirname } from "node:path";
import type { Files } from "../../src/base/files.ts";
import { background } from "../../src/observe/background.ts";
import { isClosedOrFull, isShortOfRoom, type ReplicaEngine } from "../engine/engine.ts";

/** One directory of such links. */
export class PreparedJoin {
  /** Set when the preparation has ended, even in a failure. */
  isDone: boolean = false;
  readonly #files: Files;
  readonly #path: string;
  /** The engine whose files are linked, once all of them are. */
  #engine: ReplicaEngine | undefined;
  readonly #done: Promise<unknown>;

  constructor(files: Files, engine: ReplicaEngine, path: string) {
    this.#files = files;
    this.#path = path;
    this.#done = background("prepare_ingestion", async () => {
      files.makeDir(path);
      await engine.format?.prepareJoin(engine, path);
      this.#engine = engine;
    }, [isClosedOrFull, isShortOfRoom]).finally(() => this.isDone = true);
  }

  /** Puts the links in the place of the empty directory `to`. Another engine uses the same names for other files. */
  async moveTo(to: string, engine: ReplicaEngine | undefined): Promise<void> {
    if (engine === undefined || engine !== this.#engine) return;
    this.#engine = undefined;
    this.#files.remove(to);
    this.#files.rename(this.#path, to);
    await this.#files.syncDir(dirname(to));
  }

  /** Deletes the links unless they were moved. */
  async discard(): Promise<void> {
    await this.#done;
    await background("remove_old_files", () => this.#files.discard(this.#path), []);
  }
}
