// Reads the counters of an open LevelDB from the texts of its properties.

import type { EngineActivity } from "../engine/engine.ts";

const MIB = 1024 * 1024;
/** LevelDB compacts level 0 from this many files on, and level 1 above this size. Each further level may be ten times larger. */
const LEVEL_0_FILES = 4;
const LEVEL_1_BYTES = 10 * MIB;
const LEVEL_MAX = 6;

/** A line of `leveldb.stats`: level, files, size in MiB, seconds, MiB read and MiB written. */
const STATS_LINE = /^ *(\d+) +(\d+) +(\d+) +\d+ +\d+ +(\d+)$/gm;

/**
 * @param property Returns a property of the database, or "" for one that the addon lacks.
 * @param inputBytes The keys and values that were written since it was opened.
 */
export function readActivity(
  property: (name: string) => string,
  inputBytes: number,
): EngineActivity {
  let [backlogBytes, tableBytes] = [0, 0];
  for (const line of property("leveldb.stats").matchAll(STATS_LINE)) {
    const [level = 0, files = 0, size = 0, written = 0] = line.slice(1).map(Number);
    tableBytes += written * MIB;
    if (level === 0) backlogBytes += files >= LEVEL_0_FILES ? size * MIB : 0;
    else if (level < LEVEL_MAX) {
      backlogBytes += Math.max(0, size * MIB - LEVEL_1_BYTES * 10 ** (level - 1));
    }
  }
  const lookups = property("leveldb.block-cache-lookups").split(" ").map(Number);
  const [cacheHits = 0, cacheMisses = 0] = lookups;
  return { backlogBytes, inputBytes, tableBytes, cacheHits, cacheMisses, stalledMs: 0 };
}
