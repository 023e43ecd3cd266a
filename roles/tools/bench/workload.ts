// What a benchmark does: the named workloads as shares of operations. YCSB's core workloads A-F keep their
// definitions (mix, distribution, scan length); the others measure one operation each.

import type { DistributionName } from "./distribution.ts";

/** What a workload is made of. The runner composes "insert" and "readModifyWrite" from gets and sets. */
export type OperationName =
  | "insert"
  | "readModifyWrite"
  | Exclude<keyof Target, "name" | "settle" | "serverCpuMs" | "close">;

/** One named workload. */
export interface Workload {
  readonly brief: string;
  /** Shares of the operations; they add up to 1. */
  readonly mix: Partial<Readonly<Record<OperationName, number>>>;
  readonly distribution: DistributionName;
  /** Rows that share a hash key. */
  readonly rowsPerHashKey: number;
  /** Whether the records must exist before. */
  readonly load: boolean;
}

/** Without `more`, it picks among loaded records uniformly, and each has a hash key of its own. */
function workload(brief: string, mix: Workload["mix"], more: Partial<Workload> = {}): Workload {
  return { brief, mix, distribution: "uniform", rowsPerHashKey: 1, load: true, ...more };
}

const UNLOADED = { load: false };
const GROUPED = { rowsPerHashKey: 100 };
const ZIPFIAN = { distribution: "zipfian" } as const;

/** All workloads by name. */
export const WORKLOADS: Readonly<Record<string, Workload>> = {
  fill: workload("insert every record once, in order", { insert: 1 }, UNLOADED),
  set: workload("overwrite random records", { set: 1 }, UNLOADED),
  get: workload("read random records", { get: 1 }),
  read: workload("the same as get", { get: 1 }),
  mixed: workload("50% get, 50% set", { get: 0.5, set: 0.5 }),
  scan: workload("read all rows of random hash keys", { scan: 1 }, GROUPED),
  multi_set: workload("write 100 rows of one hash key in one request", { multiSet: 1 }, {
    ...GROUPED,
    ...UNLOADED,
  }),
  multi_get: workload("read 100 rows of one hash key in one request", { multiGet: 1 }, GROUPED),
  multi: workload("50% multi_get, 50% multi_set, with 100 rows each", {
    multiGet: 0.5,
    multiSet: 0.5,
  }, GROUPED),
  incr: workload("increment random counters", { incr: 1 }, UNLOADED),
  del: workload("delete random records", { del: 1 }),
  transfer: workload("read two random records and write both, in one transaction", { transfer: 1 }),
  a: workload("YCSB A: 50% get, 50% set, zipfian", { get: 0.5, set: 0.5 }, ZIPFIAN),
  b: workload("YCSB B: 95% get, 5% set, zipfian", { get: 0.95, set: 0.05 }, ZIPFIAN),
  c: workload("YCSB C: get only, zipfian", { get: 1 }, ZIPFIAN),
  d: workload("YCSB D: 95% get of recent records, 5% insert", { get: 0.95, insert: 0.05 }, {
    distribution: "latest",
  }),
  e: workload("YCSB E: 95% scan of one hash key's 100 rows, 5% insert", {
    scan: 0.95,
    insert: 0.05,
  }, { ...ZIPFIAN, ...GROUPED }),
  f: workload(
    "YCSB F: 50% get, 50% read-modify-write, zipfian",
    { get: 0.5, readModifyWrite: 0.5 },
    ZIPFIAN,
  ),
};

/** The name a user meant: YCSB's letters also in capitals or as "ycsb-a". */
export function workloadNameOf(word: string): string {
  return word.toLowerCase().replace(/^ycsb[-_]?/, "");
}

/** Whether a workload changes anything. */
export function isWriting({ mix }: Workload): boolean {
  return Object.keys(mix).some((name) => !READS.has(name));
}

const READS: ReadonlySet<string> = new Set<OperationName>(["get", "scan", "multiGet"]);

/** Progress while it runs: things done, of how many, seconds since the start. */
export type Progress = (done: number, total: number, seconds: number) => void;

/** What is measured: a store that can do the operations on numbered records. */
export interface Target {
  readonly name: string;
  get(record: number): Promise<unknown>;
  set(record: number): Promise<unknown>;
  /** All rows that share the record's hash key; resolves to how many. */
  scan(record: number): Promise<number>;
  multiSet(record: number): Promise<number>;
  multiGet(record: number): Promise<number>;
  incr(record: number): Promise<unknown>;
  del(record: number): Promise<unknown>;
  /** Reads two records, and writes both at one moment if no other caller has changed them meanwhile; otherwise it begins again. */
  transfer(from: number, to: number): Promise<unknown>;
  /**
   * Brings what was loaded into the shape it has in the long run: the debt of a load would be paid by the
   * operations after it. Absent if the store has none. Ends early, without an error, when `signal` fires.
   */
  settle?(progress: Progress, signal: AbortSignal): Promise<void>;
  /** Processor time that all its servers have taken since their starts, ms. Rejects where they do not tell. */
  serverCpuMs(): Promise<number>;
  close(): Promise<void>;
}
