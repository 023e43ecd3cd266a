// The real disk behind src/base/files.ts, on Deno's own file API: positional access by seek + read
// or write (0.8 us a pair; node:fs with explicit positions takes 1.0-1.4 us). Invariant: an
// operation that returned did all of it, and every failure is a FilesError that says which file.
// Proven equal to its twin (tests/sim/memory_files.ts) by tests/conformance/files_suite.ts.

import { Semaphore, withTimeout } from "../../src/base/async.ts";
import { messageOf } from "../../src/base/errors.ts";
import {
  type FileHandle,
  type Files,
  FilesError,
  isDamaged,
  RAISE_FILE_LIMIT,
} from "../../src/base/files.ts";
import { parentOf, requireDataDir } from "./durable_dir.ts";
import { evictFromPageCache } from "./page_cache.ts";

const LOCK_NAME = "LOCK";
/** Rows, keys and password verifiers are stored: other users of the machine read none of it. */
const OWN_FILE = { mode: 0o600 };
const OWN_DIR = { mode: 0o700 };

/** The disk of this machine. */
export const diskFiles: Files = {
  open(path, mode) {
    return attempt("open", path, () =>
      new DiskFile(
        path,
        Deno.openSync(path, {
          read: true,
          write: mode !== "read",
          create: mode === "create",
          createNew: mode === "createNew",
          ...OWN_FILE,
        }),
      ));
  },

  exists(path) {
    try {
      Deno.lstatSync(path);
      return true;
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return false;
      throw toFilesError("look up", path, error);
    }
  },

  evict: evictFromPageCache,

  readFile: (path) => rereading(path, () => Deno.readFileSync(path)),

  async writeFileAtomic(path, bytes) {
    const temporary = `${path}.tmp`;
    // First: once the new content has its name, it must not fail for want of an open file.
    const directory = openDir(parentOf(path));
    try {
      const file = attempt(
        "create",
        temporary,
        () =>
          new DiskFile(
            temporary,
            Deno.openSync(temporary, { write: true, create: true, truncate: true, ...OWN_FILE }),
          ),
      );
      try {
        file.write(bytes, 0);
        await file.sync();
      } finally {
        file.close();
      }
      this.rename(temporary, path);
      await directory.sync();
    } finally {
      directory.close();
    }
  },

  list(path) {
    try {
      return [...Deno.readDirSync(path)].map((entry) => entry.name).sort();
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return [];
      throw toFilesError("list", path, error);
    }
  },

  makeDir(path) {
    const dataDir = dataDirOf(path);
    if (dataDir !== undefined) requireDataDir(diskFiles, dataDir);
    attempt("make", path, () => Deno.mkdirSync(path, { recursive: true, ...OWN_DIR }));
  },

  rename: (from, to) => attempt("rename", from, () => Deno.renameSync(from, to)),

  async syncDir(path) {
    const directory = openDir(path);
    try {
      await directory.sync();
    } finally {
      directory.close();
    }
  },

  remove(path) {
    try {
      Deno.removeSync(path, { recursive: true });
    } catch (error) {
      notRemoved(path, error);
    }
  },

  discard: (path) =>
    Deno.remove(path, { recursive: true }).catch((error) => notRemoved(path, error)),

  lockDir(path) {
    const lockPath = `${path}/${LOCK_NAME}`;
    const file = attempt(
      "open",
      lockPath,
      () => Deno.openSync(lockPath, { read: true, write: true, create: true, ...OWN_FILE }),
    );
    if (!attempt("lock", lockPath, () => lockExclusively(file))) {
      file.close();
      throw new FilesError(
        "exists",
        `Cannot use "${path}": another process has locked it; stop that process first`,
      );
    }
    let held = true;
    return {
      release() {
        if (held) file.close();
        held = false;
      },
    };
  },
};

/** Whether a process holds {@link Files.lockDir} of a directory. It creates no file, and keeps no lock. */
export async function isDirLocked(path: string): Promise<boolean> {
  if (!diskFiles.exists(`${path}/${LOCK_NAME}`)) return false;
  const file = await Deno.open(`${path}/${LOCK_NAME}`);
  if (Reflect.has(file, "tryLockSync")) {
    using _ = file;
    return !lockExclusively(file);
  }
  // Deno before 2.5 can only wait for a lock.
  const taken = file.lock(true).then(() => false).finally(() => file.close());
  return await withTimeout(taken, 1000) ?? true;
}

// An advisory lock of the kernel: it goes with the process, however that ends, and leaves nothing
// stale. Deno before 2.5 can only wait for it, which keeps a second process out as well, without
// telling it why.
function lockExclusively(file: Deno.FsFile): boolean {
  const lock = file as unknown as {
    tryLockSync?(exclusive: boolean): boolean;
    lockSync(exclusive: boolean): void;
  };
  if (lock.tryLockSync !== undefined) return lock.tryLockSync(true);
  lock.lockSync(true);
  return true;
}

