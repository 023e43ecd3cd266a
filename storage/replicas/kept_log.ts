// What the shared log of a running server has of replicas that the server gave up: their disk or their log failed, and
// their own logs may lack the end. It is kept beside the other replicas as long as no other server holds it, so that the shared
// log need not be, and so that a replica whose disk comes back is whole again. Invariants: such a directory has its name
// when everything in it is on stable storage; a replica counts as whole only with every record up to the one it names.
// docs/internals/storage.md, "Abandoned replicas".

import { dirname } from "node:path";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Files, isNoFile } from "../../src/base/files.ts";
import { formatPartition, type PartitionId, tableOf } from "../../src/base/ids.ts";
import { readTable, tableValue } from "../../src/schema/table_record.ts";
import { type ReplicaReport, replicaReport, type TableInfo } from "../../src/schema/types.ts";
import { makeDirDurable, requireDataDir } from "../fs/durable_dir.ts";
import type { LogRecord, PrivateLog } from "../wal/log.ts";
import { SegmentKind } from "../wal/log_format.ts";
import { listSegments, readLog, readOldSegment, segmentPath } from "../wal/log_segments.ts";
import { asideLogDir, LogCopy } from "./log_copy.ts";
import type { ReplicaReplay } from "./replay.ts";
import { encodeChecked, LayoutError, listAside, readChecked, replicasDir } from "./replica_dir.ts";

/** A replica that was given up. */
export interface GivenUp {
  /** Life of its state. */
  readonly generation: number;
  /** It had every record up to this one on stable storage. */
  readonly sequence: number;
  /** What it held. */
  readonly report: ReplicaReport;
  readonly table: TableInfo;
}

/** One whose log is kept. */
export interface KeptLog extends GivenUp {
  readonly path: string;
}

const REPORT_KEYS = [
  ...["partition", "ballot", "status", "committed", "lastPrepared", "maxPrepared", "durable"],
  ...["applied", "bytes", "disk", "mutationBallot", "restarted"],
] as readonly (keyof ReplicaReport)[];

/**
 * Copies what a shared log has of replicas without writes; others may go on writing there. Durable when
 * it resolves.
 *
 * @param lost With the data directory that takes the copy.
 * @param timestamp Unix seconds.
 * @throws {FilesError} Then nothing is kept.
 */
export async function keepLogs(
  files: Files,
  sharedLog: string,
  lost: readonly Lost[],
  timestamp: number,
): Promise<{ readonly kept: KeptLog[]; readonly bytes: number }> {
  const dirs = [...new Set(lost.map(({ dataDir }) => replicasDir(dataDir)))];
  for (const { dataDir } of lost) requireDataDir(files, dataDir);
  // A new data directory has none yet.
  for (const dir of dirs) await makeDirDurable(files, dir);
  const copies = lost.map((one) => new Copying(files, one, timestamp));
  try {
    await copyRecords(files, sharedLog, copies);
    const kept: KeptLog[] = [];
    for (const copy of copies) kept.push(await copy.finish());
    for (const { path } of kept) files.rename(`${path}.new`, path);
    for (const dir of dirs) await files.syncDir(dir);
    return { kept, bytes: copies.reduce((sum, { log }) => sum + log.bytes, 0) };
  } catch (error) {
    for (const copy of copies) copy.undo();
    throw error;
  }
}

/** A replica and the data directory that takes its log. */
type Lost = GivenUp & { readonly dataDir: string };

/** A log on its way. */
class Copying {
  readonly log: LogCopy;
  readonly #files: Files;
  readonly #lost: Lost;
  readonly #path: string;
  #sequence: number;

  constructor(files: Files, lost: Lost, timestamp: number) {
    this.#files = files;
    this.#lost = lost;
    this.#sequence = lost.sequence;
    this.#path = freePath(files, lost.dataDir, lost.report.partition, timestamp);
    files.remove(`${this.#path}.new`);
    this.log = new LogCopy(files, asideLogDir({ path: `${this.#path}.new` }));
  }

