// Measures pegasus and a peer in alternating rounds, and formats the medians and ranges as rows of a Markdown table.

import type { Clients } from "../../../roles/tools/bench/clients.ts";
import { Runner } from "../../../roles/tools/bench/runner.ts";
import { type Target, WORKLOADS } from "../../../roles/tools/bench/workload.ts";
import { median } from "../median.ts";

/** The size of a run. */
export interface Extent {
  readonly rounds: number;
  /** A factor for all durations and data sizes. */
  readonly scale: number;
  readonly signal: AbortSignal;
}

/** The results of one round. */
export type Pair<T> = readonly [own: T, peer: T];

/** A row of a table whose load is a workload of `pegasus bench`. */
export interface Load {
  readonly name: string;
  readonly workload: string;
  readonly concurrency?: number;
}

/** Each store gets this many clients, with one outstanding operation each. */
export const CLIENTS = 32;
/** As in the example of docs/operate/capacity-planning.md. */
export const PARTITIONS = 64;
const ROUND_MS = 1000;

/** Runs a warm-up round and the measured rounds. The stores take turns at going first. */
export async function alternate<S, T>(
  stores: readonly S[],
  { rounds, signal }: Extent,
  measure: (store: S, round: number) => Promise<T>,
): Promise<T[][]> {
  const all: T[][] = [];
  for (let round = 0; round <= rounds; round++) {
    const results: T[] = [];
    for (let turn = 0; turn < stores.length; turn++) {
      signal.throwIfAborted();
      const i = (round + turn) % stores.length;
      results[i] = await measure(stores[i]!, round);
    }
    if (round > 0) all.push(results);
  }
  return all;
}

/** The cells for pegasus, the peer, and their ratio within each round. */
export function comparisonCells(pairs: readonly Pair<number>[]): string[] {
  return [
    spread(pairs.map(([own]) => own), 0),
    spread(pairs.map(([, peer]) => peer), 0),
    spread(pairs.map(([own, peer]) => own / peer), 2),
  ];
}

/** The median, and the lowest and the highest value. */
export function spread(values: readonly number[], digits: number): string {
  const [middle, least, most] = [median(values), Math.min(...values), Math.max(...values)].map((
    n,
  ) => n.toLocaleString("en-US", { minimumFractionDigits: digits, maximumFractionDigits: digits }));
  return `${middle} (${least}–${most})`;
}

export function printRow(...cells: string[]): void {
  console.log(`| ${cells.join(" | ")} |`);
}

/** Starts a table with text columns, followed by numeric ones. */
export function printHeader(texts: readonly string[], numbers: readonly string[]): void {
  printRow(...texts, ...numbers);
  printRow(...texts.map(() => "---"), ...numbers.map(() => "--:"));
}

/** The headings of {@link loadCells}. */
export const LOAD_COLUMNS = ["pegasus, op/s", "Peer, op/s", "Ratio", "P99, ms"];

/** Runs a load on two stores that have their records. @throws {Error} If an operation fails or a record is missing */
export async function loadCells(
  { name, workload: key, concurrency = CLIENTS }: Load,
  stores: Pair<Clients<Target>>,
  records: number,
  extent: Extent,
): Promise<string[]> {
  const workload = WORKLOADS[key]!;
  const { distribution } = workload;
  const options = { workload, distribution, records, concurrency, rate: 0 };
  const pairs = await alternate(stores, extent, async (store, round) => {
    const durationMs = ROUND_MS * extent.scale;
    const runner = new Runner(store, { ...options, durationMs, seed: `${name} ${round}` });
    await runner.run(Infinity, () => {});
    const result = runner.result();
    if (result.errors + result.misses === 0) return result;
    throw new Error(
      `${name} on ${store[0].name}: ${result.errorSamples[0] ?? "a record is missing"}`,
    );
  });
  const p99 = [0, 1].map((i) => median(pairs.map((pair) => pair[i]!.latency.p99)) / 1000);
  return [
    ...comparisonCells(pairs.map(([own, peer]) => [own.throughput, peer.throughput])),
    p99.map((ms) => ms.toFixed(1)).join(" / "),
  ];
}
