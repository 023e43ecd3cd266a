// The rows of a replica as far as they can still be read, whatever of its files is damaged: those of its engine, and over
// them what only its log has. Nothing is changed. Invariant: the log is read first, so that what a server that runs moves
// from there into the engine meanwhile is not missed.

import { absolutePath } from "../process/paths.ts";
import {
  engineNumber,
  enginePath,
  lacksEngine,
  logPath,
  type Manifest,
  readManifest,
} from "../../storage/replicas/replica_dir.ts";
import { indexOf, parsePartition, type PartitionId } from "../../src/base/ids.ts";
import { messageOf } from "../../src/base/errors.ts";
import { decodeKey, ownsKey, USER_KEYS_END, USER_KEYS_START } from "../../src/schema/key_format.ts";
import {
  expireTsOf,
  isExpired,
  secondsSince2016,
  userDataOf,
} from "../../src/schema/value_format.ts";
import type { TableRow } from "../../src/client/mod.ts";
import { readApplied } from "../../storage/rows/apply.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import type { Engine, EngineIterator, Entry } from "../../storage/engine/engine.ts";
import { MergingIterator } from "../../storage/engine/iterators.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { LevelRescue } from "../../storage/leveldb/level_rescue.ts";
import { listSegments, readSegmentHead, segmentPath } from "../../storage/wal/log_segments.ts";
import { asideLogDir } from "../../storage/replicas/log_copy.ts";
import { type LoggedRecord, recordsOf } from "./offline.ts";
import { basename } from "node:path";
import { findSharedLogs } from "./shared_logs.ts";

const BATCH_ROWS = 500;

/** See the file comment. */
export class ReplicaRescue {
  readonly #remains: Remains;
  readonly #log: LoggedMutations;
  /** `undefined` = it is gone. */
  readonly #engine: LevelRescue | undefined;
  readonly #ops: WriteBatch;
  readonly #lack: string[] = [];

  /** @param given Directory of a replica, or of an engine without a log. @throws {Error} If it is neither */
  constructor(given: string, logDir?: string) {
    this.#remains = findRemains(given);
    const { engineDir } = this.#remains;
    this.#log = new LoggedMutations(this.#remains, logDir);
    this.#engine = engineDir === "" ? undefined : new LevelRescue(engineDir);
    const applied = this.#engine === undefined ? 0 : readApplied(this.#engine);
    const { durable } = this.#remains;
    if (applied < durable) {
      this.#lack.push(`The engine is at decree ${applied}, but decree ${durable} had been durable`);
    }
    this.#ops = this.#log.since(applied);
  }

