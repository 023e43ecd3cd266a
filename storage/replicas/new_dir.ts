// A data directory that a running server shall use from now on. It is looked at as at a start, and must be empty of
// what servers keep: nothing of it was replayed. Invariant: of several all are taken, or each is left as it was.
// docs/internals/storage.md, "Several directories".

import { type Files, FilesError } from "../../src/base/files.ts";
import { type DiskSpace, diskSpaceOf, isLow } from "../fs/disk_space.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import { randomId, type RecordedDir } from "./node_record.ts";

/** What a new directory is held against. */
export interface NewDirOptions {
  /** See {@link isLow}. */
  readonly reserveBytes: number;
  /** Looks at the disk of a path. @default The disk of this machine */
  readonly space?: (path: string) => DiskSpace;
}

/** A directory that is locked and can be used. */
export interface NewDir extends RecordedDir {
  readonly lock: ReturnType<Files["lockDir"]>;
  /** Leaves it as it was. */
  undo(): void;
}

/** Names that servers give to what they keep, and the start of the name for some. */
const KEPT = /^(node(\.copy)?|replicas|owner\..+|shared\.\d+|store\.(log|snapshot)(\.copy)?)$/;

/**
 * Locks new directories; they are made if absent.
 *
 * @param used Paths that this server has something in.
 * @throws {FilesError} What is wrong with one of them.
 */
export async function takeNewDirs(
  files: Files,
  dirs: readonly { readonly tag: string; readonly path: string }[],
  used: readonly string[],
  options: NewDirOptions,
): Promise<NewDir[]> {
  const taken: NewDir[] = [];
  try {
    for (const dir of dirs) {
      const others = [...used, ...taken.map(({ path }) => path)];
      const undo = await take(files, dir.path, others, options);
      taken.push({ ...dir, ...undo, id: randomId(), record: undefined });
    }
    return taken;
  } catch (error) {
    for (const dir of taken) dir.undo();
    throw error;
  }
}

async function take(
  files: Files,
  path: string,
  used: readonly string[],
  { reserveBytes, space = diskSpaceOf }: NewDirOptions,
): Promise<Pick<NewDir, "lock" | "undo">> {
  const other = used.find((one) => `${one}/`.startsWith(`${path}/`) || path.startsWith(`${one}/`));
  if (other !== undefined) {
    throw new FilesError(
      "exists",
      `"${path}" is already in use: this server has data in "${other}"`,
    );
  }
  const isNew = !files.exists(path);
  if (isNew) await makeDirDurable(files, path);
  let lock: NewDir["lock"] | undefined;
  const undo = () => {
    try {
      const own = isNew ? [path] : lock === undefined ? [] : [`${path}/node`, `${path}/node.copy`];
      for (const one of own) files.remove(one);
    } catch {
      // A record that no other one names says nothing.
    } finally {
      lock?.release();
    }
  };
  try {
    const kept = files.list(path).find((name) => KEPT.test(name));
    if (kept !== undefined) {
      throw new FilesError(
        "exists",
        `"${path}" contains a server's data ("${kept}"): name an empty directory, or restart ` +
          "this server with it if the data is its own",
      );
    }
    lock = files.lockDir(path);
    const { totalBytes, freeBytes } = space(path);
    if (isLow({ totalBytes, freeBytes }, reserveBytes)) {
      throw new FilesError(
        "noSpace",
        `"${path}" has too little free space: ${freeBytes} bytes are free`,
      );
    }
    return { lock, undo };
  } catch (error) {
    undo();
    throw error;
  }
}
