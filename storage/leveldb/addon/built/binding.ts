// Declares and loads the functions of native/binding.cc. All threads of a process share one instance of the addon, with its
// thread pools and caches. docs/internals/storage.md, "The built addon".

import { existsSync } from "node:fs";
import process from "node:process";
import { messageOf } from "../../../../src/base/errors.ts";
import { builtAddonPath, hasAddonChoice, sonameOf } from "../built_addon.ts";
import { withPrivateCopy } from "../private_copy.ts";

type Bytes = Uint8Array;

/** The files that overlap a range, both bounds included. Those with a number below `firstNewFile` are called old. */
export type FileRange = [start: Bytes, end: Bytes, firstNewFile: number];

/** native/reader.h describes the fields of a request and the encoding of a page. */
export type PageRequest = [
  snapshot: number,
  from: Bytes,
  to: Bytes | undefined,
  isReverse: boolean,
  hasValues: boolean,
  rowsMax: number,
  bytesMax: number,
];

/**
 * The caller numbers its databases and snapshots with {@link newHandle}. Arguments are copied before a call returns.
 * native/database.h describes the steps, and asserts which of them may overlap.
 */
export interface Binding {
  /** Sets the process's limits for its thread pools and for open SST files. Each of the two compaction pools gets `merges`. */
  configure(reads: number, writes: number, flushes: number, merges: number, files: number): void;
  descriptorLimit(): number;
  /** Sets this thread's contribution to the capacities of the shared caches. */
  setShare(blockBytes: number, indexBytes: number, descriptors: number): void;
  /** Returns the fields of `CacheUsage` as doubles. */
  measureCaches(): ArrayBuffer;
  /** Returns two doubles: the serial number of the disk's oldest running read or 0, and its count of synced SST files. */
  measureDisk(disk: Bytes): ArrayBuffer;
  /** The handle must be closed even if this fails. */
  open(
    db: number,
    directory: Bytes,
    disk: Bytes,
    tableBytes: number,
    compression: boolean,
    fillsCache: boolean,
  ): Promise<unknown>;
  /** No job or snapshot of the database may be left. Its memtables are discarded. */
  close(db: number): Promise<unknown>;

  get(db: number, key: Bytes): ArrayBuffer | undefined;
  getMany(db: number, keys: Bytes[]): Promise<(ArrayBuffer | undefined)[]>;
  snapshot(db: number, snapshot: number): void;
  release(snapshot: number): void;
  getAt(snapshot: number, key: Bytes): ArrayBuffer | undefined;
  readPage(
    ...request: [...PageRequest, restarts: boolean]
  ): Promise<[keys: ArrayBuffer, values: ArrayBuffer]>;
  /** Returns at once if the caches have the page, with `undefined` for no rows. The promised array is empty if the page exceeds the budget. */
  readShortPage(
    ...request: [...PageRequest, budgetBytes: number, rowBytes: number]
  ): ArrayBuffer | undefined | Promise<[ArrayBuffer?]>;
  skipRows(
    db: number,
    from: Bytes,
    ...test: [index: number, count: number, liveAt: number, countedAt: number, writtenBy: number]
  ): Promise<[double: ArrayBuffer, nextKey?: ArrayBuffer]>;
  /** Returns the files of a snapshot as a manifest record. */
  describe(snapshot: number): ArrayBuffer;
  /** Returns doubles. */
  fileNumbers(db: number): ArrayBuffer;
  property(db: number, name: Bytes): ArrayBuffer;
  measure(db: number, statistics: Bytes): void;
  approximateSize(db: number, start: Bytes, end: Bytes): Promise<[double: ArrayBuffer]>;

