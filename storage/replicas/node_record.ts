// The `node` file of a data directory: what the next start needs to know of this one and of its neighbours. It is
// written in place, and so is a copy beside it: that takes no room, and a server whose disk is full can start.
// Invariant: one of the two is whole at any time, because each is synced before the other is touched; the copy is never
// the older one. docs/internals/storage.md, "Several directories".

import { toHex } from "../../src/base/bytes.ts";
import { type Files, isNoSpace } from "../../src/base/files.ts";
import { NO_MARK, type StoreMark } from "../../src/schema/types.ts";
import { parentOf } from "../fs/durable_dir.ts";
import { encodeChecked, LayoutError, readChecked } from "./replica_dir.ts";

/** What a directory's `node` file says. */
export interface NodeRecord {
  readonly incarnation: number;
  /** Grows with every change of the record, over all directories. */
  readonly version: number;
  /** Name of this directory for ever, whatever its tag; "" before version 1. */
  readonly id: string;
  /** The directories in use, tag to id. */
  readonly disks: Readonly<Record<string, string>>;
  /** Tags of directories that were to be used and could not be: an empty one is not taken for a new disk. */
  readonly lost: readonly string[];
  /** Where the shared logs are that a start needs; "" = not known. */
  readonly logDir: string;
  /** What the mark of that directory says (log_dir.ts); "" = it has none. */
  readonly logOwner: string;
  /** It needs none: the last process that served ended with everything synced. */
  readonly clean: boolean;
  /** Identity of meta's store whose tables are kept here; "" = of none yet. */
  readonly store: string;
  /** The newest state of that store that this server has heard of. */
  readonly mark: StoreMark;
}

/** A directory that has a record, or gets one. */
export interface RecordedDir {
  readonly tag: string;
  readonly path: string;
  readonly id: string;
  /** As it was read. */
  readonly record: NodeRecord | undefined;
}

/** Files have whole blocks, so that a longer record needs no new one. */
const BLOCK_BYTES = 4096;

/** @returns The first directory that failed. One without room keeps its older record, which is as good. */
export async function writeRecords<Dir extends RecordedDir>(
  files: Files,
  dirs: readonly Dir[],
  head: Omit<NodeRecord, "id" | "disks">,
): Promise<{ dir: Dir; error: unknown } | undefined> {
  const disks = Object.fromEntries(dirs.map(({ tag, id }) => [tag, id]));
  let written = 0;
  let full: { dir: Dir; error: unknown } | undefined;
  for (const dir of dirs) {
    try {
      await writeRecord(files, dir.path, { ...head, id: dir.id, disks });
      written++;
    } catch (error) {
      if (!isNoSpace(error) || dir.record === undefined || dir.record.id === "") {
        return { dir, error };
      }
      full = { dir, error };
    }
  }
  return written === 0 ? full : undefined;
}

async function writeRecord(files: Files, dir: string, record: NodeRecord): Promise<void> {
  const [node, copy] = pathsIn(dir);
  const { length } = encodeChecked({ ...record, filler: "" });
  const filler = " ".repeat((BLOCK_BYTES - length % BLOCK_BYTES) % BLOCK_BYTES);
  const bytes = encodeChecked({ ...record, filler });
  // What a process that crashed has left may be torn, or in the page cache only.
  if (currentIn(files, dir) === copy) await overwrite(files, node, files.readFile(copy));
  else if (files.exists(node)) await overwrite(files, node);
  await overwrite(files, copy, bytes);
  await overwrite(files, node, bytes);
}

/** Durable when it resolves. @param bytes Absent: what is there stays. */
async function overwrite(files: Files, path: string, bytes?: Uint8Array): Promise<void> {
  const isNew = !files.exists(path);
  const file = files.open(path, "create");
  try {
    if (bytes !== undefined) {
      file.write(bytes, 0);
      if (file.size() > bytes.length) file.truncate(bytes.length);
    }
    await file.sync();
  } finally {
    file.close();
  }
  if (isNew) await files.syncDir(parentOf(path));
}

function pathsIn(dir: string): [node: string, copy: string] {
  return [`${dir}/node`, `${dir}/node.copy`];
}

/** Which of the two files counts: `node`, unless only the copy is whole. */
function currentIn(files: Files, dir: string): string {
  const [node, copy] = pathsIn(dir);
  return !canRead(files, node) && canRead(files, copy) ? copy : node;
}

function canRead(files: Files, path: string): boolean {
  try {
    readChecked(files, path);
    return true;
  } catch (error) {
    // That of a newer program is whole.
    return error instanceof LayoutError && error.kind === "newer";
  }
}

/** What the record of a directory says. @throws {LayoutError} */
export function readRecord(files: Files, dir: string): NodeRecord {
  const path = currentIn(files, dir);
  const stored = readChecked(files, path);
  const { incarnation, version = 0, id = "", disks = {}, logDir = "", clean, store = "" } = stored;
  const { lost = [], logOwner = "", mark = NO_MARK } = stored;
  const isWhole = (value: unknown): value is number => Number.isSafeInteger(value);
  if (
    !isWhole(incarnation) || !isWhole(version) || typeof id !== "string" ||
    typeof disks !== "object" || disks === null || typeof logDir !== "string" ||
    typeof logOwner !== "string" ||
    typeof store !== "string" || !Array.isArray(lost) || !isMark(mark)
  ) {
    throw new LayoutError("unreadable", `Cannot use "${path}": a value is missing or invalid`);
  }
  const named = disks as Readonly<Record<string, string>>;
  return {
    incarnation,
    version,
    id,
    logDir,
    logOwner,
    store,
    mark,
    disks: named,
    lost,
    clean: clean === true,
  };
}

function isMark(value: unknown): value is StoreMark {
  const { reign, revision } = Object(value) as Partial<StoreMark>;
  return typeof reign === "string" && Number.isSafeInteger(revision);
}

/** An id for a directory that has none. */
export function randomId(): string {
  return toHex(crypto.getRandomValues(new Uint8Array(8)));
}
