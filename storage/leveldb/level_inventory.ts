// Which files of a directory are a LevelDB, told before it is opened. LevelDB takes the end of its manifest for the end of
// what it wrote, and a directory without CURRENT for a new database; then it deletes every table that it does not know.
// So whether something is missing is found out first. Page: docs/internals/storage.md, "Corruption detection".

import { readdirSync, statSync } from "node:fs";
import { engineError } from "./level_errors.ts";
import { type LevelVersion, readVersion, tableFileName } from "./level_manifest.ts";

/** What is in the directory of a database. */
export interface LevelInventory {
  /** Names of the tables that have its rows; all there are if the manifest does not tell. */
  readonly tables: readonly string[];
  /** Why LevelDB would lose rows; "" = nothing is known to be missing. */
  readonly problem: string;
}

/** A server that works there may change the manifest while the directory is listed; so often both are read. */
const LOOKS_MAX = 100;

/** Looks at names, and reads the manifest alone. @throws {Error} Of the file system, unless something is gone */
export function takeInventory(dir: string): LevelInventory {
  let found = readManifest(dir);
  let names = readdirSync(dir);
  for (let look = 0; look < LOOKS_MAX; look++) {
    const before = found;
    found = readManifest(dir);
    if (isSame(before.version, found.version)) break;
    names = readdirSync(dir);
  }
  const tables = names.filter((name) => /^\d+\.ldb$/.test(name));
  const { version, reason } = found;
  if (version !== undefined) return compare(version, tables, names);
  // A crash may leave half of a new database, which has no rows.
  const logs = names.filter((name) => /^\d+\.log$/.test(name));
  const hasRows = tables.length > 0 || logs.some((name) => statSync(`${dir}/${name}`).size > 0);
  return { tables, problem: hasRows ? `Its manifest cannot be read: ${reason}` : "" };
}

/**
 * A crash leaves tables that no manifest names yet, and everything that they were made of. That goes only when the
 * manifest has the table on stable storage: where it is gone, so is the end of the manifest.
 */
function compare(
  version: LevelVersion,
  tables: readonly string[],
  names: readonly string[],
): LevelInventory {
  const named = [...version.tables.keys()].map(tableFileName);
  const unnamed = tables.filter((name) => !version.tables.has(parseInt(name)));
  const needed = [...named, ...version.log ? [`${String(version.log).padStart(6, "0")}.log`] : []];
  const there = new Set(names);
  const gone = needed.find((name) => !there.has(name));
  if (unnamed.length === 0 || gone === undefined) return { tables: named, problem: "" };
  const problem =
    `Its manifest is truncated: it needs ${gone}, which is missing, and does not list ` +
    `${unnamed.join(", ")}`;
  return { tables: [...named, ...unnamed], problem };
}

interface FoundManifest {
  /** `undefined` = it cannot be read. */
  readonly version: LevelVersion | undefined;
  readonly reason: string;
}

function readManifest(dir: string): FoundManifest {
  try {
    return { version: readVersion(dir), reason: "" };
  } catch (error) {
    const { code, message } = error as Error & { code?: string };
    // An I/O error, or a lack of descriptors or permissions, says nothing about what is stored.
    if (code !== undefined && code !== "ENOENT") throw error;
    return { version: undefined, reason: message };
  }
}

function isSame(a: LevelVersion | undefined, b: LevelVersion | undefined): boolean {
  return a?.nextFile === b?.nextFile && a?.log === b?.log && a?.tables.size === b?.tables.size &&
    a?.lastSequence === b?.lastSequence;
}

/** As {@link takeInventory}. @throws {EngineError} */
export function inventoryOf(dir: string): LevelInventory {
  try {
    return takeInventory(dir);
  } catch (error) {
    throw engineError(`Cannot list "${dir}"`, error);
  }
}
