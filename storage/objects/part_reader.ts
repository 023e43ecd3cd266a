// One partition of a backup as a database: its tables are fetched into a folder, opened, and brought to the wanted decree
// by the tail and by what an archive has behind it. Invariants: nothing is used whose hash is not the one that the part
// names; after a failure the folder can be given again, and what is whole in it is not fetched twice; memory holds a few
// tables and the tail. docs/internals/backup-format.md, "Restoring".

import { inParallel, retry } from "../../src/base/async.ts";
import { compareBytes, fromHex, utf8 } from "../../src/base/bytes.ts";
import type { KeyRange } from "../../src/base/key_ranges.ts";
import { type Decree, indexOf, parsePartition } from "../../src/base/ids.ts";
import {
  type BackupPart,
  type BackupTableFile,
  type ObjectRef,
  tableObject,
  tailsOf,
} from "../../src/schema/backup_records.ts";
import { encodeKey, nextKey, ownsKey, USER_KEYS_END } from "../../src/schema/key_format.ts";
import type { LogPosition } from "../../src/schema/log_position.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { CHILD_DECREE_GAP } from "../../src/schema/partition_config.ts";
import { expireTsOf, isExpired, timestampUsOf, userDataOf } from "../../src/schema/value_format.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { type Engine, type Entry, META_KEY_PREFIX } from "../engine/engine.ts";
import { openLevelEngine } from "../leveldb/level_engine.ts";
import { levelTableEntry, manifestOf, tableFileName } from "../leveldb/level_manifest.ts";
import { applyOps, readApplied, readAppliedTimestamp } from "../rows/apply.ts";
import type { ArchiveReader, ArchiveStart } from "./archive_reader.ts";
import { type ObjectStore, StoreProblem } from "./object_store.ts";
import { type LockOutcomes, OpenLocks } from "./open_locks.ts";
import { readRecord, sha256Hex } from "./record_text.ts";
import { mutationsIn } from "./tail_format.ts";

/** What to rebuild, and where. */
export interface PartOrder {
  readonly store: ObjectStore;
  /** The part. */
  readonly ref: Pick<ObjectRef, "object" | "sha256">;
  /** A folder for nothing else. */
  readonly dir: string;
  /** The caller has created `dir` and changes the database, so only downloads can be resumed. */
  readonly isModified?: boolean;
  /** Only rows of these; absent or none = all. Tables without them are not fetched. */
  readonly hashKeys?: readonly Uint8Array[];
  /** Where the rows shall stand; absent or 0 = where the part ends, and after it whatever `later` has. */
  readonly decree?: Decree;
  /** Timestamp of the mutation `decree`: another history has another one there. Absent or 0 = not known. */
  readonly decreeUs?: number;
  /** No mutation after this time, microseconds; absent or 0 = whatever its time. */
  readonly untilUs?: number;
  /** See `restore_partition`. @default none */
  readonly ends?: readonly { index: number; untilUs: number; decree: Decree }[];
  /** @default open locks are discarded */
  readonly outcomes?: LockOutcomes | undefined;
  /** Has what was written after the part; absent = nothing of it is wanted. */
  readonly archive?: ArchiveReader | undefined;
  /** When the table was made, Unix seconds; absent or 0 = not known. */
  readonly createdAt?: number;
  /** Hears of every table that is there. */
  readonly onBytes?: (done: number, all: number) => void;
  /** Called after every few replayed mutations, to show that the work continues. */
  readonly onReplay?: () => void;
  /** Called before so many bytes are fetched. */
  readonly pause?: (bytes: number) => Promise<void>;
  readonly signal?: AbortSignal;
  /** Opens its tables as a database. @default as LevelDB in `dir` */
  readonly openTables?: OpenTables | undefined;
}

/** See {@link PartOrder}. */
export type OpenTables = (part: BackupPart, store: ObjectStore) => Promise<Engine>;

/** A row as it stood. */
export interface PartRow {
  /** With the hash key in front. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Seconds since 2016; 0 = never. */
  readonly expireTs: number;
  readonly timestampUs: number;
}

