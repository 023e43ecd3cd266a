// The data directories of a server process, one per disk: one process at a time, a number for each
// start, and which of them can be used. Invariants: incarnations strictly grow, also over power
// loss, because peers and generations rely on it; a directory that the server once had to go on
// without is taken up again only with those replicas that the logs still cover;
// the shared logs that a start needs stay noted until one has replayed them, however many fail before.
// docs/internals/storage.md, "Directories".

import { Semaphore } from "../../src/base/async.ts";
import { messageOf } from "../../src/base/errors.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Files, FilesError } from "../../src/base/files.ts";
import type { PartitionId } from "../../src/base/ids.ts";
import { NO_MARK, type StoreMark } from "../../src/schema/types.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import { type KeptLog, listKept } from "./kept_log.ts";
import { findLogs, hasLogs, lockLogDir, type LogPlace, markLogDir } from "./log_dir.ts";
import {
  type NodeRecord,
  randomId,
  readRecord,
  type RecordedDir,
  writeRecords,
} from "./node_record.ts";
import { type NewDirOptions, takeNewDirs } from "./new_dir.ts";
import { LayoutError, listReplicas, moveReplicaAside, ReplicaDir } from "./replica_dir.ts";

/** Linux makes it anew at every start. */
export const BOOT_ID = "/proc/sys/kernel/random/boot_id";

/** A data directory as people name it. */
export interface DataDir {
  /** Names the disk in shell, metrics and logs. */
  readonly tag: string;
  /** Absolute. */
  readonly path: string;
}

/** A directory that is not used, and why. */
export interface BadDir extends DataDir {
  readonly reason: string;
}

/** Where a process keeps what; plain data, also for shards in other threads. */
export interface StoragePlan {
  readonly incarnation: number;
  readonly dataDirs: readonly DataDir[];
  /** Where shared logs are written. */
  readonly logDir: string;
  /** Other places that may hold shared logs of earlier starts. */
  readonly formerLogDirs: readonly string[];
  /** Why no stored replica can be trusted: shared logs of the last start are gone. "" = they are not. */
  readonly lostLog: string;
  /** Whether the last start ended with everything synced; also true for the first one. */
  readonly wasClean: boolean;
  /** This start of the operating system; "" = not known. */
  readonly boot: string;
}

/** See {@link DataDirs.open}. */
interface OpenOptions {
  readonly logDir: string;
  readonly nowSeconds: number;
  readonly leap?: number;
  readonly boot?: string;
}

type Lock = ReturnType<Files["lockDir"]>;

interface Candidate extends RecordedDir {
  lock: Lock | undefined;
  record: NodeRecord | undefined;
  id: string;
}

/** The directories in use by this process. */
export class DataDirs {
  readonly plan: StoragePlan;
  /** Tags of directories that the last start had, and that this one was not told of. */
  readonly unnamed: readonly string[];
  readonly #files: Files;
  readonly #good: Candidate[];
  #bad: BadDir[];
  #version: number;
  /** Largest number of a start of this server that is known. */
  #newest: number;
  #store: string;
  /** The newest state of that store that was heard of; durable with the next change of the record. */
  mark: StoreMark;
  /** Until all shards have recovered that of an earlier start. */
  #logs: LogPlace;
  readonly #logLock: Lock | undefined;
  readonly #writing = new Semaphore(1);

  private constructor(files: Files, plan: StoragePlan, opening: Opening) {
    this.#files = files;
    this.plan = plan;
    this.#good = opening.good;
    this.#bad = opening.bad;
    this.#version = opening.version;
    this.#newest = plan.incarnation;
    this.#store = opening.store;
    this.mark = opening.mark;
    this.#logs = opening.logs;
    this.#logLock = opening.logLock;
    this.unnamed = opening.unnamed;
  }

  /**
   * Locks the directories, made if absent, and starts a new incarnation. Of several, those that cannot be used
   * are left out; the only one must be usable, and so must the directory of the shared logs.
   *
   * @param options `logDir`: "" = the first good data directory. `nowSeconds`: Unix time, keeps incarnations
   * growing even if everything was wiped. `leap`: how far an incarnation is beyond the last one while the clock is
   * behind that; drawn by chance, so that a start from an older copy of the disk does not repeat one that was.
   * @throws {FilesError} `exists` if another process uses one of them; else if no directory is usable,
   * or that of the shared logs is not the one of the last start.
   * @throws {LayoutError} `newer`: a newer program wrote one of them.
   */
  static async open(
    files: Files,
    dirs: readonly DataDir[],
    options: OpenOptions,
  ): Promise<DataDirs> {
    const opening = new Opening(files, dirs, options);
    try {
      await opening.take();
      const plan = await opening.begin();
      return new DataDirs(files, plan, opening);
    } catch (error) {
      opening.release();
      throw error;
    }
  }

