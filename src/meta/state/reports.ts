// What servers reported of their replicas, as numbers outside of the heap: a collection visits every object, and those of
// 300,000 reports would be most of what a leader with 100,000 partitions has. A report is a row of a Float64Array; the rows
// of a partition form a list, in the order in which its servers reported first.

import type { NodeId, PartitionId } from "../../base/ids.ts";
import type { CopyReport, ReplicaReport, ReplicaStatus } from "../../schema/types.ts";
import type { Names } from "./names.ts";

// Columns. Server, disk and status are numbers of names.
const NEXT = 0;
const NODE = 1;
const DISK = 2;
const STATUS = 3;
/** The bits below. */
const FLAGS = 4;
const BALLOT = 5;
const COMMITTED = 6;
const LAST_PREPARED = 7;
const MAX_PREPARED = 8;
const DURABLE = 9;
const APPLIED = 10;
const BYTES = 11;
const MUTATION_BALLOT = 12;
const COUNT = 13;
/** 0 if it was not reported. */
const LOG_START = 14;
const WIDTH = 15;

const RESTARTED = 1;
const FOREIGN_ROWS = 2;
/** `splitProblem` is there; one that is not empty has its text in a table of its own. */
const KNOWS_SPLITS = 4;

/** So many rows are made at a time, 0.5 MB: no step has to copy those that there are. */
const CHUNK_BITS = 12;
const CHUNK_ROWS = 2 ** CHUNK_BITS;

/** The end of a list. */
export const NO_ROW = 0;

/** A partition as far as its reports are concerned. */
export interface Reported {
  readonly partition: PartitionId;
  /** The first row of its list; only the {@link ReportStore} changes it. */
  firstReport: number;
}

/** The reports of all partitions. */
export class ReportStore {
  readonly #names: Names;
  readonly #chunks: Float64Array[] = [];
  /** Why a partition was not split, by row: few ever have such a text. */
  readonly #problems = new Map<number, string>();
  /** The progress of learners, by row. */
  readonly #copies = new Map<number, CopyReport>();
  /** The list of rows that are free again. */
  #free = NO_ROW;
  /** All rows from here on were never used. */
  #end = NO_ROW + 1;

  constructor(names: Names) {
    this.#names = names;
  }

  /** Reports that there is memory for. */
  get capacity(): number {
    return this.#chunks.length * CHUNK_ROWS;
  }

  /**
   * Keeps a report in place of the last one of the same server.
   *
   * @returns Whether that was on another disk, or there was none.
   */
  set(of: Reported, node: NodeId, report: ReplicaReport): boolean {
    const server = this.#names.add(node);
    let row = of.firstReport;
    let last = NO_ROW;
    while (row !== NO_ROW && this.#get(row, NODE) !== server) {
      last = row;
      row = this.#get(row, NEXT);
    }
    const disk = this.#names.add(report.disk);
    const isElsewhere = row === NO_ROW || this.#get(row, DISK) !== disk;
    if (row === NO_ROW) {
      row = this.#take();
      this.#link(of, last, row);
    }
    this.#write(row, server, disk, report);
    return isElsewhere;
  }

  /** Forgets what a server reported. */
  delete(of: Reported, node: NodeId): void {
    const server = this.#names.find(node);
    let last = NO_ROW;
    for (let row = of.firstReport; row !== NO_ROW; row = this.#get(row, NEXT)) {
      if (this.#get(row, NODE) !== server) {
        last = row;
        continue;
      }
      this.#link(of, last, this.#get(row, NEXT));
      this.#copies.delete(row);
      this.#problems.delete(row);
      this.#set(row, NEXT, this.#free);
      this.#free = row;
      return;
    }
  }

  /** What a server reported last. */
  get(of: Reported, node: NodeId): ReplicaReport | undefined {
    const row = this.#find(of, node);
    return row === NO_ROW ? undefined : this.#read(of, row);
  }

  /** The disk of that. */
  diskOf(of: Reported, node: NodeId): string | undefined {
    const row = this.#find(of, node);
    return row === NO_ROW ? undefined : this.#names.at(this.#get(row, DISK));
  }

  /** The size of that replica; 0 if there is none. */
  bytesOf(of: Reported, node: NodeId): number {
    const row = this.#find(of, node);
    return row === NO_ROW ? 0 : this.#get(row, BYTES);
  }

