// The disk of a whole simulated server: a file system of bytes that crashes take apart (memory_files.ts), and the
// databases in it. One process at a time sees it through ProcessFiles, which is dead when the process is.

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import type { FileHandle, Files } from "../../src/base/files.ts";
import { formatPartition, type PartitionId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import { BOOT_ID } from "../../storage/replicas/data_dir.ts";
import {
  listReplicas,
  type Manifest,
  ReplicaDir,
  replicasDir,
} from "../../storage/replicas/replica_dir.ts";
import { readRecord } from "../../storage/replicas/node_record.ts";
import { rowsOfLoad } from "./load_rows.ts";
import { MemoryFiles } from "./memory_files.ts";
import type { MemoryDir } from "./memory_nodes.ts";
import type { CrashKind, SimDisk } from "./watched.ts";
import { type RotAim, type RotPlace, rotSomewhere } from "./rot.ts";
import { EngineFiles } from "./whole_engine.ts";

/** Where everything of a server is. */
export const DATA_DIR = "/data";
/** The data directory that a server gets in a scenario with disk moves. */
export const SECOND_DIR = "/data2";

/** See the file comment. */
export class WholeDisk implements SimDisk {
  readonly files = new MemoryFiles();
  readonly chance: Prng;
  poisoned = false;
  rotten: RotPlace | undefined;
  isRotUnread = false;
  /** Replicas whose directory is being moved aside as damaged or useless: after a crash or a failed sync, either outcome is possible. */
  readonly leaving = new Map<PartitionId, { damaged: boolean; generation: number | undefined }>();
  readonly #engines = new Map<string, EngineFiles>();
  /** An older copy of everything here. */
  #kept: { readonly files: MemoryDir; readonly engines: Map<string, EngineFiles> } | undefined;

  constructor(chance: Prng) {
    this.chance = chance;
    this.files.makeDir(BOOT_ID.slice(0, BOOT_ID.lastIndexOf("/")));
    this.#boot();
  }

  /** Records that the server is about to quarantine a replica. */
  beginLeaving(partition: PartitionId, damaged: boolean): void {
    this.leaving.set(partition, { damaged, generation: this.#generation(partition) });
  }

  /** Whether a quarantine that never reported success took effect: the directory is gone, or a newer replica replaced it. */
  hasLeft(partition: PartitionId): boolean {
    const old = this.leaving.get(partition);
    if (old === undefined) return false;
    return !this.holds(partition) ||
      (this.#generation(partition) ?? 0) > (old.generation ?? Infinity);
  }

  #generation(partition: PartitionId): number | undefined {
    try {
      return this.manifest(partition).generation;
    } catch {
      // The manifest is missing or corrupt.
      return undefined;
    }
  }

  /** The operating system starts. */
  #boot(): void {
    this.files.open(BOOT_ID, "create").close();
    this.files.overwrite(BOOT_ID, utf8(`${this.chance.uint32()}`));
  }

  get partitions(): readonly PartitionId[] {
    return [...new Set(this.#dirs.flatMap((dir) => listReplicas(this.files, dir)))];
  }

  get #dirs(): string[] {
    return this.files.exists(SECOND_DIR) ? [DATA_DIR, SECOND_DIR] : [DATA_DIR];
  }

  /** The data directory with the latest copy of a replica. */
  dirOf(partition: PartitionId): string {
    const dirs = this.#dirs;
    if (dirs.length === 1) return DATA_DIR;
    const copies = (dir: string) => ReplicaDir.open(this.files, dir, partition).manifest.copies;
    return dirs.filter((dir) => listReplicas(this.files, dir).includes(partition))
      .sort((a, b) => copies(b) - copies(a))[0] ?? DATA_DIR;
  }

  holds(partition: PartitionId): boolean {
    return this.partitions.includes(partition);
  }

  holdsChild(partition: PartitionId): boolean {
    const path = `${replicasDir(DATA_DIR)}/${formatPartition(partition)}.child`;
    return this.files.isDurable(`${path}/manifest`);
  }

  isWhole(partition: PartitionId): boolean {
    return this.manifest(partition).boot === fromUtf8(this.files.readFile(BOOT_ID));
  }

  /** What a replica's manifest says. */
  manifest(partition: PartitionId): Manifest {
    return ReplicaDir.open(this.files, this.dirOf(partition), partition).manifest;
  }

  /** The database in a directory. */
  engine(dir: string): EngineFiles {
    const name = lastName(dir);
    let engine = this.#engines.get(name);
    if (engine === undefined) this.#engines.set(name, engine = new EngineFiles());
    return engine;
  }

  /** Links to the files of a database: what was flushed. */
  copyEngine(from: string, to: string): void {
    this.#engines.set(lastName(to), this.engine(from).links());
  }

  /** The rows of a load over what was flushed. @param from Directory of the database below; "" = none */
  joinEngine(from: string, load: number, to: string, rows = rowsOfLoad(load)): void {
    const joined = from === "" ? new EngineFiles() : this.engine(from).links();
    const ops = rows.map(({ key, value }) => ({ key, value: value! }) as const);
    joined.wrote(ops, false);
    joined.flushed(1);
    this.#engines.set(lastName(to), joined);
  }

  crash(kind: CrashKind): boolean {
    const { files, chance } = this;
    const isTorn = kind === "power" && files.hasUnsynced;
    if (kind === "power") {
      files.powerLoss(chance);
      files.makeDir(BOOT_ID.slice(0, BOOT_ID.lastIndexOf("/")));
      this.#boot();
    } else files.processCrash();
    files.bytesFree = Infinity;
    for (const engine of this.#engines.values()) engine.crash(kind, chance);
    this.poisoned = false;
    if (!this.isRotUnread) this.rotten = undefined;
    return isTorn;
  }

  loseReplica(chance: Prng, only?: PartitionId): PartitionId | undefined {
    const { partitions } = this;
    if (partitions.length === 0) return undefined;
    const partition = only ?? chance.pick(partitions);
    this.files.removeDurably(`${replicasDir(DATA_DIR)}/${formatPartition(partition)}`);
    return partition;
  }

  rot(aim: RotAim): boolean {
    const place = rotSomewhere(this.files, this.chance, aim);
    if (place === undefined) return false;
    // What was not read since is there as well, and excuses more.
    if (this.rotten !== "older" && this.rotten !== "tail") this.rotten = place;
    this.isRotUnread = true;
    return true;
  }

  get storeRevision(): number {
    const { files } = this;
    if (!files.exists(`${DATA_DIR}/node`)) return 0;
    const durable = { exists: (path) => files.exists(path), readFile: files.durableBytes } as Files;
    return readRecord(durable, DATA_DIR).mark.revision;
  }

  keepCopy(): void {
    const engines = new Map<string, EngineFiles>();
    for (const [dir, engine] of this.#engines) engines.set(dir, engine.copy(this.chance));
    this.#kept = { files: this.files.snapshot(), engines };
  }

  putCopyBack(): boolean {
    const kept = this.#kept;
    if (kept === undefined) return false;
    this.#kept = undefined;
    this.files.restore(kept.files);
    this.#engines.clear();
    for (const [dir, engine] of kept.engines) this.#engines.set(dir, engine);
    this.files.makeDir(BOOT_ID.slice(0, BOOT_ID.lastIndexOf("/")));
    this.#boot();
    this.rotten = "older";
    this.isRotUnread = true;
    return true;
  }

  /** A life has read everything that is here. */
  wasRead(): void {
    this.isRotUnread = false;
  }
}

/** The file system as one process sees it: nothing happens on its behalf after its end. */
export class ProcessFiles implements Files {
  readonly #files: Files;
  #dead = false;
  /** Hears of a file before it is discarded. */
  onDiscard: (path: string) => void = () => {};

  constructor(files: Files) {
    this.#files = files;
  }

  /** The process is gone: what it still asks for is never answered. */
  die(): void {
    this.#dead = true;
  }

  open(path: string, mode: "read" | "write" | "create" | "createNew"): FileHandle {
    return this.#alive().open(path, mode);
  }
  exists(path: string): boolean {
    return this.#alive().exists(path);
  }
  readFile(path: string): Uint8Array {
    return this.#alive().readFile(path);
  }
  writeFileAtomic(path: string, bytes: Uint8Array): Promise<void> {
    return this.#alive().writeFileAtomic(path, bytes);
  }
  list(path: string): string[] {
    return this.#alive().list(path);
  }
  makeDir(path: string): void {
    this.#alive().makeDir(path);
  }
  rename(from: string, to: string): void {
    this.#alive().rename(from, to);
  }
  syncDir(path: string): Promise<void> {
    return this.#alive().syncDir(path);
  }
  remove(path: string): void {
    this.#alive().remove(path);
  }
  discard(path: string): Promise<void> {
    const files = this.#alive();
    this.onDiscard(path);
    return files.discard(path);
  }
  lockDir(path: string): { release(): void } {
    return this.#alive().lockDir(path);
  }

  #alive(): Files {
    if (this.#dead) throw new DeadProcess();
    return this.#files;
  }
}

/** Thrown at code of a process that is gone. */
class DeadProcess extends Error {
  override readonly name = "DeadProcess";
}

/** A database keeps its files when the directory of its replica, a child, is given its plain name. */
function lastName(dir: string): string {
  return dir.replace(SECOND_DIR, DATA_DIR).replace(/\.child(\.new)?\//, "/");
}
