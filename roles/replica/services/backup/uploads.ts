// What the thread of a shard's backups does: tables, tails and parts go to a store. Invariants: the content of an object
// is what its name says, whatever happens to the file meanwhile; a damaged table is not stored; however many jobs there
// are and whatever a store does, memory holds a few tables of each store, or one tail. docs/internals/backup-format.md, "The
// source of a partition".

import { BytePace } from "../../../../src/base/byte_pace.ts";
import {
  type BackupPart,
  type ObjectRef,
  tableObject,
} from "../../../../src/schema/backup_records.ts";
import { isTableDamage, tableCheck } from "../../../../storage/leveldb/level_tables.ts";
import { type ObjectStore, StoreProblem } from "../../../../storage/objects/object_store.ts";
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
  /** Without its tail. */
  readonly part: BackupPart;
  readonly tail:
    | { readonly object: string; readonly path: string; readonly bytes: number }
    | undefined;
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
    idleMs: IDLE_MS,
  });
}

export type Job = TablesJob | PartJob | BytesJob;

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
  readonly #callMs: number;
  /** By name of the store: one that hangs is no burden to the others. */
  readonly #gates = new Map<string, Gate>();

  constructor(options: UploadsOptions) {
    this.#options = options;
    this.#pace = new BytePace(options.bytesPerSecond);
    this.#callMs = options.callMs ?? CALL_MS;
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
    let tail: ObjectRef | undefined;
    if (job.tail !== undefined) {
      const { object, path, bytes } = job.tail;
      tail = await store.hold(bytes, async () => {
        signal.throwIfAborted();
        return await this.#put(store, object, await this.#files.tail(path));
      });
    }
    signal.throwIfAborted();
    const part = tail === undefined ? job.part : { ...job.part, tail };
    return await this.#put(store, job.object, recordText(part));
  }

  async #tables(
    store: Store,
    { previous, stored, tables }: TablesJob,
    signal: AbortSignal,
    onStored: (table: StoredTable) => void,
  ): Promise<void> {
    const names = new Set(stored);
    for (const name of await this.#namesIn(store, previous)) names.add(name);
    const waiting = [...tables];
    const work = async () => {
      for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
        signal.throwIfAborted();
        const { number, bytes } = next;
        const { name, isNew } = await this.#table(store, next, names, signal);
        names.add(name);
        if (!signal.aborted) onStored({ number, bytes, name, isNew });
      }
    };
    const working = Array.from({ length: TABLES_AT_ONCE }, () =>
      work().catch((error) => {
        waiting.length = 0;
        throw error;
      }));
    await Promise.all(working);
  }

  /** Tables that a part of an earlier backup needs: they are stored as long as it is. */
  async #namesIn(store: Store, previous: string): Promise<string[]> {
    if (previous === "") return [];
    try {
      const text = await store.get(previous);
      return readRecord<BackupPart>(text, previous).files.map(({ name }) => name);
    } catch (error) {
      // Everything is stored anew then.
      if (error instanceof StoreProblem && ["absent", "wrong"].includes(error.kind)) return [];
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
      if (isNew) await this.#put(store, tableObject(name), body);
      return { name, isNew };
    });
  }

  /** A lifecycle rule or a person may have removed it since: the last byte is there, so all are. */
  async #isStored(store: Store, name: string, bytes: number): Promise<boolean> {
    try {
      const range = { offset: Math.max(0, bytes - 1), length: 1 };
      return (await store.get(tableObject(name), range)).length > 0;
    } catch (error) {
      if (error instanceof StoreProblem && ["absent", "wrong"].includes(error.kind)) return false;
      throw error;
    }
  }

  async #read({ number, path, bytes }: TableFile): Promise<Uint8Array> {
    const body = new Uint8Array(bytes);
    using file = await Deno.open(path);
    let at = 0;
    while (at < bytes) {
      const waitMs = this.#pace.take(Math.min(PIECE_BYTES, bytes - at), performance.now());
      if (waitMs > 0) await pause(waitMs);
      const got = await file.read(body.subarray(at, at + PIECE_BYTES));
      if (got === null) break;
      at += got;
    }
    const whole = body.subarray(0, at);
    checkTable(number, whole);
    return whole;
  }

  async #put(store: Store, object: string, body: Uint8Array): Promise<ObjectRef> {
    const sha256 = sha256Hex(body);
    await store.put(object, body, sha256);
    return { object, sha256, bytes: body.length };
  }

  #guarded(name: string, store: ObjectStore): Store {
    const gate = this.#gates.get(name) ?? new Gate(this.#callMs);
    this.#gates.set(name, gate);
    return {
      put: (object, body, sha256) => gate.call(object, () => store.put(object, body, sha256)),
      get: (object, range) => gate.call(object, () => store.get(object, range)),
      hold: (bytes, run) => gate.hold(bytes, run),
    };
  }
}

/** What jobs ask of a store. */
interface Store extends Pick<ObjectStore, "put" | "get"> {
  /** Runs what has so many bytes of an object in memory, as soon as there is room for them. */
  readonly hold: <T>(bytes: number, run: () => Promise<T>) => Promise<T>;
}

/** A call that never ends keeps its place: a store that hangs gets no more of them, and costs no more memory. */
class Gate {
  readonly #callMs: number;
  #calls = 0;
  #waiting: (() => void)[] = [];
  #heldBytes = 0;
  /** In the order in which they came, so that a large one has its turn. */
  readonly #comers: { readonly bytes: number; readonly enter: () => void }[] = [];

  constructor(callMs: number) {
    this.#callMs = callMs;
  }

  async hold<T>(bytes: number, run: () => Promise<T>): Promise<T> {
    await new Promise<void>((enter) => {
      this.#comers.push({ bytes, enter });
      this.#admit();
    });
    try {
      return await run();
    } finally {
      this.#heldBytes -= bytes;
      this.#admit();
    }
  }

  #admit(): void {
    for (let next = this.#comers[0]; next !== undefined; next = this.#comers[0]) {
      if (this.#heldBytes > 0 && this.#heldBytes + next.bytes > HELD_BYTES_MAX) return;
      this.#comers.shift();
      this.#heldBytes += next.bytes;
      next.enter();
    }
  }

  async call<T>(object: string, run: () => Promise<T>): Promise<T> {
    const late = deadline(this.#callMs, object);
    try {
      while (this.#calls >= CALLS_MAX) {
        await Promise.race([late.passed, new Promise<void>((free) => this.#waiting.push(free))]);
      }
      this.#calls++;
      const running = run().finally(() => {
        this.#calls--;
        for (const free of this.#waiting.splice(0)) free();
      });
      return await Promise.race([late.passed, running]);
    } finally {
      late.end();
    }
  }
}

function deadline(ms: number, object: string): { passed: Promise<never>; end: () => void } {
  const { promise, reject } = Promise.withResolvers<never>();
  // It may not be waited for when it is over.
  promise.catch(() => {});
  const text = `The repository has not responded for ${ms / 1000} s to a request for "${object}"`;
  const timer = setTimeout(() => reject(new StoreProblem("unreachable", text)), ms);
  return { passed: promise, end: () => clearTimeout(timer) };
}

/** @throws {DamagedTable} */
function checkTable(number: number, body: Uint8Array): void {
  try {
    const check = tableCheck(body.length, PIECE_BYTES);
    let step = check.next();
    while (!step.done) {
      const { offset, length } = step.value;
      step = check.next(body.subarray(offset, offset + length));
    }
  } catch (error) {
    if (isTableDamage(error)) throw new DamagedTable(number, error.message);
    throw error;
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
