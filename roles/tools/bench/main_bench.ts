// The bench role: loads records if the workload needs them, runs the workload, prints what it measured.
// docs/reference/benchmarks.md says how to repeat published numbers.

import { messageOf } from "../../../src/base/errors.ts";
import { fileProblem } from "../../process/file_problem.ts";
import { openPeer, type Peer } from "./against.ts";
import { type Clients, closeClients } from "./clients.ts";
import { compare, comparedFiles } from "./compare.ts";
import { EndSignals, Stopped, unlessStopped } from "./end_signals.ts";
import { benchHelp, type BenchOptions, readBenchFlags, turnsOf, warmUpOf } from "./flags.ts";
import { MemoryLimits } from "./memory_limit.ts";
import { chosenWorks, measureNeighbours, NEIGHBOURS } from "./neighbours.ts";
import { connect, openPegasus } from "./open_pegasus.ts";
import { describeMachine, ratiosOf, renderAgainst, renderReport, type Report } from "./report.ts";
import { load, Runner } from "./runner.ts";
import type { Progress, Target, Workload } from "./workload.ts";

/**
 * Runs the role.
 *
 * @returns 0 measured, 1 failed or operations failed, 2 wrong usage; 128 + its number, as 130 for Ctrl-C, if a signal
 *   came before anything was measured.
 */
export async function runBench(args: readonly string[]): Promise<number> {
  const works = args[0] === NEIGHBOURS ? chosenWorks(args.slice(1)) : undefined;
  const request = readBenchFlags(works === undefined ? args : args.slice(1 + works.length));
  if (request.kind === "help") {
    console.log(benchHelp());
    return 0;
  }
  if (request.kind === "invalid") {
    for (const problem of request.problems) console.error(problem);
    return 2;
  }
  const { options, workload } = request;
  try {
    const files = comparedFiles(options.compare);
    if (files !== undefined) {
      console.log(compare(files, options.json));
      return 0;
    }
    if (works !== undefined) return await measureNeighbours(options, works);
    return await measure(options, workload);
  } catch (cause) {
    console.error(messageOf(cause));
    return cause instanceof Stopped ? cause.exitCode : 1;
  }
}

type Show = (phase: string) => Progress;

async function measure(options: BenchOptions, workload: Workload): Promise<number> {
  const layout = { rowsPerHashKey: workload.rowsPerHashKey, valueBytes: options.valueSize };
  // A peer that was started ends with the run, however that ends.
  const ending = new EndSignals();
  const { signal } = ending;
  let peer: Peer | undefined;
  let clients: Clients<Target> | undefined;
  const limits = options.memory === 0 ? undefined : new MemoryLimits(options.memory * 1024 * 1024);
  try {
    // First what may not be installed: nothing is loaded in vain.
    if (options.against !== "none") peer = await openPeer(options, workload, layout, signal);
    clients = await unlessStopped(openPegasus(options, options, layout), signal);
    if (limits !== undefined) await limitBoth(limits, options, peer);
    return await measureBoth(options, workload, clients, peer, signal);
  } finally {
    await closeClients(clients ?? []);
    await peer?.close();
    limits?.close();
    ending.release();
  }
}

async function limitBoth(limits: MemoryLimits, options: BenchOptions, peer?: Peer): Promise<void> {
  for (const pid of peer?.pids ?? []) limits.take(pid);
  const cluster = await connect(options);
  try {
    await limits.takeServers(cluster);
  } finally {
    await cluster.close();
  }
}

/** One of the stores that are measured. */
interface Side {
  /** For the progress line. */
  readonly label: string;
  readonly target: Target;
  readonly records: number;
  readonly mustLoad: boolean;
  readonly runner: Runner;
}

function sideOf(
  label: string,
  clients: Clients<Target>,
  records: number,
  isEmpty: boolean,
  options: BenchOptions,
  workload: Workload,
): Side {
  // One that was started for this run is empty, whatever the flag says.
  const mustLoad = workload.load && (isEmpty || !options.skipLoad);
  const { distribution } = options;
  const runner = new Runner(clients, {
    ...options,
    records,
    workload,
    distribution: distribution === "workload" ? workload.distribution : distribution,
  });
  return { label, target: clients[0], records, mustLoad, runner };
}

