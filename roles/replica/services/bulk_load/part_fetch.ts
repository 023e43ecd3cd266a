// Brings one part of a set to this server and proves it: hash of the set, hash of the part, checksum of each table, then
// every row. Invariant: what comes out may be taken in as it is; whatever is wrong is told with the name of its file.
// docs/develop/bulk-load.md, "Loading".

import { sleep } from "../../../../src/base/async.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { timestampUsOf } from "../../../../src/schema/value_format.ts";
import { versionsInTable } from "../../../../storage/leveldb/level_versions.ts";
import { crc32 } from "../../../../src/base/crc.ts";
import type { BulkPart, BulkTable } from "../../../../src/schema/bulk_records.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { bytesBeyond, diskSpaceOf } from "../../../../storage/fs/disk_space.ts";
import { readVersion } from "../../../../storage/leveldb/level_manifest.ts";
import { inspectSlowly, RunProblem } from "../../../../storage/leveldb/table_run.ts";
import type { TableRun } from "../../../../storage/engine/checkpoint.ts";
import {
  partFile,
  readBulkPart,
  readBulkSet,
  SET_FILE,
} from "../../../../storage/objects/bulk_set.ts";
import { isMissingOrCorrupt, type ObjectStore } from "../../../../storage/objects/object_store.ts";
import { sha256Hex } from "../../../../storage/objects/record_text.ts";
import type { BytePace } from "../../../../src/base/byte_pace.ts";
import { type CallContext, endsWith, Thread } from "../../../process/thread.ts";
import { ownsKey } from "../../../../src/schema/key_format.ts";
import type { RestoredPart } from "../../../../src/schema/messages/part_rpc.ts";
import type { DatabaseJob } from "../restore/restored_database.ts";
import { PartAdmission } from "./part_admission.ts";
import type { RedisTarget } from "./redis_check.ts";
import { importUnchanged } from "../../../../storage/fs/program_files.ts";

/** What is fetched, and for which replica. */
export interface PartJob {
  readonly store: string;
  readonly folder: string;
  readonly sha256: string;
  /** Of the partition, and how many the table has. */
  readonly index: number;
  readonly count: number;
  /** Directory for the tables; files of an earlier attempt are used again. */
  readonly to: string;
  /** Database that the part will lie over; "" = it replaces all rows. */
  readonly engine: string;
  /** So much of the disk stays free. */
  readonly reserveBytes: number;
  readonly redis?: RedisTarget | undefined;
  /** The time of the restore that installed `engine`, if any. */
  readonly restoredUs?: number;
}

/** How far it is, in bytes. */
export interface PartProgress {
  readonly done: number;
  readonly all: number;
  /** What came from the store since the last time. */
  readonly fresh: number;
}

/** The files of a part. `collections` is the result of `RedisCheck.end`, for a Redis table. */
export type FetchedPart = TableRun & { readonly collections?: Uint8Array | undefined };

/** What fetches a part: a thread, or a stand-in of a test. @throws {PartProblem} */
export type FetchPart = (job: PartJob, context: CallContext<PartProgress>) => Promise<FetchedPart>;

/** What the thread does. */
export interface PartProgram {
  readonly fetch: FetchPart;
  /** Rebuilds a part of a backup as a database. @throws {PartProblem} If a retry cannot succeed. */
  readonly restore: (
    job: DatabaseJob & Pick<PartJob, "reserveBytes">,
    context: CallContext<PartProgress>,
  ) => Promise<RestoredPart>;
}

/** What the thread is started with. */
export interface PartPlan {
  /** Value of the setting `backup-stores`. */
  readonly stores: string;
  readonly bytesPerSecond: number;
  /** Shares that rate with the other shards. */
  readonly paceMemory?: SharedArrayBuffer | undefined;
}

/** An idle thread is ended after so long. */
const THREAD_IDLE_MS = 60_000;

/**
 * Fetches the parts that are fetched at the same time in threads of their own. They are used again: to start one held the
 * event loop up for 37 to 230 ms on a busy machine.
 */
export class PartThreads {
  readonly #plan: PartPlan;
  readonly #admission: PartAdmission;
  readonly #all = new Set<Thread<PartProgram>>();
  readonly #free: Thread<PartProgram>[] = [];

  constructor(plan: PartPlan, admission: PartAdmission = new PartAdmission(() => Infinity)) {
    this.#plan = plan;
    this.#admission = admission;
  }

  readonly fetch: FetchPart = (job, context) =>
    this.#run(context, (program) => program.fetch(job, context));
  readonly restore: PartProgram["restore"] = (job, context) =>
    this.#run(context, (program) => program.restore(job, context));

