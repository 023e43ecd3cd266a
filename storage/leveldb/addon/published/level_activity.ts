// Reads the counters of the published addon from LevelDB's report, which has them to the nearest MiB per level.

import { type BackendStatus, backlogOf } from "../../backend.ts";

const MIB = 1024 * 1024;

/** A line of `leveldb.stats`: level, files, size in MiB, seconds, MiB read and MiB written. */
const STATS_LINE = /^ *(\d+) +(\d+) +(\d+) +\d+ +\d+ +(\d+)$/gm;

/** @param stats The property `leveldb.stats`. */
export function readActivity(stats: string): Pick<BackendStatus, "backlogBytes" | "tableBytes"> {
  let [level0Files, tableBytes] = [0, 0];
  const levelBytes: number[] = [];
  for (const line of stats.matchAll(STATS_LINE)) {
    const [level = 0, files = 0, size = 0, written = 0] = line.slice(1).map(Number);
    tableBytes += written * MIB;
    levelBytes[level] = size * MIB;
    if (level === 0) level0Files = files;
  }
  return { backlogBytes: backlogOf(level0Files, levelBytes), tableBytes };
}
