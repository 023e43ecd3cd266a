// Files of a server read without the server: replica directories, engines, logs. Loaded only by the commands that
// need it, so that other commands do not wait for the storage engine. Invariant: nothing is changed that a start of
// the server would not change as well; an engine that a server has open is refused. docs/internals/storage.md.

import { basename, dirname } from "node:path";
import { messageOf } from "../../src/base/errors.ts";
import { indexOf, type PartitionId } from "../../src/base/ids.ts";
import { ownsKey, USER_KEYS_END, USER_KEYS_START } from "../../src/schema/key_format.ts";
import { ingestIn } from "../../src/schema/ingest_body.ts";
import { decodeMutation } from "../../src/schema/mutation.ts";
import { readBody } from "../../src/schema/mutation_body.ts";
import { diskFiles, isDirLocked } from "../../storage/fs/disk_files.ts";
import { type Database, type Engine, EngineError } from "../../storage/engine/engine.ts";
import { LazyEngine } from "../../storage/engine/lazy_engine.ts";
import { describeLevel, openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { LINK_SUFFIX } from "../../storage/leveldb/table_links.ts";
import { RecordKind } from "../../storage/wal/log.ts";
import { decodeBallot, RECONCILE_END_NONE } from "../../storage/wal/log_format.ts";
import { readSegment } from "../../storage/wal/log_reader.ts";
import { listSegments, segmentPath } from "../../storage/wal/log_segments.ts";
import {
  lacksEngine,
  listAside,
  listReplicas,
  readChecked,
  readManifest,
  replicaPath,
  replicasDir,
} from "../../storage/replicas/replica_dir.ts";
import { MergingIterator } from "../../storage/engine/iterators.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** What lies in a data directory for one replica. */
export interface ReplicaFiles {
  readonly name: string;
  readonly path: string;
  /** "" = in use; otherwise why it was moved aside. */
  readonly aside: string;
  /** Of its manifest; `undefined` with a problem. */
  readonly manifest: Readonly<Record<string, unknown>> | undefined;
  readonly problem: string;
  readonly engineBytes: number;
  readonly logBytes: number;
}

function isDir(path: string): boolean {
  try {
    return Deno.statSync(path).isDirectory;
  } catch {
    return false;
  }
}

function bytesIn(dir: string): number {
  let bytes = 0;
  try {
    for (const entry of Deno.readDirSync(dir)) {
      if (entry.isFile && !entry.name.endsWith(LINK_SUFFIX)) {
        bytes += Deno.statSync(`${dir}/${entry.name}`).size;
      }
    }
  } catch (error) {
    // A running server may remove files while they are counted.
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
  return bytes;
}

/** A path as the system knows it. @throws {Error} If there is nothing */
function existing(path: string): string {
  try {
    return Deno.realPathSync(path);
  } catch {
    throw new Error(`There is no file or directory "${path}"`);
  }
}

/** The replicas of a data directory, or the one whose directory is given. */
export function replicasIn(given: string): ReplicaFiles[] {
  const path = existing(given);
  if (diskFiles.exists(`${path}/manifest`)) return [replicaAt(path, "")];
  if (!isDir(replicasDir(path))) {
    throw new Error(`"${given}" is neither a data directory nor a replica directory`);
  }
  const used = listReplicas(diskFiles, path).map((partition) =>
    replicaAt(replicaPath(path, partition), "")
  );
  const aside = listAside(diskFiles, path).map((dir) => replicaAt(dir.path, dir.reason));
  return [...used, ...aside];
}

function replicaAt(path: string, aside: string): ReplicaFiles {
  const name = basename(path);
  let manifest: Record<string, unknown> | undefined;
  let problem = "";
  try {
    manifest = readChecked(diskFiles, `${path}/manifest`);
  } catch (error) {
    problem = messageOf(error);
  }
  const generation = manifest?.["generation"];
  const engine = manifest?.["engine"] ?? generation;
  return {
    name,
    path,
    aside,
    manifest,
    problem,
    engineBytes: generation === undefined ? 0 : bytesIn(`${path}/data.${engine}`),
    logBytes: generation === undefined ? 0 : bytesIn(`${path}/log.${generation}`),
  };
}

/** The directory of the engine: the one given, or that of the replica whose directory is given. */
function engineDirOf(given: string): string {
  const path = existing(given);
  if (diskFiles.exists(`${path}/CURRENT`)) return path;
  if (!diskFiles.exists(`${path}/manifest`)) {
    throw new Error(`"${given}" is neither an engine directory (data.N) nor a replica directory`);
  }
  const { generation, engine = generation } = readChecked(diskFiles, `${path}/manifest`);
  return `${path}/data.${engine}`;
}

/** Which rows of an engine belong to its partition: what it holds of another one since a split is not shown. */
export function shownIn(given: string): (key: Uint8Array) => boolean {
  const dir = engineDirOf(given);
  const manifest = `${dirname(dir)}/manifest`;
  if (!diskFiles.exists(manifest)) return () => true;
  const { foreign, partition, partitionCount } = readManifest(diskFiles, manifest);
  return foreign === true ? (key) => ownsKey(key, indexOf(partition), partitionCount) : () => true;
}

/**
 * Opens the engine of a stopped server. Close it.
 *
 * @param holdsLock The caller has locked the data directory.
 * @throws {Error} If a server has it open
 */
export async function openOffline(given: string, holdsLock = false): Promise<Database> {
  const open = (dir: string) => openLevelEngine(dir, { createIfMissing: false });
  return isUnmade(given)
    ? new LazyEngine(() => open(given))
    : await unlocked(given, open, holdsLock);
}

/** Whether it is a replica that has no row of a user, and no database yet. */
function isUnmade(given: string): boolean {
  const manifest = `${existing(given)}/manifest`;
  if (!diskFiles.exists(manifest)) return false;
  return lacksEngine(diskFiles, engineDirOf(given), readManifest(diskFiles, manifest).durable);
}

/** Statistics and tables of an engine. */
export async function describeOffline(
  given: string,
): Promise<{ readonly stats: string; readonly tables: string; readonly bytes: number }> {
  if (isUnmade(given)) return { stats: "", tables: "", bytes: 0 };
  const bytes = bytesIn(engineDirOf(given));
  return { ...await unlocked(given, describeLevel), bytes };
}

async function unlocked<T>(
  given: string,
  open: (dir: string) => Promise<T>,
  holdsLock = false,
): Promise<T> {
  const dir = engineDirOf(given);
  const inUse = new Error(
    `A server has "${dir}" open: stop it, or inspect a copy of the directory`,
  );
  // A server closes the database of an idle replica, and must be able to reopen it at any time.
  const dataDir = /^(.*)\/replicas\/\d+\.\d+\/[^/]+$/.exec(Deno.realPathSync(dir))?.[1];
  if (!holdsLock && dataDir !== undefined && await isDirLocked(dataDir)) throw inUse;
  try {
    return await open(dir);
  } catch (error) {
    throw error instanceof EngineError && error.kind === "locked" ? inUse : error;
  }
}

/** Raw rows of an engine in key order, with later writes applied. @param shows See {@link shownIn} */
export async function* rowsIn(
  engine: Engine,
  shows: (key: Uint8Array) => boolean,
  writes: WriteBatch,
  range: { gte: Uint8Array; lt: Uint8Array } = { gte: USER_KEYS_START, lt: USER_KEYS_END },
): AsyncGenerator<readonly [key: Uint8Array, stored: Uint8Array], void> {
  const rows = new MergingIterator(engine.range(range), writes, range);
  try {
    for (;;) {
      const batch = await rows.next(500);
      if (batch.length === 0) return;
      for (const row of batch) if (shows(row[0])) yield row;
    }
  } finally {
    await rows.close();
  }
}

/** One operation of a logged mutation. */
export interface LoggedOp {
  readonly key: Uint8Array;
  /** Absent: the row is removed. */
  readonly value: Uint8Array | undefined;
}

/** One line of a log. */
export interface LoggedRecord {
  readonly file: string;
  readonly offset: number;
  readonly partition: PartitionId;
  readonly generation: number;
  readonly sequence: number;
  readonly kind: "mutation" | "ballot" | "damage" | "unknown";
  readonly ballot: number;
  readonly decree: number;
  /** The primary's commit point when it sent the mutation; of a ballot the reconcile end, -1 = none. */
  readonly committed: number;
  readonly timestampUs: number;
  readonly ops: readonly LoggedOp[];
  /** Load whose tables the partition took in here, if it did. */
  readonly load?: number;
  /** Why nothing can be read here; "" for records. */
  readonly problem: string;
}

/** Segments of a log: one file, or all of a directory, or those of a replica's private log. */
export function segmentsAt(given: string): string[] {
  const path = existing(given);
  if (!isDir(path)) return [path];
  let dir = path;
  if (diskFiles.exists(`${path}/manifest`)) {
    const { generation } = readChecked(diskFiles, `${path}/manifest`);
    dir = `${path}/log.${generation}`;
  }
  const segments = listSegments(diskFiles, dir).map((index) => segmentPath(dir, index));
  if (segments.length === 0) throw new Error(`There are no log segments in "${given}"`);
  return segments;
}

/** Records of one segment, and what is damaged. @param only Selects a partition, whose records do not retain the segment. */
export function recordsOf(path: string, isLast: boolean, only?: PartitionId): LoggedRecord[] {
  const found: LoggedRecord[] = [];
  const file = basename(path);
  const bytes = diskFiles.readFile(path);
  const { head } = readSegment({ bytes, path, last: isLast, headSyncedFirst: true }, {
    block: (records, _path, offset) => {
      for (const { partition, generation, sequence, kind, decree, payload } of records) {
        if (only !== undefined && partition !== only) continue;
        const own = only === undefined ? payload : payload.slice();
        const meaning = kind === RecordKind.BALLOT ? ballotOf(own) : mutationOf(own);
        found.push({
          file,
          offset,
          partition,
          generation,
          sequence,
          decree,
          problem: "",
          ...meaning,
        });
      }
    },
    damage: ({ offset, reason }) => {
      const common = {
        ...UNKNOWN,
        file,
        offset,
        partition: 0,
        generation: 0,
        sequence: 0,
        decree: 0,
      };
      found.push({ ...common, kind: "damage", problem: reason });
    },
  });
  if (head === undefined && found.length === 0 && bytes.length > 0) {
    throw new Error(`"${path}" is not a log segment, or its header is incomplete`);
  }
  return found;
}

type Meaning = Pick<
  LoggedRecord,
  "kind" | "ballot" | "committed" | "timestampUs" | "ops" | "load"
>;

function ballotOf(payload: Uint8Array): Meaning {
  const decoded = decodeBallot(payload);
  if (decoded === undefined) return UNKNOWN;
  const { ballot, reconcileEnd } = decoded;
  const committed = reconcileEnd === RECONCILE_END_NONE ? -1 : reconcileEnd;
  return { ...UNKNOWN, kind: "ballot", ballot, committed };
}

const UNKNOWN: Meaning = { kind: "unknown", ballot: 0, committed: 0, timestampUs: 0, ops: [] };

function mutationOf(payload: Uint8Array): Meaning {
  const mutation = decodeMutation(payload);
  if (mutation === undefined) return UNKNOWN;
  const ops: LoggedOp[] = [];
  const { ballot, lastCommitted, timestampUs, body } = mutation;
  const found = { kind: "mutation", ballot, committed: lastCommitted, timestampUs, ops } as const;
  const ingest = ingestIn(body);
  if (ingest !== undefined) return { ...found, load: ingest.load };
  readBody(body, {
    put: (key, value) => void ops.push({ key, value }),
    remove: (key) => void ops.push({ key, value: undefined }),
  });
  return found;
}