  /** Every place that could not be read so far, in words. */
  get damage(): string[] {
    const { damage } = this.#remains;
    return [...damage, ...this.#lack, ...this.#log.damage, ...this.#engine?.damage ?? []];
  }

  /** Why rows may be missing although nothing is known to be corrupt. */
  get warning(): string | undefined {
    return this.#log.warning;
  }

  /** All rows that live, in batches. */
  async *batches(): AsyncGenerator<TableRow[], void> {
    const range = { gte: USER_KEYS_START, lt: USER_KEYS_END };
    const stored = this.#engine?.rows(range.gte) ?? [].values();
    const rows = new MergingIterator(readingOf(stored), this.#ops, range);
    for (;;) {
      const entries = await rows.next(BATCH_ROWS);
      if (entries.length === 0) return;
      const now = secondsSince2016(Date.now());
      yield entries.flatMap(([key, stored]) => {
        const parts = decodeKey(key);
        if (parts === undefined || isExpired(stored, now) || !this.#remains.shows(key)) return [];
        return [{ ...parts, value: userDataOf(stored), expireTs: expireTsOf(stored) }];
      });
    }
  }
}

/** The writes that the logs of a replica have beyond its engine. */
export function loggedWrites(
  given: string,
  logDir: string | undefined,
  engine: Engine,
): Pick<ReplicaRescue, "damage" | "warning"> & { readonly writes: WriteBatch } {
  const log = new LoggedMutations(findRemains(given), logDir);
  return { writes: log.since(readApplied(engine)), damage: log.damage, warning: log.warning };
}

/** User rows, which end where those of the replica itself begin. */
function readingOf(rows: Iterator<Entry>): EngineIterator {
  return {
    next: (count) => {
      const entries: Entry[] = [];
      while (entries.length < count) {
        const { value, done } = rows.next();
        if (done === true || value[0][0] === 0xff && value[0][1] === 0xff) break;
        entries.push(value);
      }
      return Promise.resolve(entries);
    },
    seek() {
      throw new Error("Rescued rows can only be read in order");
    },
    close: () => Promise.resolve(),
  };
}

/** The mutations in the logs of a replica that its engine is not known to have on stable storage. */
class LoggedMutations {
  readonly damage: string[] = [];
  readonly warning: string | undefined;
  readonly #remains: Remains;
  readonly #mutations = new Map<number, LoggedRecord>();
  /** The last record that was found, or that a segment names as the one before it. */
  #lastSequence = 0;

  constructor(remains: Remains, sharedLogDir: string | undefined) {
    this.#remains = remains;
    const { path, logDir } = remains;
    if (logDir === "") {
      this.warning =
        "An engine directory may lack the last writes; name its replica directory to read the logs too";
      return;
    }
    const shared = findSharedLogs(path, sharedLogDir);
    this.warning = shared.warning;
    if (shared.problem !== undefined) this.damage.push(shared.problem);
    // These come first, because a running server deletes a segment once the private logs have its records.
    const newest = shared.dirs.flatMap((dir) => this.#readShared(dir));
    // What shared logs had of a replica that was moved aside may be missing in its own, or be damaged there.
    const records = [...this.#read(logDir), ...this.#read(asideLogDir({ path })), ...newest];
    let last = 0;
    for (const record of records.sort((a, b) => a.sequence - b.sequence)) {
      if (record.sequence > last) this.#take(record);
      last = record.sequence;
    }
    const [found, synced] = [this.#lastSequence, remains.syncedSequence];
    if (found >= synced) return;
    this.damage.push(
      `The replica's log ends at record ${found}, but record ${synced} had been synced`,
    );
  }

  /** Records that count, and what is damaged. */
  #read(dir: string): LoggedRecord[] {
    const indexes = listSegments(diskFiles, dir);
    return indexes.flatMap((index) => {
      const path = segmentPath(dir, index);
      const name = path.slice(this.#remains.path.length + 1);
      try {
        this.#reached(readSegmentHead(diskFiles, path)?.previousSequence ?? 0);
        return recordsOf(path, index === indexes.at(-1)).filter((record) => {
          const { kind, offset, problem, generation, sequence, decree } = record;
          if (kind === "damage") this.damage.push(`Replica's ${name} at ${offset}: ${problem}`);
          if (kind === "damage" || generation !== this.#remains.generation) return false;
          this.#reached(sequence);
          return kind === "ballot" || decree > this.#remains.durable;
        });
      } catch (error) {
        this.damage.push(`Replica's ${name}: ${messageOf(error)}`);
        return [];
      }
    });
  }

  /** The replica's records in a shared log. Any corruption there may have destroyed one of them. */
  #readShared(dir: string): LoggedRecord[] {
    const { partition, generation, durable } = this.#remains;
    if (partition === undefined) return [];
    const indexes = listSegments(diskFiles, dir);
    return indexes.flatMap((index) => {
      const path = segmentPath(dir, index);
      try {
        return recordsOf(path, index === indexes.at(-1), partition).filter((record) => {
          const { kind, offset, problem } = record;
          if (kind === "damage") this.damage.push(`Shared log ${path} at ${offset}: ${problem}`);
          if (kind === "damage" || record.generation !== generation) return false;
          this.#reached(record.sequence);
          return kind === "ballot" || record.decree > durable;
        });
      } catch (error) {
        if (diskFiles.exists(path)) this.damage.push(`Shared log ${path}: ${messageOf(error)}`);
        return [];
      }
    });
  }

  #reached(sequence: number): void {
    this.#lastSequence = Math.max(this.#lastSequence, sequence);
  }

  #take(record: LoggedRecord): void {
    const { kind, ballot, decree, committed } = record;
    if (kind === "mutation") this.#mutations.set(decree, record);
    else if (kind === "ballot" && committed >= 0) {
      // What was never confirmed, and another primary did not know.
      for (const [later, { ballot: older }] of this.#mutations) {
        if (later > committed && older < ballot) this.#mutations.delete(later);
      }
    }
  }

  /**
   * Their operations. What the engine has applied is among them as far as nothing is missing up to the newest:
   * over a later value of the engine an older one must not come.
   */
  since(applied: number): WriteBatch {
    const decrees = [...this.#mutations.keys()].sort((a, b) => b - a);
    const newest = decrees[0] ?? 0;
    let whole = newest >= applied ? newest + 1 : Infinity;
    while (this.#mutations.has(whole - 1)) whole--;
    const ingested = decrees.find((decree) => this.#mutations.get(decree)!.load !== undefined) ?? 0;
    if (ingested > applied) {
      const { load } = this.#mutations.get(ingested)!;
      this.damage.push(
        `The rows of bulk load ${load} have not been ingested yet; they are in part.${load}`,
      );
    }
    // Tables that were taken in are newer than what was written before.
    const used = decrees.filter((decree) => {
      return decree > applied || (decree >= whole && decree > ingested);
    });
    // The one before it is neither here nor in the engine.
    if (whole <= newest && whole - 1 > Math.max(applied, this.#remains.durable)) {
      this.damage.push(`The replica's log lacks mutation ${whole - 1}`);
    }
    return WriteBatch.from(used.reverse().flatMap((decree) => this.#mutations.get(decree)!.ops));
  }
}

/** What is left of a replica's directory: where its rows and its log are, also when the manifest no longer says so. */
interface Remains {
  readonly path: string;
  /** Directory of the engine; "" = it is gone. */
  readonly engineDir: string;
  /** Directory of the replica's own log; "" = it never had one. */
  readonly logDir: string;
  /** Absent if neither the manifest nor the name of the directory has it. */
  readonly partition?: PartitionId | undefined;
  readonly generation: number;
  /** The engine certainly has what was written up to this decree; 0 = not known. */
  readonly durable: number;
  /** The log had so many records at least. */
  readonly syncedSequence: number;
  /** Whether a row is of this partition, and not of the one that it was before a split. */
  readonly shows: (key: Uint8Array) => boolean;
  /** What is missing, in words. */
  readonly damage: readonly string[];
}

/** @param given Directory of a replica, or of an engine alone. @throws {Error} If it is neither. */
function findRemains(given: string): Remains {
  const path = absolutePath(given).replace(/\/+$/, "");
  if (!diskFiles.exists(path)) throw new Error(`There is no directory "${given}"`);
  const names = diskFiles.list(path);
  const newest = (kind: string) => Math.max(0, ...names.map((name) => numberIn(name, kind)));
  const [engine, log] = [newest("data"), newest("log")];
  const unknown = { generation: log, durable: 0, syncedSequence: 0, shows: () => true };
  const isEngine = names.some((name) => name === "CURRENT" || name.endsWith(".ldb"));
  if (isEngine) return { ...unknown, path, engineDir: path, logDir: "", damage: [] };
  if (engine + log === 0 && !names.includes("manifest")) {
    throw new Error(
      `"${given}" is neither an engine directory (data.N) nor a replica directory: ` +
        "name one such as DATA_DIR/replicas/2.3",
    );
  }
  const manifest = manifestAt(path);
  if (typeof manifest === "string") {
    // A start removes what is older, unless the replica does not open.
    const engineDir = engine === 0 ? "" : enginePath(path, engine);
    const partition = parsePartition(basename(path).split(".", 2).join("."));
    return {
      ...unknown,
      path,
      partition,
      engineDir,
      logDir: logPath(path, log),
      damage: [manifest],
    };
  }
  const { generation, durable, syncedSequence, foreign, partition, partitionCount } = manifest;
  const engineDir = enginePath(path, engineNumber(manifest));
  const isThere = diskFiles.exists(engineDir) && !lacksEngine(diskFiles, engineDir, durable);
  return {
    path,
    engineDir: isThere ? engineDir : "",
    logDir: logPath(path, generation),
    partition,
    generation,
    durable,
    syncedSequence,
    shows: (key) => foreign !== true || ownsKey(key, indexOf(partition), partitionCount),
    damage: [],
  };
}

function numberIn(name: string, kind: string): number {
  const [, found, number] = /^(data|log)\.(\d+)$/.exec(name) ?? [];
  return found === kind ? Number(number) : 0;
}

function manifestAt(path: string): Manifest | string {
  try {
    return readManifest(diskFiles, `${path}/manifest`);
  } catch (error) {
    return messageOf(error);
  }
}
