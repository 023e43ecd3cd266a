// How the command-line tools write files. Invariant: after a power loss, a replaced path has its complete old or new content,
// and it has the new content once the call has returned. These calls block, so servers use `Files` instead.

import { existsSync, rmSync } from "node:fs";
import { dirname, resolve } from "node:path";

/** Durably renames a finished file to `path`. If it is a directory, everything in it must already be synced. */
export function publishFile(temporary: string, path: string): void {
  syncPath(temporary);
  Deno.renameSync(temporary, path);
  syncPath(dirname(path));
}

/** Durably creates or replaces a file. */
export function replaceFile(path: string, text: string, mode?: number): void {
  const temporary = `${path}.${Deno.pid}.part`;
  try {
    Deno.writeTextFileSync(temporary, text, mode === undefined ? {} : { mode });
    publishFile(temporary, path);
  } finally {
    rmSync(temporary, { force: true });
  }
}

/** Like {@link replaceFile}, for a file that only its owner can read. @throws {Deno.errors.AlreadyExists} If it exists. */
export function createPrivateFile(path: string, text: string): void {
  Deno.openSync(path, { write: true, createNew: true, mode: 0o600 }).close();
  try {
    replaceFile(path, text, 0o600);
  } catch (error) {
    rmSync(path, { force: true });
    throw error;
  }
}

/** Durably creates a directory and its missing parents. */
export function createDirectory(path: string, mode: number = 0o777): void {
  const parents: string[] = [];
  for (let at = resolve(path); !existsSync(at); at = dirname(at)) parents.push(dirname(at));
  Deno.mkdirSync(path, { recursive: true, mode });
  parents.forEach(syncPath);
}

/** Durably deletes a file or a directory, if it exists. */
export function removePath(path: string): void {
  if (!existsSync(path)) return;
  Deno.removeSync(path, { recursive: true });
  syncPath(dirname(path));
}

/** Syncs the content of a file or the entries of a directory. */
export function syncPath(path: string): void {
  try {
    using file = Deno.openSync(path);
    file.syncSync();
  } catch (error) {
    // A write-only directory cannot be opened, and some network file systems cannot sync a directory.
    const { code } = error as { code?: string };
    if (!(error instanceof Deno.errors.PermissionDenied) && code !== "EINVAL") throw error;
  }
}
