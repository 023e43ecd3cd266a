// What a server keeps on its disk of one partition of a backup: links to tables, and notes from which a start goes on. The
// folder may go at any moment; the backup then begins anew. Invariant: a content name is believed only of the very file
// that was read, never of a number. docs/internals/backup-format.md, "The source of a partition".

import { fromUtf8, toHex } from "../../../../src/base/bytes.ts";
import {
  type Decree,
  formatPartition,
  parsePartition,
  type PartitionId,
} from "../../../../src/base/ids.ts";
import type { ObjectRef } from "../../../../src/schema/backup_records.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { requireDataDir } from "../../../../storage/fs/durable_dir.ts";
import type { Database } from "../../../../storage/engine/engine.ts";
import { readApplied, readAppliedTimestamp } from "../../../../storage/rows/apply.ts";
import { readLevelTable, tableFileName } from "../../../../storage/leveldb/level_manifest.ts";
import { readRecord, recordText } from "../../../../storage/objects/record_text.ts";

/** A table as it was linked. */
export interface FrozenTable {
  readonly level: number;
  readonly number: number;
  readonly bytes: number;
  /** Internal keys, hex. */
  readonly smallest: string;
  readonly largest: string;
  /** Names the file for good. */
  readonly file: string;
}

/** What was linked, and what came of it. */
export interface FrozenPart {
  readonly version: number;
  readonly requires: readonly string[];
  readonly attempt: number;
  readonly store: string;
  readonly lastSequence: number;
  readonly nextFile: number;
  readonly tablesDecree: Decree;
  /** Of that mutation, microseconds; 0 = not known. */
  readonly timestampUs: number;
  readonly tables: readonly FrozenTable[];
  /** The part, once it is stored. */
  readonly ref?: ObjectRef;
  /** The cut that the part was made for. */
  readonly decree?: Decree;
  /** What the part has beside its tables: mutations between them and the cut. */
  readonly tailBytes?: number;
}

/** A backup and a partition. */
export interface FolderName {
  readonly dataDir: string;
  readonly backup: number;
  readonly partition: PartitionId;
}

const OWN_FILE = { mode: 0o600 };
const NAME = /^[0-9a-f]{64}$/;

function rootOf(dataDir: string): string {
  return `${dataDir}/backup`;
}

/** Folders that are there, whatever is in them. */
export function listFolders(dataDir: string): FolderName[] {
  return diskFiles.list(rootOf(dataDir)).filter((name) => /^\d+$/.test(name)).flatMap((name) =>
    diskFiles.list(`${rootOf(dataDir)}/${name}`).flatMap((part): FolderName[] => {
      const partition = parsePartition(part);
      return partition === undefined ? [] : [{ dataDir, backup: Number(name), partition }];
    })
  );
}

/** Forgets content names of partitions that are not in a data directory any more. */
export function forgetNames(dataDir: string, isHere: (partition: PartitionId) => boolean): void {
  const dir = `${rootOf(dataDir)}/known`;
  for (const name of diskFiles.list(dir)) {
    const partition = parsePartition(name);
    if (partition !== undefined && !isHere(partition)) diskFiles.remove(`${dir}/${name}`);
  }
}

/** See the file comment. */
export class PartFolder {
  readonly path: string;
  readonly #dataDir: string;
  readonly #parent: string;
  readonly #known: string;

  constructor({ dataDir, backup, partition }: FolderName) {
    const root = rootOf(dataDir);
    const name = formatPartition(partition);
    this.#dataDir = dataDir;
    this.#parent = `${root}/${backup}`;
    this.path = `${this.#parent}/${name}`;
    this.#known = `${root}/known/${name}`;
  }

