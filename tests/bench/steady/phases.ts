// Runs one workload on a store at its highest rate, charges it for the compactions that it leaves behind, and then measures
// the latency at a fixed rate, which is the same for all stores, from the clients that the first run has connected.

import { Runner, type RunResult } from "../../../roles/tools/bench/runner.ts";
import { type Target, type Workload, WORKLOADS } from "../../../roles/tools/bench/workload.ts";
import { sleep } from "../../../src/base/async.ts";
import { cpuUs } from "../cpu_time.ts";
import { median } from "../median.ts";
import { CLIENTS, keyOf, type Store } from "./stores.ts";

/** The TTL of new rows, which is short so that they expire as fast as they are written. */
const TTL_SECONDS = 20;
/** A store has caught up when it has written less than this in a second. */
const QUIET_BYTES = 2 * 1024 * 1024;

/** The workloads in their order. Sets come first, so that the others meet the files that random writes leave. */
export const PHASES: Readonly<Record<string, Workload>> = {
  set: WORKLOADS.set!,
  mixed: { ...WORKLOADS.set!, mix: { get: 0.5, set: 0.5 } },
  a: WORKLOADS.a!,
  b: WORKLOADS.b!,
  get: WORKLOADS.get!,
  // Half of the operations get a loaded record, and half insert a row with a TTL.
  ttl: { ...WORKLOADS.mixed!, mix: { get: 0.5, incr: 0.5 } },
};

/** The size of a phase. */
export interface Extent {
  readonly records: number;
  readonly seconds: number;
  readonly signal: AbortSignal;
}

/** The runs at a fixed rate. */
export interface Pace {
  readonly rate: number;
  readonly rounds: number;
  readonly seconds: number;
}

/** What a phase measured. */
export interface PhaseResult {
  /** Operations per second, over the run and the time to catch up. */
  readonly rate: number;
  readonly catchUpSeconds: number;
  /** The servers' CPU time per operation, including the time to catch up. */
  readonly cpuUs: number;
  /** What the servers have written per operation, to files and sockets. */
  readonly writtenBytes: number;
  readonly p99Ms: number;
  /** At the fixed rate. A latency is that of the median round, and is absent if the workload lacks that kind of operation. */
  readonly fixed: {
    readonly cpuUs: number;
    readonly readP50Ms?: number;
    readonly readP99Ms?: number;
    readonly writeP99Ms?: number;
    readonly worstReadP99Ms?: number;
    readonly worstWriteP99Ms?: number;
    readonly rounds: readonly FixedRound[];
  };
}

/** A stall is the disk's if its round also has a slow sync. */
interface FixedRound {
  readonly maxMs: number;
  readonly slowSyncs: number | undefined;
}

let expiringRows = 0;

/** Runs a workload. The runner has no operation for rows with a TTL, so they take the place of `incr`. @param rate 0 = highest */
export async function runWorkload(
  store: Store,
  workload: Workload,
  rate: number,
  { records, seconds, signal }: Extent,
  seed: string,
): Promise<RunResult> {
  const target = {
    get: (record: number) => store.get(keyOf(record)),
    set: (record: number) => store.set(keyOf(record)),
    incr: (record: number) => store.set(`${keyOf(record)}:${expiringRows++}`, TTL_SECONDS),
    serverCpuMs: () => Promise.resolve(0),
  } as Target;
  const { distribution } = workload;
  const concurrency = rate === 0 ? CLIENTS : 256;
  const durationMs = 1000 * seconds;
  const options = { workload, distribution, records, concurrency, rate, durationMs, seed };
  const runner = new Runner(target, options);
  await runner.run(Infinity, () => signal.aborted && runner.stop());
  signal.throwIfAborted();
  const result = runner.result();
  if (result.errors + result.misses === 0) return result;
  throw new Error(result.errorSamples[0] ?? `${result.misses} records are missing`);
}

function writtenBytes(store: Store): number {
  const of = (pid: number) => /^wchar: (\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/io`))![1];
  return store.pids().reduce((sum, pid) => sum + Number(of(pid)), 0);
}

/** Waits until a store has stopped compacting. @returns The seconds for which it was still writing. */
export async function catchUp(store: Store, signal: AbortSignal): Promise<number> {
  for (let seconds = 0;; seconds++) {
    const before = writtenBytes(store);
    await sleep(1000);
    signal.throwIfAborted();
    if (writtenBytes(store) - before < QUIET_BYTES) return seconds;
  }
}

export async function runPhase(
  store: Store,
  name: string,
  extent: Extent,
  pace: Pace,
): Promise<PhaseResult> {
  const workload = PHASES[name]!;
  const [cpuBefore, writtenBefore] = [cpuUs(store.pids()), writtenBytes(store)];
  const full = await runWorkload(store, workload, 0, extent, name);
  const catchUpSeconds = await catchUp(store, extent.signal);
  const rate = full.operations / (full.seconds + catchUpSeconds);
  const cpu = (cpuUs(store.pids()) - cpuBefore) / full.operations;
  const written = (writtenBytes(store) - writtenBefore) / full.operations;
  const fixed = await runPaced(store, name, extent, pace);
  return {
    rate,
    catchUpSeconds,
    cpuUs: cpu,
    writtenBytes: written,
    p99Ms: full.latency.p99 / 1000,
    fixed,
  };
}

async function runPaced(
  store: Store,
  name: string,
  extent: Extent,
  { rate, rounds: count, seconds }: Pace,
): Promise<PhaseResult["fixed"]> {
  const before = cpuUs(store.pids());
  const results: RunResult[] = [];
  const rounds: FixedRound[] = [];
  for (let round = 0; round < count; round++) {
    const slow = await store.slowSyncs?.();
    const seed = `fixed ${name} ${round}`;
    results.push(await runWorkload(store, PHASES[name]!, rate, { ...extent, seconds }, seed));
    const slowSyncs = slow === undefined ? undefined : await store.slowSyncs!() - slow;
    rounds.push({ maxMs: results[round]!.latency.max / 1000, slowSyncs });
  }
  await catchUp(store, extent.signal);
  const operations = results.reduce((sum, result) => sum + result.operations, 0);
  const reads = results.flatMap(({ byOperation }) => byOperation.get ?? []);
  const writes = results.flatMap(({ byOperation }) => byOperation.set ?? byOperation.incr ?? []);
  const [readP99s, writeP99s] = [reads, writes].map((all) => all.map(({ p99 }) => p99 / 1000));
  return {
    cpuUs: (cpuUs(store.pids()) - before) / operations,
    ...reads.length > 0 && {
      readP50Ms: median(reads.map(({ p50 }) => p50 / 1000)),
      readP99Ms: median(readP99s),
      worstReadP99Ms: Math.max(...readP99s),
    },
    ...writes.length > 0 &&
      { writeP99Ms: median(writeP99s), worstWriteP99Ms: Math.max(...writeP99s) },
    rounds,
  };
}
