// The chaos runner: starts the cluster of a suite, loads it, injects one fault after the other with recovery in between,
// and judges what the clients saw. A run that finds a violation keeps the servers' logs. See tests/chaos/README.md.

import { messageOf } from "../../src/base/errors.ts";
import { Prng } from "../../src/base/prng.ts";
import { formatHeader, formatHistoryEntry } from "../sim/history.ts";
import { waitFor } from "../support/wait.ts";
import { TABLE } from "./cluster.ts";
import { type Stage, type StageOptions, type SuiteName, SUITES } from "./suites.ts";
import { readWritten, verify } from "./verify.ts";
import { Watch } from "./watch.ts";
import { Workload } from "./workload.ts";

export interface ChaosOptions extends Partial<Omit<StageOptions, "dir" | "faults">> {
  /** @default "servers" */
  readonly suite?: SuiteName;
  readonly seed: string;
  /** The directory for the histories of registers (docs/internals/testing.md, "Histories"). @default none are written */
  readonly histories?: string;
  /** Names of the suite's faults, in the order in which they are injected. */
  readonly faults: readonly string[];
  /** Rounds continue until the time is over; at least one is complete. @default one round */
  readonly minutes?: number;
  /** A factor on all bounds, for a busy machine. Above 1, planned changes may fail a write. @default 1 */
  readonly patience?: number;
  /** The pause of each client between two operations. @default PAUSE_MS */
  readonly pauseMs?: number;
  /** Receives one line per fault. */
  readonly print?: (line: string) => void;
}

export const PAUSE_MS = 8;

/** What one fault cost. */
export interface FaultResult {
  readonly fault: string;
  /** What was done. */
  readonly what: string;
  /** Longest time a client waited for an acknowledgement, from the fault until health, ms. */
  readonly unavailableMs: number;
  /** What may be; absent = nothing is promised. */
  readonly writeMsMax: number | undefined;
  readonly p99MsMax: number | undefined;
  /** 99 of 100 acknowledgements took no longer, ms. */
  readonly p99Ms: number;
  /** Writes that a client which retries was told had failed or may have. */
  readonly failed: number;
  /** Longest time in which this process itself stood still, ms: the machine had other things to do. */
  readonly stalledMs: number;
  /** From the fault until every partition had all members, ms. */
  readonly healthyMs: number;
  /** Until another meta server was the leader, ms, if the fault replaced the leader. */
  readonly handoverMs: number | undefined;
  /** New configurations. */
  readonly ballots: number;
  /** Replicas that servers gave up as damaged, although nothing was ever damaged. */
  readonly givenUp: number;
}

/** How a run ended. Without violations the directory is gone. */
export interface ChaosResult {
  readonly results: readonly FaultResult[];
  readonly violations: readonly string[];
  readonly summary: readonly string[];
  readonly dir: string;
}

const WARM_UP_ROWS = 50;
/** Stale reads come by the hundred. */
const STALE_READS_SHOWN = 5;
/** Below it the driver does not count as having stood still. */
const STALL_MS = 50;
/** What stands still for a while makes others late by more than that. */
const STALL_FACTOR = 4;

/** A cluster under load. */
interface Run {
  readonly stage: Stage;
  readonly workload: Workload;
  /** It only runs in suites that ask for it. */
  readonly watch: Watch;
  readonly isWatched: boolean;
}

