// What LevelDB and its addon throw, as errors of an engine.

import { FilesError, RAISE_FILE_LIMIT } from "../../src/base/files.ts";
import { EngineError, type EngineErrorKind } from "../engine/engine.ts";

/** What LevelDB says, as an error of an engine. @param what Says what failed. */
export function engineError(what: string, error: unknown): EngineError {
  if (error instanceof EngineError) return error;
  const { code, message } = error instanceof Error
    ? error as Error & { code?: string }
    : { code: undefined, message: String(error) };
  const kind = kindOf(code ?? "", message);
  const advice = kind === "noFile" ? `; ${RAISE_FILE_LIMIT}` : "";
  return new EngineError(kind, `${what}: ${message}${advice}`, { cause: error });
}

/**
 * LevelDB calls a file that its own files name, and that is not there, an I/O error like a right that is missing, and
 * so a sector that cannot be read; a database that is not there is an invalid argument. All of this is damage: trying
 * again brings nothing.
 */
const DAMAGE =
  /IO error: .*: (No such file or directory|Input\/output error)$|does not exist \(create_if_missing is false\)$/s;

/** Why a database does not open. @param error What the addon threw. */
export function openError(dir: string, error: unknown): EngineError {
  if (error instanceof EngineError) return error;
  if (error instanceof FilesError) return openError(dir, error.cause);
  // It has the reason as the cause of "not open".
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
  const failure = engineError(`Cannot open the database in "${dir}"`, cause);
  if (!DAMAGE.test(failure.message)) return failure;
  return new EngineError("corruption", failure.message, { cause });
}

/** The error of a database that must stay closed because of a corruption. */
export function refusalToOpen(dir: string, corruption: string): EngineError {
  return new EngineError("corruption", `Cannot open the database in "${dir}": ${corruption}`);
}

const NO_FILE = new Set(["ENOSPC", "EDQUOT", "EMFILE", "ENFILE"]);

/** Classifies the error of creating or opening a file, for which the disk may lack space or the process a descriptor. */
export function fileErrorKind(error: unknown): EngineErrorKind {
  return NO_FILE.has(String((error as { code?: unknown }).code)) ? "noFile" : "io";
}

function kindOf(code: string, message: string): EngineErrorKind {
  if (code === "LEVEL_CORRUPTION" || message.startsWith("Corruption")) return "corruption";
  if (code === "LEVEL_LOCKED" || message.startsWith("IO error: lock ")) return "locked";
  if (/No space left on device|Disk quota exceeded/.test(message)) return "noSpace";
  if (/too many open files/i.test(message)) return "noFile";
  if (code === "LEVEL_IO_ERROR" || message.startsWith("IO error")) return "io";
  if (/^E[A-Z]+$/.test(code)) return "io";
  if (code.endsWith("_NOT_OPEN")) return "closed";
  return "other";
}
