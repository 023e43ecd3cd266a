// What the thread of a shard's backups does: tables, tails and parts go to a store. Invariants: the content of an object
// is what its name says, whatever happens to the file meanwhile; a damaged table is not stored; however many jobs there
// are and whatever a store does, memory holds a few tables of each store, or one tail. docs/internals/backup-format.md, "The
// source of a partition".

import { inParallel, Semaphore, sleep } from "../../../../src/base/async.ts";
import { BytePace } from "../../../../src/base/byte_pace.ts";
import {
  type BackupPart,
  type ObjectRef,
  tableObject,
} from "../../../../src/schema/backup_records.ts";
import { corruptionIn } from "../../../../storage/leveldb/level_tables.ts";
import {
  inTime,
  isMissingOrCorrupt,
  type ObjectStore,
  StoreProblem,
} from "../../../../storage/objects/object_store.ts";
import { readRecord, recordText, sha256Hex } from "../../../../storage/objects/record_text.ts";
import { type CallContext, endsWith, type Running, Thread } from "../../../process/thread.ts";

/** A table that shall be stored. */
export interface TableFile {
  readonly number: number;
  readonly path: string;
  readonly bytes: number;
  /** Its content name if the file was read before; "" = not known. */
  readonly known: string;
}

/** Stores the tables of one partition. */
export interface TablesJob {
  readonly kind: "tables";
  readonly store: string;
  /** Part of an earlier backup whose tables are stored; "" = none. */
  readonly previous: string;
  /** Content names of others that are. */
  readonly stored: readonly string[];
  readonly tables: readonly TableFile[];
}

/** Stores what completes a partition. */
export interface PartJob {
  readonly kind: "part";
  readonly store: string;
  readonly object: string;
  readonly part: BackupPart;
}

/** Stores a tail, or a piece of one. */
interface TailJob {
  readonly kind: "tail";
  readonly store: string;
  readonly object: string;
  readonly path: string;
  readonly bytes: number;
}

/** Stores some bytes. */
export interface BytesJob {
  readonly kind: "bytes";
  readonly store: string;
  readonly object: string;
  readonly body: Uint8Array;
}

/** What the thread does. */
export type UploadThread = Running<Pick<Uploads, "run">>;

/** What the thread is started with. */
export interface UploadPlan {
  /** Value of the setting `backup-stores`. */
  readonly stores: string;
  readonly cluster: string;
  readonly bytesPerSecond: number;
  /** Shares that rate with the other shards. */
  readonly paceMemory?: SharedArrayBuffer | undefined;
}

/** An idle thread is ended after so long. */
const IDLE_MS = 60_000;

/** The thread of a shard's backups. */
export function uploadThread(plan: UploadPlan): UploadThread {
  const open = () =>
    new Worker(new URL("./backup_worker.ts", import.meta.url), { type: "module", name: "backups" });
  return new Thread({
    open,
    name: "backups",
    plan: () => plan,
    givesWay: true,
    idleMs: () => IDLE_MS,
  });
}

export type Job = TablesJob | TailJob | PartJob | BytesJob;

/** A table that is in the store now. */
export interface StoredTable {
  readonly number: number;
  readonly name: string;
  readonly bytes: number;
  /** This job has put it there. */
  readonly isNew: boolean;
}

/** A table has a block that is not what was written. */
export class DamagedTable extends Error {
  override readonly name = "DamagedTable";
  readonly number: number;

  constructor(number: number, reason: string) {
    super(`SST file ${number} is corrupt: ${reason}`);
    this.number = number;
  }
}

/** Operations of all jobs on one store at a time, also those that never end. */
const CALLS_MAX = 4;
/** A store that takes longer for one object does not answer. */
const CALL_MS = 90_000;
/** Tables of one job at the same time. */
const TABLES_AT_ONCE = 2;
/** Of tables and tails for one store in memory; a larger one is there by itself. */
const HELD_BYTES_MAX = 16 * 1024 * 1024;
const PIECE_BYTES = 1024 * 1024;

/** What jobs use. */
export interface UploadsOptions {
  readonly open: (store: string) => Promise<ObjectStore>;
  readonly bytesPerSecond: number;
  /** Shares that rate with the other shards. */
  readonly paceMemory?: SharedArrayBuffer | undefined;
  /** @default CALL_MS */
  readonly callMs?: number;
  /** Reads what a job names. @default from disk */
  readonly files?: JobFiles;
}

/** What jobs read. */
interface JobFiles {
  /** @throws {DamagedTable} */
  table(file: TableFile): Promise<Uint8Array>;
  tail(path: string): Promise<Uint8Array>;
}

/** See the file comment. */
export class Uploads {
  readonly #options: UploadsOptions;
  readonly #pace: BytePace;
  readonly #files: JobFiles;
  /** By name of the store: one that hangs is no burden to the others. */
  readonly #limits = new Map<string, Limits>();

