// What shared logs have of replicas that a server gave up: their private logs may lack the end of it. Before shared logs
// of an earlier start are given back it is copied into a log beside those replicas, from where it comes back with them
// (replica_restore.ts). Invariant: such a copy has its name when it is whole and on stable storage, and is not made
// twice. docs/internals/storage.md, "Quarantined replicas".

import type { Files } from "../../src/base/files.ts";
import { formatPartition, type PartitionId } from "../../src/base/ids.ts";
import type { StoragePlan } from "./data_dir.ts";
import type { LogRecord } from "../wal/log.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import { listSharedLogs } from "./log_dir.ts";
import { SegmentKind } from "../wal/log_format.ts";
import { readLog } from "../wal/log_segments.ts";
import { asideLogDir, LogCopy } from "./log_copy.ts";
import { listAside, listReplicas, replicasDir, sharedLogDir } from "./replica_dir.ts";

/** Every shared log that was there at the start. */
export function sharedLogsOf(
  files: Files,
  { logDir, formerLogDirs }: Pick<StoragePlan, "logDir" | "formerLogDirs">,
): string[] {
  return [...formerLogDirs, logDir].flatMap((dir) =>
    listSharedLogs(files, dir).map((shard) => sharedLogDir(dir, shard))
  );
}

/**
 * Copies what belongs to replicas that were moved aside as damaged and have no such log yet. Only while nothing writes to
 * the shared logs.
 *
 * @param isIncomplete A data directory is missing: records of replicas that are nowhere here are kept as well.
 * @returns For how many replicas something was kept.
 * @throws {FilesError}
 */
export async function keepAsideLogs(
  files: Files,
  plan: Pick<StoragePlan, "incarnation" | "dataDirs" | "logDir" | "formerLogDirs">,
  isIncomplete: boolean,
): Promise<number> {
  const { dataDirs, incarnation } = plan;
  const dirs = dataDirs.map(({ path }) => path);
  const aside = dirs.flatMap((dir) => listAside(files, dir));
  const waiting = aside.filter((dir) => dir.reason === "err" && !files.exists(asideLogDir(dir)));
  if (waiting.length === 0 && !isIncomplete) return 0;
  // A new data directory has none yet.
  await makeDirDurable(files, replicasDir(dirs[0]!));
  const copies = new Map<PartitionId, LogCopy[]>();
  const add = (partition: PartitionId, path: string) => {
    const others = copies.get(partition) ?? [];
    copies.set(partition, [...others, new LogCopy(files, asideLogDir({ path }))]);
  };
  for (const { partition, path } of waiting) add(partition, path);
  const here = dirs.flatMap((dir) => listReplicas(files, dir));
  // What is kept of one life says nothing of the next.
  const others = aside.filter(({ reason }) => reason !== "kept");
  const known = new Set([...here, ...others.map(({ partition }) => partition)]);
  const take = (record: LogRecord) => {
    const { partition } = record;
    if (isIncomplete && !known.has(partition)) {
      known.add(partition);
      add(partition, `${replicasDir(dirs[0]!)}/${formatPartition(partition)}.log.${incarnation}`);
    }
    for (const copy of copies.get(partition) ?? []) copy.append(record);
  };
  for (const dir of sharedLogsOf(files, plan)) {
    await readLog({ files, dir, kind: SegmentKind.SHARED, repair: false }, {
      block: (records) => records.forEach(take),
    });
  }
  let kept = 0;
  for (const copy of [...copies.values()].flat()) if (await copy.finish()) kept++;
  return kept;
}
