// A table as a folder of Parquet files, as programs that read many of them at once expect it:
//
//   DIR/orders/partition=0/part-00000.parquet      one file for each partition
//   DIR/orders/_SUCCESS                            written last
//
// Invariant: with _SUCCESS in it the folder holds the rows of one export, and all of them.

import { writingFile } from "../process/file_problem.ts";
import type { ParquetOptions, ParquetRow } from "./parquet_write.ts";
import {
  createDirectory,
  publishFile,
  removePath,
  replaceFile,
} from "../../storage/fs/durable_file.ts";
import { removeOnExit } from "../process/partial_files.ts";

const FILE = "part-00000.parquet";
/** Readers of folders leave out what begins so. */
const PART = "_part-00000.parquet";
const DONE = "_SUCCESS";

/** See the file comment. */
export class ParquetFolder {
  /** Of the table. */
  readonly path: string;
  readonly #written = new Set<string>();

  private constructor(path: string) {
    this.path = path;
  }

  /**
   * Begins an export; one that stands there does not count as complete any more.
   *
   * @param dir Made if it is missing.
   */
  static async open(dir: string, table: string): Promise<ParquetFolder> {
    const path = `${dir.replace(/\/+$/, "")}/${table}`;
    return await writingFile(path, async () => {
      createDirectory(path);
      removePath(`${path}/${DONE}`);
      return new ParquetFolder(path);
    });
  }

  /** Writes the rows of one partition; several may be written at the same time. @returns How many there were. */
  async write(
    partition: number,
    rows: AsyncIterable<readonly ParquetRow[]>,
    options: ParquetOptions = {},
  ): Promise<number> {
    const { ParquetFile } = await import("./parquet_write.ts");
    const name = `partition=${partition}`;
    const dir = `${this.path}/${name}`;
    using _ = removeOnExit(`${dir}/${PART}`);
    const file = await writingFile(dir, async () => {
      createDirectory(dir);
      return await Deno.open(`${dir}/${PART}`, { write: true, create: true, truncate: true });
    });
    const parquet = new ParquetFile(async (bytes) => {
      await writingFile(dir, async () => {
        for (let at = 0; at < bytes.length;) at += await file.write(bytes.subarray(at));
      });
    }, options);
    try {
      for await (const batch of rows) await parquet.add(batch);
      await parquet.finish();
      await writingFile(dir, () => file.sync());
    } catch (error) {
      await Deno.remove(`${dir}/${PART}`).catch(() => {});
      throw error;
    } finally {
      file.close();
    }
    await writingFile(dir, async () => publishFile(`${dir}/${PART}`, `${dir}/${FILE}`));
    this.#written.add(name);
    return parquet.rows;
  }

  /** The export is whole. What an earlier one left of partitions that this one does not have goes first. */
  async complete(): Promise<void> {
    await writingFile(this.path, async () => {
      for await (const { name } of Deno.readDir(this.path)) {
        if (!/^partition=\d+$/.test(name) || this.#written.has(name)) continue;
        removePath(`${this.path}/${name}/${FILE}`);
      }
      replaceFile(`${this.path}/${DONE}`, "");
    });
  }
}
