// How much disk space each replica server has for more replicas. Every placement decision uses these rules. Pure.
// docs/reference/rebalancing.md, "Unequal disks".

import { formatMib } from "../../base/format.ts";
import type { NodeId } from "../../base/ids.ts";
import type { NodeStats } from "../../schema/types.ts";

/** No replica is placed into the last tenth of a disk, or at most this much. It is the default of `data-dir-reserve-bytes`. */
const RESERVE_BYTES_MAX = 512 * 1024 * 1024;
/** A server also keeps this share of the size of its replicas free, up to a tenth of its disks. */
const HEADROOM_SHARE = 1 / 4;
/** Balancing copies to a server only while its utilization stays within this much of the cluster's. */
const TARGET_MARGIN = 0.1;
/** Balancing relieves a server that exceeds the cluster's utilization by this much. The distance to the above prevents oscillation. */
const SOURCE_MARGIN = 0.15;

/** The disk space of one server in bytes, as it will be when the copies in progress are complete. */
export interface DiskUse {
  /** The size of its replicas. */
  held: number;
  /** What it can still take. It is negative if the server is overcommitted. */
  available: number;
  /** The size of the replicas that it has lost and will delete later. */
  released: number;
  /** What its emptiest disk can take, because a replica is on one disk. */
  readonly largest: number;
  /** The part of `available` that is left for compactions, logs and growth. @default 0 */
  readonly headroom?: number;
}

/**
 * Derives the space of a server from its report; `undefined` if it does not know the sizes of its disks.
 *
 * `owed` is the part of `held` that is not on its disks yet
 */
export function diskUseOf(
  { disks, diskFreeBytes }: NodeStats,
  { held, owed, released }: { held: number; owed: number; released: number },
): DiskUse | undefined {
  const usable = disks.filter(({ state }) => state !== "bad");
  if (usable.length === 0 || usable.some(({ totalBytes }) => totalBytes === 0)) return undefined;
  const reserves = usable.map(({ totalBytes }) => Math.min(totalBytes / 10, RESERVE_BYTES_MAX));
  const spare = usable.map(({ state, freeBytes }, i) =>
    state === "good" ? Math.max(0, freeBytes - reserves[i]!) : 0
  );
  // Several directories can be on one disk, which the server's total counts once.
  const total = diskFreeBytes > 0 ? Math.max(0, diskFreeBytes - Math.max(...reserves)) : Infinity;
  const available = Math.min(total, spare.reduce((a, b) => a + b)) - owed;
  const tenth = usable.reduce((sum, { totalBytes }) => sum + totalBytes / 10, 0);
  const reserved = reserves.reduce((a, b) => a + b);
  const headroom = Math.max(0, Math.min(tenth, held * HEADROOM_SHARE) - reserved);
  return { held, available, released, largest: Math.max(...spare), headroom };
}

/** Whether a replica of this size fits. It does on a server whose space is unknown. */
export function fits(use: DiskUse | undefined, bytes: number, usesHeadroom = false): boolean {
  return use === undefined || bytes === 0 || bytes <= spaceOf(use, usesHeadroom);
}

function spaceOf({ available, largest, headroom = 0 }: DiskUse, usesHeadroom: boolean): number {
  return Math.min(available - (usesHeadroom ? 0 : headroom), largest);
}

/** Accounts for a replica that a server gains, or loses if `bytes` is negative. A lost one frees its space only later. */
export function addReplica(use: DiskUse | undefined, bytes: number): void {
  if (use === undefined) return;
  use.held += bytes;
  if (bytes > 0) use.available -= bytes;
  else use.released -= bytes;
}

/** The utilization of some servers: the share of the space for replicas that replicas occupy. */
export class Utilization {
  readonly #mean: number;
  /** Fixed, so that every move of a plan is judged by the same limits. */
  readonly #capacities = new Map<DiskUse, number>();

  constructor(uses: Iterable<DiskUse | undefined>) {
    let [held, capacity] = [0, 0];
    for (const use of uses) {
      if (use === undefined) continue;
      const own = Math.max(1, use.held + use.available + use.released);
      this.#capacities.set(use, own);
      held += use.held;
      capacity += own;
    }
    this.#mean = held / Math.max(1, capacity);
  }

  /** The utilization of a server with `bytes` more; 0 if it is unknown. */
  of(use: DiskUse | undefined, bytes = 0): number {
    const capacity = use && this.#capacities.get(use);
    return capacity === undefined ? 0 : (use!.held + bytes) / capacity;
  }

  /** Whether a server would stay close to the others with `bytes` more. */
  allows(use: DiskUse | undefined, bytes: number): boolean {
    return this.of(use, bytes) <= this.#mean + TARGET_MARGIN;
  }

  /** Whether a server is so much fuller than the others that replicas should leave it. */
  isExcessive(use: DiskUse | undefined): boolean {
    return this.of(use) > this.#mean + SOURCE_MARGIN;
  }
}

/** Explains why a replica does not fit. */
export function noSpaceText(node: NodeId, use: DiskUse, bytes: number): string {
  const space = formatMib(Math.max(0, spaceOf(use, false)));
  return `${node} has disk space for ${space}, but a replica needs ${formatMib(bytes)}`;
}

/** Adds a new table whose partitions have `bytes` each to the servers' space. @returns Why it does not fit, if it does not */
export function claimTableSpace(
  uses: readonly (DiskUse | undefined)[],
  partitions: number,
  replicas: number,
  bytes: number,
): string | undefined {
  if (bytes === 0 || uses.includes(undefined)) return undefined;
  const copies = Math.min(replicas, uses.length);
  for (let placed = 0; placed < partitions; placed++) {
    const members = uses.filter((use) => fits(use, bytes))
      .sort((a, b) => b!.available - a!.available).slice(0, copies);
    if (members.length < copies) {
      return `The servers have disk space for only ${placed} of its ${partitions} partitions, ` +
        `each with ${copies} replicas of about ${formatMib(bytes)}`;
    }
    for (const use of members) addReplica(use, bytes);
  }
  return undefined;
}
