// Proves a set: everything that a server looks at before it takes a part in, row by row. docs/internals/storage.md, "Bulk-load ingestion"

import type { BulkSet } from "../../../src/schema/bulk_records.ts";
import { partitionIndexOfKey } from "../../../src/schema/key_format.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { inspectSlowly, RunProblem } from "../../../storage/leveldb/table_run.ts";
import {
  partFile,
  readBulkPart,
  readBulkSet,
  SET_FILE,
} from "../../../storage/objects/bulk_set.ts";
import { fileCrc32 } from "./part_maker.ts";

/** @throws {Error} That names the first file which is not what it should be */
export async function checkSet(
  dir: string,
  onRows: (rows: number, all: number) => void,
): Promise<BulkSet> {
  if (!diskFiles.exists(`${dir}/${SET_FILE}`)) {
    throw new Error(`"${dir}" is not a dataset: it has no ${SET_FILE}, which is written last`);
  }
  const read = (name: string) => Promise.resolve(diskFiles.readFile(`${dir}/${name}`));
  const set = await readBulkSet(read);
  let before = 0;
  for (let index = 0; index < set.parts.length; index++) {
    const part = await readBulkPart(read, set, index);
    const folder = `${dir}/${index}`;
    const fail = (name: string, what: string): never => {
      throw new Error(`"${folder}/${name}": ${what}`);
    };
    for (const { name, bytes, crc32 } of part.tables) {
      if (!diskFiles.exists(`${folder}/${name}`)) fail(name, "it is missing");
      const size = Deno.statSync(`${folder}/${name}`).size;
      if (size !== bytes) fail(name, `it has ${size} bytes instead of ${bytes}`);
      if (fileCrc32(`${folder}/${name}`) !== crc32) fail(name, "it is corrupt: wrong checksum");
    }
    const names = part.tables.map(({ name }) => name);
    const owns = (key: Uint8Array) => partitionIndexOfKey(key, set.parts.length) === index;
    try {
      const run = await inspectSlowly(
        folder,
        names,
        owns,
        (rows) => onRows(before + rows, set.rows),
      );
      const bounds = (tables: typeof run.tables) =>
        tables.map(({ smallest, largest }) => `${smallest} ${largest}`).join();
      if (run.rows !== part.rows || bounds(run.tables) !== bounds(part.tables)) {
        fail("part.json", "its SST files have different rows");
      }
      if (
        run.rows > 0 &&
        (run.firstSequence < set.firstSequence || run.lastSequence > set.lastSequence)
      ) {
        fail("part.json", `sequences do not match ${SET_FILE}`);
      }
    } catch (error) {
      if (!(error instanceof RunProblem)) throw error;
      throw new Error(`"${dir}/${partFile(index)}": ${error.message}`);
    }
    before += part.rows;
  }
  return set;
}
