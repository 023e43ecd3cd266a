// The files of a LevelDB, as its directory shows them and as far as the engine's promises depend on them.

import { EngineError, type EngineErrorKind } from "../../../engine/engine.ts";
import { engineError, fileErrorKind } from "../../level_errors.ts";

/** LevelDB removes what a crash leaves of such a name. */
const PROBE = "000000.dbtmp";

/** What LevelDB notes about its work may take so many bytes of the disk. */
const NOTES_BYTES_MAX = 256 * 1024;
const BLOCK_BYTES = 512;

/**
 * Gives the room of LevelDB's notes back when they are long: it begins anew only when it is opened, and a checkpoint adds
 * 470 bytes. It writes on where it was, so the file looks as long as before and its beginning takes no room.
 */
export function forgetNotes(dir: string): void {
  const path = `${dir}/LOG`;
  try {
    if ((Deno.statSync(path).blocks ?? 0) * BLOCK_BYTES > NOTES_BYTES_MAX) Deno.truncateSync(path);
  } catch {
    // They are not missed, and the next checkpoint looks again.
  }
}

/** Size of the file in which LevelDB notes every table that comes or goes. */
export function manifestBytes(dir: string): number {
  try {
    return Deno.statSync(`${dir}/${Deno.readTextFileSync(`${dir}/CURRENT`).trim()}`).size;
  } catch {
    return 0;
  }
}

/** LevelDB's own write-ahead logs, by name. @throws {EngineError} */
export function logFilesOf(dir: string): string[] {
  try {
    const files = [...Deno.readDirSync(dir)].filter((entry) => entry.isFile);
    return files.map((entry) => entry.name).filter((name) => name.endsWith(".log"));
  } catch (error) {
    throw new EngineError(fileErrorKind(error), `Cannot list "${dir}": ${String(error)}`, {
      cause: error,
    });
  }
}

/**
 * Why a log file stayed although the database takes writes. LevelDB needs a new log before it writes the memtable as a
 * table; without one it goes on with the old log, and nothing is lost.
 */
export function whyLogStayed(dir: string): EngineErrorKind {
  return whyNoFile(dir) ?? "io";
}

/**
 * Why a batch was not written. LevelDB goes on as soon as it can have the log that it lacked. If it was a table that it
 * could not make, it refuses everything from then on, also when it could have files again: it must be opened anew.
 */
export function writeError(dir: string, cause: unknown): EngineError {
  const error = engineError("Cannot write a batch", cause);
  if (error.kind !== "noFile" || whyNoFile(dir) !== undefined) return error;
  return new EngineError("noSpace", error.message, { cause });
}

/** Why the database can have no more files now; `undefined` if it can. */
function whyNoFile(dir: string): EngineErrorKind | undefined {
  try {
    Deno.openSync(`${dir}/${PROBE}`, { write: true, create: true }).close();
    Deno.removeSync(`${dir}/${PROBE}`);
    return undefined;
  } catch (error) {
    return fileErrorKind(error);
  }
}
