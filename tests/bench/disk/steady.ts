// Steady writes for a long time: whether compactions keep up with them, or the disk fills and waits grow.

import { readLevelTable, readVersion } from "../../../storage/leveldb/level_manifest.ts";
import type { Target } from "../../../roles/tools/bench/workload.ts";
import { randomRows } from "./loads.ts";
import { ms } from "./plan.ts";

const MINUTE_MS = 60_000;
/** A second. */
const GETS = 100;
/** Tables of level 0 and bytes of level 1 from which on LevelDB compacts them; each further level may have tenfold. */
const LEVEL_0_TABLES = 4;
const LEVEL_1_BYTES = 10 * 1024 * 1024;

/** What the databases of a server have on the disk. */
interface Stored {
  /** Of all files of the server. */
  bytes: number;
  tables: number;
  /** Of tables in levels that have more than they may. */
  behindBytes: number;
  /** Of the database that has the most: eight slow writes down, twelve stop them. */
  level0: number;
}

/** Adds up the files below a directory. */
export function look(dir: string, stored: Stored): Stored {
  try {
    for (const { name, isDirectory } of Deno.readDirSync(dir)) {
      if (isDirectory) look(`${dir}/${name}`, stored);
      else stored.bytes += Deno.statSync(`${dir}/${name}`).size;
      if (name === "CURRENT") add(dir, stored);
    }
  } catch (error) {
    // A compaction removes files meanwhile.
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
  return stored;
}

function add(dir: string, stored: Stored): void {
  const tables = [...readVersion(dir).tables.values()].map(readLevelTable);
  stored.tables += tables.length;
  const level0 = tables.filter(({ level }) => level === 0);
  stored.level0 = Math.max(stored.level0, level0.length);
  const sum = (some: typeof tables) => some.reduce((bytes, table) => bytes + table.bytes, 0);
  if (level0.length >= LEVEL_0_TABLES) stored.behindBytes += sum(level0);
  for (let level = 1; level < 6; level++) {
    const bytes = sum(tables.filter((table) => table.level === level));
    stored.behindBytes += Math.max(0, bytes - LEVEL_1_BYTES * 10 ** (level - 1));
  }
}

/** What is written, and where. */
export interface SteadyPlan {
  /** Of the server. */
  readonly dir: string;
  readonly pid: number;
  readonly minutes: number;
  readonly rate: number;
}

/** Memory of a process beside the page cache, bytes. */
export function memoryOf(pid: number): number {
  const [, kilobytes] = /^RssAnon:\s+(\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/status`))!;
  return Number(kilobytes) * 1024;
}

/** Prints a line for each minute of random sets at a fixed rate, with a few gets beside them. */
export async function measureSteady(
  store: Target,
  records: number,
  { dir, pid, minutes, rate }: SteadyPlan,
): Promise<void> {
  const megabytes = (bytes: number) => Math.round(bytes / 1e6);
  const print = (cells: readonly (string | number)[]) =>
    console.log(cells.map((cell) => String(cell).padStart(10)).join(""));
  print(["minute", "sets/s", "P50 ms", "P99 ms", "longest", "get P99", "memory MB"]
    .concat(["disk MB", "tables", "behind MB", "level 0", "failed"]));
  for (let minute = 1; minute <= minutes; minute++) {
    const time = { records, durationMs: MINUTE_MS };
    const sets = randomRows(store, "set", { ...time, concurrency: 1000, rate });
    const gets = randomRows(store, "get", { ...time, concurrency: 1000, rate: GETS });
    await Promise.all([sets, gets].map((runner) => runner.run(1e9, () => {})));
    const { throughput, latency: { p50, p99, max }, errors } = sets.result();
    const stored = look(dir, { bytes: 0, tables: 0, behindBytes: 0, level0: 0 });
    print([
      ...[minute, Math.round(throughput), ms(p50), ms(p99), ms(max), ms(gets.result().latency.p99)],
      ...[megabytes(memoryOf(pid)), megabytes(stored.bytes), stored.tables],
      ...[megabytes(stored.behindBytes), stored.level0, errors + gets.result().errors],
    ]);
  }
}