/** Tables fetched at a time: a store far away answers late. */
const FETCHES = 4;
const TRIES = 3;
const RETRY_MS = 500;
/** Mutations are applied in batches of about so many bytes. */
const BATCH_BYTES = 1024 * 1024;
const REPLAY_STEP = 100;
const BLOCK_ROWS = 1000;
const BLOCK_BYTES = 256 * 1024;
/** Which part a folder is for, and what of it. */
const MARK = "PART";
/** Behind a key in LevelDB's notes: its sequence. */
const TAG_BYTES = 8;

/** The record of a part. @throws {StoreProblem} */
export async function readPart(
  store: ObjectStore,
  ref: Pick<ObjectRef, "object" | "sha256">,
): Promise<BackupPart> {
  return readRecord<BackupPart>(await fetchObject(store, ref.object, ref.sha256), ref.object);
}

/** @throws {StoreProblem} If a part's SST files end before its cut, and it lists no tail. */
export function requireTail(part: BackupPart, object: string): void {
  if (part.tail !== undefined || part.decree <= part.tablesDecree) return;
  throw new StoreProblem(
    "wrong",
    `"${object}" lacks its log of mutations ${part.tablesDecree + 1} to ${part.decree}, and ` +
      "cannot be restored; take a new backup",
  );
}

/**
 * An object whose content is proven. What may have been a failure of the way is tried again.
 *
 * @throws {StoreProblem} It names the object.
 */
export async function fetchObject(
  store: ObjectStore,
  object: string,
  sha256: string,
): Promise<Uint8Array> {
  return await retry(async () => {
    const body = await store.get(object);
    if (sha256Hex(body) === sha256) return body;
    throw new StoreProblem("wrong", `"${object}" is corrupt: checksum mismatch`);
  }, (error, attempts) => {
    const isFinal = !(error instanceof StoreProblem) || error.kind === "absent" ||
      error.kind === "denied" || error.kind === "archived";
    return isFinal || attempts === TRIES ? undefined : RETRY_MS * attempts;
  });
}

/** A partition as it stood. Close it always: a thread that ends with an open database takes the process along. */
export interface RebuiltPart {
  readonly engine: Engine;
  /** Equal for two rebuilds of the same order if they replayed the same mutations. */
  readonly history: string;
  readonly part: BackupPart;
  /** Where its rows stand. */
  readonly decree: Decree;
  /** Of that mutation, microseconds; 0 = not known. */
  readonly timestampUs: number;
  /** Up to when it has everything that it should, Unix ms; Infinity = up to the wanted moment, 0 = not known. */
  readonly wholeUntil: number;
  /** Open locks whose outcome is not known. */
  readonly undecided: number;
  /**
   * Its rows in the order of their keys, in blocks of at most 1000; without those that another partition has since a
   * split.
   *
   * @param nowSeconds Rows that have ended then are left out; seconds since 2016.
   * @throws {EngineError} `corruption` if one is not what was written
   */
  rows(nowSeconds: number): AsyncGenerator<PartRow[], void>;
  close(): Promise<void>;
}

async function* rowsIn(
  engine: Engine,
  part: BackupPart,
  ranges: readonly KeyRange[],
  nowSeconds: number,
): AsyncGenerator<PartRow[], void> {
  const index = indexOf(parsePartition(part.partition)!);
  for (const { from, to } of ranges) {
    // The range of a hash key that another partition has.
    if (from.length > 2 && !ownsKey(from, index, part.count)) continue;
    const iterator = engine.range({ gte: from, lt: to });
    try {
      for (;;) {
        const block = await iterator.next(BLOCK_ROWS, BLOCK_BYTES);
        if (block.length === 0) break;
        const rows = block.filter(([key, stored]) =>
          !isExpired(stored, nowSeconds) && ownsKey(key, index, part.count)
        );
        if (rows.length > 0) yield rows.map(rowOf);
      }
    } finally {
      await iterator.close();
    }
  }
}

