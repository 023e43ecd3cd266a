// A copy of a LevelDB by hard links to its tables. Tables never change once they are named, and a manifest is a log of
// small records, so a second database can be made of the same files without copying a row. Invariant: a copy is complete
// when CURRENT is there, and it holds exactly what was in tables when `freezeLevel` began: flush before. The first database
// may be written and compacted meanwhile. docs/internals/storage.md, "Hard-link copies".

import { inParallel } from "../../src/base/async.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { Decree } from "../../src/base/ids.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { APPLIED_KEY, readApplied, readAppliedTimestamp } from "../rows/apply.ts";
import { type LevelVersion, manifestOf, tableFileName, tablesOf } from "./level_manifest.ts";
import { newestStored } from "./closed_level.ts";
import { pinVersion } from "./current_version.ts";
import { ROW_CHECKSUM_BYTES, RowCheck } from "./row_checksum.ts";
import { compactedLinks, LINKS_AT_ONCE } from "./table_links.ts";

/** Files that are not pinned can be compacted before they are linked, so they are listed up to this many times. */
const LOOKS_MAX = 100;
/** Where links are not possible, tables are copied: on another disk, or without support for links. */
const NO_LINKS = new Set(["EXDEV", "EPERM", "EMLINK", "ENOTSUP", "ENOSYS"]);

/**
 * Links the tables that a database has now into `to`, so that {@link freezeLevel} has little left to do. What is compacted
 * away meanwhile stays there until the copy is opened. The copy also gets the links of compacted files that are corrupt or
 * not verified yet, because it has their rows.
 *
 * @param there The names in `to`, which is updated. A caller that keeps it saves the listing of thousands of files.
 */
export async function linkTables(
  from: string,
  to: string,
  there: Set<string> = new Set(diskFiles.list(to)),
): Promise<LevelVersion> {
  const isRepeated = there.values().some((name) => name.endsWith(".ldb"));
  for (let look = 0; look < LOOKS_MAX; look++) {
    const { version, release } = pinVersion(from);
    const missing = [...version.tables.keys()].map(tableFileName).filter((name) =>
      !there.has(name)
    );
    try {
      // A database that can pin its files makes no links, so an earlier call has seen them all.
      const names = release !== undefined && isRepeated ? [] : diskFiles.list(from);
      const compacted = compactedLinks(names, version.tables).filter((name) =>
        !there.has(name) && parseInt(name) < version.nextFile
      );
      await inParallel([...compacted, ...missing], LINKS_AT_ONCE, async (name) => {
        if (await linkTable(from, to, name)) there.add(name);
      });
    } finally {
      release?.();
    }
    if (missing.every((name) => there.has(name))) return version;
  }
  throw new Error(`The SST files of "${from}" change faster than they can be linked`);
}

/** Completes the copy of a database that holds everything in tables. When it resolves, the copy survives power loss. */
export async function freezeLevel(from: string, to: string, there?: Set<string>): Promise<void> {
  await writeVersion(to, await linkTables(from, to, there));
}

/** Makes tables that are in `dir` a database. When it resolves, the database survives power loss. */
export async function writeVersion(dir: string, version: LevelVersion): Promise<void> {
  const { name, bytes } = manifestOf(version);
  await diskFiles.writeFileAtomic(`${dir}/${name}`, bytes);
  await diskFiles.writeFileAtomic(`${dir}/CURRENT`, utf8(`${name}\n`));
  await diskFiles.syncDir(dir);
}

/** @returns False if the table is gone. */
export async function linkTable(
  from: string,
  to: string,
  name: string,
  newName = name,
): Promise<boolean> {
  try {
    await Deno.link(`${from}/${name}`, `${to}/${newName}`);
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    const { code } = error as { readonly code?: string };
    if (code === undefined || !NO_LINKS.has(code)) throw error;
    return await copyTable(`${from}/${name}`, `${to}/${newName}`);
  }
}

async function copyTable(from: string, to: string): Promise<boolean> {
  try {
    await Deno.copyFile(from, `${to}.part`);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
  const file = diskFiles.open(`${to}.part`, "write");
  try {
    await file.sync();
  } finally {
    file.close();
  }
  diskFiles.rename(`${to}.part`, to);
  return true;
}

/**
 * What the tables of a copy hold: the decree in them, and the timestamp of its mutation, 0 = not known.
 *
 * @throws {EngineError} `corruption`: it cannot be read.
 */
export function appliedIn(
  dir: string,
  version: LevelVersion,
): { readonly decree: Decree; readonly timestampUs: number } {
  const stored = newestStored(
    dir,
    tablesOf(version),
    APPLIED_KEY,
    "Cannot read the applied decree",
  );
  // Numbers of 8 bytes each, and behind them a checksum in all but the oldest databases.
  const check = new RowCheck((stored?.length ?? 0) % 8 === ROW_CHECKSUM_BYTES);
  const source = { get: () => check.open(APPLIED_KEY, stored) };
  return { decree: readApplied(source), timestampUs: readAppliedTimestamp(source) };
}