async function measureBoth(
  options: BenchOptions,
  workload: Workload,
  clients: Clients<Target>,
  peer: Peer | undefined,
  signal: AbortSignal,
): Promise<number> {
  const show = progressLine(!options.json);
  const { records, againstRecords } = options;
  const turns = turnsOf(options);
  const turnOptions = { ...options, durationMs: options.durationMs / turns.length };
  const ours = sideOf(clients[0].name, clients, records, false, turnOptions, workload);
  const peerRecords = againstRecords === 0 ? records : againstRecords;
  const sides = peer === undefined
    ? [ours]
    : [ours, sideOf("peer", peer.clients, peerRecords, peer.isEmpty, turnOptions, workload)];
  signal.addEventListener("abort", () => sides.forEach(({ runner }) => runner.stop()));
  const prepared: Prepared[] = [];
  for (const side of sides) {
    prepared.push({ settled: await fill(options, workload, side, show, signal), warmedUp: 0 });
  }
  // The warm-up alternates too. A store that waited for all of its peer's would be measured cold.
  const warmUp = warmUpOf(options, workload);
  const rounds = turnsOf({ ...options, operations: warmUp.operations });
  for (const operations of rounds) {
    for (const [i, { runner, label }] of sides.entries()) {
      if (operations === 0 || signal.aborted) break;
      const durationMs = warmUp.durationMs / rounds.length;
      prepared[i]!.warmedUp += await runner.warmUp(
        operations,
        durationMs,
        show(`warm up ${label}`),
      );
    }
  }
  for (const [i, operations] of turns.entries()) {
    if (signal.aborted) break;
    const turn = turns.length === 1 ? "" : ` ${i + 1}/${turns.length}`;
    for (const { runner, label } of sides) await runner.run(operations, show(`${label}${turn}`));
  }
  if (signal.aborted && ours.runner.result().operations === 0) throw signal.reason;
  const interrupted = signal.aborted;
  const report = reportOf(options, ours.target.name, ours, { ...prepared[0]!, interrupted });
  const against = peer === undefined
    ? undefined
    : reportOf(options, peer.description, sides[1]!, { ...prepared[1]!, interrupted });
  print(options, report, against);
  return report.errors + (against?.errors ?? 0) === 0 ? 0 : 1;
}

/** What happened before the measuring. */
type Prepared = { settled: boolean; warmedUp: number };

/** Loads the records if the workload needs them. @returns Whether the store was compacted afterwards. */
async function fill(
  options: BenchOptions,
  workload: Workload,
  { label, target, records, mustLoad }: Side,
  show: Show,
  signal: AbortSignal,
): Promise<boolean> {
  if (!mustLoad) return false;
  await load(target, records, workload.rowsPerHashKey, show(`load ${label}`), signal);
  return options.settle && !signal.aborted && await settle(target, show(`settle ${label}`), signal);
}

async function settle(target: Target, progress: Progress, signal: AbortSignal): Promise<boolean> {
  if (target.settle === undefined) return false;
  try {
    await target.settle(progress, signal);
    return !signal.aborted;
  } catch (cause) {
    // As by a user who may use tables and not servers: what is measured then includes the debt of the load.
    console.error(`The table was not compacted after the load: ${messageOf(cause)}`);
    return false;
  }
}

function reportOf(
  options: BenchOptions,
  target: string,
  { runner, records }: Side,
  course: Prepared & Pick<Report, "interrupted">,
): Report {
  return {
    target,
    workload: options.workload,
    at: new Date().toISOString(),
    records,
    ...runner.result(),
    ...course,
    settings: options,
    machine: describeMachine(),
  };
}

function print(options: BenchOptions, report: Report, against: Report | undefined): void {
  const whole = against === undefined
    ? report
    : { ...report, against, ratio: ratiosOf(report, against) };
  const json = JSON.stringify(whole);
  if (options.json) console.log(json);
  else if (against === undefined) console.log(renderReport(report));
  else console.log(renderAgainst(report, against));
  // Last: what was measured is not lost if the file cannot be written.
  if (options.out === "") return;
  try {
    Deno.writeTextFileSync(options.out, `${json}\n`);
  } catch (error) {
    throw fileProblem("write", `"${options.out}"`, error);
  }
}

/** One line on a terminal's stderr that is written over; nothing elsewhere. */
function progressLine(wanted: boolean): Show {
  const encoder = new TextEncoder();
  if (!wanted || !Deno.stderr.isTerminal()) return () => () => {};
  return (phase) => (done, total, seconds) => {
    const rate = Math.round(done / Math.max(seconds, 0.001));
    const left = Math.round((total - done) / Math.max(rate, 1));
    const line = `\r${phase}: ${done}/${total} (${rate}/s, ${left} s left)\x1b[K`;
    Deno.stderr.writeSync(encoder.encode(done >= total ? `${line}\n` : line));
  };
}
