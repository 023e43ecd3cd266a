// Opens the files of an import, and reads them completely before the target is changed.

import { latin, toHex } from "../../../src/base/bytes.ts";
import { wordOf } from "../../../src/redis/evaluator/values/arguments.ts";
import { CommandReader, hasCommandsAt } from "./aof_commands.ts";
import { findFiles, PART_NAME } from "./aof_manifest.ts";
import { AofReplay, type Log } from "./aof_replay.ts";
import { RdbFile } from "./rdb_file.ts";
import type { Report } from "./report.ts";
import { type Dataset, noteModules, verifyChecksum } from "./snapshot.ts";
import { type ByteFile, openByteFile } from "../../process/spool.ts";

/** `redis-cli --rdb -` leaves the delimiter of a diskless transfer after the snapshot. */
const DELIMITER = /^[0-9a-f]{40}$/;

export class PersistenceFiles implements Disposable {
  readonly #path: string;
  readonly #report: Report;
  readonly #files = new Map<string, ByteFile & Disposable>();
  #replay: AofReplay | undefined;

  constructor(path: string, report: Report) {
    this.#path = path;
    this.#report = report;
  }

  /** Distinguishes these files from others by their sizes and last bytes, which in an RDB file are its checksum. */
  get identity(): string {
    return [...this.#files.values()].map((file) =>
      `file ${file.size} ${toHex(file.read(Math.max(0, file.size - 8), 8))}`
    ).join();
  }

  /** @param bucketBytes See {@link AofReplay}. @throws {Error} If a file is missing or corrupt */
  async read(bucketBytes?: number): Promise<Dataset> {
    const [report, { paths, manifest }] = [this.#report, findFiles(this.#path)];
    for (const path of paths) this.#files.set(path, openByteFile(path));
    report.enter(
      "read",
      manifest ? `Reading the append-only files that ${manifest} lists` : `Reading ${paths[0]}`,
    );
    const first = this.#files.get(paths[0]!)!;
    if (first.size === 0 && manifest === undefined) {
      throw new Error(`Cannot read "${paths[0]}": it is empty`);
    }
    const base = hasCommandsAt(first, 0) ? undefined : await this.#readBase(first, `"${paths[0]}"`);
    const logs: Log[] = [];
    for (const [path, file] of this.#files) {
      const start = file === first ? base?.size ?? 0 : 0;
      if (start === file.size || DELIMITER.test(latin(file.read(start, 41)))) continue;
      logs.push(await this.#readLog(file, `"${path}"`, start, path === paths.at(-1)));
    }
    if (
      manifest === undefined &&
      ((base?.isAofBase && logs.length === 0) || PART_NAME.test(paths[0]!))
    ) {
      report.failOther(
        `the writes after "${paths[0]}"`,
        "it is only the base of an append-only directory. Import the whole directory",
      );
    }
    if (base !== undefined && logs.length === 0) return base;
    this.#replay = new AofReplay(base, logs, report, bucketBytes);
    await this.#replay.prepare();
    return this.#replay;
  }

  async #readBase(file: ByteFile, name: string): Promise<RdbFile> {
    const [rdb, report] = [new RdbFile(file, name), this.#report];
    for (const { parts } of rdb.entries((bytes) => report.done = bytes)) {
      for (const _ of parts) await report.pause();
    }
    await verifyChecksum(rdb, report);
    noteModules(rdb, report);
    return rdb;
  }

  /** Like Redis, it drops an incomplete command or transaction at the end of the last file. */
  async #readLog(file: ByteFile, name: string, start: number, isLast: boolean): Promise<Log> {
    const reader = new CommandReader(file, name, start);
    let [end, isInTransaction] = [start, false];
    for (;;) {
      const command = reader.next();
      const word = wordOf(command?.[0]);
      if (word === "MULTI" || word === "EXEC") isInTransaction = word === "MULTI";
      if (!isInTransaction) this.#report.done = end = reader.position;
      if (command === undefined) break;
      await this.#report.pause();
    }
    if (end < file.size) {
      if (!isLast) throw new Error(`Cannot read ${name}: it is truncated after byte ${end}`);
      this.#report.failOther(
        `the end of ${name}`,
        `it is truncated after byte ${end}, because Redis crashed or the copy is incomplete`,
      );
    }
    return { file, name, start, end };
  }

  /** Reports the append-only files that a running server has extended or rewritten since they were opened. */
  async checkUnchanged(): Promise<void> {
    if (this.#replay === undefined && this.#files.size === 1) return;
    for (const [path, { size }] of this.#files) {
      if ((await Deno.stat(path).catch(() => undefined))?.size === size) continue;
      this.#report.failOther(
        `the latest writes in "${path}"`,
        "it has changed during the import. Stop the writers, and import it again with --replace",
      );
    }
  }

  [Symbol.dispose](): void {
    this.#replay?.[Symbol.dispose]();
    for (const file of this.#files.values()) file[Symbol.dispose]();
  }
}