/** The runtime may have only 32 threads for all files, and a hung disk must leave some to the shared log and the other disks. */
const SYNCS_PER_DISK = 16;
const syncs = new Map<string, Semaphore>();

/** Returns the data directory of a path that is a replica's directory or lies within one. */
function dataDirOf(path: string): string | undefined {
  return /^.+(?=\/replicas\/\d+\.\d+(\.[a-z]|\/|$))/.exec(path)?.[0];
}

/** Returns the limit that the replicas of a data directory share, if the path belongs to one. */
function syncsOf(path: string): Semaphore | undefined {
  const dataDir = /^.*(?=\/replicas\/\d)/.exec(path)?.[0];
  if (dataDir === undefined) return undefined;
  if (!syncs.has(dataDir)) syncs.set(dataDir, new Semaphore(SYNCS_PER_DISK));
  return syncs.get(dataDir);
}

/** Recovery takes an unreadable log or manifest for a corrupt one, so a single failed request must not decide that. */
function rereading<T>(path: string, read: () => T): T {
  try {
    return attempt("read", path, read);
  } catch (error) {
    if (!isDamaged(error)) throw error;
    return attempt("read", path, read);
  }
}

class DiskFile implements FileHandle {
  readonly #path: string;
  readonly #file: Deno.FsFile;
  /** Where the system reads and writes next; -1 = not known. */
  #cursor = 0;
  #closed = false;

  constructor(path: string, file: Deno.FsFile) {
    this.#path = path;
    this.#file = file;
  }

  write(bytes: Uint8Array, position: number): void {
    try {
      this.#seek(position);
      let done = 0;
      while (done < bytes.length) {
        const count = this.#file.writeSync(done === 0 ? bytes : bytes.subarray(done));
        if (count <= 0) throw new Error(`Wrote ${done} of ${bytes.length} bytes`);
        done += count;
      }
      this.#cursor = position + done;
    } catch (error) {
      throw toFilesError("write", this.#path, error);
    }
  }

  read(bytes: Uint8Array, position: number): number {
    return rereading(this.#path, () => {
      this.#seek(position);
      let done = 0;
      while (done < bytes.length) {
        const count = this.#file.readSync(done === 0 ? bytes : bytes.subarray(done));
        if (count === null || count === 0) break;
        done += count;
      }
      this.#cursor = position + done;
      return done;
    });
  }

  /** Logs are written from one end to the other: of a write of 240 bytes the seek was 1.8 us of 4. */
  #seek(position: number): void {
    const isThere = position === this.#cursor;
    this.#cursor = -1;
    if (!isThere) this.#file.seekSync(position, Deno.SeekMode.Start);
  }

  size(): number {
    return attempt("look up", this.#path, () => this.#file.statSync().size);
  }

  truncate(size: number): void {
    attempt("truncate", this.#path, () => this.#file.truncateSync(size));
  }

  async sync(): Promise<void> {
    try {
      const sync = (): Promise<void> => this.#file.syncData();
      await (syncsOf(this.#path)?.run(sync) ?? sync());
    } catch (error) {
      throw toFilesError("sync", this.#path, error);
    }
  }

  syncNow(): void {
    attempt("sync", this.#path, () => this.#file.syncDataSync());
  }

  close(): void {
    if (!this.#closed) this.#file.close();
    this.#closed = true;
  }
}

function openDir(path: string): DiskFile {
  return attempt("open", path, () => new DiskFile(path, Deno.openSync(path, { read: true })));
}

function attempt<T>(verb: string, path: string, action: () => T): T {
  try {
    return action();
  } catch (error) {
    throw toFilesError(verb, path, error);
  }
}

function toFilesError(verb: string, path: string, error: unknown): FilesError {
  const text = messageOf(error);
  const code = (error as { code?: unknown } | null)?.code;
  // Deno duplicates the file descriptor for a background sync. If it cannot, it refuses other calls until the sync ends.
  const isHeldBySync = error instanceof Deno.errors.Busy && code === undefined;
  const kind = error instanceof Deno.errors.NotFound
    ? "notFound"
    : error instanceof Deno.errors.AlreadyExists
    ? "exists"
    : code === "ENOSPC" || code === "EDQUOT" || text.includes("os error 28")
    ? "noSpace"
    : verb === "read" && code === "EIO"
    ? "damaged"
    : code === "EMFILE" || code === "ENFILE" || isHeldBySync
    ? "noFile"
    : "io";
  const advice = kind === "noFile" ? `; ${RAISE_FILE_LIMIT}` : "";
  return new FilesError(kind, `Cannot ${verb} "${path}": ${text}${advice}`, { cause: error });
}

/** What is absent need not be removed. */
function notRemoved(path: string, error: unknown): void {
  if (!(error instanceof Deno.errors.NotFound)) throw toFilesError("remove", path, error);
}
