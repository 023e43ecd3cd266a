// A copy of a LevelDB by hard links to its tables. Tables never change once they are named, and a manifest is a log of
// small records, so a second database can be made of the same files without copying a row. Invariant: a copy is complete
// when CURRENT is there, and it holds exactly what was in tables when `freezeLevel` began: flush before. The first database
// may be written and compacted meanwhile. docs/internals/storage.md, "Hard-link copies".

import { inParallel } from "../../src/base/async.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { SnapshotFile } from "../../src/schema/messages/replica_rpc.ts";
import { diskFiles } from "../fs/disk_files.ts";
import type { Checkpoint } from "../engine/checkpoint.ts";
import { EngineError } from "../engine/engine.ts";
import {
  type LevelVersion,
  manifestOf,
  readVersion,
  tableFileName,
  tablesOf,
} from "./level_manifest.ts";
import { newestStored } from "./closed_level.ts";
import type { PinnedVersion } from "./backend.ts";
import type { RowCheck } from "./row_checksum.ts";
import { compactedLinks, corruptionOf, LINKS_AT_ONCE } from "./table_links.ts";

/** Files that are not pinned can be compacted before they are linked, so they are listed up to this many times. */
const LOOKS_MAX = 100;
/** Where links are not possible, tables are copied: on another disk, or without support for links. */
const NO_LINKS = new Set(["EXDEV", "EPERM", "EMLINK", "ENOTSUP", "ENOSYS"]);

/**
 * Links the tables that a database has now into `to`, so that {@link freezeLevel} has little left to do. What is compacted
 * away meanwhile stays there until the copy is opened. The copy also gets the links of compacted files that are corrupt or
 * not verified yet, because it has their rows.
 *
 * @param there The names in `to`, which is updated.
 * @param pin Lists the files of an open database, so that its manifest, which may have megabytes of history, is not parsed.
 */
export async function linkTables(
  from: string,
  to: string,
  there: Set<string> = new Set(diskFiles.list(to)),
  pin?: () => PinnedVersion | undefined,
): Promise<LevelVersion> {
  const isRepeated = there.values().some((name) => name.endsWith(".ldb"));
  for (let look = 0; look < LOOKS_MAX; look++) {
    const { version, release } = pin?.() ?? { version: readVersion(from) };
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
export async function freezeLevel(from: string, to: string): Promise<void> {
  await writeVersion(to, await linkTables(from, to));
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

/** The checkpoint whose files have been linked into `dir`. */
export function checkpointOf(dir: string, version: LevelVersion, check: RowCheck): Checkpoint {
  return {
    version,
    get: (key) =>
      check.open(key, newestStored(dir, tablesOf(version), key, "Cannot read a checkpoint")),
    seal: () => writeVersion(dir, version),
    files: () => filesOf(dir, version),
  };
}

async function filesOf(dir: string, version: LevelVersion): Promise<SnapshotFile[]> {
  const names = diskFiles.list(dir);
  for (const link of compactedLinks(names, version.tables)) {
    const reason = await corruptionOf(`${dir}/${link}`);
    if (reason === undefined) continue;
    throw new EngineError("corruption", `A compacted SST file was corrupt. ${reason}`);
  }
  const files = tablesOf(version).sort((a, b) => a.level - b.level || a.number - b.number)
    .map(({ number, bytes }) => ({ name: tableFileName(number), bytes, isTable: true }));
  for (const name of names.filter((name) => /^(CURRENT|MANIFEST-\d+)$/.test(name))) {
    files.push({ name, bytes: (await Deno.stat(`${dir}/${name}`)).size, isTable: false });
  }
  return files;
}