  #run<T>(
    { signal, progress }: CallContext<PartProgress>,
    call: (program: PartProgram) => Promise<T>,
  ): Promise<T> {
    // A part that reports nothing counts as stalled.
    const onWait = (): void => progress({ done: 0, all: 0, fresh: 0 });
    return this.#admission.run(signal, onWait, async () => {
      const thread = this.#free.pop() ?? this.#open();
      try {
        return await call(thread.program);
      } finally {
        if (this.#admission.hasSpareMemory) this.#free.push(thread);
        else {
          this.#all.delete(thread);
          await thread.close();
        }
      }
    });
  }

  async close(): Promise<void> {
    await Promise.all([...this.#all].map((thread) => thread.close()));
  }

  #open(): Thread<PartProgram> {
    const thread = new Thread<PartProgram>({
      open: () =>
        new Worker(new URL("./part_worker.ts", import.meta.url), { type: "module", name: "parts" }),
      name: "parts",
      plan: () => this.#plan,
      givesWay: true,
      idleMs: () => THREAD_IDLE_MS,
    });
    this.#all.add(thread);
    return thread;
  }
}

/** The part cannot be taken in, however often one tries. */
export class PartProblem extends Error {
  override readonly name = "PartProblem";
}

/** What is read of a store. */
type Reads = Pick<ObjectStore, "get">;

/** More is here. @param fresh Of that, from the store just now */
type OnMore = (bytes: number, fresh: number) => void;

const PIECE_BYTES = 1024 * 1024;
/** A table whose bytes are wrong is fetched again, so often in all. */
const TRIES = 3;
/**
 * The database may write so many rows until the part is taken in, and the part still counts as newer. A set that is made
 * five minutes after another one is above that.
 */
const SPARE_SEQUENCES = 2 ** 28;

/** @throws {PartProblem | StoreProblem | FilesError} */
export async function fetchPart(
  job: PartJob,
  from: Reads,
  pace: BytePace,
  { signal, progress }: CallContext<PartProgress>,
): Promise<FetchedPart> {
  const store: Reads = { get: (name, range) => endsWith(signal, from.get(name, range)) };
  const { part, parts } = await readPart(job, store);
  // Twice: it may have to be made anew.
  if (bytesBeyond(diskSpaceOf(job.to), job.reserveBytes) < 2 * part.bytes) {
    throw new PartProblem(
      `The disk has too little free space for ${part.bytes} bytes of SST files`,
    );
  }
  let done = 0;
  const more: OnMore = (bytes, fresh) => {
    progress({ done: done += bytes, all: part.bytes, fresh });
  };
  for (const table of part.tables) {
    await fetchTable(job, store, partFile(part.index, table.name), table, pace, more);
  }
  const names = part.tables.map(({ name }) => name);
  for (const name of diskFiles.list(job.to)) {
    if (!names.includes(name)) diskFiles.remove(`${job.to}/${name}`);
  }
  const { collections, ...run } = await inspect(
    job.to,
    names,
    part.index,
    parts,
    signal,
    job.redis,
  );
  if (run.rows !== part.rows) {
    throw new PartProblem(`Part ${part.index} has ${run.rows} rows, but declares ${part.rows}`);
  }
  const files = await made(job, run, parts, signal);
  return collections?.length ? { ...files, collections } : files;
}

/** The part that has the rows of a partition, and perhaps those of others: a set may have fewer parts. */
async function readPart(
  job: PartJob,
  store: Reads,
): Promise<{ readonly part: BulkPart; readonly parts: number }> {
  const read = (name: string) =>
    store.get(`${job.folder}/${name}`).catch((error) => {
      throw final(error);
    });
  const text = await read(SET_FILE);
  if (sha256Hex(text) !== job.sha256) {
    throw new PartProblem(`"${job.folder}/${SET_FILE}" has changed since the load started`);
  }
  try {
    const set = await readBulkSet(() => Promise.resolve(text));
    const parts = set.parts.length;
    if (job.count % parts !== 0) {
      throw new PartProblem(
        `The dataset has ${parts} parts, but the table has ${job.count} partitions`,
      );
    }
    return { part: await readBulkPart(read, set, job.index % parts), parts };
  } catch (error) {
    throw final(error);
  }
}

/** What a store says of wrong content does not change. */
export function final(error: unknown): unknown {
  if (!isMissingOrCorrupt(error)) return error;
  return new PartProblem(error.message, { cause: error });
}

