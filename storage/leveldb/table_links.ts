// Verifies the SST files of a database, and the hard links by which the published addon's workarounds keep compacted files. The
// link of a corrupt file stays, and marks the database and its copies as corrupt under either addon.
// docs/internals/storage.md, "Corruption detection".

import { readdir } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { EngineError, type ReplicaEngine } from "../engine/engine.ts";
import { isTableDamage, verifyTable } from "./level_tables.ts";

/** LevelDB ignores files with this suffix. */
export const LINK_SUFFIX = ".link";
/** Links made at a time: each takes 50 us in a thread, and the event loop turns in between. */
export const LINKS_AT_ONCE = 32;
/** Bytes that a scrub verifies in one event-loop iteration. */
const SCRUB_PIECE_BYTES = 128 * 1024;
/** The same for compacted files, whose verification has to keep up with LevelDB. */
const PIECE_BYTES = 512 * 1024;

/** The names in a database's directory that are links to files which are no longer in use. */
export function compactedLinks(
  names: readonly string[],
  live: { has(table: number): boolean },
): string[] {
  return names.filter((name) => name.endsWith(LINK_SUFFIX) && !live.has(parseInt(name)));
}

/** Returns what is corrupt in an SST file, if anything. @throws {Error} If it cannot be read. */
export async function corruptionOf(path: string): Promise<string | undefined> {
  try {
    await Array.fromAsync(verifyTable(path, PIECE_BYTES));
    return undefined;
  } catch (error) {
    if (isTableDamage(error)) return describe(path, error.message);
    throw error;
  }
}

/**
 * Verifies every block that the current rows of a database come from: the files in use, and then the compacted files that
 * still have a link. It yields the size of each piece, so that the caller sets the pace.
 *
 * @throws {EngineError} `corruption`, or an error of the file system.
 */
export async function* verifyDatabase(
  database: Pick<ReplicaEngine, "tableFiles" | "unreadableFiles">,
): AsyncGenerator<number, void> {
  const paths = database.tableFiles();
  if (paths.length === 0) return;
  async function* verify(path: string): AsyncGenerator<number, void> {
    try {
      yield* verifyTable(path, SCRUB_PIECE_BYTES);
    } catch (error) {
      const isMissing = codeOf(error) === "ENOENT";
      if (isMissing && !database.tableFiles().includes(path)) return;
      if (codeOf(error) === "EIO") database.unreadableFiles?.add(path);
      if (!isMissing && !isTableDamage(error)) throw error;
      const reason = isMissing ? "it is missing" : (error as Error).message;
      throw new EngineError("corruption", describe(path, reason), { cause: error });
    }
  }
  for (const path of paths) yield* verify(path);
  const dir = dirname(paths[0]!);
  for (const link of compactedLinks(await readdir(dir), numbersOf(database.tableFiles()))) {
    yield* verify(`${dir}/${link}`);
  }
}

/** Returns the numbers in the names of SST files. */
export function numbersOf(paths: readonly string[]): Set<number> {
  return new Set(paths.map((path) => parseInt(basename(path))));
}

function describe(path: string, reason: string): string {
  return `Table ${basename(path)}: ${reason}`;
}

/** Returns the code of a file system error. */
export function codeOf(error: unknown): unknown {
  return (error as { readonly code?: unknown }).code;
}
