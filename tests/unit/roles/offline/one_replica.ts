// The stage of every_file_test.ts: the data directory of a server with the only copy of a partition, as a crash or an end
// in order leaves it, and what the next starts and local_export make of it.

import { EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { SILENT } from "../../../../src/observe/logger.ts";
import { encodeKey, USER_KEYS_END } from "../../../../src/schema/key_format.ts";
import { decodeMutation, encodeMutation } from "../../../../src/schema/mutation.ts";
import { type BodyOp, encodeBody, readBody } from "../../../../src/schema/mutation_body.ts";
import { encodeValue, userDataOf } from "../../../../src/schema/value_format.ts";
import { ReplicaRescue } from "../../../../roles/offline/offline_rescue.ts";
import { openStored } from "../../../../roles/replica/shard/shard_replicas.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import type { SharedLog } from "../../../../storage/wal/log.ts";
import { applyOps } from "../../../../storage/rows/apply.ts";
import { keepAsideLogs } from "../../../../storage/replicas/aside_log.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import {
  recoverShard,
  removeForeignSharedLogs,
} from "../../../../storage/replicas/recover_shard.ts";
import { GenerationSource, sharedLogDir } from "../../../../storage/replicas/replica_dir.ts";
import { ReplicaPlaces } from "../../../../storage/replicas/replica_places.ts";
import type { OpenedReplica, ReplicaStore } from "../../../../storage/replicas/replica_store.ts";
import { StoredReplicas } from "../../../../storage/replicas/stored_replicas.ts";
import { tableInfo } from "../../../support/table_info.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

export const P = partitionId(1, 0);
/** Decrees of checkpoints; what comes behind is in logs only. */
const CHECKPOINTS = [20, 40];
export const DURABLE = 40;
export const LAST = 60;
/** The private log was not written any more from here on. */
export const SHARED_ONLY = 58;
/** LevelDB gets rows a little later than logs: from here on it had nothing when the server crashed. */
const BEHIND = 50;
const ROWS_OF_DECREE = 4;

/** Values by key. */
export type Rows = Map<string, string>;

/** A row of a decree: it says where it comes from, and stands in every file that has it. */
const valueOf = (decree: number, i: number) => `<${decree}.${i}>${"-".repeat(40)}`;

/** What a mutation writes: new rows, a newer value of an older row, and the end of another one. */
function opsOf(decree: number): { name: string; value: string | undefined }[] {
  const name = (d: number, i: number) => `row ${String(d).padStart(3, "0")} ${i}`;
  const rows = Array.from({ length: ROWS_OF_DECREE }, (_, i) => {
    return { name: name(decree, i), value: valueOf(decree, i) as string | undefined };
  });
  if (decree > 10) rows.push({ name: name(decree - 10, 0), value: valueOf(decree, 9) });
  if (decree > 10) rows.push({ name: name(decree - 10, 1), value: undefined });
  return rows;
}

/** What all acknowledged writes leave. @param last The last of them. */
export function written(last = LAST): Rows {
  const rows: Rows = new Map();
  for (let decree = 1; decree <= last; decree++) {
    for (const { name, value } of opsOf(decree)) {
      if (value === undefined) rows.delete(name);
      else rows.set(name, value);
    }
  }
  return rows;
}

/** Everything that a server has open. */
interface Server {
  readonly dirs: DataDirs;
  readonly stores: StoredReplicas;
  readonly sharedLog: SharedLog;
  readonly opened: OpenedReplica | undefined;
  /** Why the replica is not used; "" = it is. */
  readonly problem: string;
}

/** What a replica server does before it listens. @param start Its number. */
export async function start(dir: string, start: number): Promise<Server> {
  const files = diskFiles;
  const dirs = await DataDirs.open(files, [{ tag: "data1", path: dir }], {
    logDir: "",
    nowSeconds: 1000 * start,
  });
  try {
    const { plan } = dirs;
    const segments = { sharedSegmentBytes: 3000, privateSegmentBytes: 2000 };
    const found = await recoverShard({
      ...{ files, storage: plan, shard: 0, shardCount: 1, incarnation: plan.incarnation },
      ...{ fsync: "group", ...segments },
    });
    const stores = new StoredReplicas({
      files,
      disks: new ReplicaPlaces({ files, dirs: plan.dataDirs, reserveBytes: 0 }),
      sharedLog: sharedLogDir(plan.logDir, 0),
      generations: new GenerationSource(plan.incarnation),
      openEngine: (path, state) =>
        openLevelEngine(path, { compression: false, createIfMissing: state === "new" }),
      privateSegmentBytes: segments.privateSegmentBytes,
      privateReserveBytes: 0,
    }, () => start * 1e6);
    let problem = "";
    for (const { partition, dataDir, reason } of found.condemned) {
      problem = reason;
      await stores.moveAside(partition, "err", dataDir);
    }
    await keepAsideLogs(files, plan, false);
    await dirs.recovered();
    await removeForeignSharedLogs(files, plan, 1);
    let opened: OpenedReplica | undefined;
    for (const replica of found.replicas) {
      const log = (text: string, details: unknown) =>
        problem = `${text} ${JSON.stringify(details)}`;
      const one = await openStored(stores, replica, { ...SILENT, error: log });
      if (typeof one !== "string") opened = one;
      else await replica.privateLog.close();
    }
    return { dirs, stores, sharedLog: found.sharedLog, opened, problem };
  } catch (error) {
    await dirs.close(false);
    throw error;
  }
}

