// The checks that surround an open database. The built addon verifies every block itself, and needs only a complete set of
// files. The published one needs the workarounds in the directory `published`, which are loaded only for it.

import { existsSync, readdirSync } from "node:fs";
import { EngineError } from "../../engine/engine.ts";
import { inventoryOf } from "../level_inventory.ts";
import { LINK_SUFFIX } from "../table_links.ts";
import { isBuiltAddon } from "./level_library.ts";

/** Returns the paths of the SST files in use. */
type TableFiles = () => string[];

/** The engine's calls into the checks of one database. No method rejects. */
export interface DatabaseGuard {
  /** A corruption that LevelDB's own checksums no longer show. */
  readonly damage: string | undefined;
  /** Precedes a write of about so many bytes. @returns What the write must wait for. */
  beforeWrite?(bytes: number, tableFiles: TableFiles): Promise<void> | undefined;
  /** Precedes and follows a manual compaction. */
  update?(tableFiles: TableFiles): Promise<void>;
  /** Runs about once a second. @param now Monotonic ms. */
  tick?(now: number, tableFiles: TableFiles): Promise<unknown> | undefined;
  /** Reports the native memory of a batch or an iterator that is no longer used. */
  abandon?(bytes: number): void;
  /** Follows the closing of the database. */
  close(): Promise<void>;
}

/**
 * Checks a database that is about to be opened.
 *
 * @param isInUse Its files have been checked before, or there are none.
 * @throws {EngineError} `corruption` if it must not be opened, or the kind of a file system error.
 */
export async function guardDatabase(dir: string, isInUse: boolean): Promise<DatabaseGuard> {
  const refuse = (damage: string): never => {
    throw new EngineError("corruption", `Cannot open the database in "${dir}": ${damage}`);
  };
  if (!isBuiltAddon) {
    const { Workarounds } = await import("./published/workarounds.ts");
    const guard = new Workarounds(dir);
    const damage = await guard.open(isInUse);
    return damage === undefined ? guard : refuse(damage);
  }
  if (!isInUse && existsSync(dir)) {
    const { problem } = inventoryOf(dir);
    if (problem !== "") refuse(problem);
  }
  return { damage: await removeLinks(dir), close: () => Promise.resolve() };
}

/** Verifies and removes the links that the published addon has left after a crash. @returns The corruption that they mark. */
async function removeLinks(dir: string): Promise<string | undefined> {
  try {
    if (!readdirSync(dir).some((name) => name.endsWith(LINK_SUFFIX))) return undefined;
  } catch {
    // The database is new, or opening it reports the error.
    return undefined;
  }
  const { TableLinks } = await import("./published/compacted_files.ts");
  const links = new TableLinks(dir);
  await links.close();
  return links.damage;
}