/** @throws {Error} If a fault cannot be injected or the cluster does not recover. The message names the logs. */
export async function runChaos(options: ChaosOptions): Promise<ChaosResult> {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-chaos-" }));
  const suite = SUITES[options.suite ?? "servers"];
  const complete = {
    minutes: 0,
    patience: 1,
    pauseMs: PAUSE_MS,
    ...suite.defaults,
    ...options,
    dir,
  };
  const stage = await suite.start(complete);
  const { cluster, recovery } = stage;
  const client = cluster.openClient(stage.clientMs);
  const { isWatched } = suite;
  const { pauseMs } = complete;
  const workload = new Workload(client, options.seed, !isWatched, pauseMs);
  const tableId = Math.floor((await cluster.configs())[0]!.partition / 65536);
  const watch = new Watch(cluster, client.table(TABLE), tableId, pauseMs);
  try {
    await workload.transfers?.open();
    workload.start();
    if (isWatched) watch.start();
    await progress(workload);
    await recovery?.start(workload);
    const results = await runFaults({ stage, workload, watch, isWatched }, options);
    await progress(workload);
    const recovered = recovery?.finish() ?? { violations: [], summary: [] };
    await Promise.all([watch.stop(), workload.stop(), recovery?.stop()]);
    writeHistories(workload, options);
    const { violations, summary } = await verify(cluster, workload);
    await client.close();
    await cluster.end();
    const all = [
      ...violations,
      ...recovered.violations,
      ...watch.violations.slice(0, STALE_READS_SHOWN),
      ...isWatched && watch.reads === 0
        ? ["No primary answered a read: the run proves nothing"]
        : [],
      ...results.flatMap((result) => broken(result, options.patience ?? 1)),
      ...givenUpForNothing(results),
    ];
    if (all.length === 0) Deno.removeSync(dir, { recursive: true });
    return { results, violations: all, summary: [...summary, ...recovered.summary], dir };
  } catch (cause) {
    await Promise.allSettled([watch.stop(), workload.stop(), recovery?.stop()]);
    await client.close();
    await cluster.destroy();
    const reason = cause instanceof Error ? cause.message : String(cause);
    const found = workload.violations.map((line) => `\n${line}`).join("");
    throw new Error(`${reason}${found}\nSeed ${options.seed}; the servers' logs are below ${dir}`, {
      cause,
    });
  }
}

async function runFaults(
  run: Run,
  { seed, faults, minutes = 0, print = () => {} }: ChaosOptions,
): Promise<FaultResult[]> {
  const { stage, workload, watch } = run;
  const chance = new Prng(`${seed}/faults`);
  const results: FaultResult[] = [];
  const end = performance.now() + minutes * 60_000;
  /** A long run continues after a failed recovery check if the servers are healthy, because it also looks for leaks. */
  const attempt = async (step: () => Promise<void> | undefined) => {
    try {
      await step();
    } catch (error) {
      if (minutes === 0 || stage.recovery === undefined) throw error;
      stage.recovery.report(messageOf(error));
      await stage.cluster.waitForHealth();
    }
  };
  do {
    for (const fault of faults) {
      if (stage.fault(fault) === undefined) continue;
      await attempt(async () => {
        await stage.recovery?.beforeFault();
        const result = await runFault(fault, run, chance);
        results.push(result);
        print(
          `${fault}: ${result.what}; no write for ${result.unavailableMs} ms, ` +
            `p99 ${result.p99Ms} ms, ${result.failed} failed, healthy after ${result.healthyMs} ms, ` +
            `${result.ballots} configurations, driver stood still for ${result.stalledMs} ms`,
        );
        await stage.recovery?.afterFault(fault);
      });
      if (workload.violations.length + watch.violations.length > 0) return results;
      if (minutes > 0 && performance.now() >= end && results.length >= faults.length) break;
    }
    const violations: string[] = [];
    await readWritten(workload, violations, []);
    workload.violations.push(...violations);
    await attempt(() => stage.recovery?.afterRound());
  } while (performance.now() < end && workload.violations.length === 0);
  return results;
}

async function runFault(fault: string, run: Run, chance: Prng): Promise<FaultResult> {
  const { stage, stage: { cluster }, workload, watch } = run;
  const { inject, writeMsMax, p99MsMax } = stage.fault(fault)!;
  const givenUp = cluster.givenUp();
  const ballots = await ballotSum(stage);
  workload.waits = [];
  watch.longestSilenceMs = 0;
  watch.handoverMs = undefined;
  const failedBefore = workload.once.notDone + workload.once.unknown;
  const stalls = new Stalls();
  const startedAt = performance.now();
  try {
    const what = await inject({ workload, watch, chance });
    await cluster.waitForHealth();
    const healthyAt = performance.now();
    await progress(workload);
    // A client that still waits is waiting because of this fault, not the next one.
    await waitFor(`all writes to finish after ${what}`, () => workload.isSettled(healthyAt));
    const waits = workload.waits.toSorted((a, b) => a - b);
    const longestMs = Math.max(waits.at(-1) ?? 0, workload.waitingMs);
    return {
      fault,
      what,
      writeMsMax,
      p99MsMax,
      unavailableMs: Math.round(run.isWatched ? watch.longestSilenceMs : longestMs),
      p99Ms: Math.round(waits[Math.floor(waits.length * 0.99)] ?? 0),
      failed: workload.once.notDone + workload.once.unknown - failedBefore,
      stalledMs: stalls.longestMs,
      healthyMs: Math.round(healthyAt - startedAt),
      handoverMs: watch.handoverMs,
      ballots: await ballotSum(stage) - ballots,
      givenUp: cluster.givenUp() - givenUp,
    };
  } finally {
    stalls.end();
  }
}

