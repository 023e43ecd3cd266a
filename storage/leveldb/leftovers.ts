// The output of an interrupted compaction. LevelDB deletes it only after it has opened again, which needs space that a full
// disk lacks. It can also be a sign of corruption. docs/internals/storage.md, "Full disks" and "Corruption detection".

import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { takeInventory } from "./level_inventory.ts";

/** For a new manifest and log. */
const OPEN_BYTES = 256 * 1024;
const MARKER = "INTERRUPTED";

/** Table files that the manifest does not list. There are none if the manifest itself is in doubt. */
function unlistedTables(dir: string): string[] {
  const listed = new Set(takeInventory(dir).tables);
  return readdirSync(dir).filter((name) => /^\d+\.ldb$/.test(name) && !listed.has(name));
}

/**
 * The free space with which a database can be reopened, which turns its logs into tables; Infinity = not known.
 *
 * @param laterBytes What it must be able to write afterwards.
 */
export function bytesToReopen(dir: string, laterBytes = 0): number {
  const sizeOf = (names: readonly string[]) =>
    names.reduce((sum, name) => sum + statSync(`${dir}/${name}`).size, 0);
  try {
    const logs = readdirSync(dir).filter((name) => /^\d+\.log$/.test(name));
    return Math.max(0, OPEN_BYTES + laterBytes + sizeOf(logs) - sizeOf(unlistedTables(dir)));
  } catch {
    return Infinity;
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

/** Deletes the table files that LevelDB would delete after opening. The database must be closed. @returns Whether there were any */
export function removeLeftovers(dir: string): boolean {
  try {
    const names = unlistedTables(dir);
    for (const name of names) rmSync(`${dir}/${name}`);
    return names.length > 0;
  } catch {
    return false;
  }
}
