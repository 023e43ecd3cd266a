// Directories of a replica server: what is where, and how it changes without a moment in which a
// crash leaves something half done. Invariant: a replica directory under its plain name has a whole
// manifest, and the generation named there has its engine and log. docs/internals/storage.md,
// "Directories".

import { Semaphore } from "../../src/base/async.ts";
import { crc32 } from "../../src/base/crc.ts";
import { assert } from "../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Files, FilesError, isNoFile } from "../../src/base/files.ts";
import {
  type Ballot,
  type Decree,
  formatPartition,
  parsePartition,
  type PartitionId,
} from "../../src/base/ids.ts";
import { type LogHold, withArchived } from "../../src/schema/log_hold.ts";
import type { LogBase, LogPosition } from "../../src/schema/log_position.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import type { SavedLog } from "../wal/old_segments.ts";

/** Version of the layout of a data directory and of the files in this file's care. */
const LAYOUT_VERSION = 1;
/** Of a manifest that names its engine apart: a program that does not know that would remove the engine. */
const APART_VERSION = 2;

/** Generations one process may start; see {@link GenerationSource}. */
const GENERATIONS_PER_INCARNATION = 2 ** 20;

/** What is known of a replica before its engine and log are opened. */
export interface Manifest {
  readonly partition: PartitionId;
  readonly generation: number;
  /** Number of the engine's directory where it is newer than the log's; absent = the generation. */
  readonly engine?: number;
  /** The stored ballot: never smaller after a restart (I6). */
  readonly ballot: Ballot;
  /** Highest decree that certainly survives in the engine. Never over-claimed. */
  readonly durable: Decree;
  /**
   * Last sequence the private log had synced when this was written: less on disk later is a loss.
   */
  readonly syncedSequence: number;
  /**
   * Up to this sequence of the private log the manifest has the largest ballots: of ballot records in `ballot`, of
   * mutations in `info`. Absent = not known.
   */
  readonly savedSequence?: number;
  readonly tableName: string;
  readonly partitionCount: number;
  /** Whatever else the server keeps with the replica; JSON. */
  readonly info: unknown;
  /** How often it was copied to another data directory; of two equal lives the later copy counts. */
  readonly copies: number;
  /** The partition's own count as its configuration told it; absent = it never became two, as far as is known. */
  readonly ownCount?: number;
  /** It holds rows of another partition, from before it became two (child_dir.ts). */
  readonly foreign?: boolean;
  /** Up to here its log has writes to such rows; absent = it has none. */
  readonly splitDecree?: Decree;
  /** Who needs the log from where on, as last heard. */
  readonly holds?: readonly LogHold[];
  /** Where the log of this generation begins; absent = with the first mutation of all. */
  readonly base?: LogBase;
  /** Where the older log begins that came from other members (older_log.ts); absent = there is none. */
  readonly older?: LogBase | undefined;
  /** Positions of checkpoints that remain valid when their mutations are deleted from the log. */
  readonly checkpoints?: readonly LogPosition[] | undefined;
  /** Start of the operating system in which it was whole; absent = not known (replication.md, §12.5). */
  readonly boot?: string;
}

/** A directory or file of this layout cannot be used. */
export class LayoutError extends Error {
  override readonly name = "LayoutError";
  /**
   * "newer": a newer program wrote it, the server must not start; "unreadable": missing or damaged.
   */
  readonly kind: "newer" | "unreadable";

  constructor(kind: "newer" | "unreadable", message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.kind = kind;
  }
}

/**
 * Numbers for new generations, never the same twice for a partition: a log of an earlier life that
 * is still in a shared segment must not be taken for this one. One source per shard; a partition
 * belongs to one shard.
 */
export class GenerationSource {
  #next: number;
  readonly #end: number;

  /** @param incarnation Of this process; bounds: 1 .. 2^33-1. */
  constructor(incarnation: number) {
    this.#next = incarnation * GENERATIONS_PER_INCARNATION;
    this.#end = this.#next + GENERATIONS_PER_INCARNATION;
  }