  /**
   * All shards have recovered: the next start needs the shared logs of this one, and none from before. Until it
   * resolves nothing may be written to the former, and nothing of the latter removed.
   *
   * @throws {FilesError} If that cannot be noted.
   */
  async recovered(): Promise<void> {
    const { logDir, incarnation } = this.plan;
    const { id } = this.#good[0]!;
    const logOwner = await markLogDir(this.#files, logDir, { id, incarnation });
    this.#logs = { logDir, logOwner, clean: false };
    await this.#write();
  }

  /** Identity of meta's store whose tables are kept here; "" = of none yet. */
  get store(): string {
    return this.#store;
  }

  /** Keeps another identity; durable when it resolves. */
  async adoptStore(store: string): Promise<void> {
    if (store === this.#store) return;
    const before = this.#store;
    this.#store = store;
    try {
      await this.#write();
    } catch (error) {
      this.#store = before;
      throw error;
    }
  }

  /** Makes the mark durable. */
  keepMark(): Promise<void> {
    return this.#write();
  }

  /** A peer has heard of a later start of this server: the next one gets a larger number. */
  outlived(incarnation: number): Promise<void> {
    this.#newest = Math.max(this.#newest, incarnation);
    return this.#write();
  }

  /** Directories in use now; at the start those of the plan. */
  get good(): readonly DataDir[] {
    return this.#good.map(({ tag, path }) => ({ tag, path }));
  }

  /** Directories that cannot be used, in the order they were found to be. */
  get bad(): readonly BadDir[] {
    return this.#bad;
  }

  /**
   * Goes on without a directory. Resolves when that is on stable storage elsewhere: logs need not be kept for
   * its replicas any more.
   *
   * @returns False if it is the only one left, or not in use.
   * @throws {FilesError} If that cannot be noted; the directory is in use as before.
   */
  async exclude(tag: string, reason: string): Promise<boolean> {
    const index = this.#good.findIndex((dir) => dir.tag === tag);
    if (index < 0 || this.#good.length === 1) return false;
    const dir = this.#good.splice(index, 1)[0]!;
    const bad = { tag, path: dir.path, reason };
    this.#bad.push(bad);
    try {
      await this.#write();
    } catch (error) {
      // It would not be known after a restart: it is still in use, and the next look tries again.
      this.#bad.splice(this.#bad.indexOf(bad), 1);
      this.#good.splice(index, 0, dir);
      throw error;
    }
    dir.lock?.release();
    return true;
  }

  /**
   * Uses a bad directory again. Durable when it resolves.
   *
   * @param review Makes the replicas in it complete, or moves them aside. The directory is locked meanwhile.
   * @throws {Error} If it is not one of this server's, or still fails; then it stays bad.
   */
  async takeBack({ tag, path }: DataDir, review: () => Promise<void>): Promise<void> {
    const lock = this.#files.lockDir(path);
    try {
      const record = readRecord(this.#files, path);
      const ids = this.#good.map(({ id }) => id);
      const isOwn = !ids.includes(record.id) &&
        Object.values(record.disks).some((id) => ids.includes(id));
      if (!isOwn) {
        throw new FilesError("exists", `"${path}" does not hold the disk that this server lost`);
      }
      await review();
      await this.#write([{ tag, path, lock, record, id: record.id }]);
    } catch (error) {
      lock.release();
      throw error;
    }
  }

  /**
   * Uses more directories from now on: all of them, or none. Durable when it resolves. One in the place of a bad one
   * replaces it.
   *
   * @param dirs Their tags are not in use.
   * @throws {FilesError} What is wrong with one of them; then none has changed.
   */
  async add(dirs: readonly DataDir[], options: NewDirOptions): Promise<void> {
    const used = [this.plan.logDir, ...this.#good.map(({ path }) => path)];
    const added = await takeNewDirs(this.#files, dirs, used, options);
    try {
      await this.#write(added);
    } catch (error) {
      // Some of the others may name them already.
      await this.#write().catch(() => {});
      for (const dir of added) dir.undo();
      throw error;
    }
  }

  /** Ends the use. @param clean Everything was synced: the next start needs no shared log. */
  async close(clean: boolean): Promise<void> {
    try {
      if (!clean) return;
      this.#logs = { ...this.#logs, clean };
      await this.#write();
    } finally {
      for (const { lock } of this.#good) lock?.release();
      this.#logLock?.release();
    }
  }

  /** @param added In use as soon as every directory says so. */
  #write(added: readonly Candidate[] = []): Promise<void> {
    return this.#writing.run(async () => {
      const version = ++this.#version;
      const incarnation = this.#newest;
      const remains = (bad: BadDir) => added.every(({ path }) => path !== bad.path);
      const head = {
        incarnation,
        version,
        lost: this.#bad.filter(remains).map(({ tag }) => tag),
        ...this.#logs,
        store: this.#store,
        mark: this.mark,
      };
      // One that others name, and that has no record, counts as a disk that is not mounted. Version 0 is not believed.
      const fresh = added.filter(({ record }) => record === undefined);
      const failed = await writeRecords(this.#files, fresh, { ...head, version: 0 }) ??
        await writeRecords(this.#files, [...this.#good, ...added], head);
      if (failed !== undefined) throw failed.error;
      this.#good.push(...added);
      this.#bad = this.#bad.filter(remains);
    });
  }
}

/** The steps of {@link DataDirs.open}. */
class Opening {
  readonly #files: Files;
  readonly #dirs: readonly DataDir[];
  readonly #options: OpenOptions;
  readonly good: Candidate[] = [];
  readonly bad: BadDir[] = [];
  version = 0;
  /** Of the shared logs' directory, if it is no data directory. */
  logLock: Lock | undefined;
  readonly #found: Candidate[] = [];
  #newest: NodeRecord | undefined;
  #firstError: unknown;

  constructor(files: Files, dirs: readonly DataDir[], options: OpenOptions) {
    this.#files = files;
    this.#dirs = dirs;
    this.#options = options;
  }

  get store(): string {
    return this.#newest?.store ?? "";
  }

  get mark(): StoreMark {
    return this.#newest?.mark ?? NO_MARK;
  }

  get logs(): LogPlace {
    const { logDir, logOwner, clean } = this.#newest ?? { logDir: "", logOwner: "", clean: true };
    return { logDir, logOwner, clean };
  }

  get unnamed(): string[] {
    const disks = Object.entries(this.#newest?.disks ?? {});
    const isKnown = ([tag, id]: [tag: string, id: string]) =>
      this.good.some((dir) => dir.id === id) || this.bad.some((dir) => dir.tag === tag);
    return disks.filter((disk) => !isKnown(disk)).map(([tag]) => tag);
  }

  release(): void {
    for (const { lock } of this.#found) lock?.release();
    this.logLock?.release();
  }

  /** Finds the directories that can be used; locks them and reads what they say. */
  async take(): Promise<void> {
    for (const dir of this.#dirs) await this.#attempt(dir, () => this.#look(dir));
    for (const { record } of this.#found) {
      if (record !== undefined && record.version >= (this.#newest?.version ?? 0)) {
        this.#newest = record;
      }
    }
    for (const dir of this.#found) await this.#attempt(dir, () => this.#check(dir));
    if (this.good.length === 0) throw this.#firstError;
  }

  /** Starts the incarnation. */
  async begin(): Promise<StoragePlan> {
    const { logDir: wantedLogDir, nowSeconds, leap = 1 } = this.#options;
    const records = this.good.map(({ record }) => record?.incarnation ?? 0);
    const last = Math.max(0, ...records);
    // Generations are multiples of the incarnation, and would overflow with a clock that is centuries ahead.
    const incarnation = nowSeconds > last && nowSeconds < 2 ** 32 ? nowSeconds : last + leap;
    this.version = (this.#newest?.version ?? 0) + 1;
    for (;;) {
      const logDir = wantedLogDir === "" ? this.good[0]!.path : wantedLogDir;
      const given = [logDir, ...this.good.map(({ path }) => path)];
      const found = findLogs(this.#files, this.logs, given);
      await this.#takeLogDir(logDir, found);
      const lost = this.bad.map(({ tag }) => tag);
      const { version, store, mark } = this;
      const head = { incarnation, version, lost, ...this.logs, store, mark };
      const failed = await writeRecords(this.#files, this.good, head);
      if (failed === undefined) return this.#plan(incarnation, logDir, found);
      if (this.good.length === 1) throw failed.error;
      this.good.splice(this.good.indexOf(failed.dir), 1);
      failed.dir.lock?.release();
      this.#reject(failed.dir, failed.error);
      this.version++;
    }
  }

  /** A data directory is locked, and known by its own id. */
  async #takeLogDir(path: string, found: string): Promise<void> {
    if (this.logLock !== undefined || this.good.some((dir) => dir.path === path)) return;
    const ids = Object.values(this.#newest?.disks ?? {});
    this.logLock = await lockLogDir(this.#files, path, { place: this.logs, found, ids });
  }

  /** @param found Where the logs of the last start are. */
  #plan(incarnation: number, logDir: string, found: string): StoragePlan {
    const dataDirs = this.good.map(({ tag, path }) => ({ tag, path }));
    const places = new Set([found, ...dataDirs.map(({ path }) => path)]);
    const formerLogDirs = [...places].filter((path) =>
      path !== "" && path !== logDir && hasLogs(this.#files, path)
    );
    const { clean, logDir: lastLogDir } = this.logs;
    const lostLog = clean || lastLogDir === "" || found !== "" ? "" : lostText(lastLogDir);
    const boot = this.#options.boot || bootId(this.#files);
    return { incarnation, dataDirs, logDir, formerLogDirs, lostLog, wasClean: clean, boot };
  }

  async #attempt(dir: DataDir, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      const isUnusable = (error instanceof FilesError && error.kind !== "exists") ||
        (error instanceof LayoutError && error.kind === "unreadable");
      if (!isUnusable) throw error;
      this.#reject(dir, error);
    }
  }

  #reject({ tag, path }: DataDir, error: unknown): void {
    this.#firstError ??= error;
    this.bad.push({ tag, path, reason: messageOf(error) });
  }

  #look(dir: DataDir): Promise<void> {
    const candidate: Candidate = { ...dir, lock: undefined, record: undefined, id: "" };
    if (this.#files.exists(`${dir.path}/node`)) {
      const lock = this.#files.lockDir(dir.path);
      try {
        candidate.record = readRecord(this.#files, dir.path);
      } catch (error) {
        lock.release();
        throw error;
      }
      candidate.lock = lock;
      candidate.id = candidate.record.id;
    }
    this.#found.push(candidate);
    return Promise.resolve();
  }

  async #check(dir: Candidate): Promise<void> {
    const disks = this.#newest?.disks ?? {};
    if (dir.record === undefined) {
      if (Object.hasOwn(disks, dir.tag) || this.#newest?.lost.includes(dir.tag) === true) {
        throw new FilesError(
          "notFound",
          `"${dir.path}" is empty but held data before: is the disk mounted? Give a new disk a ` +
            `new tag (--data-dir newtag:${dir.path})`,
        );
      }
      // The directory above one that is there may be closed to this user.
      if (!this.#files.exists(dir.path)) await makeDirDurable(this.#files, dir.path);
      dir.lock = this.#files.lockDir(dir.path);
    }
    try {
      const known = Object.values(disks);
      const isStale = dir.id !== "" && known.length > 0 && !known.includes(dir.id);
      if (isStale) await this.#setAside(dir);
    } catch (error) {
      dir.lock?.release();
      throw error;
    }
    if (dir.id === "") dir.id = randomId();
    this.good.push(dir);
  }

  /**
   * The server went on without these replicas: they are kept for an operator, and never used. Others stay: those whose
   * end is kept elsewhere, because no other server has it.
   */
  async #setAside({ path }: Candidate): Promise<void> {
    const timestamp = this.#options.nowSeconds;
    const kept = this.#found.flatMap((dir) => {
      try {
        return listKept(this.#files, [dir.path]);
      } catch {
        // That one has its own look.
        return [];
      }
    });
    for (const partition of listReplicas(this.#files, path)) {
      if (kept.some((log) => isLifeOf(this.#files, path, partition, log))) continue;
      await moveReplicaAside(this.#files, path, partition, { reason: "err", timestamp });
    }
  }
}

function isLifeOf(files: Files, path: string, partition: PartitionId, log: KeptLog): boolean {
  if (log.report.partition !== partition) return false;
  try {
    return ReplicaDir.open(files, path, partition).manifest.generation === log.generation;
  } catch {
    return false;
  }
}

function lostText(logDir: string): string {
  return `The previous shared log is no longer in "${logDir}" or any current directory, and the ` +
    "server was not shut down gracefully: acknowledged writes may be missing";
}

/** Name of this start of the operating system; "" where it has none. */
function bootId(files: Files): string {
  try {
    return fromUtf8(files.readFile(BOOT_ID)).trim();
  } catch {
    return "";
  }
}
