// A database and a run of tables from outside become one database: links to both, with a manifest of ours. Invariant:
// reads by key, ranges and compactions agree, because the run is above everything older in both orders that LevelDB
// has: by level, and by sequence. docs/internals/storage.md, "Bulk-load ingestion".

import { inParallel } from "../../src/base/async.ts";
import { diskFiles } from "../fs/disk_files.ts";
import type { Database } from "../engine/engine.ts";
import { LINKS_AT_ONCE } from "./table_links.ts";
import { linkTable, writeVersion } from "./frozen_tables.ts";
import {
  type LevelTable,
  levelTableEntry,
  type LevelVersion,
  tableFileName,
  tablesOf,
  userKey,
} from "./level_manifest.ts";
import { renewRun } from "./run_writer.ts";
import { describeRun, inspectSlowly } from "./table_run.ts";
import type { TableRun } from "../engine/checkpoint.ts";

/** LevelDB has the levels 0 to 6. Level 0 is for what it writes itself: 8 tables there slow writes down. */
const LEVEL_MAX = 6;
/** Bytes that level 1 holds before LevelDB moves some on; each next one holds ten times as many. */
const LEVEL_BYTES = 10 * 1024 * 1024;

/** All rows, and the replica's own. */
const ALL = [new Uint8Array([0x00]), new Uint8Array([0xff, 0xff, 0xff])] as const;

/**
 * As {@link joinTables}, and makes what stands in the way possible first, which takes as long as it takes.
 *
 * @param old Holds everything in tables; `undefined` = the run is everything.
 */
export async function joinAnyTables(
  old: Database | undefined,
  part: { readonly dir: string; readonly run: TableRun },
  to: string,
): Promise<void> {
  if (old?.isUnsealed === true) {
    throw new Error(
      "Its rows have no checksums because an older version wrote them: the replica must be " +
        "copied again",
    );
  }
  let { dir, run } = part;
  for (let isFolded = false;;) {
    const problem = await joinTables(old, dir, run, to);
    if (problem === undefined) return;
    if (problem.kind === "deep") {
      const { newest } = problem;
      if (isFolded) await old!.compact(...ALL, { intoLevel: 2 });
      else await old!.compact(newest, newest, { intoLevel: 1 });
      await old!.flush();
      isFolded = true;
    } else {
      const renewed = `${part.dir}/renewed`;
      diskFiles.remove(renewed);
      diskFiles.makeDir(renewed);
      const names = await renewRun(part.dir, part.run, renewed, problem.lastSequence);
      [dir, run] = [renewed, await inspectSlowly(renewed, names, () => true)];
    }
  }
}

/** Why nothing was joined: the caller makes it possible, and tries again. */
export type JoinProblem =
  /** The run's sequences are not above those of the database: `renewRun`. */
  | { readonly kind: "older"; readonly lastSequence: number }
  /**
   * The database has more sorted runs than there are levels below. Compacting one key of the newest merges all of level
   * 0 into level 1, which takes a moment; if that is not enough, level 1 is merged into level 2.
   */
  | { readonly kind: "deep"; readonly newest: Uint8Array };

/** Writes soon refill the levels above this one. */
const STABLE_LEVEL = 3;

/**
 * Empties the upper levels of a serving database if all lower ones are in use, so that {@link joinAnyTables} finds a free level.
 * That rewrites about 1 GB at most, whatever the size of the database.
 */
export async function makeShallow(engine: Database): Promise<void> {
  const levels = tablesOf(await engine.version()).map(({ level }) => level);
  const stable = new Set(levels.filter((level) => level >= STABLE_LEVEL));
  if (stable.size <= LEVEL_MAX - STABLE_LEVEL) return;
  await engine.compact(...ALL, { intoLevel: STABLE_LEVEL });
}

/**
 * Does most of the work of {@link joinAnyTables} while writes continue: it frees one level for the run and one for the last
 * flush, and links the SST files into `to`.
 */
export async function prepareJoin(engine: Database, to: string): Promise<void> {
  await engine.flush();
  for (const intoLevel of [1, 2]) {
    const runs = runsOf(await engine.version());
    if (runs.length <= LEVEL_MAX - 2) break;
    const newest = userKey(runs[0]![0]!.smallest);
    const [start, end] = intoLevel === 1 ? [newest, newest] : ALL;
    await engine.compact(start, end, { intoLevel });
  }
  await engine.checkpoint(to);
  await diskFiles.syncDir(to);
}

/**
 * Makes a database of tables that another one holds, and of a run that counts above all of them.
 *
 * @param from Flushed; it goes on. `undefined` = the run is everything.
 * @param run Inspected (table_run.ts), in the directory `runDir`.
 * @param to Empty, or with links of an earlier attempt. The database there survives power loss when this resolves.
 * @returns Why there is none; `undefined` = there is.
 */
export async function joinTables(
  from: Pick<Database, "checkpoint"> | undefined,
  runDir: string,
  run: TableRun,
  to: string,
): Promise<JoinProblem | undefined> {
  const old: LevelVersion = from === undefined
    ? { tables: new Map(), lastSequence: 0, nextFile: 2 }
    : (await from.checkpoint(to)).version;
  const { lastSequence, nextFile } = old;
  if (run.rows > 0 && run.firstSequence <= lastSequence) return { kind: "older", lastSequence };
  const runs = [describeRun(run, nextFile), ...runsOf(old)];
  const levels = levelsFor(runs.map(bytesOf));
  if (levels === undefined) return { kind: "deep", newest: userKey(runs[1]![0]!.smallest) };
  const tables = new Map<number, Uint8Array>();
  runs.forEach((one, i) => {
    const level = levels[i]!;
    for (const table of one) tables.set(table.number, levelTableEntry({ ...table, level }));
  });
  await inParallel(run.tables, LINKS_AT_ONCE, async ({ name }, i) => {
    const isThere = await linkTable(runDir, to, name, tableFileName(nextFile + i));
    if (!isThere) throw new Error(`SST file "${runDir}/${name}" is missing`);
  });
  await writeVersion(to, {
    tables,
    lastSequence: Math.max(lastSequence, run.lastSequence),
    nextFile: nextFile + run.tables.length,
  });
  return undefined;
}

function bytesOf(run: readonly LevelTable[]): number {
  return run.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** The sorted runs of a database, newest first: each table of level 0, then each level. */
function runsOf(version: LevelVersion): LevelTable[][] {
  // Of level 0 the table with the largest number counts first.
  const runs = Map.groupBy(tablesOf(version), ({ level, number }) => level === 0 ? -number : level);
  return [...runs].sort(([a], [b]) => a - b).map(([, run]) => run);
}

/** A level for each run, deeper ones for older runs, each where its size fits if there is room below. */
function levelsFor(sizes: readonly number[]): number[] | undefined {
  if (sizes.length > LEVEL_MAX) return undefined;
  let before = 0;
  return sizes.map((bytes, i) => {
    let fitting = 1;
    while (fitting < LEVEL_MAX && bytes > LEVEL_BYTES * 10 ** (fitting - 1)) fitting++;
    const below = sizes.length - 1 - i;
    return before = Math.min(Math.max(before + 1, fitting), LEVEL_MAX - below);
  });
}