  get partition(): PartitionId {
    return this.#lost.report.partition;
  }

  take(record: LogRecord): void {
    if (record.generation !== this.#lost.generation) return;
    this.log.append(record);
    this.#sequence = Math.max(this.#sequence, record.sequence);
  }

  async finish(): Promise<KeptLog> {
    const { generation, report, table } = this.#lost;
    const life = { generation, sequence: this.#sequence, report, table };
    await this.log.finish();
    await this.#files.writeFileAtomic(`${this.#path}.new/life`, encodeLife(life));
    return { ...life, path: this.#path };
  }

  undo(): void {
    try {
      for (const path of [`${this.#path}.new`, this.#path]) this.#files.remove(path);
    } catch {
      // What is left is removed at a start, or has all it claims to have.
    }
  }
}

async function copyRecords(
  files: Files,
  sharedLog: string,
  copies: readonly Copying[],
): Promise<void> {
  const wanted = new Map(copies.map((copy) => [copy.partition, copy]));
  for (const index of listSegments(files, sharedLog)) {
    readOldSegment(files, segmentPath(sharedLog, index), {
      block(records) {
        for (const record of records) wanted.get(record.partition)?.take(record);
      },
    });
    // A segment takes some 50 ms: others get a turn.
    await files.syncDir(sharedLog);
  }
}

function freePath(
  files: Files,
  dataDir: string,
  partition: PartitionId,
  timestamp: number,
): string {
  for (let time = timestamp;; time++) {
    const path = `${replicasDir(dataDir)}/${formatPartition(partition)}.kept.${time}`;
    if (!files.exists(path)) return path;
  }
}

/** Logs that are kept in some data directories. One that cannot be read is left to an operator. */
export function listKept(files: Files, dataDirs: readonly string[]): KeptLog[] {
  const kept: KeptLog[] = [];
  for (const { path, reason } of dataDirs.flatMap((dir) => listAside(files, dir))) {
    const life = reason === "kept" ? readLife(files, path) : undefined;
    if (life !== undefined) kept.push({ ...life, path });
  }
  return kept;
}

/** Continues a replica's private log with the kept records. The replay condemns the replica if any are missing. */
export async function appendKept(
  files: Files,
  kept: KeptLog,
  log: PrivateLog,
  replay: ReplicaReplay,
): Promise<void> {
  await readLog({ files, dir: asideLogDir(kept), kind: SegmentKind.SHARED, repair: false }, {
    block(records) {
      for (const record of records) if (replay.sharedRecord(record)) log.append(record);
    },
  });
  replay.sharedTable(kept.sequence);
}

/** Others hold what it has, or its replica has it. Durable when it resolves. */
export async function dropKept(files: Files, { path }: KeptLog): Promise<void> {
  // Half of it must not be found.
  files.remove(`${path}.new`);
  files.rename(path, `${path}.new`);
  await files.syncDir(dirname(path));
  await files.discard(`${path}.new`);
}

function encodeLife({ generation, sequence, report, table }: GivenUp): Uint8Array {
  return encodeChecked({
    generation,
    sequence,
    report: REPORT_KEYS.map((key) => report[key]),
    table: JSON.parse(fromUtf8(tableValue(table))),
  });
}

function readLife(files: Files, path: string): GivenUp | undefined {
  try {
    const { generation, sequence, report: fields, table } = readChecked(files, `${path}/life`);
    const { logStart: _logStart, copy: _copy, ...stored } = replicaReport.read(fields, path);
    const report = { ...stored, splitProblem: "" };
    if (!Number.isSafeInteger(generation) || !Number.isSafeInteger(sequence)) return undefined;
    return {
      generation: Number(generation),
      sequence: Number(sequence),
      report,
      table: readTable(utf8(JSON.stringify(table)), tableOf(report.partition)),
    };
  } catch (error) {
    if (isNoFile(error) || (error instanceof LayoutError && error.kind === "newer")) throw error;
    return undefined;
  }
}
