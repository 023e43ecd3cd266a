// Copies a replica to another data directory: its immutable files while it is in use, and the rest once it is closed.
// Invariant: a restart always finds one complete replica, and if it finds two, the later copy counts (recover_shard.ts). The
// source is not used once the copy has its plain name. docs/internals/storage.md, "Directories".

import { crc32 } from "../../src/base/crc.ts";
import { type FileHandle, type Files, FilesError } from "../../src/base/files.ts";
import type { PartitionId } from "../../src/base/ids.ts";
import type { SnapshotFile } from "../../src/schema/messages/replica_rpc.ts";
import { EngineError } from "../engine/engine.ts";
import { makeDirDurable, requireDataDir } from "../fs/durable_dir.ts";
import { LINK_SUFFIX } from "../leveldb/table_links.ts";
import { isPart, ReplicaDir, replicaPath, replicasDir } from "./replica_dir.ts";
import type { SnapshotDir } from "./snapshot_dir.ts";

/** Bytes read and written at a time, between two turns of the event loop. */
const CHUNK_BYTES = 1024 * 1024;
/** With its size, this much of a log segment or a bulk-load file distinguishes it from an earlier one of the same name. */
const HEAD_BYTES = 4096;

/** Of LevelDB: made anew when it is opened. */
const SKIPPED = "LOCK";

/** Which of two copies a restart will find is open. */
export class UnsettledCopyError extends Error {
  override readonly name = "UnsettledCopyError";
}

/** Called after each chunk. The copy waits for it, and fails if it throws. */
type OnBytes = (bytes: number) => Promise<void>;

/** A file that has yet to be copied. */
interface PendingFile {
  readonly bytes: number;
  /** @throws {EngineError} `corruption` if the source is corrupt. */
  copy(onBytes: OnBytes): Promise<void>;
}

/** One copy. {@link cleanUp} must end it, whether or not it was committed. */
export class ReplicaCopier {
  readonly partition: PartitionId;
  readonly dirs: { readonly from: string; readonly to: string };
  readonly #files: Files;
  readonly #unborn: string;
  /** The complete files by their path in the replica's directory, with the fingerprints of their sources. SST files need none. */
  readonly #copied = new Map<string, string | undefined>();
  /** The source, once the copy has replaced it. */
  #replaced: ReplicaDir | undefined;

  constructor(files: Files, partition: PartitionId, dirs: ReplicaCopier["dirs"]) {
    this.#files = files;
    this.partition = partition;
    this.dirs = dirs;
    this.#unborn = `${replicaPath(dirs.to, partition)}.new`;
  }