/** See the file comment. @throws {StoreProblem | EngineError} A `StoreProblem` names the object. */
export async function rebuildPart(order: PartOrder): Promise<RebuiltPart> {
  const { store, ref, signal, openTables } = order;
  const part = await readPart(store, ref);
  if (parsePartition(part.partition) === undefined || part.engine !== "leveldb") {
    throw new StoreProblem(
      "wrong",
      `"${ref.object}" is not a backup part that this version can read`,
    );
  }
  const ranges = rangesOf(order.hashKeys ?? []);
  const engine = await (openTables?.(part, store) ?? openInDir(order, part, ranges));
  try {
    signal?.throwIfAborted();
    const locks = order.outcomes && new OpenLocks(engine, order.outcomes);
    const appliers: Applier[] = [];
    const wholeUntil = await bringForward(engine, part, order, locks, appliers);
    return {
      engine,
      history: appliers.map(({ decree, timestampUs }) => `${decree}@${timestampUs}`).join(" "),
      part,
      decree: readApplied(engine),
      timestampUs: readAppliedTimestamp(engine),
      wholeUntil,
      undecided: locks?.undecided ?? 0,
      rows: (nowSeconds) => rowsIn(engine, part, ranges, nowSeconds),
      close: () => engine.close(),
    };
  } catch (error) {
    await engine.close();
    throw error;
  }
}

async function openInDir(
  order: PartOrder,
  part: BackupPart,
  ranges: readonly KeyRange[],
): Promise<Engine> {
  const { ref, dir, signal } = order;
  const moment = `${order.decree ?? 0} ${order.untilUs ?? 0}`;
  const mark = [ref.sha256, moment, ...ranges.map(({ from }) => sha256Hex(from))].join("\n");
  // A replay that commits locks cannot be resumed, because it needs the locks of earlier split points.
  const isResumable = !order.isModified && !order.outcomes?.committed.length;
  if (!isResumable && diskFiles.exists(`${dir}/CURRENT`)) diskFiles.remove(`${dir}/${MARK}`);
  if (!order.isModified) diskFiles.makeDir(dir);
  await claimDir(dir, mark);
  if (!diskFiles.exists(`${dir}/CURRENT`)) {
    const own = [...ranges, OWN_ROWS];
    await fetchTables(order, part.files.filter((file) => own.some((range) => meets(file, range))));
    await writeManifest(dir, part, own);
  }
  signal?.throwIfAborted();
  return await openLevelEngine(dir, { createIfMissing: false });
}

/** What a replica keeps for itself: the decree of the tables, and how rows are written. */
const OWN_ROWS: KeyRange = { from: META_KEY_PREFIX, to: new Uint8Array([0xff, 0xff, 0xff]) };

function rangesOf(hashKeys: readonly Uint8Array[]): KeyRange[] {
  if (hashKeys.length === 0) return [{ from: new Uint8Array([0, 0]), to: USER_KEYS_END }];
  return hashKeys.map((hashKey) => encodeKey(hashKey, new Uint8Array(0))).sort(compareBytes)
    .filter((key, i, all) => i === 0 || compareBytes(key, all[i - 1]!) !== 0)
    .map((from) => ({ from, to: nextKey(from) }));
}

function meets({ smallest, largest }: BackupTableFile, { from, to }: KeyRange): boolean {
  const [first, last] = [keyOf(smallest), keyOf(largest)];
  return compareBytes(first, to) < 0 && compareBytes(last, from) >= 0;
}

function keyOf(internal: string): Uint8Array {
  return bytesOf(internal).subarray(0, -TAG_BYTES);
}

function bytesOf(hex: string): Uint8Array {
  const bytes = fromHex(hex);
  if (bytes === undefined) throw new StoreProblem("wrong", "A backup part has an invalid key");
  return bytes;
}

/** What is there for another part goes. */
async function claimDir(dir: string, mark: string): Promise<void> {
  const path = `${dir}/${MARK}`;
  if (diskFiles.exists(path) && new TextDecoder().decode(diskFiles.readFile(path)) === mark) return;
  for (const name of diskFiles.list(dir)) diskFiles.remove(`${dir}/${name}`);
  await diskFiles.writeFileAtomic(path, utf8(mark));
}

