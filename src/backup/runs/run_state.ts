// One run as meta's leader knows it: the record that is stored, and what it remembers of each partition.

import { backoffMs } from "../../base/clock.ts";
import type { NodeId, PartitionId, TableId } from "../../base/ids.ts";
import { NO_NODE, partitionId } from "../../base/ids.ts";
import type { ObjectRef, PointTable } from "../../schema/backup_records.ts";
import type { RunRecord } from "../records.ts";

/** There is no decree yet. */
export const NOT_CUT = -1;

/** One partition of a run. */
export interface Part {
  readonly partition: PartitionId;
  readonly table: TableId;
  readonly index: number;
  /** Who copies it; NO_NODE = that is not decided. */
  node: NodeId;
  attempt: number;
  /** `waiting`: not asked yet. */
  state: "waiting" | "copying" | "copied" | "finishing" | "finished";
  /** Of the cut; {@link NOT_CUT} before. 0 is a partition without writes. */
  decree: number;
  timestampUs: number;
  count: number;
  /** An earlier leader may have had it finished, at another decree than that of the next cut. */
  mayBeOver: boolean;
  /** Its part in an earlier backup, and who made that. */
  previous: string;
  previousNode: NodeId;
  bytesAll: number;
  bytesDone: number;
  bytesNew: number;
  /** A question is on its way. */
  isAsked: boolean;
  /** When to ask again, and when something last changed, monotonic ms. */
  askAt: number;
  pauseMs: number;
  changedAt: number;
  /** When it said last that it has copied, monotonic ms. */
  copiedAt: number;
  detail: string;
  /** Why the source cannot go on; "" = it can, as far as known. */
  broken: string;
  failures: number;
  /** Servers that failed. */
  avoid: readonly NodeId[];
  /** When `finished`. */
  ref: ObjectRef | undefined;
}

/** See the file comment. */
export interface Run {
  record: RunRecord;
  version: number;
  /** The record is being stored: nothing goes on before. */
  isStoring: boolean;
  phase: "preparing" | "copying" | "cutting" | "finishing" | "sealing" | "releasing";
  readonly parts: Map<PartitionId, Part>;
  /** The tables as of the cut. */
  point: readonly PointTable[];
  /** Names of tables that went away. */
  readonly dropped: Map<TableId, string>;
  /** What it waits for, or what went wrong last. */
  detail: string;
  /** How often the present step failed, and when it may be tried again, monotonic ms. */
  failures: number;
  nextAt: number;
  /** Who said before then that it has copied is asked again before the next cut, monotonic ms. */
  copiedSince: number | undefined;
  /** Cuts in a row that were void. */
  voids: number;
  /** Why the last cut was void; "" = it was not. */
  voidDetail: string;
  /** How often the cut has waited for new sources of partitions that had moved. */
  postponements: number;
  /** When this leader took it up, monotonic ms. */
  readonly since: number;
  /** When a source last reported more uploaded bytes, monotonic ms. */
  advancedAt: number;
  /** 0 to 1000; never less than before. */
  progress: number;
  /** How it will end, as soon as that is stored. */
  ending: Partial<RunRecord> | undefined;
  /** Sources that still keep something for it. */
  readonly kept: Kept[];
  /** Questions to them that are on their way. */
  releasing: number;
}

/** An attempt whose source has to be told that it may forget. */
export interface Kept {
  readonly partition: PartitionId;
  readonly node: NodeId;
  readonly attempt: number;
  /** It did not answer, and is told again then, monotonic ms. */
  readonly askAt?: number;
}

/** A run that begins, or goes on under a new leader. @param since Monotonic ms */
export function newRun(record: RunRecord, version: number, since: number): Run {
  return {
    record,
    version,
    isStoring: false,
    phase: "preparing",
    parts: new Map(),
    point: [],
    dropped: new Map(),
    detail: "",
    failures: 0,
    nextAt: -Infinity,
    copiedSince: undefined,
    voids: 0,
    voidDetail: "",
    postponements: 0,
    since,
    advancedAt: since,
    progress: 0,
    ending: undefined,
    kept: [],
    releasing: 0,
  };
}

/** Sources that a record names: they keep something until they are told. */
export function keptOf({ tables, nodes, sources, attempts }: RunRecord): Kept[] {
  return tables.flatMap((id, at) =>
    (sources[at] ?? []).flatMap((number, index) => {
      const node = nodes[number - 1];
      const attempt = attempts[at]![index]!;
      return node === undefined ? [] : [{ partition: partitionId(id, index), node, attempt }];
    })
  );
}

/** A partition that is not copied yet. */
export function newPart(table: TableId, index: number, partition: PartitionId): Part {
  return {
    partition,
    table,
    index,
    node: NO_NODE,
    attempt: 0,
    state: "waiting",
    decree: NOT_CUT,
    timestampUs: 0,
    count: 0,
    mayBeOver: false,
    previous: "",
    previousNode: NO_NODE,
    bytesAll: 0,
    bytesDone: 0,
    bytesNew: 0,
    isAsked: false,
    askAt: -Infinity,
    pauseMs: 0,
    changedAt: -Infinity,
    copiedAt: -Infinity,
    detail: "",
    broken: "",
    failures: 0,
    avoid: [],
    ref: undefined,
  };
}

/** Forgets who copies a partition, and what came of it; the source will be told. */
export function startOver(run: Run, part: Part): void {
  const { partition, node, attempt } = part;
  if (node !== NO_NODE) run.kept.push({ partition, node, attempt });
  part.node = NO_NODE;
  part.state = "waiting";
  part.decree = NOT_CUT;
  part.timestampUs = 0;
  part.count = 0;
  part.mayBeOver = false;
  part.ref = undefined;
  part.isAsked = false;
  part.pauseMs = 0;
  part.bytesDone = 0;
  part.broken = "";
}

/** Pause before something is tried again after so many failures, ms. */
export function retryMs(failures: number): number {
  return backoffMs(Math.max(0, failures - 1), 1000, 300_000);
}