  /**
   * Links the tables of a database, which must hold in tables what the backup shall have.
   *
   * @param generation Life of the replica's state.
   */
  async freeze(
    { engine }: { readonly engine: Database },
    generation: number,
    { attempt, store }: Pick<FrozenPart, "attempt" | "store">,
  ): Promise<FrozenPart> {
    await this.clear();
    requireDataDir(diskFiles, this.#dataDir);
    diskFiles.makeDir(this.path);
    const checkpoint = await engine.checkpoint(this.path);
    const { version, version: { lastSequence, nextFile } } = checkpoint;
    const needed = new Set((await checkpoint.files()).map(({ name }) => name));
    for (const name of diskFiles.list(this.path)) {
      // Compacted away before or while the others were linked.
      if (!needed.has(name)) diskFiles.remove(`${this.path}/${name}`);
    }
    const [decree, timestampUs] = [readApplied(checkpoint), readAppliedTimestamp(checkpoint)];
    const tables: FrozenTable[] = [];
    for (const entry of version.tables.values()) {
      const { level, number, bytes, smallest, largest } = readLevelTable(entry);
      const { ino, mtime } = await Deno.stat(this.tablePath(number));
      const file = [generation, number, bytes, ino, mtime?.getTime()].join(".");
      const keys = { smallest: toHex(smallest), largest: toHex(largest) };
      tables.push({ level, number, bytes, ...keys, file });
    }
    const frozen: FrozenPart = {
      version: 1,
      requires: [],
      attempt,
      store,
      lastSequence,
      nextFile,
      tablesDecree: decree,
      timestampUs,
      // Those are replaced first, and from then on only their links hold the room.
      tables: tables.sort((a, b) => a.level - b.level || a.number - b.number),
    };
    await this.save(frozen);
    return frozen;
  }

  tablePath(number: number): string {
    return `${this.path}/${tableFileName(number)}`;
  }

  get tailPath(): string {
    return `${this.path}/tail`;
  }

  /** Begins the tail anew. */
  openTail(): Promise<Disposable & Pick<Deno.FsFile, "write">> {
    return Deno.open(this.tailPath, { write: true, create: true, truncate: true, ...OWN_FILE });
  }

  save(frozen: FrozenPart): Promise<void> {
    return diskFiles.writeFileAtomic(`${this.path}/source`, recordText(frozen));
  }

  /** What an earlier process has linked; `undefined` = nothing that can be used. */
  load(): FrozenPart | undefined {
    const path = `${this.path}/source`;
    try {
      return diskFiles.exists(path) ? readRecord(diskFiles.readFile(path), path) : undefined;
    } catch {
      return undefined;
    }
  }

  /** This backup has put a table into the store; its link goes. */
  stored({ file, number }: FrozenTable, name: string): void {
    Deno.writeTextFileSync(`${this.path}/stored`, `${file} ${name}\n`, {
      append: true,
      ...OWN_FILE,
    });
    diskFiles.remove(this.tablePath(number));
  }

  /** Tables that this backup has put into the store: content names by file. */
  storedNames(): Map<string, string> {
    return readNames(`${this.path}/stored`);
  }

  /** Content names of files that were read before, stored or not. */
  knownNames(): Map<string, string> {
    return new Map([...readNames(this.#known), ...this.storedNames()]);
  }

  /** Remembers the names for the next backup. */
  remember(names: ReadonlyMap<string, string>): void {
    requireDataDir(diskFiles, this.#dataDir);
    diskFiles.makeDir(this.#known.slice(0, this.#known.lastIndexOf("/")));
    const lines = [...names].map(([file, name]) => `${file} ${name}\n`);
    // One that was torn by a crash has no whole names at its end, and costs some reading.
    Deno.writeTextFileSync(this.#known, lines.join(""), OWN_FILE);
  }

  /** Links and notes of an attempt go; what is stored stays known. The links may hold gigabytes, so a thread deletes them. */
  async clear(): Promise<void> {
    // A restart must not resume an attempt that lacks some of its links.
    diskFiles.remove(`${this.path}/source`);
    for (const name of diskFiles.list(this.path)) {
      if (name !== "stored") await diskFiles.discard(`${this.path}/${name}`);
    }
  }

  async remove(): Promise<void> {
    await this.clear();
    diskFiles.remove(this.path);
    if (diskFiles.list(this.#parent).length === 0) diskFiles.remove(this.#parent);
  }
}

function readNames(path: string): Map<string, string> {
  const names = new Map<string, string>();
  if (!diskFiles.exists(path)) return names;
  for (const line of fromUtf8(diskFiles.readFile(path)).split("\n")) {
    const [file = "", name = ""] = line.split(" ");
    if (NAME.test(name)) names.set(file, name);
  }
  return names;
}
