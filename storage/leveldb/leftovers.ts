// The output of an interrupted compaction. LevelDB deletes it only after it has opened again, which needs space that a full
// disk lacks. docs/internals/storage.md, "Full disks".

import { readdirSync, rmSync, statSync } from "node:fs";
import { takeInventory } from "./level_inventory.ts";

/** For a new manifest and log. */
const OPEN_BYTES = 256 * 1024;

/** Table files that the manifest does not list. There are none if the manifest itself is in doubt. */
export function unlistedTables(dir: string): string[] {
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
