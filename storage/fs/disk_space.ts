// How much room the disk of the data has: told to meta with each config sync, and looked at before a disk is full
// (disk_room.ts). A system that does not tell is no failure: then a write that is refused tells.

import { statfsSync, type StatsFs, statSync } from "node:fs";

/** Room of a disk; `totalBytes` 0 = not known. */
export interface DiskSpace {
  readonly totalBytes: number;
  /** What this process may use: less than what is free for the system's administrator. */
  readonly freeBytes: number;
}

/** Nothing is known. */
const UNKNOWN_SPACE: DiskSpace = { totalBytes: 0, freeBytes: 0 };

/** Looks at the disk that holds `path`. Takes 3 us (measured on ext4). */
export function diskSpaceOf(path: string): DiskSpace {
  try {
    // Blocks are counted in `frsize`. Deno 2.4 has only `bsize`, which is the same except on file systems such as virtiofs.
    const stats: StatsFs & { readonly frsize?: number } = statfsSync(path);
    const { blocks, bavail, frsize = stats.bsize } = stats;
    return { totalBytes: blocks * frsize, freeBytes: bavail * frsize };
  } catch {
    return UNKNOWN_SPACE;
  }
}

/** What all paths on one disk have in common; the path if that is not known. */
export function deviceOf(path: string): number | string {
  try {
    return statSync(path).dev;
  } catch {
    return path;
  }
}

/** The free space beyond the reserve, which is at most a tenth of the disk. It is infinite if the disk's size is unknown. */
export function bytesBeyond({ totalBytes, freeBytes }: DiskSpace, reserveBytes: number): number {
  return totalBytes > 0 ? freeBytes - Math.min(reserveBytes, totalBytes / 10) : Infinity;
}

/** Whether a disk has too little space for new replicas. */
export function isLow(space: DiskSpace, reserveBytes: number): boolean {
  return bytesBeyond(space, reserveBytes) < 0;
}