  /**
   * Lists what the copy lacks of a snapshot of the open replica, and of its other files. All snapshots must be of the same
   * open database, in which the name of an SST file always means the same content.
   */
  async pending(dir: SnapshotDir, snapshot: readonly SnapshotFile[]): Promise<PendingFile[]> {
    const source = ReplicaDir.open(this.#files, this.dirs.from, this.partition);
    const [engine, log, ...others] = await this.#prepare(source);
    const tables = new Map(
      snapshot.filter(({ isTable }) => isTable).map((file) => [`${engine}/${file.name}`, file]),
    );
    // The newest log segment is still growing.
    const rest = [
      ...this.#list(source, log!).sort().slice(0, -1),
      ...others.flatMap((sub) => this.#list(source, sub)),
    ];
    const pending: PendingFile[] = rest.flatMap((path) =>
      this.#pendingFile(source, path, true) ?? []
    );
    await this.#keepOnly(new Set([...tables.keys(), ...rest]));
    for (const [path, { name, bytes }] of tables) {
      if (this.#copied.has(path)) continue;
      pending.push({ bytes, copy: (onBytes) => this.#copyTable(dir, name, path, onBytes) });
    }
    return pending;
  }

  /**
   * Copies the rest and makes the copy the replica. Engine and log must be closed.
   *
   * @throws {FilesError} If copying failed: the source is what it was.
   * @throws {LayoutError} If the source cannot be used.
   * @throws {UnsettledCopyError} If a restart could find either: the replica must not be used any more.
   */
  async commit(): Promise<void> {
    const files = this.#files;
    const source = ReplicaDir.open(files, this.dirs.from, this.partition);
    const subs = await this.#prepare(source);
    const paths = subs.flatMap((sub) => this.#list(source, sub));
    await this.#keepOnly(new Set(paths));
    for (const path of paths) await this.#pendingFile(source, path, false)?.copy();
    for (const sub of subs) await files.syncDir(`${this.#unborn}/${sub}`);
    await source.writeCopy(this.#unborn);
    files.rename(this.#unborn, replicaPath(this.dirs.to, this.partition));
    try {
      await files.syncDir(replicasDir(this.dirs.to));
    } catch (cause) {
      throw new UnsettledCopyError(
        `Cannot determine which of two copies is durable: ${String(cause)}`,
        { cause },
      );
    }
    this.#replaced = source;
  }

  /** Removes the source after a commit, and the copy otherwise. A failure costs only space, until the next start. */
  cleanUp(): Promise<void> {
    return this.#replaced?.remove() ?? this.#files.discard(this.#unborn);
  }

  /** Gives the copy the subdirectories of the source. @returns Their names, that of the engine first. */
  async #prepare(source: ReplicaDir): Promise<string[]> {
    const files = this.#files;
    requireDataDir(files, this.dirs.to);
    if (this.#copied.size === 0) await files.discard(this.#unborn);
    const older = [source.olderLogPath].filter((path) => files.exists(path));
    const subs = [source.enginePath, source.logPath, ...older].map((path) =>
      path.slice(source.path.length + 1)
    )
      .concat(files.list(source.path).filter(isPart));
    for (const sub of subs) await makeDirDurable(files, `${this.#unborn}/${sub}`);
    for (const name of files.list(this.#unborn)) {
      if (!subs.includes(name)) await files.discard(`${this.#unborn}/${name}`);
    }
    return subs;
  }

  /** A hard link to a file that is still there is left out, because the engine creates it again. */
  #list(source: ReplicaDir, sub: string): string[] {
    const names = this.#files.list(`${source.path}/${sub}`);
    const skipped = new Set([SKIPPED, ...names.map((name) => name + LINK_SUFFIX)]);
    return names.filter((name) => !skipped.has(name)).map((name) => `${sub}/${name}`);
  }

  async #keepOnly(paths: ReadonlySet<string>): Promise<void> {
    for (const path of this.#copied.keys()) {
      if (paths.has(path)) continue;
      this.#copied.delete(path);
      await this.#files.discard(`${this.#unborn}/${path}`);
    }
  }

  /** @param isInUse The file may grow, or be deleted at any time. */
  #pendingFile(
    source: ReplicaDir,
    path: string,
    isInUse: boolean,
  ): { bytes: number; copy(onBytes?: OnBytes): Promise<void> } | undefined {
    if (this.#copied.has(path) && this.#copied.get(path) === undefined) return undefined;
    const open = (): FileHandle | undefined => {
      try {
        return this.#files.open(`${source.path}/${path}`, "read");
      } catch (error) {
        if (isInUse && error instanceof FilesError && error.kind === "notFound") return undefined;
        throw error;
      }
    };
    const copy = async (onBytes?: OnBytes): Promise<void> => {
      const file = open();
      if (file === undefined) return;
      try {
        this.#copied.set(path, await this.#write(file, path, onBytes));
      } finally {
        file.close();
      }
    };
    const file = open();
    if (file === undefined) return undefined;
    try {
      return this.#copied.get(path) === fingerprintOf(file)
        ? undefined
        : { bytes: file.size(), copy };
    } finally {
      file.close();
    }
  }

  async #copyTable(dir: SnapshotDir, name: string, path: string, onBytes: OnBytes): Promise<void> {
    const file = dir.open(name);
    try {
      await this.#write(file, path, onBytes);
    } finally {
      file.close();
    }
    const problem = await dir.format.corruptionOf(`${this.#unborn}/${path}`);
    if (problem !== undefined) {
      if (await dir.corruptionOf(name) !== undefined) throw new EngineError("corruption", problem);
      throw new FilesError("io", `A copied file is corrupt. ${problem}`);
    }
    this.#copied.set(path, undefined);
    // Once compaction has replaced a file, only its link occupies the space.
    await dir.remove(name);
  }

  /** Copies what a file contains now. @returns The fingerprint of that. */
  async #write(source: FileHandle, path: string, onBytes?: OnBytes): Promise<string> {
    const [size, fingerprint] = [source.size(), fingerprintOf(source)];
    const chunk = new Uint8Array(Math.min(size, CHUNK_BYTES));
    if (this.#copied.delete(path)) await this.#files.discard(`${this.#unborn}/${path}`);
    const target = this.#files.open(`${this.#unborn}/${path}`, "createNew");
    try {
      for (let position = 0; position < size;) {
        const read = source.read(chunk.subarray(0, size - position), position);
        if (read === 0) {
          throw new FilesError("io", `"${path}" ends after ${position} of ${size} bytes`);
        }
        target.write(chunk.subarray(0, read), position);
        position += read;
        // Others get their turn, and the disk is not handed more than it can take at once.
        await target.sync();
        await onBytes?.(read);
      }
    } finally {
      target.close();
    }
    return fingerprint;
  }
}

/** Identifies the content of a file that is only appended to. */
function fingerprintOf(file: FileHandle): string {
  const head = new Uint8Array(HEAD_BYTES);
  return `${file.size()} ${crc32(head.subarray(0, file.read(head, 0)))}`;
}