  write(db: number, operations: Bytes[], addsChecksums: boolean): Promise<unknown>;
  freeze(db: number): void;
  flush(db: number): Promise<unknown>;
  compact(db: number): Promise<unknown>;
  compactRange(
    db: number,
    ...step: [...FileRange, level: number, isInPlace: boolean]
  ): Promise<[lastKey?: ArrayBuffer]>;
  /** Moves the queued compaction, if there is one, to the pool of urgent compactions. */
  expedite(db: number): void;
  /** Makes the queued or running compaction resolve early, without effect. */
  interrupt(db: number): void;
  /** Returns two doubles: the deepest level of a range, and the bytes of its old files. */
  survey(db: number, ...range: FileRange): ArrayBuffer;
  renewManifest(db: number): Promise<unknown>;
  deleteObsoleteFiles(db: number): Promise<unknown>;
}

/** Connections and logs need the other descriptors. */
const DESCRIPTORS_PART = 1 / 4;

function open(path: string): Binding {
  const module = { exports: {} };
  process.dlopen(module, path);
  return module.exports as Binding;
}

/** A compiled executable would unpack the file under a predictable name and leave it behind, so a private copy is preferred. */
function openShared(path: string): Binding {
  try {
    return open(sonameOf(path));
  } catch {
    // No other thread has loaded it.
  }
  try {
    return withPrivateCopy(path, open);
  } catch {
    return open(path);
  }
}

/** @returns The addon, or the reason why it is not used. */
function load(): Binding | string {
  if (hasAddonChoice("published")) {
    return "PEGASUS_ENGINE_ADDON selects the published addon";
  }
  try {
    const path = builtAddonPath();
    if (!existsSync(path)) return "The storage engine has not been built";
    const addon = openShared(path);
    // Reads and flushes mostly wait for disks. Writes and compactions use the CPU, and leave half of it to requests.
    const half = Math.ceil(navigator.hardwareConcurrency / 2);
    const files = Math.floor(DESCRIPTORS_PART * addon.descriptorLimit());
    addon.configure(Math.max(32, 8 * half), half, Math.max(4, half), half, files);
    return addon;
  } catch (error) {
    return `The built storage engine cannot be loaded: ${messageOf(error)}`;
  }
}

const loaded = load();

/** Why the built addon is not used; `undefined` if it is. */
export const loadFailure: string | undefined = typeof loaded === "string" ? loaded : undefined;

/** The addon. It may be used only if there is no {@link loadFailure}. */
export const native = loaded as Binding;

let handles = 0;

/** Returns an unused number for a database or a snapshot. */
export function newHandle(): number {
  return ++handles;
}

/** The state of a database. The counters start when it is opened. */
export interface Statistics {
  /** The memory of the memtable that takes writes, or 0 if it is empty. */
  readonly activeBytes: number;
  /** The memory of the memtable that awaits its flush, or 0 if there is none. */
  readonly frozenBytes: number;
  readonly needsCompaction: boolean;
  /** Compacted files that a snapshot has kept from being deleted. */
  readonly obsoleteFiles: number;
  readonly manifestBytes: number;
  readonly nextFile: number;
  readonly writtenBytes: number;
  readonly cacheHits: number;
  readonly cacheMisses: number;
  /** An append to the manifest has failed, so the database must be reopened. */
  readonly isManifestBroken: boolean;
  readonly level0Files: number;
  /** The last flush could not create its empty log file, and has changed nothing. */
  readonly lacksLog: boolean;
  /** Valid until the next measurement. */
  readonly levelBytes: Float64Array;
}

const fields = new Float64Array(19);
const fieldBytes = new Uint8Array(fields.buffer);
const levelBytes = fields.subarray(12);

/** Reads the state of a database, without any I/O. */
export function measure(db: number): Statistics {
  native.measure(db, fieldBytes);
  return {
    activeBytes: fields[0]!,
    frozenBytes: fields[1]!,
    needsCompaction: fields[2] === 1,
    obsoleteFiles: fields[3]!,
    manifestBytes: fields[4]!,
    nextFile: fields[5]!,
    writtenBytes: fields[6]!,
    cacheHits: fields[7]!,
    cacheMisses: fields[8]!,
    isManifestBroken: fields[9] === 1,
    level0Files: fields[10]!,
    lacksLog: fields[11] === 1,
    levelBytes,
  };
}
