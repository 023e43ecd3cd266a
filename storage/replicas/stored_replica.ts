// One replica on disk: its directory, engine and private log, as replica_store.ts describes them. Invariants:
// manifests are written one after the other, and never claim a durable decree or a synced sequence that the
// disk has not confirmed (§15); an old generation is removed only when it is not used any more.

import { Semaphore } from "../../src/base/async.ts";
import { type Files, isNoSpace } from "../../src/base/files.ts";
import type { Ballot, Decree, PartitionId } from "../../src/base/ids.ts";
import { background, reportFailure } from "../../src/observe/background.ts";
import type { AppendRecord } from "../../src/replication/io.ts";
import type { LogHold } from "../../src/schema/log_hold.ts";
import { LOG_BEGIN, type LogBase, type LogPosition } from "../../src/schema/log_position.ts";
import { parseTableEnvs } from "../../src/schema/table_envs.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import { readAppliedTimestamp, sessionsOp } from "../rows/apply.ts";
import { isClosedOrFull, META_KEY_PREFIX, type ReplicaEngine } from "../engine/engine.ts";
import { ballotIn } from "../../src/schema/mutation.ts";
import { encodeBallot } from "../wal/log_format.ts";
import { type LogRecord, type PrivateLog, RecordKind } from "../wal/log.ts";
import { OlderLog } from "../wal/older_log.ts";
import { openPrivateLog } from "../wal/private_log.ts";
import { type ChildCut, ChildMaker } from "./child_dir.ts";
import { dropParts, type TakeIn, takeIn } from "./part_dir.ts";
import type { GenerationSource, Manifest, ReplicaDir } from "./replica_dir.ts";
import type { ReplicaPlaces } from "./replica_places.ts";
import { PreparedJoin } from "./prepared_join.ts";
import { SnapshotDir } from "./snapshot_dir.ts";
import { describeTable, imageBallotOf, tableOfManifest } from "./stored_info.ts";
import type { WindowLimits } from "./streamed_replay.ts";
import type { CheckpointOf, ReplicaDisk, ReplicaStore, StagedGeneration } from "./replica_store.ts";
import { RetainedLog } from "./retained_log.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/**
 * What must be in the directory of an engine. "new": nothing yet, so that one is made; "stored": a database, and without it
 * the replica is damaged; "inUse": the same, and its tables are in use already in this life of the server, so that
 * a search for damage is not needed.
 */
export type EngineState = "new" | "stored" | "inUse";

/** What all stores of a shard share. */
export interface StoredReplicaOptions {
  readonly files: Files;
  readonly disks: ReplicaPlaces;
  /** Directory of the shard's shared log. */
  readonly sharedLog: string;
  readonly generations: GenerationSource;
  readonly openEngine: (dir: string, state: EngineState) => Promise<ReplicaEngine>;
  readonly privateSegmentBytes: number;
  /** This start of the operating system; "" or absent = not known. */
  readonly boot?: string;
  /**
   * The server wrote without fsync and did not end in order: replicas of another start of the operating system may
   * lack what they have acknowledged (§12.5). @default false
   */
  readonly wasUnsynced?: boolean;
  /** Private log kept for learners beyond what recovery needs, bytes. */
  readonly privateReserveBytes: number;
  /** The disk of a path. @default One that never fills */
  readonly diskOf?: (path: string) => ReplicaDisk;
  /** See {@link ReplicaStore.reserveSpace}. @default There is none */
  readonly reserveSpace?: (path: string, bytes: number) => boolean;
  /** Leaves the disk to others for a moment. @default it is not left */
  readonly rest?: () => Promise<void>;
  /** Needed where recovery keeps only `keptBytesMax` bytes of the log in memory. @default It keeps all */
  readonly streamedReplay?: WindowLimits & { readonly keptBytesMax: number };
}

/** The same with what the stores make for themselves. */
export interface SharedByReplicas extends StoredReplicaOptions {
  readonly notes: NoteTurns;
}

/**
 * Notes of what meta says about tables are written one after the other: a table that is dropped or gets a variable may have a
 * thousand replicas here, and writes of other tables waited 4 s for their syncs.
 */
export class NoteTurns {
  readonly #rest: () => Promise<void>;
  #last: Promise<void> = Promise.resolve();
  #waiting = 0;

  constructor(rest: () => Promise<void> = () => Promise.resolve()) {
    this.#rest = rest;
  }

