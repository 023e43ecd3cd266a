// Classifies the errors of both addons and of the file system. Only wrong or missing bytes are a corruption, because an I/O
// error may pass. docs/internals/storage.md, "I/O errors".

import { messageOf } from "../../src/base/errors.ts";
import { FilesError, RAISE_FILE_LIMIT } from "../../src/base/files.ts";
import { EngineError, type EngineErrorKind } from "../engine/engine.ts";
import { tableFileName } from "./level_manifest.ts";

/** By the codes of the built addon (native/js_thread.h) and of the file system. Any other system error is of the kind `io`. */
const KINDS: Readonly<Record<string, EngineErrorKind>> = {
  CORRUPTION: "corruption",
  LOCKED: "locked",
  ENOSPC: "noSpace",
  EDQUOT: "noSpace",
  EMFILE: "noFile",
  ENFILE: "noFile",
};

/** The published addon reports the cause of an error only in its text. The first match applies. */
const PUBLISHED_CODES: readonly (readonly [RegExp, string])[] = [
  [/^Corruption|does not exist \(create_if_missing is false\)$/, "CORRUPTION"],
  [/^IO error: lock /, "LOCKED"],
  [/No space left on device|Disk quota exceeded/, "ENOSPC"],
  [/too many open files/i, "EMFILE"],
  [/No such file or directory$/, "ENOENT"],
  [/(Permission denied|Operation not permitted|Read-only file system)$/, "EACCES"],
  [/^IO error/, "EIO"],
];

/** The fields that an error of an addon may have. */
interface Cause {
  readonly code?: unknown;
  /** The number of the SST file whose read has failed, or 0. */
  readonly unreadableFile?: number;
}

function codeOf(error: unknown): string {
  if (error instanceof FilesError || error instanceof EngineError) return codeOf(error.cause);
  const code = String((error as Cause | undefined)?.code ?? "");
  if (code !== "" && !code.startsWith("LEVEL_")) return code;
  return PUBLISHED_CODES.find(([text]) => text.test(messageOf(error)))?.[1] ?? code;
}

/** Converts the error of an addon or of the file system. @param what Says what failed. */
export function engineError(what: string, cause: unknown): EngineError {
  if (cause instanceof EngineError) return cause;
  const code = codeOf(cause);
  const kind = KINDS[code] ??
    (code.endsWith("_NOT_OPEN") ? "closed" : /^E[A-Z]+$/.test(code) ? "io" : "other");
  const advice = kind === "noFile" ? `; ${RAISE_FILE_LIMIT}` : "";
  return new EngineError(kind, `${what}: ${messageOf(cause)}${advice}`, { cause });
}

/** Converts the error of opening a database, for which a missing file is a corruption. */
export function openError(dir: string, error: unknown): EngineError {
  if (error instanceof EngineError) return error;
  // The published addon has the reason as the cause of "not open".
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
  const failure = engineError(`Cannot open the database in "${dir}"`, cause);
  if (codeOf(cause) !== "ENOENT") return failure;
  return new EngineError("corruption", failure.message, { cause });
}

/** The error of a database that must stay closed because of a corruption. */
export function refusalToOpen(dir: string, corruption: string): EngineError {
  return new EngineError("corruption", `Cannot open the database in "${dir}": ${corruption}`);
}

/** Classifies the error of creating or opening a file, for which the disk may lack space or the process a descriptor. */
export function fileErrorKind(error: unknown): EngineErrorKind {
  const kind = KINDS[codeOf(error)];
  return kind === "noSpace" || kind === "noFile" ? "noFile" : "io";
}

/** Whether the device has failed, as opposed to a permission or a resource that is missing. */
export function isDeviceError(error: unknown): boolean {
  return codeOf(error) === "EIO";
}

/** If an error is a failed read of an SST file in `dir`, adds that file to `files` and returns true. */
export function noteUnreadable(
  files: Set<string> | undefined,
  dir: string,
  { kind, cause }: EngineError,
): boolean {
  const file = kind === "io" && (cause as Cause | undefined)?.unreadableFile;
  if (file) files?.add(`${dir}/${tableFileName(file)}`);
  return Boolean(file);
}