async function fetchTables(order: PartOrder, files: readonly BackupTableFile[]): Promise<void> {
  const all = files.reduce((sum, { bytes }) => sum + bytes, 0);
  let done = 0;
  order.onBytes?.(0, all);
  await inParallel(files, FETCHES, async (file) => {
    order.signal?.throwIfAborted();
    await fetchTable(order, file);
    order.onBytes?.(done += file.bytes, all);
  });
}

async function fetchTable({ store, dir, pause }: PartOrder, file: BackupTableFile): Promise<void> {
  const path = `${dir}/${tableFileName(file.number)}`;
  if (diskFiles.exists(path) && sha256Hex(await Deno.readFile(path)) === file.name) return;
  await pause?.(file.bytes);
  const body = await fetchObject(store, tableObject(file.name), file.name);
  await Deno.writeFile(`${path}.part`, body, { mode: 0o600 });
  // Otherwise the kernel writes gigabytes back in one burst, behind which the syncs of the shared log would wait.
  using written = await Deno.open(`${path}.part`);
  await written.syncData();
  diskFiles.rename(`${path}.part`, path);
}

async function writeManifest(
  dir: string,
  part: BackupPart,
  ranges: readonly KeyRange[],
): Promise<void> {
  const files = part.files.filter((file) => ranges.some((range) => meets(file, range)));
  const tables = new Map(files.map((file) => {
    const keys = { smallest: bytesOf(file.smallest), largest: bytesOf(file.largest) };
    return [file.number, levelTableEntry({ ...file, ...keys })];
  }));
  const { lastSequence, nextFile } = part;
  const { name, bytes } = manifestOf({ tables, lastSequence, nextFile });
  await diskFiles.writeFileAtomic(`${dir}/${name}`, bytes);
  await diskFiles.writeFileAtomic(`${dir}/CURRENT`, utf8(`${name}\n`));
}

async function applyTail(
  { store, pause, onReplay }: PartOrder,
  part: BackupPart,
  applier: Applier,
): Promise<void> {
  let next = part.tablesDecree + 1;
  for (const { object, sha256, bytes } of tailsOf(part)) {
    onReplay?.();
    await pause?.(bytes);
    for (const mutation of mutationsIn(await fetchObject(store, object, sha256), object, next)) {
      if (!await applier.take(mutation)) return;
      next++;
    }
  }
}

