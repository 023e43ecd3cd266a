// A directory in a replica's own that holds the files of a snapshot: hard links on the primary, and received files on the
// learner. Nothing in it has to survive the process, so opening the replica removes it. docs/internals/storage.md, "File
// snapshots".

import type { FileHandle, Files } from "../../src/base/files.ts";
import type { SnapshotFile } from "../../src/schema/messages/replica_rpc.ts";
import type { Database, FileFormat } from "../engine/engine.ts";

/** Gives access to a snapshot's files, and refuses names outside of its directory. */
export class SnapshotDir {
  readonly #files: Files;
  readonly format: FileFormat;
  readonly #path: string;

  constructor(files: Files, format: FileFormat, path: string) {
    this.#files = files;
    this.format = format;
    this.#path = path;
    files.makeDir(path);
  }

  /** Makes this a database with everything that `engine` has flushed. @returns The files of its checkpoint. */
  async freeze(engine: Pick<Database, "checkpoint">): Promise<SnapshotFile[]> {
    const checkpoint = await engine.checkpoint(this.#path);
    await checkpoint.seal();
    return await checkpoint.files();
  }

  read(name: string, offset: number, length: number): Promise<Uint8Array> {
    return this.format.read(this.#pathOf(name), offset, length);
  }

  corruptionOf(name: string): Promise<string | undefined> {
    return this.format.corruptionOf(this.#pathOf(name));
  }

  install(enginePath: string): Promise<void> {
    return this.format.install(this.#path, enginePath);
  }

  list(): string[] {
    return this.#files.list(this.#path);
  }

  open(name: string): FileHandle {
    return this.#files.open(this.#pathOf(name), "read");
  }

  create(name: string): FileHandle {
    return this.#files.open(this.#pathOf(name), "createNew");
  }

  remove(name: string): Promise<void> {
    return this.#files.discard(this.#pathOf(name));
  }

  discard(): Promise<void> {
    return this.#files.discard(this.#path);
  }

  #pathOf(name: string): string {
    if (!/^\w[\w.-]*$/.test(name)) throw new Error(`"${name}" is not a valid file name`);
    return `${this.#path}/${name}`;
  }
}