  /** @param note Does not fail. @returns Whether it has written anything. */
  run(note: () => Promise<boolean>): void {
    this.#waiting++;
    this.#last = this.#last.then(async () => {
      const hasWritten = await note();
      if (--this.#waiting > 0 && hasWritten) await this.#rest();
    });
  }
}

/** Stands in a manifest for the start of the operating system in which the replica was whole: it may lack something. */
export const DOUBTED = "doubted";

/** A checkpoint ends a log segment of this size, so that retention can delete it although no more is written. */
const SEAL_BYTES = 1024 * 1024;
/** Between checkpoints, a segment never ends early below this size. */
const SMALL_SEGMENT_BYTES = 4 * 1024 * 1024;

/** Moves saved holds to their current positions. Only a checkpoint adds or removes one, because the core tracks that. */
function advanceHolds(saved: readonly LogHold[], current: readonly LogHold[]): LogHold[] {
  return saved.map((hold) =>
    current.find(({ name, id, from }) =>
      name === hold.name && id === hold.id && from > hold.from
    ) ??
      hold
  );
}

/** See the file comment. */
export class StoredReplica implements ReplicaStore {
  readonly partition: PartitionId;
  readonly retained: RetainedLog;
  readonly disk: ReplicaDisk | undefined;
  readonly #options: SharedByReplicas;
  readonly #dir: ReplicaDir;
  #engine: ReplicaEngine;
  #log: PrivateLog;
  #older: OlderLog;
  #generation: number;
  /** Largest ballot this process has appended; 0 = none yet. */
  #ballot: Ballot = 0;
  #table: TableInfo;
  /** False while the manifest lacks what meta said last of the table. */
  #isNoted = true;
  #imageBallot: Ballot;
  /** Of the newest mutation in the log. */
  #mutationBallot: Ballot;
  /** The manifest is changed by one caller at a time. */
  readonly #manifest = new Semaphore(1);
  /** The own count; 0 = that of the table. */
  #count: number;
  readonly #children: ChildMaker;
  #snapshotDirs = 0;
  #prepared: PreparedJoin | undefined;
  /** Removal of old generations, and of log segments between checkpoints. */
  #cleanup: Promise<void> = Promise.resolve();