  constructor(options: UploadsOptions) {
    this.#options = options;
    this.#pace = new BytePace(options.bytesPerSecond, options.paceMemory);
    this.#files = options.files ?? {
      table: (file) => this.#read(file),
      tail: (path) => Deno.readFile(path),
    };
  }

  /** @returns The object that the job has made last, if any. @throws {StoreProblem | DamagedTable} */
  run(job: Job, { signal, progress }: CallContext<StoredTable>): Promise<ObjectRef | undefined> {
    return endsWith(signal, this.#run(job, signal, progress));
  }

  async #run(
    job: Job,
    signal: AbortSignal,
    onStored: (table: StoredTable) => void,
  ): Promise<ObjectRef | undefined> {
    const store = this.#guarded(job.store, await this.#options.open(job.store));
    if (job.kind === "tables") return void await this.#tables(store, job, signal, onStored);
    if (job.kind === "bytes") return await this.#put(store, job.object, job.body);
    if (job.kind === "tail") {
      return await store.hold(job.bytes, async () => {
        signal.throwIfAborted();
        return await this.#put(store, job.object, await this.#files.tail(job.path));
      });
    }
    signal.throwIfAborted();
    return await this.#put(store, job.object, recordText(job.part));
  }

  async #tables(
    store: Store,
    { previous, stored, tables }: TablesJob,
    signal: AbortSignal,
    onStored: (table: StoredTable) => void,
  ): Promise<void> {
    const names = new Set(stored);
    for (const name of await this.#namesIn(store, previous)) names.add(name);
    await inParallel(tables, TABLES_AT_ONCE, async (table) => {
      signal.throwIfAborted();
      const { number, bytes } = table;
      const { name, isNew } = await this.#table(store, table, names, signal);
      names.add(name);
      if (!signal.aborted) onStored({ number, bytes, name, isNew });
    });
  }

  /** Tables that a part of an earlier backup needs: they are stored as long as it is. */
  async #namesIn(store: Store, previous: string): Promise<string[]> {
    if (previous === "") return [];
    try {
      const text = await store.get(previous);
      return readRecord<BackupPart>(text, previous).files.map(({ name }) => name);
    } catch (error) {
      // Everything is stored anew then.
      if (isUnusable(error)) return [];
      throw error;
    }
  }

  async #table(store: Store, file: TableFile, names: Set<string>, signal: AbortSignal) {
    if (names.has(file.known) && await this.#isStored(store, file.known, file.bytes)) {
      return { name: file.known, isNew: false };
    }
    return await store.hold(file.bytes, async () => {
      signal.throwIfAborted();
      const body = await this.#files.table(file);
      const name = sha256Hex(body);
      const isNew = !names.has(name) || !await this.#isStored(store, name, body.length);
      if (isNew) await store.put(tableObject(name), body, name);
      return { name, isNew };
    });
  }

  /** A lifecycle rule or a person may have removed or archived it since: the last byte is there, so all are. */
  async #isStored(store: Store, name: string, bytes: number): Promise<boolean> {
    try {
      const range = { offset: Math.max(0, bytes - 1), length: 1 };
      return (await store.get(tableObject(name), range)).length > 0;
    } catch (error) {
      if (isUnusable(error)) return false;
      throw error;
    }
  }

  async #read({ number, path, bytes }: TableFile): Promise<Uint8Array> {
    const body = new Uint8Array(bytes);
    using file = await Deno.open(path);
    let at = 0;
    while (at < bytes) {
      const waitMs = this.#pace.take(Math.min(PIECE_BYTES, bytes - at), Date.now());
      if (waitMs > 0) await sleep(waitMs);
      const got = await file.read(body.subarray(at, at + PIECE_BYTES));
      if (got === null) break;
      at += got;
    }
    const whole = body.subarray(0, at);
    const corruption = corruptionIn(whole);
    if (corruption !== undefined) throw new DamagedTable(number, corruption);
    return whole;
  }

  async #put(store: Store, object: string, body: Uint8Array): Promise<ObjectRef> {
    const sha256 = sha256Hex(body);
    await store.put(object, body, sha256);
    return { object, sha256, bytes: body.length };
  }

  #guarded(name: string, store: ObjectStore): Store {
    const limits = this.#limits.get(name) ??
      { calls: new Semaphore(CALLS_MAX), memory: new Semaphore(HELD_BYTES_MAX) };
    this.#limits.set(name, limits);
    const ms = this.#options.callMs ?? CALL_MS;
    const call = <T>(object: string, run: () => Promise<T>): Promise<T> => {
      const text = `The repository has not responded for ${
        ms / 1000
      } s to a request for "${object}"`;
      // A call that times out in the queue is dropped with its body.
      let start: typeof run | undefined = run;
      const running = limits.calls.run(async () => await start?.() as T);
      return inTime(running, ms, text).finally(() => start = undefined);
    };
    return {
      put: (object, body, sha256) => call(object, () => store.put(object, body, sha256)),
      get: (object, range) => call(object, () => store.get(object, range)),
      hold: (bytes, run) => limits.memory.run(run, bytes),
    };
  }
}

/** Whether a new backup cannot rely on an object. */
function isUnusable(error: unknown): boolean {
  return isMissingOrCorrupt(error) || (error instanceof StoreProblem && error.kind === "archived");
}

/** What jobs ask of a store. */
interface Store extends Pick<ObjectStore, "put" | "get"> {
  /** Runs what has so many bytes of an object in memory, as soon as there is room for them. */
  readonly hold: <T>(bytes: number, run: () => Promise<T>) => Promise<T>;
}

/** The limits of one store. A call that never ends keeps its permit, so a store that hangs gets no more calls or memory. */
interface Limits {
  readonly calls: Semaphore;
  readonly memory: Semaphore;
}