  /** Who reported what, in the order in which they did so first. */
  *all(of: Reported): Generator<readonly [NodeId, ReplicaReport]> {
    for (let row = of.firstReport; row !== NO_ROW; row = this.#get(row, NEXT)) {
      yield [this.#names.at(this.#get(row, NODE)), this.#read(of, row)];
    }
  }

  #find({ firstReport }: Reported, node: NodeId): number {
    const server = this.#names.find(node);
    let row = firstReport;
    while (row !== NO_ROW && this.#get(row, NODE) !== server) row = this.#get(row, NEXT);
    return row;
  }

  #read({ partition }: Reported, row: number): ReplicaReport {
    const chunk = this.#chunks[row >>> CHUNK_BITS]!;
    const at = (row % CHUNK_ROWS) * WIDTH;
    const flags = chunk[at + FLAGS]!;
    const [logStart, copy] = [chunk[at + LOG_START]!, this.#copies.get(row)];
    return {
      partition,
      ballot: chunk[at + BALLOT]!,
      status: this.#names.at(chunk[at + STATUS]!) as ReplicaStatus,
      committed: chunk[at + COMMITTED]!,
      lastPrepared: chunk[at + LAST_PREPARED]!,
      maxPrepared: chunk[at + MAX_PREPARED]!,
      durable: chunk[at + DURABLE]!,
      applied: chunk[at + APPLIED]!,
      bytes: chunk[at + BYTES]!,
      disk: this.#names.at(chunk[at + DISK]!),
      mutationBallot: chunk[at + MUTATION_BALLOT]!,
      restarted: (flags & RESTARTED) !== 0,
      foreignRows: (flags & FOREIGN_ROWS) !== 0,
      count: chunk[at + COUNT]!,
      splitProblem: (flags & KNOWS_SPLITS) === 0 ? undefined : this.#problems.get(row) ?? "",
      ...(logStart === 0 ? undefined : { logStart }),
      ...(copy && { copy }),
    };
  }

  #write(row: number, node: number, disk: number, report: ReplicaReport): void {
    const { splitProblem } = report;
    const chunk = this.#chunks[row >>> CHUNK_BITS]!;
    const at = (row % CHUNK_ROWS) * WIDTH;
    chunk[at + NODE] = node;
    chunk[at + DISK] = disk;
    chunk[at + STATUS] = this.#names.add(report.status);
    chunk[at + FLAGS] = (report.restarted ? RESTARTED : 0) |
      (report.foreignRows ? FOREIGN_ROWS : 0) | (splitProblem === undefined ? 0 : KNOWS_SPLITS);
    chunk[at + BALLOT] = report.ballot;
    chunk[at + COMMITTED] = report.committed;
    chunk[at + LAST_PREPARED] = report.lastPrepared;
    chunk[at + MAX_PREPARED] = report.maxPrepared;
    chunk[at + DURABLE] = report.durable;
    chunk[at + APPLIED] = report.applied;
    chunk[at + BYTES] = report.bytes;
    chunk[at + MUTATION_BALLOT] = report.mutationBallot;
    chunk[at + COUNT] = report.count;
    chunk[at + LOG_START] = report.logStart ?? 0;
    if (report.copy !== undefined) this.#copies.set(row, report.copy);
    else this.#copies.delete(row);
    if (splitProblem) this.#problems.set(row, splitProblem);
    else if (this.#problems.size > 0) this.#problems.delete(row);
  }

  /** A row without a next one. */
  #take(): number {
    const row = this.#free;
    if (row !== NO_ROW) {
      this.#free = this.#get(row, NEXT);
      this.#set(row, NEXT, NO_ROW);
      return row;
    }
    if (this.#end >>> CHUNK_BITS === this.#chunks.length) {
      this.#chunks.push(new Float64Array(CHUNK_ROWS * WIDTH));
    }
    return this.#end++;
  }

  /** Lets `next` follow `last`, or be the first one. */
  #link(of: Reported, last: number, next: number): void {
    if (last === NO_ROW) of.firstReport = next;
    else this.#set(last, NEXT, next);
  }

  #get(row: number, column: number): number {
    return this.#chunks[row >>> CHUNK_BITS]![(row % CHUNK_ROWS) * WIDTH + column]!;
  }

  #set(row: number, column: number, value: number): void {
    this.#chunks[row >>> CHUNK_BITS]![(row % CHUNK_ROWS) * WIDTH + column] = value;
  }
}

/** What servers reported of one partition, as it is now. Each report is made when it is asked for. */
export class Reports {
  readonly #store: ReportStore;
  readonly #of: Reported;

  constructor(store: ReportStore, of: Reported) {
    this.#store = store;
    this.#of = of;
  }

  get(node: NodeId): ReplicaReport | undefined {
    return this.#store.get(this.#of, node);
  }

  /** The disk alone: the balancer asks for those of all partitions. */
  diskOf(node: NodeId): string | undefined {
    return this.#store.diskOf(this.#of, node);
  }

  /** The size alone; 0 if the server has not reported a replica. */
  bytesOf(node: NodeId): number {
    return this.#store.bytesOf(this.#of, node);
  }

  /** Who reported what, in the order in which they did so first. */
  [Symbol.iterator](): Iterator<readonly [NodeId, ReplicaReport]> {
    return this.#store.all(this.#of);
  }

  /** The same without the servers. */
  values(): ReplicaReport[] {
    return Array.from(this, ([, report]) => report);
  }
}