  /** @param mutationBallot Of the newest mutation in the log; 0 = there is none. */
  constructor(
    options: SharedByReplicas,
    dir: ReplicaDir,
    engine: ReplicaEngine,
    log: PrivateLog,
    mutationBallot: Ballot,
  ) {
    this.#options = options;
    this.#dir = dir;
    this.#engine = engine;
    this.#log = log;
    this.partition = dir.manifest.partition;
    this.#older = this.#olderLog();
    this.#generation = dir.manifest.generation;
    this.#table = tableOfManifest(dir.manifest);
    this.disk = options.diskOf?.(dir.path);
    this.retained = new RetainedLog(
      () => ({ log: this.#log, older: this.#older, saved: dir.manifest.holds ?? [] }),
      options.privateReserveBytes,
    );
    // Log may be deleted before meta describes the table again.
    this.retained.claimForTable(parseTableEnvs(this.#table.envs));
    this.#imageBallot = imageBallotOf(dir.manifest.info);
    this.#mutationBallot = mutationBallot;
    this.#count = dir.manifest.ownCount ?? 0;
    this.#children = new ChildMaker(options.files, options.generations);
  }

  get table(): TableInfo {
    return this.#table;
  }

  get engine(): ReplicaEngine {
    return this.#engine;
  }

  get generation(): number {
    return this.#generation;
  }

  get firstDecree(): Decree {
    return this.#older.isWhole ? this.#older.firstDecree : this.ownFirstDecree;
  }

  get ownFirstDecree(): Decree {
    // Segments that a start has not read may hold anything.
    return Math.max(this.#log.firstDecree, this.#older.until.decree + 1);
  }

  get base(): LogBase {
    return this.#older.isWhole ? this.#older.base! : this.#older.until;
  }

  get checkpoints(): readonly LogPosition[] {
    const { generation, checkpoints = [] } = this.#dir.manifest;
    return generation === this.#generation ? checkpoints : [];
  }

  get older(): OlderLog {
    return this.#older;
  }

  get isScarce(): boolean {
    return this.disk?.isScarce === true;
  }

  /** Of the generation that the manifest names. */
  #olderLog(): OlderLog {
    const { files, privateSegmentBytes: segmentBytes } = this.#options;
    const { olderLogPath: dir, manifest: { generation, base: until = LOG_BEGIN } } = this.#dir;
    const note = (older: LogBase | undefined) => {
      return this.#manifest.run(async () => {
        if (this.#dir.manifest.generation === generation) await this.#dir.update({ older });
      });
    };
    const { partition } = this;
    return new OlderLog({ files, dir, partition, generation, segmentBytes, until, note });
  }

  /** Finds what an earlier process has left of the older log. */
  openOlder(): Promise<void> {
    return this.#older.open(this.#dir.manifest.older);
  }

  get enginePath(): string {
    return this.#dir.enginePath;
  }

  get logBytes(): number {
    return this.#log.bytes + this.#older.bytes;
  }

  get unsyncedBytes(): number {
    return this.#log.unsyncedBytes;
  }

  reserveSpace(bytes: number): boolean {
    return this.#options.reserveSpace?.(this.#dir.path, bytes) === true;
  }

  trimLog(ballot: Ballot, holdsNow: () => readonly LogHold[], tailBytes = Infinity): Promise<void> {
    const log = this.#log;
    const trimmed = this.#cleanup.then(async () => {
      if (this.#log === log) await log.roll(tailBytes);
      // The segments that go may have the newest ballot and the saved positions of holds, so the manifest is updated first.
      await this.#manifest.run(async () => {
        const { ballot: before, holds: held = [] } = this.#dir.manifest;
        const newest = Math.max(ballot, this.#ballot, before);
        const holds = advanceHolds(held, holdsNow());
        const isSaved = newest === before && holds.every((hold, i) => hold === held[i]);
        if (this.#log === log && !isSaved) await this.#dir.update({ ballot: newest, holds });
      });
      const { durable, ballot: saved } = this.#dir.manifest;
      const isSame = this.#log === log && this.#dir.manifest.generation === this.#generation;
      if (isSame && this.#ballot <= saved) await this.retained.collect(durable, holdsNow);
    });
    this.#cleanup = trimmed.catch(() => {
      // The caller knows of it.
    });
    return trimmed;
  }

  append(record: AppendRecord): LogRecord {
    const isMutation = record.kind === "mutation";
    if (isMutation) this.#mutationBallot = Math.max(this.#mutationBallot, ballotIn(record.payload));
    else this.#ballot = Math.max(this.#ballot, record.ballot);
    const numbered: LogRecord = {
      partition: this.partition,
      generation: this.#generation,
      sequence: this.#log.lastSequence + 1,
      kind: isMutation ? RecordKind.MUTATION : RecordKind.BALLOT,
      decree: isMutation ? record.decree : 0,
      payload: isMutation ? record.payload : encodeBallot(record.ballot, record.reconcileEnd),
    };
    this.#log.append(numbered);
    return numbered;
  }

  writeLog(): void {
    this.#log.write();
  }

  async syncLog(bytesMin = 0): Promise<void> {
    const { lastSequence, syncedSequence, unsyncedBytes } = this.#log;
    if (lastSequence <= syncedSequence || unsyncedBytes < bytesMin) return;
    await this.#log.sync(Math.max(SMALL_SEGMENT_BYTES, this.retained.segmentBytes));
  }

  covered(generation: number): number {
    if (generation === this.#generation) return this.#log.syncedSequence;
    return generation < this.#generation ? Infinity : 0;
  }

  async readMutations(
    first: Decree,
    last: Decree,
    bytesMax: number,
  ): Promise<Uint8Array[] | undefined> {
    const [log, older] = [this.#log, this.#older];
    try {
      return await (older.has(first) ? older : log).readMutations(first, last, bytesMax);
    } catch (error) {
      // An image began a new log meanwhile, and the files of this one went.
      if (this.#log !== log) return undefined;
      throw error;
    }
  }

  async checkpoint(at: CheckpointOf, holdsNow = () => at.holds ?? []): Promise<boolean> {
    const engine = this.#engine;
    try {
      return await this.#checkpoint(at, engine, holdsNow);
    } catch (error) {
      // Another engine took its place meanwhile, and what the checkpoint is of is closed and removed.
      if (this.#engine !== engine) return false;
      throw error;
    }
  }

  async #checkpoint(
    at: CheckpointOf,
    engine: ReplicaEngine,
    holdsNow: () => readonly LogHold[],
  ): Promise<boolean> {
    const log = this.#log;
    await engine.write(WriteBatch.from([sessionsOp(at.decree, at.sessions)]));
    await engine.flush();
    const [savedSequence, mutationBallot] = [log.lastSequence, this.#mutationBallot];
    await log.sync(SEAL_BYTES);
    // A ballot adopted since the core asked may be in a segment that goes below: the manifest must have it.
    const ballot = Math.max(at.ballot, this.#ballot, this.#dir.manifest.ballot);
    const written = await this.#manifest.run(async () => {
      if (this.#engine !== engine) return false;
      this.#imageBallot = Math.max(this.#imageBallot, mutationBallot);
      this.#isNoted = true;
      const { decree, timestampUs } = at;
      const first = Math.min(decree, this.ownFirstDecree);
      const trimmed = this.checkpoints.filter((one) => one.decree < first).slice(-1);
      const newest = timestampUs === undefined ? [] : [{ decree, timestampUs }];
      await this.#dir.update({
        ballot,
        durable: at.decree,
        checkpoints: [...trimmed, ...newest],
        syncedSequence: log.syncedSequence,
        savedSequence,
        ...(at.holds === undefined ? {} : { holds: advanceHolds(at.holds, holdsNow()) }),
        ...(at.whole === true ? this.#whole() : {}),
        ...this.#described(),
      });
      return true;
    });
    if (written && this.#ballot <= ballot && this.#log === log) {
      await this.retained.collect(at.decree, holdsNow);
    }
    return written;
  }

  describe(table: TableInfo): void {
    const isKnown = table.revision === this.#table.revision && table.createdAt > 0 &&
      table.createdAt === this.#table.createdAt && table.status === this.#table.status;
    this.#table = table;
    if (isKnown || !this.#isNoted) return;
    this.#isNoted = false;
    this.#options.notes.run(() => this.#note());
  }

  /** Writes what meta said last of the table. @returns False if that was done meanwhile. */
  async #note(): Promise<boolean> {
    if (this.#isNoted) return false;
    this.#isNoted = true;
    // What cannot be written now is written with the next checkpoint.
    await this.#updateManifest({});
    return true;
  }

  /** What the manifest says of the table; the partition count in it is the own one. */
  #described() {
    const described = describeTable(this.#table, this.#imageBallot);
    return { ...described, partitionCount: this.#count || described.partitionCount };
  }

  get hasForeignRows(): boolean {
    return this.#dir.manifest.foreign === true;
  }

  setCount(count: number, splitDecree: Decree | undefined): void {
    if (count === 0 || (count === this.#count && splitDecree === undefined)) return;
    this.#count = count;
    const split = splitDecree === undefined ? {} : { foreign: true, splitDecree };
    const own = { ownCount: count, ...split };
    void this.#updateManifest(own);
  }

  async #updateManifest(fields: Partial<Manifest>): Promise<void> {
    const update = () =>
      this.#manifest.run(() => this.#dir.update({ ...this.#described(), ...fields }));
    await background("write_manifest", update, [isNoSpace], { path: this.#dir.path });
  }

  foreignRowsGone(): Promise<void> {
    return this.#manifest.run(() => this.#dir.update({ foreign: false }));
  }

  cutChild(cut: ChildCut): Promise<void> {
    return this.#children.make(this.#dir, this.#engine, cut);
  }

  dropChild(): Promise<void> {
    return this.#children.drop();
  }

  get path(): string {
    return this.#dir.path;
  }

  prepareTakeIn(): boolean {
    const { files } = this.#options;
    if (!files.exists(this.path)) return true;
    this.#prepared ??= new PreparedJoin(
      files,
      this.#engine,
      `${this.path}/copy.${++this.#snapshotDirs}`,
    );
    return this.#prepared.isDone;
  }

  async #dropPrepared(): Promise<void> {
    const prepared = this.#prepared;
    this.#prepared = undefined;
    await prepared?.discard();
  }

  async takeIn(at: TakeIn, release: () => Promise<void>): Promise<number> {
    const { files, openEngine, generations } = this.#options;
    const openJoined = (path: string) => openEngine(path, "inUse");
    const how = { files, openEngine: openJoined, prepared: this.#prepared };
    // What was made ready of a child has links to the old engine, whose numbers the new one uses for other tables.
    await this.#children.drop();
    // No manifest is written meanwhile: a checkpoint that is on its way stands for less than the new engine.
    return await this.#manifest.run(async () => {
      const old = this.#engine;
      const { engine, loadedRows } = await takeIn(how, this.#dir, old, generations.next(), at);
      this.#engine = engine;
      const removed = this.#remove({ engine: old }, release());
      this.#cleanup = removed.then(() => this.dropParts((load) => load <= at.load)).catch((error) =>
        reportFailure("remove_old_files", error, [isClosedOrFull])
      );
      return loadedRows;
    });
  }

  async dropParts(goes: (load: number) => boolean): Promise<void> {
    await Promise.all([dropParts(this.#options.files, this.#dir.path, goes), this.#dropPrepared()]);
  }

  newSnapshotDir(): SnapshotDir | undefined {
    const [{ files }, { format }] = [this.#options, this.#engine];
    // On a disk that is gone, the directory would be created below the mount point.
    if (format === undefined || !files.exists(this.path)) return undefined;
    return new SnapshotDir(files, format, `${this.path}/copy.${++this.#snapshotDirs}`);
  }

  async stage(from?: SnapshotDir): Promise<StagedGeneration> {
    const { generations, openEngine, privateSegmentBytes, files } = this.#options;
    const generation = generations.next();
    const { enginePath, logPath } = await this.#dir.prepareGeneration(generation);
    const open = async (): Promise<ReplicaEngine> => {
      await from?.install(enginePath);
      return await openEngine(enginePath, from === undefined ? "new" : "stored");
    };
    const engine = await open().catch(async (error) => {
      await files.discard(enginePath);
      await files.discard(logPath);
      throw error;
    });
    const { log } = await openPrivateLog(
      { files, dir: logPath, generation, segmentBytes: privateSegmentBytes },
      () => {},
    ).catch(async (error) => {
      await engine.close();
      throw error;
    });
    return {
      engine,
      commit: (ballot, durable, holds = [], foreign = false) =>
        this.#manifest.run(() => {
          const stored = Math.max(ballot, this.#dir.manifest.ballot);
          this.#imageBallot = ballot;
          const { info } = describeTable(this.#table, ballot);
          const base = { decree: durable, timestampUs: readAppliedTimestamp(engine) };
          // A checkpoint that was to write them may have been of the former generation.
          const held = holds.length === 0 ? {} : { holds };
          const change = { ballot: stored, durable, info, base, ...held, ...this.#whole() };
          return this.#dir.commitGeneration(generation, foreign ? { ...change, foreign } : change);
        }),
      activate: (released) => {
        const old = { engine: this.#engine, log: this.#log, older: this.#older };
        this.#engine = engine;
        this.#log = log;
        this.#generation = generation;
        this.#older = this.#olderLog();
        this.#mutationBallot = 0;
        this.#cleanup = this.#remove(old, released);
      },
      discard: async () => {
        await engine.close();
        await log.close();
        // It may have hundreds of files.
        await files.discard(enginePath);
        await files.discard(logPath);
      },
    };
  }

  measure(): Promise<number> {
    return this.#engine.approximateSize(new Uint8Array(0), META_KEY_PREFIX);
  }

  async close(): Promise<void> {
    await this.#cleanup;
    await this.#older.close();
    // Not later: the directory may be renamed then, or belong to another store.
    await this.#note();
    // Waits for the manifest writes that are queued.
    await this.#manifest.run(() => Promise.resolve());
    try {
      await this.syncLog();
      await this.#log.close();
    } catch (error) {
      // For want of space it stays open: what waits in memory is written when this is called again.
      if (!isNoSpace(error)) await this.#log.close().catch(() => {});
      throw error;
    } finally {
      await this.#engine.close();
      await this.#dropPrepared();
    }
  }

  async #remove(
    old: { readonly engine: ReplicaEngine; readonly log?: PrivateLog; readonly older?: OlderLog },
    released: Promise<void>,
  ): Promise<void> {
    const before = this.#cleanup;
    try {
      await before;
      await released;
      await old.engine.close();
      // Its end is not missed by anybody.
      await old.log?.close().catch(() => {});
      await old.older?.close();
      // Not a later one: the next image may be on its way into it.
      await this.#manifest.run(() => this.#dir.dropOldGenerations("earlier"));
    } catch (error) {
      // What is left is removed with the next generation, or at the next start.
      reportFailure("remove_old_files", error, [isClosedOrFull]);
    }
  }

  #whole(): { boot?: string } {
    const { boot = "" } = this.#options;
    return boot === "" && this.#dir.manifest.boot !== DOUBTED ? {} : { boot };
  }
}
