// Whose shared logs a directory has. The mark in it tells, the name of an empty file that the server remembers: a path
// does not, for a directory may be moved, mounted elsewhere or restored from a copy, and a disk that is not mounted, or
// the one of another server, looks like a directory whose logs are gone. A server that went on there would give up
// replicas whose log is whole, or write where its next start does not look. Invariant: a mark is never given to two
// directories. docs/internals/storage.md, "Directories".

import { type Files, FilesError } from "../../src/base/files.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";

const PREFIX = "owner.";

/** The shared logs that the next start needs. */
export interface LogPlace {
  /** Where they were; "" = there are none. */
  readonly logDir: string;
  /** The mark of that directory; "" = it has none. */
  readonly logOwner: string;
  /** They are not needed: the last process that served ended with everything synced. */
  readonly clean: boolean;
}

/** The mark of a directory; "" = it has none. */
function ownerOf(files: Files, dir: string): string {
  const mark = files.list(dir).find((name) => name.startsWith(PREFIX));
  return mark === undefined ? "" : mark.slice(PREFIX.length);
}

/** Shards that have a shared log in a directory. */
export function listSharedLogs(files: Files, logDir: string): number[] {
  const shards: number[] = [];
  for (const name of files.list(logDir)) {
    const match = /^shared\.(\d{1,4})$/.exec(name);
    if (match !== null) shards.push(Number(match[1]));
  }
  return shards;
}

/** Whether shared logs can be read in a directory. */
export function hasLogs(files: Files, dir: string): boolean {
  try {
    return listSharedLogs(files, dir).length > 0;
  } catch {
    // Unreadable is gone.
    return false;
  }
}

/**
 * Where the needed logs are now; "" = nowhere.
 *
 * @param given The directories of this start. Only if none of them has the logs the former place counts: what a copy
 * was made of is not touched.
 */
export function findLogs(files: Files, place: LogPlace, given: readonly string[]): string {
  if (place.logDir === "") return "";
  const isIt = (dir: string) => hasLogs(files, dir) && ownerOf(files, dir) === place.logOwner;
  const here = given.find(isIt);
  if (here !== undefined) return here;
  return isIt(place.logDir) && !isLocked(files, place.logDir) ? place.logDir : "";
}

/** What is known when a directory for shared logs is taken. */
export interface ExpectedLogs {
  readonly place: LogPlace;
  /** What {@link findLogs} says. */
  readonly found: string;
  /** Ids of the data directories of this server. */
  readonly ids: readonly string[];
}

/**
 * Locks a directory for shared logs that is no data directory; made if absent.
 *
 * @throws {FilesError} `exists` if another process uses it; `notFound` if it is not the one that was expected.
 */
export async function lockLogDir(
  files: Files,
  dir: string,
  expected: ExpectedLogs,
): Promise<{ release(): void }> {
  const problem = refusal(files, dir, expected);
  if (problem !== "") throw new FilesError("notFound", `Cannot use "${dir}": ${problem}`);
  if (!files.exists(dir)) await makeDirDurable(files, dir);
  return files.lockDir(dir);
}

function refusal(files: Files, dir: string, { place, found, ids }: ExpectedLogs): string {
  const { logDir, logOwner, clean } = place;
  const owner = ownerOf(files, dir);
  if (owner !== "" && owner === logOwner) return "";
  if (owner !== "" && !ids.includes(owner.split(".")[0]!)) {
    return "it has the shared logs of different data directories: is every disk mounted? Each " +
      "server needs its own --log-dir; if the other server is permanently gone, remove " +
      `"${dir}/${PREFIX}${owner}"`;
  }
  const wasHere = dir === logDir && logOwner !== "";
  // A directory that does not exist says that the logs are lost; an empty one may be the place of a disk.
  const isNeeded = !clean && logDir !== "" && found === "" && files.exists(dir);
  if (!wasHere && !isNeeded) return "";
  return `this server's shared logs are not there ("${PREFIX}${logOwner}" is missing): is the ` +
    "disk mounted? If they are lost, or the disk is new, name a directory that does not exist " +
    `yet (--log-dir ${dir}/new)`;
}

/** Whether a directory is in use, perhaps by this process and under another name. */
function isLocked(files: Files, dir: string): boolean {
  try {
    files.lockDir(dir).release();
    return false;
  } catch (error) {
    return error instanceof FilesError && error.kind === "exists";
  }
}

/**
 * Marks a directory, unless it has a mark. Durable when it resolves.
 *
 * @param id Of a data directory of this server.
 * @param incarnation This start, which marks one directory at most.
 * @returns The mark.
 */
export async function markLogDir(
  files: Files,
  dir: string,
  { id, incarnation }: { readonly id: string; readonly incarnation: number },
): Promise<string> {
  if (ownerOf(files, dir) === "") {
    files.open(`${dir}/${PREFIX}${id}.${incarnation}`, "create").close();
  }
  await files.syncDir(dir);
  return ownerOf(files, dir);
}

/** Leaves a directory to other servers. */
export function unmarkLogDir(files: Files, dir: string): void {
  const owner = ownerOf(files, dir);
  if (owner !== "") files.remove(`${dir}/${PREFIX}${owner}`);
}
