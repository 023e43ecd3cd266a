// Reads and writes of rows that are on the disk, by this store and by kvrocks with the same limit of memory.

import { load, Runner, type RunResult } from "../../../roles/tools/bench/runner.ts";
import { type Target, WORKLOADS } from "../../../roles/tools/bench/workload.ts";
import { type Aim, atLeast, atMost } from "../suite/aims.ts";
import { type DiskPlan, ms, recordsOf, type Tell } from "./plan.ts";

const AS_MANY = atLeast(1, "of kvrocks");

interface Line {
  readonly name: string;
  readonly workload: string;
  readonly concurrency: number;
  readonly aim?: Aim;
}

export const READS: readonly Line[] = [
  { name: "get, 32 outstanding", workload: "get", concurrency: 32, aim: AS_MANY },
  { name: "get, one at a time", workload: "get", concurrency: 1 },
  { name: "YCSB C, 32 outstanding", workload: "c", concurrency: 32, aim: AS_MANY },
];

/** They come last: what follows them meets their compactions. */
export const WRITES: readonly Line[] = [
  { name: "YCSB B, 32 outstanding", workload: "b", concurrency: 32, aim: AS_MANY },
  { name: "set, 32 outstanding", workload: "set", concurrency: 32 },
];

/** Writes all records, and tells how fast that was at its beginning and at its end. */
export async function fill(store: Target, records: number, tell: Tell): Promise<void> {
  const began = performance.now();
  const marks = [0.1, 0.9].map((share) => ({ at: share * records, ms: 0, done: 0 }));
  await load(store, records, 1, (done) => {
    for (const mark of marks) {
      if (mark.ms === 0 && done >= mark.at) Object.assign(mark, { ms: performance.now(), done });
    }
  }, new AbortController().signal);
  const end = performance.now();
  const first = 1000 * marks[0]!.done / (marks[0]!.ms - began);
  const last = 1000 * (records - marks[1]!.done) / (end - marks[1]!.ms);
  tell(
    `${nameOf(store)} is filled`,
    `${records} rows in ${Math.round((end - began) / 1000)} s, ${
      Math.round(first)
    } rows/s in the ` +
      `first tenth, ${Math.round(last)} in the last`,
    ...isOwn(store) ? [[atLeast(0.5, "of the first"), last / first] as const] : [],
  );
}

/** Tells a line for each workload, in turns of the stores. @param stopsFile What stop_watch.ts writes about our server */
export async function measureLines(
  lines: readonly Line[],
  stores: readonly [own: Target, peer: Target],
  plan: DiskPlan,
  stopsFile: string,
  tell: Tell,
): Promise<void> {
  const { seconds, rounds } = plan;
  for (const { name, workload, concurrency, aim } of lines) {
    const kind = WORKLOADS[workload]!;
    const durationMs = seconds * 1000 / rounds;
    const options = { workload: kind, distribution: kind.distribution, concurrency, durationMs };
    const runners = stores.map((store) =>
      new Runner(store, { ...options, records: recordsOf(plan), rate: 0, seed: name })
    );
    const since = Date.now();
    for (const runner of runners) await runner.warmUp(1e9, durationMs, () => {});
    for (let round = 0; round < rounds; round++) {
      for (const runner of runners) await runner.run(1e9, () => {});
    }
    const [own, peer] = runners.map((runner) => runner.result());
    const ratio = own!.throughput / peer!.throughput;
    const text = `${lineOf(own!)}; kvrocks ${lineOf(peer!)}; ratio ${ratio.toFixed(2)}`;
    tell(name, text, ...aim === undefined ? [] : [[aim, ratio] as const]);
    if (workload === "set") continue;
    const [turn, lookups] = longestTurn(stopsFile, since);
    tell("... longest turn", `${turn} ms; lookups in one turn ${lookups} ms`, [
      atMost(10, "ms of lookups"),
      lookups,
    ]);
  }
}

/** Random rows. @param durationMs How long a run takes; 0 = until it is stopped */
export function randomRows(
  store: Target,
  workload: "set" | "get",
  options: {
    readonly records: number;
    readonly concurrency: number;
    readonly rate: number;
    readonly durationMs: number;
  },
): Runner {
  const seed = `${workload} ${Math.random()}`;
  return new Runner(store, {
    ...options,
    workload: WORKLOADS[workload]!,
    distribution: "uniform",
    seed,
  });
}

/** What a few writes wait for: by themselves, beside some reads from the disk, and beside as many as the store gives. */
export async function measureWrites(store: Target, plan: DiskPlan, tell: Tell): Promise<void> {
  const time = { records: recordsOf(plan), durationMs: plan.seconds * 1000 };
  const p99Beside = async (...others: Runner[]) => {
    const sets = randomRows(store, "set", { ...time, concurrency: 100, rate: 200 });
    await Promise.all([sets, ...others].map((runner) => runner.run(1e9, () => {})));
    return sets.result().latency.p99;
  };
  const alone = await p99Beside();
  for (const rate of [1000, 0]) {
    const reads = randomRows(store, "get", { ...time, concurrency: 32, rate });
    const beside = await p99Beside(reads);
    tell(
      `${nameOf(store)}: P99 of 200 sets/s`,
      `${ms(alone)} ms alone, ${ms(beside)} ms beside ${
        Math.round(reads.result().throughput)
      } gets/s`,
      ...isOwn(store) ? [[atMost(2, "times"), beside / alone] as const] : [],
    );
  }
}

function isOwn({ name }: Target): boolean {
  return name === "pegasus";
}

function nameOf(store: Target): string {
  return isOwn(store) ? store.name : "kvrocks";
}

/** Rate and waits of a run. */
export function lineOf({ throughput, latency: { p50, p99 }, errors }: RunResult): string {
  const failed = errors === 0 ? "" : `, ${errors} FAILED`;
  return `${Math.round(throughput)}/s, P50 ${ms(p50)} ms, P99 ${ms(p99)} ms${failed}`;
}

/** Of what stop_watch.ts has written since then, Unix ms: the longest turn, and the longest lookups in one, ms. */
function longestTurn(stopsFile: string, since: number): readonly [number, number] {
  const turns = Deno.readTextFileSync(stopsFile).split("\n")
    .map((line) => line.split(" ").map(Number)).filter(([at]) => at! >= since);
  const longest = (i: number) => turns.reduce((most, turn) => Math.max(most, turn[i]!), 0);
  return [longest(1), longest(2)];
}