  next(): number {
    assert(this.#next < this.#end, "Too many generations in one incarnation");
    return this.#next++;
  }

  /** One that another shard gave to a partition of this one is not given again. */
  pass(generation: number): void {
    if (generation < this.#end) this.#next = Math.max(this.#next, generation + 1);
  }
}

/** What a start need not read of a private log. */
export function savedLogOf({ durable, savedSequence }: Manifest): { readonly saved?: SavedLog } {
  return savedSequence === undefined ? {} : { saved: { durable, sequence: savedSequence } };
}

/** Directory of all replicas. */
export function replicasDir(dataDir: string): string {
  return `${dataDir}/replicas`;
}

/** Directories that this process has made durable. */
const durable = new WeakMap<Files, Set<string>>();

/** Makes a directory that stays. Its parent is synced once, and not for each of a thousand replicas. */
async function makeOnce(files: Files, path: string): Promise<void> {
  const made = durable.get(files) ?? new Set();
  if (made.has(path) && files.exists(path)) return;
  await makeDirDurable(files, path);
  durable.set(files, made.add(path));
}

/** Directory of a shard's shared log. */
export function sharedLogDir(logDir: string, shard: number): string {
  return `${logDir}/shared.${shard}`;
}

/** Partitions that have a directory, ascending. Directories that were moved aside do not count. */
export function listReplicas(files: Files, dataDir: string): PartitionId[] {
  const found = files.list(replicasDir(dataDir)).map(parsePartition);
  return found.filter((partition) => partition !== undefined).sort((a, b) => a - b);
}

/** Why a replica is moved aside: damaged, garbage, or whole and ahead of what its partition has now. */
export type AsideReason = "err" | "gar" | "ahead";

/** A directory that was moved aside. */
export interface AsideDir {
  readonly path: string;
  readonly partition: PartitionId;
  /** An {@link AsideReason}, or that of another version. */
  readonly reason: string;
  /** When, Unix seconds. */
  readonly timestamp: number;
}

/** Directories that were moved aside. */
export function listAside(files: Files, dataDir: string): AsideDir[] {
  const found: AsideDir[] = [];
  for (const name of files.list(replicasDir(dataDir))) {
    const match = /^(\d+\.\d+)\.([a-z]+)\.(\d+)$/.exec(name);
    const partition = match === null ? undefined : parsePartition(match[1]!);
    if (match === null || partition === undefined) continue;
    const path = `${replicasDir(dataDir)}/${name}`;
    found.push({ path, partition, reason: match[2]!, timestamp: Number(match[3]) });
  }
  return found;
}

/** The directory of one replica. */
export class ReplicaDir {
  readonly #files: Files;
  /** The data directory it is in. */
  readonly dataDir: string;
  readonly path: string;
  #manifest: Manifest;
  /** Manifests are written one after the other, because they share a temporary file. */
  readonly #writing = new Semaphore(1);

  private constructor(files: Files, dataDir: string, manifest: Manifest) {
    this.#files = files;
    this.dataDir = dataDir;
    this.path = replicaPath(dataDir, manifest.partition);
    this.#manifest = manifest;
  }

  /**
   * Makes the directory of a new replica. It appears as a whole, or not at all.
   *
   * @throws {FilesError} `exists` if there is one.
   */
  static async create(files: Files, dataDir: string, manifest: Manifest): Promise<ReplicaDir> {
    const path = replicaPath(dataDir, manifest.partition);
    if (files.exists(path)) {
      throw new FilesError("exists", `Cannot create "${path}": a replica already exists`);
    }
    const unborn = `${path}.new`;
    files.remove(unborn);
    await makeOnce(files, replicasDir(dataDir));
    files.makeDir(enginePath(unborn, manifest.generation));
    files.makeDir(logPath(unborn, manifest.generation));
    await writeNew(files, `${unborn}/manifest`, encodeManifest(manifest));
    // Has the entries of both directories, too: a table may have a thousand partitions, and each sync holds up others.
    await files.syncDir(unborn);
    files.rename(unborn, path);
    try {
      await files.syncDir(replicasDir(dataDir));
    } catch (error) {
      // The caller does not know of the directory, so it would block every retry.
      files.rename(path, unborn);
      throw error;
    }
    return new ReplicaDir(files, dataDir, manifest);
  }

  /**
   * Reads the manifest of an existing replica.
   *
   * @throws {LayoutError | FilesError} See {@link readChecked}.
   */
  static open(files: Files, dataDir: string, partition: PartitionId): ReplicaDir {
    const path = `${replicaPath(dataDir, partition)}/manifest`;
    const manifest = readManifest(files, path);
    if (manifest.partition !== partition) {
      const other = formatPartition(manifest.partition);
      throw new LayoutError(
        "unreadable",
        `Cannot use "${path}": it belongs to partition ${other}, expected ${
          formatPartition(partition)
        }`,
      );
    }
    return new ReplicaDir(files, dataDir, manifest);
  }

  get manifest(): Manifest {
    return this.#manifest;
  }

  /** Directory of the engine of the current generation. */
  get enginePath(): string {
    return enginePath(this.path, engineNumber(this.#manifest));
  }

  /** Directory of the private log of the current generation. */
  get logPath(): string {
    return logPath(this.path, this.#manifest.generation);
  }

  /** Directory of the older log of the current generation. */
  get olderLogPath(): string {
    return `${this.path}/older.${this.#manifest.generation}`;
  }

  /**
   * Replaces some values. When it returns they survive power loss; if it throws, the old or the new
   * ones do. Calls may overlap; they take effect in order.
   */
  update(change: Partial<Omit<Manifest, "partition" | "generation">>): Promise<void> {
    return this.#write(change);
  }

  #write(change: Partial<Manifest>): Promise<void> {
    return this.#writing.run(async () => {
      const next = { ...this.#manifest, ...change };
      const from = this.#manifest;
      assert(next.ballot >= from.ballot, "Stored ballot goes back", { from, next });
      // Logs may have been collected up to it (replication.md, §15.6); other rows have their own.
      const isBack = next.durable < from.durable && next.generation === from.generation;
      assert(!isBack, "Stored durable goes back", { from, next });
      await this.#files.writeFileAtomic(`${this.path}/manifest`, encodeManifest(next));
      this.#manifest = next;
    });
  }

  /**
   * Makes a fresh, empty directory for a coming engine of the same generation and returns it.
   *
   * @param engine A number of the same source as generations.
   */
  async prepareEngine(engine: number): Promise<string> {
    assert(engine > engineNumber(this.#manifest), "Engine goes back", { engine });
    const path = enginePath(this.path, engine);
    this.#files.remove(path);
    await makeDirDurable(this.#files, path);
    return path;
  }

  /** Switches to a prepared engine that is durable at a decree. One atomic step; the log goes on. */
  async commitEngine(engine: number, durable: Decree): Promise<void> {
    assert(engine > engineNumber(this.#manifest), "Engine goes back", { engine });
    await this.#write({ durable, engine });
  }

  /**
   * Makes fresh, empty directories for a coming generation and returns them; the current one goes
   * on.
   */
  async prepareGeneration(
    generation: number,
  ): Promise<{ enginePath: string; logPath: string }> {
    assert(generation > engineNumber(this.#manifest), "Generation goes back", { generation });
    const paths = {
      enginePath: enginePath(this.path, generation),
      logPath: logPath(this.path, generation),
    };
    for (const path of [paths.enginePath, paths.logPath]) {
      this.#files.remove(path);
      await makeDirDurable(this.#files, path);
    }
    return paths;
  }

  /**
   * Switches to a prepared generation, whose engine is durable at `change.durable`. One atomic
   * step.
   */
  async commitGeneration(
    generation: number,
    change:
      & Pick<Manifest, "ballot" | "durable">
      & Partial<Pick<Manifest, "info" | "boot" | "base" | "holds" | "foreign">>,
  ): Promise<void> {
    assert(generation > engineNumber(this.#manifest), "Generation goes back", { generation });
    const life = { generation, engine: generation };
    const log = { syncedSequence: 0, savedSequence: 0, older: undefined, checkpoints: undefined };
    await this.#write({ ...change, ...life, ...log });
  }

  /** Removes earlier engines and logs; `others`: also those that were never committed. They must not be in use. */
  async dropOldGenerations(which: "earlier" | "others" = "others"): Promise<void> {
    const { generation, older } = this.#manifest;
    const engine = engineNumber(this.#manifest);
    let changed = false;
    for (const name of this.#files.list(this.path)) {
      // File snapshots end with the process that made them (snapshot_dir.ts).
      if (which === "others" && /^copy\.\d+$/.test(name)) {
        await this.#files.discard(`${this.path}/${name}`);
      }
      const [, kind, number] = /^(data|log|older)\.(\d+)$/.exec(name) ?? [];
      if (kind === undefined) continue;
      const [own, current] = [Number(number), kind === "data" ? engine : generation];
      // An earlier program forgets the older log, and leaves its files.
      const isForgotten = kind === "older" && older === undefined && which === "others";
      if ((own === current && !isForgotten) || (which === "earlier" && own > current)) continue;
      await this.#files.discard(`${this.path}/${name}`);
      changed = true;
    }
    if (changed) await this.#files.syncDir(this.path);
  }

  /**
   * Moves the directory out of the way and returns where it is now. Engine and log must be closed.
   */
  moveAside(reason: AsideReason, timestamp: number): Promise<string> {
    return moveReplicaAside(this.#files, this.dataDir, this.#manifest.partition, {
      reason,
      timestamp,
    });
  }

  /** Writes the manifest of a copy of this replica, which counts more than the original. */
  async writeCopy(path: string): Promise<void> {
    const copy = { ...this.#manifest, copies: this.#manifest.copies + 1 };
    await this.#files.writeFileAtomic(`${path}/manifest`, encodeManifest(copy));
  }

  /** Removes the directory for good. Engine and log must be closed. */
  async remove(): Promise<void> {
    // Renamed first: half a directory must never be found under the plain name.
    const doomed = `${this.path}.new`;
    this.#files.remove(doomed);
    this.#files.rename(this.path, doomed);
    await this.#files.syncDir(replicasDir(this.dataDir));
    await this.#files.discard(doomed);
  }
}

/** In a directory that is not in use yet a file need not appear as a whole: that would be one more sync. */
async function writeNew(files: Files, path: string, bytes: Uint8Array): Promise<void> {
  const file = files.open(path, "createNew");
  try {
    file.write(bytes, 0);
    await file.sync();
  } finally {
    file.close();
  }
}

/** The same for a directory that cannot be opened. @param options.timestamp Unix seconds */
export async function moveReplicaAside(
  files: Files,
  dataDir: string,
  partition: PartitionId,
  options: { readonly reason: AsideReason; readonly timestamp: number },
): Promise<string> {
  const from = replicaPath(dataDir, partition);
  let timestamp = options.timestamp;
  while (files.exists(`${from}.${options.reason}.${timestamp}`)) timestamp++;
  const to = `${from}.${options.reason}.${timestamp}`;
  files.rename(from, to);
  await files.syncDir(replicasDir(dataDir));
  return to;
}

/**
 * Makes a directory that was moved aside the replica of its partition again, under another generation. Its log has to be
 * there already; the engine is renamed. A call that ends in the middle can be repeated.
 *
 * @throws {FilesError} `exists` if there is a replica.
 */
export async function moveReplicaBack(
  files: Files,
  { dataDir, path, from }: {
    readonly dataDir: string;
    readonly path: string;
    /** Number of its engine. */
    readonly from: number;
  },
  manifest: Manifest,
): Promise<void> {
  const to = replicaPath(dataDir, manifest.partition);
  if (files.exists(to)) {
    throw new FilesError("exists", `Cannot move "${path}" back: a replica already exists`);
  }
  files.rename(engineIn(files, path, from), enginePath(path, manifest.generation));
  await files.syncDir(path);
  await files.writeFileAtomic(`${path}/manifest`, encodeManifest(manifest));
  const { generation } = manifest;
  const own = new Set(["manifest", `data.${generation}`, `log.${generation}`]);
  for (const name of files.list(path)) {
    if (!own.has(name) && !isPart(name)) await files.discard(`${path}/${name}`);
  }
  files.rename(path, to);
  await files.syncDir(replicasDir(dataDir));
}

/** Number of the directory that holds the engine. */
export function engineNumber({ generation, engine }: Manifest): number {
  return engine ?? generation;
}

/** Whether a file of a replica directory is a part that waits to be taken in (part_dir.ts). */
export function isPart(name: string): boolean {
  return /^part\.\d+$/.test(name);
}

/** The engine of a generation. Where it was about to get another one, that is the only engine there is. */
export function engineIn(files: Files, path: string, generation: number): string {
  const usual = enginePath(path, generation);
  if (files.exists(usual)) return usual;
  const engines = files.list(path).filter((name) => /^data\.\d+$/.test(name));
  return engines.length === 1 ? `${path}/${engines[0]}` : usual;
}

/** Directory of a replica that is in use. */
export function replicaPath(dataDir: string, partition: PartitionId): string {
  return `${replicasDir(dataDir)}/${formatPartition(partition)}`;
}

/** Directory of the engine of a generation. */
export function enginePath(path: string, generation: number): string {
  return `${path}/data.${generation}`;
}

/** Whether a replica has no database yet: it gets one with the first row of a user, or the first checkpoint. */
export function lacksEngine(files: Files, dir: string, durable: Decree): boolean {
  if (durable > 0 || !files.exists(dir)) return false;
  // An interrupted creation leaves files without rows, and no CURRENT or one that names the first manifest.
  const text = (name: string): string => fromUtf8(files.readFile(`${dir}/${name}`));
  const names = files.list(dir);
  if (names.includes("CURRENT") && text("CURRENT") !== "MANIFEST-000001\n") return false;
  return names.every((name) =>
    /^(LOCK|LOG.*|CURRENT|MANIFEST-.*|.*tmp)$/.test(name) ||
    (/\.log$/.test(name) && text(name) === "")
  );
}

/** Directory of the private log of a generation. */
export function logPath(path: string, generation: number): string {
  return `${path}/log.${generation}`;
}

/** Writes the manifest of a replica directory that is being made. */
export function writeManifest(files: Files, path: string, manifest: Manifest): Promise<void> {
  return files.writeFileAtomic(`${path}/manifest`, encodeManifest(manifest));
}

function encodeManifest({ engine, ...manifest }: Manifest): Uint8Array {
  const isApart = engine !== undefined && engine !== manifest.generation;
  const apart = isApart ? { layout: APART_VERSION, engine } : {};
  return encodeChecked({ ...manifest, ...apart, partition: formatPartition(manifest.partition) });
}

/** What a manifest says. @throws {LayoutError | FilesError} See {@link readChecked}. */
export function readManifest(files: Files, path: string): Manifest {
  const record = readChecked(files, path);
  const partition = parsePartition(String(record.partition));
  const whole = (value: unknown): value is number =>
    Number.isSafeInteger(value) && Number(value) >= 0;
  const { generation, ballot, durable, syncedSequence, tableName, partitionCount, info } = record;
  const { copies = 0, savedSequence } = record;
  if (
    partition === undefined || !whole(generation) || !whole(ballot) || !whole(durable) ||
    !whole(syncedSequence) || typeof tableName !== "string" || !whole(partitionCount) ||
    !whole(copies)
  ) {
    throw new LayoutError("unreadable", `Cannot use "${path}": a value is missing or invalid`);
  }
  const { archived } = record;
  const heard = Array.isArray(record.holds) ? record.holds as readonly LogHold[] : [];
  // Earlier versions know of the archive only.
  const holds = whole(archived) ? withArchived(heard, archived) : heard;
  return {
    partition,
    generation,
    ballot,
    durable,
    syncedSequence,
    tableName,
    partitionCount,
    info,
    copies,
    ...(whole(record.engine) ? { engine: record.engine } : {}),
    ...(whole(record.ownCount) ? { ownCount: record.ownCount } : {}),
    ...(record.foreign === true ? { foreign: true } : {}),
    ...(holds.length > 0 ? { holds } : {}),
    ...(record.base === undefined ? {} : { base: record.base as LogBase }),
    ...(record.older === undefined ? {} : { older: record.older as LogBase }),
    ...(Array.isArray(record.checkpoints) ? { checkpoints: record.checkpoints } : {}),
    ...(whole(record.splitDecree) ? { splitDecree: record.splitDecree } : {}),
    ...(whole(savedSequence) ? { savedSequence } : {}),
    ...(typeof record.boot === "string" ? { boot: record.boot } : {}),
  };
}

/**
 * A small file of this layout: one line of JSON with the layout version, one line with its
 * checksum.
 */
export function encodeChecked(record: Readonly<Record<string, unknown>>): Uint8Array {
  const line = utf8(JSON.stringify({ layout: LAYOUT_VERSION, ...record }) + "\n");
  return utf8(`${fromUtf8(line)}crc32 ${crc32(line).toString(16).padStart(8, "0")}\n`);
}

/**
 * Reads a file made by {@link encodeChecked}.
 *
 * @throws {LayoutError | FilesError} The latter only if no more files may be open.
 */
export function readChecked(files: Files, path: string): Record<string, unknown> {
  let bytes: Uint8Array;
  try {
    bytes = files.readFile(path);
  } catch (cause) {
    if (isNoFile(cause)) throw cause;
    throw new LayoutError("unreadable", `Cannot read "${path}": ${String(cause)}`, { cause });
  }
  const text = fromUtf8(bytes);
  const end = text.indexOf("\n") + 1;
  const sum = crc32(utf8(text.slice(0, end))).toString(16).padStart(8, "0");
  if (end === 0 || text.slice(end) !== `crc32 ${sum}\n`) {
    throw new LayoutError("unreadable", `Cannot use "${path}": its checksum is wrong`);
  }
  const record = parseRecord(text.slice(0, end));
  if (record === undefined) {
    throw new LayoutError("unreadable", `Cannot use "${path}": it is not a JSON object`);
  }
  const layout = record.layout;
  if (typeof layout !== "number" || layout > APART_VERSION) {
    throw new LayoutError(
      "newer",
      `Cannot use "${path}": layout version is ${layout}, but this version supports up to ` +
        `${APART_VERSION}; upgrade the server`,
    );
  }
  return record;
}

/** `undefined` if the line is not a JSON object. */
function parseRecord(line: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === "object" && value !== null
      ? value as Record<string, unknown>
      : undefined;
  } catch {
    return undefined;
  }
}
