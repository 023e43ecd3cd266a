// Verifies SST files before the published addon opens them. That addon parses blocks without verifying their checksums, and
// aborts the process on some corruptions, whereas a corruption that is found here costs one replica. Only the newest rows are
// read, so that large databases open as fast as small ones. docs/internals/storage.md, "Corruption detection".

import {
  closeSync,
  existsSync,
  openSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { threadScheduler } from "../../../../src/runtime/scheduler.ts";
import { unlistedTables } from "../../leftovers.ts";
import { engineError } from "../../level_errors.ts";
import { inventoryOf } from "../../level_inventory.ts";
import { BLOCK_READ_BYTES, isTableDamage, tableCheck } from "../../level_tables.ts";

/** Bytes of rows that are checked when a database is opened; 0.8 GB/s, so 20 ms. */
const ROW_BYTES_MAX = 16 * 1024 * 1024;
const MARKER = "INTERRUPTED";

/**
 * Looks for damage in the database in `dir`: tables that are missing or damaged, and what LevelDB would take for the end of
 * a manifest, or for none.
 *
 * @param rowBytesMax Bytes of rows to check, newest tables first; indexes and filters are always checked.
 * @returns What is damaged, or `undefined`.
 * @throws {EngineError} `noFile` if no more files may be open, `io` for
 * anything else the file system refused.
 */
export async function findDamage(
  dir: string,
  rowBytesMax = ROW_BYTES_MAX,
): Promise<string | undefined> {
  // It will be made.
  if (!existsSync(dir)) return undefined;
  const { tables, problem } = inventoryOf(dir);
  if (problem !== "") return problem;
  threadScheduler.begin("background");
  let left = rowBytesMax;
  for (const name of tables.toSorted((a, b) => parseInt(b) - parseInt(a))) {
    try {
      left -= await checkTable(`${dir}/${name}`, left);
    } catch (error) {
      if ((error as { code?: unknown }).code === "ENOENT") return `SST file ${name} is missing`;
      if (!isTableDamage(error)) throw engineError(`Cannot read SST file "${dir}/${name}"`, error);
      return `SST file ${name} is corrupt: ${error.message}`;
    }
  }
  return undefined;
}

/** @returns Bytes of rows checked. @throws {Damage | RangeError} */
async function checkTable(
  path: string,
  rowBytesMax: number,
): Promise<number> {
  const descriptor = openSync(path, "r");
  try {
    const check = tableCheck(statSync(path).size, BLOCK_READ_BYTES, rowBytesMax);
    let step = check.next();
    while (!step.done) {
      await threadScheduler.pause();
      const { offset, length } = step.value;
      const bytes = new Uint8Array(length);
      let filled = 0;
      for (let count = 1; count > 0 && filled < length; filled += count) {
        count = readSync(descriptor, bytes, filled, length - filled, offset + filled);
      }
      step = check.next(bytes.subarray(0, filled));
    }
    return step.value;
  } finally {
    closeSync(descriptor);
  }
}

/**
 * Notes whether the last run of a closed database ended during a compaction, and returns true if the run before it did too.
 * LevelDB aborts the process when it compacts keys that corruption has put out of order, and does so again after every restart.
 */
export function noteInterruption(dir: string): boolean {
  const marker = `${dir}/${MARKER}`;
  try {
    if (unlistedTables(dir).length === 0) rmSync(marker, { force: true });
    else if (existsSync(marker)) return true;
    else writeFileSync(marker, "");
  } catch {
    // The database is new, or opening it reports the error.
  }
  return false;
}

/** Closing a database interrupts its compaction too, which must not count as the second crash. */
export function noteCleanClose(dir: string): void {
  const marker = `${dir}/${MARKER}`;
  try {
    if (existsSync(marker) && unlistedTables(dir).length > 0) rmSync(marker);
  } catch {
    // The next open only takes longer.
  }
}
