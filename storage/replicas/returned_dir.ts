// Reviews the replicas in a data directory that works again after a running server went on without it. Invariant: a replica
// that stays in place has, on stable storage, every record that it acknowledged. docs/internals/storage.md, "Abandoned replicas".

import { type Files, FilesError } from "../../src/base/files.ts";
import { formatPartition, type PartitionId } from "../../src/base/ids.ts";
import { type FailedLog, repairLogs } from "./repair_logs.ts";
import {
  type AsideReason,
  LayoutError,
  listReplicas,
  moveReplicaAside,
  ReplicaDir,
} from "./replica_dir.ts";

/** What a shard knows of a replica that it finds. */
export type Finding =
  /** It was abandoned in this state. */
  | FailedLog
  /** It was empty, or another replica of its partition is stored on this server now. */
  | "obsolete"
  /** The shard has no record of it, for example because the disk was absent for too long. */
  | "unknown"
  /** It belongs to another shard. */
  | "foreign";

/** The parameters of {@link reviewDir}. */
export interface ReviewOptions {
  readonly files: Files;
  readonly dataDir: string;
  /** Nothing may delete its segments during the review. */
  readonly sharedLog: string;
  readonly findingOf: (partition: PartitionId) => Finding;
  readonly onQuarantined: (partition: PartitionId, reason: string) => void;
  /** Unix seconds. */
  readonly timestamp: number;
}

/**
 * Completes the logs of the replicas that are intact, and moves the others aside. It can be repeated.
 *
 * @returns The partitions whose replicas stay.
 * @throws {FilesError} If the disk still fails.
 */
export async function reviewDir(options: ReviewOptions): Promise<PartitionId[]> {
  const { files, dataDir, sharedLog, findingOf, onQuarantined, timestamp } = options;
  const moveAside = (partition: PartitionId, reason: AsideReason): Promise<unknown> =>
    moveReplicaAside(files, dataDir, partition, { reason, timestamp });
  const quarantine = async (partition: PartitionId, reason: string): Promise<void> => {
    await moveAside(partition, "err");
    onQuarantined(partition, reason);
  };
  const candidates: (FailedLog & { readonly dataDir: string })[] = [];
  for (const partition of listReplicas(files, dataDir)) {
    const finding = findingOf(partition);
    if (finding === "foreign") continue;
    if (finding === "obsolete") await moveAside(partition, "gar");
    else if (finding === "unknown") {
      await quarantine(partition, "The server no longer has the log records that complete it");
    } else if (finding.generation === generationOf(options, partition)) {
      candidates.push({ ...finding, dataDir });
    } else await quarantine(partition, "It is not the replica that was lost with its disk");
  }
  const intact: PartitionId[] = [];
  for (const [partition, { outcome, reason }] of await repairLogs(files, sharedLog, candidates)) {
    if (outcome === "repaired") intact.push(partition);
    else if (outcome === "corrupt") await quarantine(partition, reason);
    else throw new FilesError("io", `Replica ${formatPartition(partition)}: ${reason}`);
  }
  return intact;
}

function generationOf(
  { files, dataDir }: ReviewOptions,
  partition: PartitionId,
): number | undefined {
  try {
    return ReplicaDir.open(files, dataDir, partition).manifest.generation;
  } catch (error) {
    if (error instanceof LayoutError && error.kind === "unreadable") return undefined;
    throw error;
  }
}