async function fetchTable(
  job: PartJob,
  store: Reads,
  file: string,
  table: BulkTable,
  pace: BytePace,
  more: OnMore,
): Promise<void> {
  const path = `${job.to}/${table.name}`;
  if (diskFiles.exists(path) && checksumOf(path) === `${table.bytes} ${table.crc32}`) {
    return more(table.bytes, 0);
  }
  const name = `${job.folder}/${file}`;
  for (let tries = 1;; tries++) {
    const sum = await copy(store, name, table.bytes, path, pace, more).catch((error) => {
      throw final(error);
    });
    if (sum === `${table.bytes} ${table.crc32}`) return;
    if (tries === TRIES) throw new PartProblem(`"${name}" has a wrong checksum in the repository`);
    more(-table.bytes, 0);
  }
}

/** @returns Bytes and checksum of what came. */
async function copy(
  store: Reads,
  name: string,
  bytes: number,
  path: string,
  pace: BytePace,
  more: OnMore,
): Promise<string> {
  diskFiles.remove(path);
  const file = diskFiles.open(path, "create");
  let at = 0;
  let crc = 0;
  try {
    while (at < bytes) {
      const length = Math.min(PIECE_BYTES, bytes - at);
      const waitMs = pace.take(length, Date.now());
      if (waitMs > 0) await sleep(waitMs);
      const piece = await store.get(name, { offset: at, length });
      if (piece.length === 0) break;
      file.write(piece, at);
      crc = crc32(piece, crc);
      at += piece.length;
      more(piece.length, piece.length);
    }
    await file.sync();
  } finally {
    file.close();
  }
  return `${at} ${crc}`;
}

function checksumOf(path: string): string {
  const file = diskFiles.open(path, "read");
  try {
    const piece = new Uint8Array(PIECE_BYTES);
    let at = 0;
    let crc = 0;
    for (let read = file.read(piece, 0); read > 0; read = file.read(piece, at)) {
      crc = crc32(piece.subarray(0, read), crc);
      at += read;
    }
    return `${at} ${crc}`;
  } finally {
    file.close();
  }
}

async function inspect(
  to: string,
  names: readonly string[],
  index: number,
  count: number,
  signal: AbortSignal,
  redis?: RedisTarget,
): Promise<FetchedPart> {
  // Shards import this file too, and only the thread needs the check.
  const check = redis &&
    new (await importUnchanged(() => import("./redis_check.ts"))).RedisCheck(redis);
  const owns = (key: Uint8Array) => ownsKey(key, index, count);
  try {
    const run = await inspectSlowly(to, names, owns, () => signal.throwIfAborted(), check?.add);
    return { ...run, collections: check?.end() };
  } catch (error) {
    if (!(error instanceof RunProblem)) throw error;
    throw new PartProblem(`Part ${index}: ${error.message}`, { cause: error });
  }
}

/** All rows of a dataset have the same timestamp. */
function timestampOf(dir: string, { tables }: TableRun): number {
  const [first] = versionsInTable(`${dir}/${tables[0]!.name}`, EMPTY, (problem) => {
    throw new PartProblem(problem);
  });
  return timestampUsOf(first!.stored!);
}

/**
 * Tables that may be taken in as they are. An older set is made anew above what the database has written, or a get and a
 * range would not agree; a part that has rows of other partitions, too, without those.
 */
async function made(
  job: PartJob,
  run: TableRun,
  parts: number,
  signal: AbortSignal,
): Promise<TableRun> {
  const { to, engine, index, count, restoredUs = 0 } = job;
  if (run.rows === 0) return run;
  const written = engine === "" ? 0 : readVersion(engine).lastSequence + SPARE_SEQUENCES;
  // The rows of a dataset that is older than the restore would read as restored rows.
  const isNewer = restoredUs === 0 || timestampOf(to, run) > restoredUs;
  if (run.firstSequence > written && parts === count && isNewer) return run;
  const renewed = `${to}/renewed`;
  diskFiles.makeDir(renewed);
  const sequence = Math.max(written, run.firstSequence - 1);
  const keeps = (key: Uint8Array): boolean => {
    signal.throwIfAborted();
    return ownsKey(key, index, count);
  };
  // Shards import this file too, and rarely need the writer.
  const { renewRun } = await importUnchanged(() =>
    import("../../../../storage/leveldb/run_writer.ts")
  );
  signal.throwIfAborted();
  const names = await renewRun(to, run, renewed, sequence, keeps, isNewer ? 0 : restoredUs + 1);
  for (const { name } of run.tables) diskFiles.remove(`${to}/${name}`);
  for (const name of names) diskFiles.rename(`${renewed}/${name}`, `${to}/${name}`);
  diskFiles.remove(renewed);
  return await inspect(to, names, index, count, signal);
}