/** Ends a server in order. Everything is in private logs then, and shared ones go as they do in a server. */
export async function stop({ dirs, sharedLog, opened }: Server): Promise<void> {
  await opened?.store.syncLog();
  const covered = (_partition: number, generation: number) =>
    opened?.store.covered(generation) ?? Infinity;
  await sharedLog.collect(covered);
  await opened?.store.close();
  await sharedLog.close();
  await dirs.close(true);
}

/** @returns What the engine is to get. */
async function write(store: ReplicaStore, sharedLog: SharedLog, decree: number) {
  const body = encodeBody(
    [],
    opsOf(decree).map(({ name, value }) => {
      const key = encodeKey(utf8("h"), utf8(name));
      return { key, value: value === undefined ? undefined : encodeValue(utf8(value), 0, 1) };
    }),
  );
  const head = { ballot: 1, decree, lastCommitted: decree - 1, timestampUs: decree };
  const payload = encodeMutation({ ...head, body });
  const durable = new Promise<void>((resolve) => sharedLog.onDurable = () => resolve());
  sharedLog.append(store.append({ kind: "mutation", decree, payload }));
  await durable;
  return applyOps([decodeMutation(payload)!], decree - 1);
}

/**
 * Makes the directory of a server that was stopped, and one of a server that has crashed.
 *
 * @param dir Where it was; nothing is there any more afterwards.
 */
export async function makeDirs(dir: string): Promise<{ crashed: string; stopped: string }> {
  Deno.mkdirSync(dir);
  const server = await start(dir, 1);
  const { store } = await server.stores.create(P, tableInfo({ maxReplicaCount: 1 }));
  server.sharedLog.append(store.append({ kind: "ballot", ballot: 1, reconcileEnd: 0 }));
  const late: Iterable<BodyOp>[] = [];
  for (let decree = 1; decree <= LAST; decree++) {
    const ops = await write(store, server.sharedLog, decree);
    if (decree < BEHIND) await store.engine.write(WriteBatch.from(ops));
    else late.push(ops);
    if (decree < SHARED_ONLY) store.writeLog();
    if (decree % 5 === 0 && decree < SHARED_ONLY) await store.syncLog();
    if (!CHECKPOINTS.includes(decree)) continue;
    await store.checkpoint({ decree, ballot: 1, sessions: EMPTY });
    await server.sharedLog.collect((_partition, generation) => store.covered(generation));
  }
  const [crashed, stopped] = [`${dir}.crashed`, `${dir}.stopped`];
  copy(dir, crashed);
  for (const ops of late) await store.engine.write(WriteBatch.from(ops));
  await stop({ ...server, opened: { store } as OpenedReplica });
  Deno.renameSync(dir, stopped);
  return { crashed, stopped };
}

export function copy(from: string, to: string): void {
  Deno.mkdirSync(to);
  for (const { name, isDirectory } of Deno.readDirSync(from)) {
    if (isDirectory) copy(`${from}/${name}`, `${to}/${name}`);
    else Deno.copyFileSync(`${from}/${name}`, `${to}/${name}`);
  }
}

/** Paths of all files and directories, below the directory; those of directories end in "/". */
export function pathsIn(dir: string, below = ""): string[] {
  return [...Deno.readDirSync(`${dir}/${below}`)].flatMap(({ name, isDirectory }) => {
    const path = `${below}${name}/`;
    return isDirectory ? [path, ...pathsIn(dir, path)] : [below + name];
  }).sort();
}

/** What an opened replica serves: its engine, and over it what its logs have. */
export async function served({ store, recovered }: OpenedReplica): Promise<Rows> {
  const rows: Rows = new Map();
  const range = store.engine.range({ lt: USER_KEYS_END });
  const entries = await range.next(10_000).finally(() => range.close());
  for (const [key, value] of entries) put(rows, key, value);
  for (const { body } of recovered.tail) {
    readBody(body, {
      put: (key, value) => put(rows, key, value),
      remove: (key) => void rows.delete(nameOf(key)),
    });
  }
  return rows;
}

function nameOf(key: Uint8Array): string {
  return fromUtf8(key.subarray(3));
}

function put(rows: Rows, key: Uint8Array, stored: Uint8Array): void {
  rows.set(nameOf(key), fromUtf8(userDataOf(stored)));
}

/** What local_export brings of every directory that the partition has. */
export async function rescued(dir: string): Promise<{ rows: Rows; damage: string[] }> {
  const rows: Rows = new Map();
  const damage: string[] = [];
  for (const { name } of Deno.readDirSync(`${dir}/replicas`)) {
    const rescue = new ReplicaRescue(`${dir}/replicas/${name}`);
    for await (const batch of rescue.batches()) {
      for (const { sortKey, value } of batch) rows.set(fromUtf8(sortKey), fromUtf8(value));
    }
    damage.push(...rescue.damage);
  }
  return { rows, damage };
}

/** Which files have a decree's rows, so that each can be read if any of them is whole. */
export function holdersOf(dir: string): (value: string) => string[] {
  const files = pathsIn(dir).filter((path) => !path.endsWith("/"));
  const texts = files.map((path) => {
    return [path, new TextDecoder("latin1").decode(Deno.readFileSync(`${dir}/${path}`))] as const;
  });
  return (value) => texts.filter(([, text]) => text.includes(value)).map(([path]) => path);
}
