// `bench neighbours`: what a few gets and sets wait for while one user does something large, and whether that work grows as
// its size does. tests/bench/README.md.

import { existsSync } from "node:fs";
import type { Cluster } from "../../../src/client/mod.ts";
import { aliveNodes } from "../../cluster/table_compaction.ts";
import { giveWay, Thread } from "../../process/thread.ts";
import type { BenchOptions } from "./flags.ts";
import { FIRST_WORKS, type Needs, type Place, type Work, WORKS } from "./large_works.ts";
import { connect, ensureTable } from "./open_pegasus.ts";
import type { SmallLoadProgram } from "./small_load_worker.ts";

/** The word behind `bench`. */
export const NEIGHBOURS = "neighbours";

/** Each work is done twice, the second time so many times as large. */
const GROWTH = 10;
/**
 * The large one again and again for so long, ms, unless --duration says otherwise: the P99 of the gets that a short work meets
 * would be the longest of a few. Some are so short that they are done so often at most.
 */
const ENOUGH_MS = 5000;
const ROUNDS_MAX = 10;

/** The words before the flags: names of works. */
export function chosenWorks(args: readonly string[]): string[] {
  const end = args.findIndex((word) => word.startsWith("-"));
  return args.slice(0, end < 0 ? args.length : end);
}

/** A few gets and sets, made in a thread of their own. */
function smallLoad(options: BenchOptions): Thread<SmallLoadProgram> {
  const open = () =>
    new Worker(new URL("./small_load_worker.ts", import.meta.url), { type: "module" });
  return new Thread({ open, name: "the small load", plan: () => options });
}

const ms = (us: number): string => (us / 1000).toFixed(1).padStart(9);

/** How long a work took, and P99 and the longest wait of gets and of sets, microseconds. */
type Times = readonly number[];

/**
 * @param enoughMs The work is repeated until it has taken so long in all.
 * @returns `undefined` if something failed, which is printed
 */
async function measure(
  work: Work,
  place: Place,
  load: SmallLoadProgram,
  enoughMs: number,
): Promise<Times | undefined> {
  let problem = "";
  let [took, rounds] = [0, 0];
  do {
    await work.prepare?.(place);
    await load.begin();
    const startedAt = performance.now();
    problem = await work.run(place).then(() => "", String);
    took += performance.now() - startedAt;
    await load.end();
  } while (problem === "" && ++rounds < ROUNDS_MAX && took < enoughMs && !work.isOnce);
  const { getP99, getMax, setP99, setMax, failed } = await load.take();
  if (failed > 0) problem += ` ${failed} gets and sets failed`;
  const times = [took * 1000 / Math.max(1, rounds), getP99, getMax, setP99, setMax];
  const size = String(place.size).padStart(9);
  console.log(`${work.name.padEnd(13)}${size}${times.map(ms).join("")}  ${problem}`.trimEnd());
  return problem === "" ? times : undefined;
}

/** What was measured with all rows, and how many times as long it took as with a tenth: as benchmarks.md has it. */
function printTable(measured: ReadonlyMap<string, readonly Times[]>): void {
  const short = (us: number) => (us / 1000).toFixed(us < 10_000 ? 1 : 0);
  const lines = [...measured].flatMap(([name, [small, large]]) => {
    if (large === undefined) return [];
    const [took, ...waits] = large;
    const growth = (took! / small![0]!).toFixed(1);
    return [[`\`${name}\``, (took! / 1000).toFixed(0), growth, ...waits.map(short)]];
  });
  const heads = ["beside", "took, ms", "growth", "get: P99", "max", "set: P99", "max"];
  const rule = heads.map((_, i) => i === 0 ? "---" : "---:");
  for (const line of [heads, rule, ...lines]) console.log(`| ${line.join(" | ")} |`);
}

/** What the cluster has for works that need it, and what it has not. */
async function findSurroundings(cluster: Cluster, { stores }: BenchOptions) {
  const [store = ""] = await cluster.admin.backups.stores();
  const lacks = new Set<Needs>();
  if (store === "") lacks.add("a backup repository");
  if (store === "" || !existsSync(stores)) lacks.add("the repository file (--stores)");
  if ((await aliveNodes(cluster.admin)).length < 3) lacks.add("three servers");
  return { store, storesFile: stores, lacks };
}

/**
 * Runs works, with a tenth of the records and with all of them.
 *
 * @param names Of the works; none = all
 * @returns 0, or 1 if a work or an operation of the small load failed.
 */
export async function measureNeighbours(
  options: BenchOptions,
  names: readonly string[],
): Promise<number> {
  const unknown = names.find((name) => !WORKS.some((work) => work.name === name));
  if (unknown !== undefined) {
    console.error(
      `Unknown operation "${unknown}"; available: ${WORKS.map(({ name }) => name).join(", ")}`,
    );
    return 2;
  }
  const cluster = await connect(options);
  const sizes = [Math.ceil(options.records / GROWTH), options.records];
  const measured = new Map<string, Times[]>();
  let isWhole = true;
  const load = smallLoad(options);
  try {
    await ensureTable(cluster, options.table, options.partitions);
    const { store, storesFile, lacks } = await findSurroundings(cluster, options);
    const works = [...FIRST_WORKS];
    for (const work of WORKS) {
      if (names.length > 0 && !names.includes(work.name)) continue;
      if (work.needs === undefined || !lacks.has(work.needs)) works.push(work);
      else console.log(`${work.name} is skipped: it needs ${work.needs}`);
    }
    // The client of the large work would have another machine: it must not take the servers' cores.
    await load.start();
    giveWay();
    console.log("work              rows  took, ms  get: P99      max  set: P99      max");
    for (const size of sizes) {
      const name = `${options.table}_${size}`;
      await cluster.admin.dropTable(name, { ignoreMissing: true });
      await ensureTable(cluster, name, options.partitions, { "redis.types": "all" });
      const enoughMs = size === options.records ? options.durationMs || ENOUGH_MS : 0;
      const place = { cluster, table: cluster.table(name), size, store, storesFile };
      for (const work of works) {
        const times = await measure(work, place, load.program, enoughMs);
        if (times === undefined) isWhole = false;
        else measured.set(work.name, [...measured.get(work.name) ?? [], times]);
      }
      await cluster.admin.dropTable(name);
    }
    printTable(measured);
  } finally {
    await load.close();
    await cluster.close();
  }
  return isWhole ? 0 : 1;
}
