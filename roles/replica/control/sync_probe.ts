// A small file whose syncs show how fast its disk is. It is unlinked while it is open, so it never
// appears in a listing or outlives the process.

import { type FileHandle, type Files, FilesError } from "../../../src/base/files.ts";
import { reportFailure } from "../../../src/observe/background.ts";

const SECTOR = new Uint8Array(512);

/** See the file comment. */
export class SyncProbe {
  readonly #files: Files;
  readonly #path: string;
  #file: FileHandle | undefined;
  #running: Promise<void> | undefined;

  constructor(files: Files, dir: string) {
    this.#files = files;
    this.#path = `${dir}/sync-probe`;
  }

  /** Writes and syncs one sector, and never rejects: full and failing disks are detected elsewhere. One call at a time. */
  sync(): Promise<void> {
    return this.#running = this.#writeSector().catch((error) => {
      reportFailure("sync_probe", error, [(one) => one instanceof FilesError]);
    });
  }

  /** Waits for a running sync and closes the file. */
  async close(): Promise<void> {
    await this.#running;
    this.#file?.close();
    this.#file = undefined;
  }

  async #writeSector(): Promise<void> {
    if (this.#file === undefined) {
      this.#file = this.#files.open(this.#path, "create");
      this.#files.remove(this.#path);
    }
    this.#file.write(SECTOR, 0);
    await this.#file.sync();
  }
}
