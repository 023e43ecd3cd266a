// S12 at the moment in which a server removes a segment of a log: a restart would not miss its records. Faults alone seldom
// show that, for the power must fail before the next sync or ballot makes up for the segment.

import type { Files } from "../../src/base/files.ts";
import { parsePartition, type PartitionId } from "../../src/base/ids.ts";
import { decodeMutation } from "../../src/schema/mutation.ts";
import { type LogRecord, RecordKind } from "../../storage/wal/log.ts";
import { decodeBallot } from "../../storage/wal/log_format.ts";
import { readSegment } from "../../storage/wal/log_reader.ts";
import { listSegments, segmentPath } from "../../storage/wal/log_segments.ts";
import { logPath, readManifest } from "../../storage/replicas/replica_dir.ts";
import type { ReplicaStore } from "../../storage/replicas/replica_store.ts";
import { Violation } from "./env.ts";

/** The store of a replica that is open. */
type StoreOf = (partition: PartitionId) => ReplicaStore | undefined;

/** @returns What is wrong with the removal of a file; `undefined` = nothing, or it is no segment. */
export function removalProblem(
  files: Files,
  path: string,
  storeOf: StoreOf,
): Violation | undefined {
  if (!/\/log\.\d{10,}$/.test(path) || !files.exists(path)) return undefined;
  return path.includes("/shared.")
    ? sharedProblem(files, path, storeOf)
    : privateProblem(files, path, storeOf);
}

/** Each record of a living replica is synced in its private log. */
function sharedProblem(files: Files, path: string, storeOf: StoreOf): Violation | undefined {
  for (const { partition, generation, sequence } of recordsOf(files, path)) {
    const store = storeOf(partition);
    if (store?.generation !== generation || sequence <= store.covered(generation)) continue;
    const details = { path, partition, generation, sequence };
    return new Violation("S12", "The only synced copy of a record is removed", details);
  }
  return undefined;
}

/** The manifest, or a later segment, has the largest ballot. */
function privateProblem(files: Files, path: string, storeOf: StoreOf): Violation | undefined {
  const partition = parsePartition(path.split("/").at(-3)!);
  const store = partition === undefined ? undefined : storeOf(partition);
  const dir = store && logPath(store.path, store.generation);
  if (store === undefined || dir === undefined || !path.startsWith(`${dir}/`)) return undefined;
  const ballot = largestBallot(files, path);
  if (ballot <= readManifest(files, `${store.path}/manifest`).ballot) return undefined;
  const others = listSegments(files, dir).map((index) => segmentPath(dir, index));
  if (others.some((other) => other !== path && largestBallot(files, other) >= ballot)) {
    return undefined;
  }
  return new Violation("S12", "The only record of a ballot is removed", { path, ballot });
}

function largestBallot(files: Files, path: string): number {
  const ballotOf = ({ kind, payload }: LogRecord) =>
    (kind === RecordKind.BALLOT ? decodeBallot(payload) : decodeMutation(payload))?.ballot ?? 0;
  return recordsOf(files, path).reduce((most, record) => Math.max(most, ballotOf(record)), 0);
}

function recordsOf(files: Files, path: string): LogRecord[] {
  const all: LogRecord[] = [];
  const input = { bytes: files.readFile(path), path, last: true, headSyncedFirst: false };
  readSegment(input, { block: (records) => all.push(...records) });
  return all;
}
