// Completes the private logs of replicas that a running server closed after an I/O error, by the rules of a restart. Invariant:
// a repaired log holds, on stable storage, every record that its replica acknowledged. docs/internals/storage.md, "I/O errors".

import { type Files, FilesError, isNoSpace } from "../../src/base/files.ts";
import type { PartitionId } from "../../src/base/ids.ts";
import { EngineError } from "../engine/engine.ts";
import { probeDir } from "../fs/probe_dir.ts";
import type { PrivateLog } from "../wal/log.ts";
import { SegmentKind } from "../wal/log_format.ts";
import { readLog } from "../wal/log_segments.ts";
import { openPrivateLog } from "../wal/private_log.ts";
import { appendKept, type KeptLog } from "./kept_log.ts";
import { ReplicaReplay } from "./replay.ts";
import { LayoutError, ReplicaDir, savedLogOf } from "./replica_dir.ts";

/** Whether the operating system refused a call of an engine or on a file. That proves nothing about the stored data. */
export function isIoError(error: unknown): boolean {
  return (error instanceof EngineError || error instanceof FilesError) && error.kind === "io";
}

/** A closed replica, none of whose records is still queued in the shared log. */
export interface FailedLog {
  readonly partition: PartitionId;
  readonly generation: number;
  /** Its private log was synced up to this sequence. */
  readonly sequence: number;
  /** The records that were copied out of the shared log when the replica was abandoned. */
  readonly kept?: KeptLog | undefined;
}

/**
 * - `repaired`: the replica can be opened.
 * - `diskFails`: its disk is failing or full.
 * - `filesFail`: its disk works, but its own files do not.
 * - `corrupt`: acknowledged records may be missing.
 */
export interface LogRepair {
  readonly outcome: "repaired" | "diskFails" | "filesFail" | "corrupt";
  readonly reason: string;
}

interface OpenLog {
  readonly log: PrivateLog;
  readonly replay: ReplicaReplay;
}

type PlacedLog = FailedLog & { readonly dataDir: string };

/** Reads the shared log once for all replicas. @throws {FilesError} If the shared log cannot be read. */
export async function repairLogs(
  files: Files,
  sharedLog: string,
  failed: readonly PlacedLog[],
): Promise<Map<PartitionId, LogRepair>> {
  const repairs = new Map<PartitionId, LogRepair>();
  const open = new Map<PartitionId, OpenLog>();
  try {
    for (const [dataDir, logs] of Map.groupBy(failed, (one) => one.dataDir)) {
      // Opening a log cuts off an unreadable tail, so a failing disk is left alone.
      const reason = await probeDir(files, dataDir).then(() => "", String);
      for (const one of logs) {
        try {
          if (reason === "") open.set(one.partition, await openLog(files, one));
          else repairs.set(one.partition, { outcome: "diskFails", reason });
        } catch (error) {
          repairs.set(one.partition, failureOf(error));
        }
      }
    }
    if (open.size > 0) await appendShared(files, sharedLog, open);
  } finally {
    for (const [partition, one] of open) {
      repairs.set(partition, await closeLog(one).catch(failureOf));
    }
  }
  return repairs;
}

async function openLog(files: Files, failed: PlacedLog): Promise<OpenLog> {
  const { manifest, logPath: dir } = ReplicaDir.open(files, failed.dataDir, failed.partition);
  const { generation } = manifest;
  const synced = generation === failed.generation ? failed.sequence : 0;
  const syncedSequence = Math.max(manifest.syncedSequence, synced);
  const replay = new ReplicaReplay({ ...manifest, syncedSequence }, { bytes: 0 });
  const opened = await openPrivateLog(
    { files, dir, generation, ...savedLogOf(manifest) },
    (record) => replay.privateRecord(record),
  );
  replay.privateEnd(opened);
  const { log } = opened;
  if (failed.kept !== undefined) {
    await appendKept(files, failed.kept, log, replay).catch(async (error: unknown) => {
      await log.close();
      throw error;
    });
  }
  return { log, replay };
}

async function appendShared(
  files: Files,
  dir: string,
  open: ReadonlyMap<PartitionId, OpenLog>,
): Promise<void> {
  await readLog({ files, dir, kind: SegmentKind.SHARED, repair: false }, {
    block(records) {
      for (const record of records) {
        const one = open.get(record.partition);
        if (one?.replay.sharedRecord(record)) one.log.append(record);
      }
    },
    damage: (damage) => open.forEach(({ replay }) => replay.sharedDamage(damage)),
  });
  for (const { replay } of open.values()) replay.sharedEnd();
}

async function closeLog({ log, replay }: OpenLog): Promise<LogRepair> {
  await log.sync().finally(() => log.close());
  const { condemned } = replay.result();
  return { outcome: condemned === undefined ? "repaired" : "corrupt", reason: condemned ?? "" };
}

function failureOf(error: unknown): LogRepair {
  if (error instanceof LayoutError) return { outcome: "corrupt", reason: error.message };
  if (!(error instanceof FilesError)) throw error;
  return { outcome: isNoSpace(error) ? "diskFails" : "filesFail", reason: error.message };
}