/** Applies the tail, and what is behind it. @returns Up to when everything is there, Unix ms; Infinity = as was wanted */
async function bringForward(
  engine: Engine,
  part: BackupPart,
  order: PartOrder,
  locks: OpenLocks | undefined,
  appliers: Applier[],
): Promise<number> {
  const { ref, untilUs = 0, decreeUs = 0, archive, ends = [] } = order;
  const endOf = (partition: string) =>
    ends.find(({ index }) => index === indexOf(parsePartition(partition)!))?.untilUs ?? untilUs;
  const end = order.decree ?? 0;
  const has = readApplied(engine);
  const refuse = (text: string) => {
    throw new StoreProblem("wrong", `"${ref.object}" ${text}`);
  };
  if (has < part.tablesDecree) {
    refuse(`lists SST files of mutation ${has}, not ${part.tablesDecree}`);
  }
  if (end !== 0 && end < part.tablesDecree) refuse(`begins at ${part.tablesDecree}, after ${end}`);
  // What another partition has since a split is rows of this part as well.
  const halves = untilUs === 0
    ? undefined
    : await archive?.halves(startOf(part, order), part.count);
  const splitsOf = (parent: string) => splitPoints(parent, part.count, halves?.starts ?? [], locks);
  const applier = new Applier(engine, { decree: has, timestampUs: readAppliedTimestamp(engine) }, {
    end,
    stops: splitsOf(part.partition),
    untilUs: end === 0 ? endOf(part.partition) : untilUs,
  });
  appliers.push(applier);
  if (has < part.decree) await applyTail(order, part, applier);
  if (!applier.isThere && applier.decree < part.decree) {
    requireTail(part, ref.object);
    refuse(`ends at ${applier.decree}, not at ${part.decree}`);
  }
  const goesOn = archive !== undefined && !applier.isThere;
  const start = startOf(part, order, applier);
  let wholeUntil = goesOn ? await follow(archive, start, applier, order) : Infinity;
  await applier.flush();
  if (end !== 0 && applier.decree < end && !applier.isOver) {
    refuse(`and the archive end at ${applier.decree}, before ${end}`);
  }
  if (
    end !== 0 && decreeUs !== 0 && applier.timestampUs !== 0 && applier.timestampUs !== decreeUs
  ) {
    refuse(
      `and the archive have a different mutation ${end} than at that time: some mutations were ` +
        "lost since",
    );
  }
  if (archive !== undefined && end !== 0) await addChildren(engine, part, order, archive, applier);
  if (archive === undefined || halves === undefined) return Infinity;
  await locks?.settle(untilUs);
  wholeUntil = Math.min(wholeUntil, halves.wholeUntil);
  const stands = { decree: applier.decree, timestampUs: applier.timestampUs };
  for (const half of halves.starts) {
    const from = { decree: half.from - 1, timestampUs: half.afterUs };
    const index = indexOf(parsePartition(half.partition)!);
    await locks?.inherit(index);
    const wanted = { end: 0, untilUs: endOf(half.partition), stops: splitsOf(half.partition) };
    const other = new Applier(engine, from, { ...wanted, stands });
    appliers.push(other);
    wholeUntil = Math.min(wholeUntil, await follow(archive, half, other, order));
    await other.flush();
    await locks?.settle(untilUs, { index, partCount: part.count });
  }
  return wholeUntil * 1000 >= untilUs ? Infinity : wholeUntil;
}

/** The decrees of a partition at which its children inherit its locks. @param count The partition count in the backup */
function splitPoints(
  parent: string,
  count: number,
  children: readonly ArchiveStart[],
  locks: OpenLocks | undefined,
): Stop[] {
  return children.flatMap(({ partition, from }) => {
    const index = indexOf(parsePartition(partition)!);
    const countBefore = count * 2 ** Math.floor(Math.log2(index / count));
    if (index - countBefore !== indexOf(parsePartition(parent)!)) return [];
    return [{ decree: from - 1 - CHILD_DECREE_GAP, visit: () => locks?.save(index) }];
  });
}

/** Applies the logs of the partitions that were split from a part between its backup and a restore point. */
async function addChildren(
  engine: Engine,
  part: BackupPart,
  order: PartOrder,
  archive: ArchiveReader,
  { decree, timestampUs }: LogPosition,
): Promise<void> {
  const { ends = [] } = order;
  if (ends.length === 0) return;
  const untilUs = Math.max(...ends.map((end) => end.untilUs));
  const { starts } = await archive.halves({ ...startOf(part, order), untilUs }, part.count);
  // Parents have lower indexes than their children, and must be applied first.
  for (const end of ends.toSorted((a, b) => a.index - b.index)) {
    const start = starts.find(({ partition }) => indexOf(parsePartition(partition)!) === end.index);
    const text =
      `The log archive lacks mutations of partition ${end.index}, which was split from ` +
      `${part.partition}`;
    if (start === undefined) throw new StoreProblem("wrong", text);
    const from = { decree: start.from - 1, timestampUs: start.afterUs };
    const stands = { decree, timestampUs };
    const child = new Applier(engine, from, { end: end.decree, untilUs: 0, stands });
    await follow(archive, { ...start, untilUs: end.untilUs, to: end.decree }, child, order);
    await child.flush();
    if (!child.isThere) throw new StoreProblem("wrong", text);
  }
}

/** Where the archive goes on from a part. @param at Some of it was applied */
function startOf(
  { partition, decree, timestampUs }: BackupPart,
  { createdAt = 0, untilUs = 0, decreeUs = 0, decree: to = 0, ref }: PartOrder,
  at: LogPosition = { decree, timestampUs },
): ArchiveStart {
  return {
    partition,
    from: at.decree + 1,
    afterUs: at.timestampUs || (at.decree === decree ? timestampUs : 0),
    createdAt,
    untilUs: untilUs || decreeUs,
    to,
    backupMs: backupMsOf(ref),
  };
}

