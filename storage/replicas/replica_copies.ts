// What every copy of a partition on the disks of a stopped server holds: the one in use, and those that were moved
// aside. Each is its private log and whatever shared logs have behind the end of it. Nothing is changed that a start of
// the server would not change as well. docs/internals/storage.md, "Quarantined replicas".

import { messageOf } from "../../src/base/errors.ts";
import type { Files } from "../../src/base/files.ts";
import type { Ballot, Decree, PartitionId } from "../../src/base/ids.ts";
import { sharedLogsOf } from "./aside_log.ts";
import type { StoragePlan } from "./data_dir.ts";
import type { LogRecord } from "../wal/log.ts";
import { SegmentKind } from "../wal/log_format.ts";
import { readLog } from "../wal/log_segments.ts";
import { openPrivateLog } from "../wal/private_log.ts";
import { asideLogDir } from "./log_copy.ts";
import { type ReplayResult, ReplicaReplay } from "./replay.ts";
import {
  listAside,
  listReplicas,
  logPath,
  type Manifest,
  readManifest,
  replicaPath,
} from "./replica_dir.ts";
import { imageBallotOf } from "./stored_info.ts";

/** A directory with a replica. */
export interface ReplicaPlace {
  readonly partition: PartitionId;
  /** The data directory it is in. */
  readonly dataDir: string;
  readonly path: string;
  /** Why it was moved aside; "" = it is in use. */
  readonly aside: string;
}

/** A copy that can be read. */
export interface ReplicaCopy extends ReplicaPlace {
  readonly manifest: Manifest;
  readonly held: ReplayResult;
  /** Of the newest mutation it ever had. */
  readonly mutationBallot: Ballot;
  readonly lastDecree: Decree;
}

/** A copy that cannot be read, and why. */
export interface BrokenCopy extends ReplicaPlace {
  readonly problem: string;
}

/** Directories of replicas, in use or not. */
export function listPlaces(files: Files, dataDirs: readonly string[]): ReplicaPlace[] {
  return dataDirs.flatMap((dataDir) => [
    ...listReplicas(files, dataDir).map((partition) => {
      return { partition, dataDir, path: replicaPath(dataDir, partition), aside: "" };
    }),
    ...listAside(files, dataDir).map(({ partition, path, reason }) => {
      return { partition, dataDir, path, aside: reason };
    }),
  ]);
}

/** What shared logs have of some partitions. */
export type SharedRecords = ReadonlyMap<PartitionId, readonly LogRecord[]>;

/**
 * Reads the shared logs that the next start would read, and what was kept of them beside replicas.
 *
 * @throws {FilesError}
 */
export async function readSharedLogs(
  files: Files,
  plan: StoragePlan,
  places: readonly ReplicaPlace[],
): Promise<SharedRecords> {
  const found = new Map<PartitionId, LogRecord[]>(places.map(({ partition }) => [partition, []]));
  const kept = places.map(asideLogDir).filter((dir) => files.exists(dir));
  for (const dir of [...kept, ...sharedLogsOf(files, plan)]) {
    await readLog({ files, dir, kind: SegmentKind.SHARED, repair: false }, {
      block(records) {
        for (const record of records) {
          found.get(record.partition)?.push({ ...record, payload: record.payload.slice() });
        }
      },
    });
  }
  // Each log may have a part.
  for (const records of found.values()) records.sort((a, b) => a.sequence - b.sequence);
  return found;
}

/** Reads one copy. */
export async function readCopy(
  files: Files,
  place: ReplicaPlace,
  shared: SharedRecords,
): Promise<ReplicaCopy | BrokenCopy> {
  try {
    const manifest = readManifest(files, `${place.path}/manifest`);
    const { generation, durable, info } = manifest;
    const recovery = new ReplicaReplay(manifest);
    const opened = await openPrivateLog(
      { files, dir: logPath(place.path, generation), generation },
      (record) => recovery.privateRecord(record),
    );
    recovery.privateEnd(opened);
    let { lastSequence } = opened.log;
    await opened.log.close();
    for (const record of shared.get(place.partition) ?? []) {
      // Behind a gap nothing can be used.
      if (record.generation !== generation || record.sequence !== lastSequence + 1) continue;
      if (recovery.sharedRecord(record)) lastSequence++;
    }
    const held = recovery.result();
    const mutationBallot = Math.max(held.mutationBallot, imageBallotOf(info));
    const lastDecree = held.mutations.at(-1)?.decree ?? durable;
    return { ...place, manifest, held, mutationBallot, lastDecree };
  } catch (error) {
    return { ...place, problem: messageOf(error) };
  }
}
