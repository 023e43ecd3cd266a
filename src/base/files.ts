// The one door to the disk, as an interface: storage/fs/disk_files.ts opens it on a real machine,
// tests/sim/memory_files.ts models lost unsynced writes, torn tails, failing fsyncs and full disks.
// Paths are absolute. Every method may throw a FilesError.

/**
 * Why a file operation failed, as far as a caller reacts differently. `noFile`: the process, or the machine, may have
 * no more files open; nothing was done. `damaged`: the disk cannot give back what it has.
 */
export type FilesErrorKind = "notFound" | "exists" | "noSpace" | "noFile" | "damaged" | "io";

/** What helps against `noFile`. */
export const RAISE_FILE_LIMIT = "raise the open file limit (LimitNOFILE, ulimit -n)";

/** A failed file operation. */
export class FilesError extends Error {
  override readonly name = "FilesError";
  readonly kind: FilesErrorKind;

  constructor(kind: FilesErrorKind, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.kind = kind;
  }
}

/**
 * Whether something failed for want of room, on a disk or for an open file: what was written before is whole, and
 * trying again may help.
 */
export function isNoSpace(error: unknown): boolean {
  return isNoFile(error) || (error instanceof FilesError && error.kind === "noSpace");
}

/** Whether something was not even begun, because no more files may be open. */
export function isNoFile(error: unknown): boolean {
  return error instanceof FilesError && error.kind === "noFile";
}

/** Whether the disk cannot give back what was read; missing rights or too many open files are another thing. */
export function isDamaged(error: unknown): boolean {
  return error instanceof FilesError && error.kind === "damaged";
}

/** An open file. Positions are explicit; there is no cursor. */
export interface FileHandle {
  /**
   * Writes all bytes at `position`; a short write is an error, and the file's tail is then unknown. After `noSpace`
   * the same bytes may be written there again.
   */
  write(bytes: Uint8Array, position: number): void;
  /** Reads up to `bytes.length` bytes at `position`; returns how many, 0 at the end. */
  read(bytes: Uint8Array, position: number): number;
  size(): number;
  truncate(size: number): void;
  /** Waits until data and size are on stable storage (fdatasync). After an error the file's content is unknown. */
  sync(): Promise<void>;
  /** The same, blocking the event loop: 0.08 ms here against 0.10 ms for `sync`. */
  syncNow(): void;
  close(): void;
}

/** A directory tree. */
export interface Files {
  /** Opens for reading and writing. `create`: make it if absent. `createNew`: fail with `exists` if present. */
  open(path: string, mode: "read" | "write" | "create" | "createNew"): FileHandle;
  exists(path: string): boolean;
  /** Drops a synced file from the page cache if the system allows it, so that the next read reaches the disk. */
  evict?(path: string): void;
  /** Whole file. @throws {FilesError} `notFound` */
  readFile(path: string): Uint8Array;
  /**
   * Writes beside, fsyncs, renames over, fsyncs the directory: afterwards either the old or the new content exists;
   * after `noFile` the old one.
   */
  writeFileAtomic(path: string, bytes: Uint8Array): Promise<void>;
  /** Names in a directory, sorted; empty if it does not exist. */
  list(path: string): string[];
  /** Makes a directory and its parents. */
  makeDir(path: string): void;
  rename(from: string, to: string): void;
  /** Makes entries created, renamed or removed in the directory survive power loss. */
  syncDir(path: string): Promise<void>;
  /** Removes a file or a whole tree; no error if absent. */
  remove(path: string): void;
  /**
   * The same beside the event loop, for what may be large: unlinking a segment of 64 MiB takes 20 ms. Until it resolves
   * the path is not to be used, and all, a part or nothing of it may be there.
   */
  discard(path: string): Promise<void>;
  /** Locks a directory against other processes for the life of this one. @throws {FilesError} `exists` if locked. */
  lockDir(path: string): { release(): void };
}