/** A part is stored below the ID of its backup, which is the time when the backup began. */
function backupMsOf({ object }: PartOrder["ref"]): number {
  return Number(/^parts\/(\d{13})\//.exec(object)?.[1] ?? Infinity);
}

/** @returns Up to when the archive has everything, Unix ms; Infinity = up to the wanted moment */
async function follow(
  archive: ArchiveReader,
  start: ArchiveStart,
  applier: Applier,
  { signal, ref, onReplay }: PartOrder,
): Promise<number> {
  const log = archive.read({ ...start, backupMs: backupMsOf(ref) });
  for await (const mutation of log.mutations) {
    signal?.throwIfAborted();
    if (mutation.decree % REPLAY_STEP === 0) onReplay?.();
    if (!await applier.take(mutation) || applier.isThere) return Infinity;
  }
  return log.wholeUntil;
}

/** Applies mutations in batches. What the database has already is passed over. */
class Applier {
  decree: Decree;
  /** Of that mutation, microseconds; 0 = not known. */
  timestampUs: number;
  /** A mutation came that is too late. */
  isOver = false;
  readonly #engine: Engine;
  readonly #wanted: Wanted;
  #applied: Decree;
  #batch: Mutation[] = [];
  #bytes = 0;

  constructor(engine: Engine, { decree, timestampUs }: LogPosition, wanted: Wanted) {
    this.#engine = engine;
    this.#wanted = wanted;
    this.decree = this.#applied = decree;
    this.timestampUs = timestampUs;
    for (const stop of this.#stops()) stop.visit();
  }

  #stops(): Stop[] {
    return this.#wanted.stops?.filter(({ decree }) => decree === this.decree) ?? [];
  }

  /** Nothing more is wanted. */
  get isThere(): boolean {
    return this.isOver || (this.#wanted.end !== 0 && this.decree >= this.#wanted.end);
  }

  /** @returns False if nothing more is wanted. */
  async take(mutation: Mutation): Promise<boolean> {
    const { end, untilUs } = this.#wanted;
    if (mutation.decree <= this.decree) return true;
    if (end !== 0 && mutation.decree > end) return false;
    if (untilUs !== 0 && mutation.timestampUs > untilUs) {
      this.isOver = true;
      return false;
    }
    if (mutation.decree !== this.decree + 1) {
      throw new StoreProblem(
        "wrong",
        `Mutation ${this.decree + 1} is missing from the log archive`,
      );
    }
    this.#batch.push(mutation);
    this.#bytes += mutation.body.length;
    this.decree = mutation.decree;
    this.timestampUs = mutation.timestampUs;
    const stops = this.#stops();
    if (this.#bytes >= BATCH_BYTES || stops.length > 0) await this.flush();
    for (const stop of stops) stop.visit();
    return true;
  }

  async flush(): Promise<void> {
    const batch = this.#batch;
    if (batch.length === 0) return;
    this.#batch = [];
    this.#bytes = 0;
    await this.#engine.write(applyOps(batch, this.#applied, this.#wanted.stands));
    this.#applied = this.decree;
  }
}

/** What an applier stops at. */
interface Wanted {
  /** The last decree; 0 = whatever it is. */
  readonly end: Decree;
  /** The last moment, microseconds; 0 = whatever it is. */
  readonly untilUs: number;
  /** What the database says of itself, if the mutations are of another partition. */
  readonly stands?: LogPosition;
  readonly stops?: readonly Stop[];
}

/** A callback that sees the engine exactly as of a decree. */
interface Stop {
  readonly decree: Decree;
  readonly visit: () => void;
}

/** Takes a stored row apart. */
export function rowOf([key, stored]: Entry): PartRow {
  return {
    key,
    value: userDataOf(stored),
    expireTs: expireTsOf(stored),
    timestampUs: timestampUsOf(stored),
  };
}
