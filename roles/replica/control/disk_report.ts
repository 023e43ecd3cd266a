// What a server tells about its data directories: to meta with each config sync, to operators and metrics.

import { type Files, FilesError } from "../../../src/base/files.ts";
import type { DiskInfo, ReplicaReport } from "../../../src/schema/types.ts";
import type { BadDir, DataDir, StoragePlan } from "../../../storage/replicas/data_dir.ts";
import { type AsideDir, listAside } from "../../../storage/replicas/replica_dir.ts";
import { deviceOf, type DiskSpace, diskSpaceOf, isLow } from "../../../storage/fs/disk_space.ts";

/** The limit of the list in `DiskInfo`. */
const QUARANTINED_MAX = 10_000;

/** What is known of the directories of a server. */
export interface DiskSources {
  readonly good: readonly DataDir[];
  readonly bad: readonly BadDir[];
  /** See `isLow`. */
  readonly reserveBytes: number;
  /** Directories of replicas below a path that were moved aside. */
  readonly aside: (path: string) => readonly AsideDir[];
  /** The paths whose disks refuse writes. @default none */
  readonly full?: readonly string[];
  /** Looks at the disk of a path. @default The disk of this machine */
  readonly space?: (path: string) => DiskSpace;
}

/** Directories that were moved aside; as last seen while the disk fails, or no file may be opened. */
export function asideOf(files: Files): DiskSources["aside"] {
  const seen = new Map<string, readonly AsideDir[]>();
  return (path) => {
    try {
      seen.set(path, listAside(files, path));
    } catch (error) {
      if (!(error instanceof FilesError)) throw error;
    }
    return seen.get(path) ?? [];
  };
}

/**
 * One row per configured directory, good ones first.
 *
 * @param reports Without them no directory is listed either: the readiness check asks every second, and needs only the states.
 */
export function describeDisks(
  { good, bad, reserveBytes, aside, full = [], space = diskSpaceOf }: DiskSources,
  reports?: readonly ReplicaReport[],
): DiskInfo[] {
  const rows = good.map(({ tag, path }): DiskInfo => {
    const own = reports?.filter(({ disk }) => disk === tag) ?? [];
    const primaries = own.filter(({ status }) => status === "primary").length;
    const { totalBytes, freeBytes } = space(path);
    const isFull = full.includes(path) || undefined;
    const state = isFull || isLow({ totalBytes, freeBytes }, reserveBytes) ? "low" : "good";
    const replicas = own.length;
    const listed = reports === undefined ? [] : aside(path);
    const ahead = listed.filter(({ reason }) => reason === "ahead").map((dir) => dir.path);
    const unusable = listed.filter(({ reason }) => reason === "err").map((dir) => dir.path);
    const quarantined = unusable.length === 0 ? undefined : unusable.slice(-QUARANTINED_MAX);
    return {
      tag,
      path,
      state,
      totalBytes,
      freeBytes,
      replicas,
      primaries,
      reason: "",
      ahead,
      quarantined,
      isFull,
    };
  });
  const nothing = {
    totalBytes: 0,
    freeBytes: 0,
    replicas: 0,
    primaries: 0,
    ahead: [],
    quarantined: undefined,
    isFull: undefined,
  };
  return [...rows, ...bad.map((dir): DiskInfo => ({ ...dir, ...nothing, state: "bad" }))];
}

/** Room for the shared logs; `undefined` if they are in a data directory, whose row tells it. */
export function logSpace(
  { logDir, dataDirs }: Pick<StoragePlan, "logDir" | "dataDirs">,
  space = diskSpaceOf,
): DiskSpace | undefined {
  return dataDirs.some(({ path }) => path === logDir) ? undefined : space(logDir);
}

/** The row of the shared logs' directory; `undefined` if that is a data directory. */
export function describeLogDisk(
  { logDir: path, dataDirs }: Pick<StoragePlan, "logDir" | "dataDirs">,
  full: readonly string[],
): DiskInfo | undefined {
  if (dataDirs.some((dir) => dir.path === path)) return undefined;
  const good = [{ tag: "(log)", path }];
  return describeDisks({ good, bad: [], reserveBytes: 0, aside: () => [], full })[0];
}

/** Room of all disks together; several directories on one disk count once. */
export function totalSpace(
  disks: readonly DiskInfo[],
  device: (path: string) => number | string = deviceOf,
): DiskSpace {
  const byDevice = new Map<number | string, DiskInfo>();
  for (const disk of disks) if (disk.state !== "bad") byDevice.set(device(disk.path), disk);
  let totalBytes = 0;
  let freeBytes = 0;
  for (const disk of byDevice.values()) {
    totalBytes += disk.totalBytes;
    freeBytes += disk.freeBytes;
  }
  return { totalBytes, freeBytes };
}