/** Notices when this process gets no turn. */
class Stalls {
  longestMs = 0;
  #lookedAt = performance.now();
  readonly #timer = setInterval(() => {
    const now = performance.now();
    const lateMs = now - this.#lookedAt - STALL_MS / 2;
    this.#lookedAt = now;
    if (lateMs > STALL_MS) this.longestMs = Math.max(this.longestMs, Math.round(lateMs));
  }, STALL_MS / 2);

  end(): void {
    clearInterval(this.#timer);
  }
}

/** What a fault cost more than it may. */
function broken(result: FaultResult, patience: number): string[] {
  const { fault, what, unavailableMs, p99Ms, failed, stalledMs, writeMsMax, p99MsMax } = result;
  const allowedMs = STALL_FACTOR * stalledMs;
  const found: string[] = [];
  if (writeMsMax !== undefined && unavailableMs > patience * writeMsMax + allowedMs) {
    found.push(`${fault} of ${what}: no write for ${unavailableMs} ms, at most ${writeMsMax}`);
  }
  if (p99MsMax !== undefined && p99Ms > patience * p99MsMax + allowedMs) {
    found.push(`${fault} of ${what}: p99 ${p99Ms} ms, at most ${p99MsMax}`);
  }
  if (p99MsMax !== undefined && failed > 0 && patience === 1) {
    found.push(`${fault} of ${what}: ${failed} writes failed, expected none`);
  }
  return found;
}

/** Bits that were flipped may be found any time later: it counts until then. */
function givenUpForNothing(results: readonly FaultResult[]): string[] {
  const end = results.findIndex(({ fault }) => fault === "corrupt");
  return results.slice(0, end < 0 ? results.length : end)
    .filter(({ givenUp }) => givenUp > 0)
    .map(({ fault, what, givenUp }) => `${fault} of ${what}: ${givenUp} replicas were given up`);
}

/** For judges of their own: `deno task linearize FILE`. */
function writeHistories(workload: Workload, { histories, seed }: ChaosOptions): void {
  if (histories === undefined) return;
  Deno.mkdirSync(histories, { recursive: true });
  const lines = [formatHeader(`chaos, seed ${seed}`), ...workload.entries.map(formatHistoryEntry)];
  Deno.writeTextFileSync(`${histories}/registers.jsonl`, `${lines.join("\n")}\n`);
}

async function ballotSum({ cluster }: Stage): Promise<number> {
  return (await cluster.configs()).reduce((sum, { ballot }) => sum + ballot, 0);
}

/** Waits until more rows have been acknowledged. */
async function progress(workload: Workload): Promise<void> {
  const goal = workload.written.length + WARM_UP_ROWS;
  await waitFor(
    () => `${workload.written.length} of ${goal} rows are written`,
    () => workload.written.length >= goal,
  );
}

/** The results as a table, worst of each fault. */
export function resultTable(results: readonly FaultResult[]): string {
  const head = ["fault", "times", "no write, ms", "at most", "p99, ms", "at most", "failed"];
  head.push("healthy, ms", "new leader, ms", "configurations");
  const rows = [...new Set(results.map(({ fault }) => fault))].map((fault) => {
    const own = results.filter((result) => result.fault === fault);
    const worst = (value: (result: FaultResult) => number) => String(Math.max(...own.map(value)));
    const { writeMsMax, p99MsMax } = own[0]!;
    return [
      fault,
      String(own.length),
      worst(({ unavailableMs }) => unavailableMs),
      String(writeMsMax ?? "-"),
      worst(({ p99Ms }) => p99Ms),
      String(p99MsMax ?? "-"),
      worst(({ failed }) => failed),
      worst(({ healthyMs }) => healthyMs),
      own[0]!.handoverMs === undefined ? "-" : worst(({ handoverMs }) => handoverMs ?? 0),
      worst(({ ballots }) => ballots),
    ];
  });
  const widths = head.map((title, i) =>
    Math.max(title.length, ...rows.map((row) => row[i]!.length))
  );
  return [head, ...rows].map((row) =>
    row.map((cell, i) => i === 0 ? cell.padEnd(widths[i]!) : cell.padStart(widths[i]!)).join("  ")
  ).join("\n");
}
