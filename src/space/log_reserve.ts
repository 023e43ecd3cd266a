// How much private log the replicas of a shard keep that neither recovery nor a registered consumer needs. This reserve lets
// a replica that was away, or a change feed without a name, continue from the log. It is bounded by size for all replicas
// together, and by age. docs/reference/disk-space.md, "Retention".

import type { Decree } from "../base/ids.ts";

/** The part of `retention-bytes` that log reserves may use. The rest is for the directories of removed replicas. */
export const LOG_SHARE = 1 / 8;

/** A server with less data than this may still keep this much log, so that a short outage needs no snapshots. */
export const SMALL_SERVER_BYTES = 256 * 1024 * 1024;

/**
 * The most log that a primary retains for its learners. While a snapshot is copied faster than the log grows, less than its
 * size is logged, so a learner that is further behind than this is stuck.
 */
export function learnerLogBytes(replicaBytes: number): number {
  return Math.max(1024 * 1024 * 1024, 2 * replicaBytes);
}

/** Ages are known to within this fraction of the retention time. */
const MARKS = 32;

/** The largest size per log with which all logs fit into a budget; small logs leave their share to the others. */
export function fairShare(sizes: readonly number[], budget: number): number {
  let left = budget;
  for (const [i, size] of sizes.toSorted((a, b) => a - b).entries()) {
    const share = left / (sizes.length - i);
    if (size > share) return Math.floor(share);
    left -= size;
  }
  return Infinity;
}

/** When the decrees of one replica were committed. Those from before it was opened count from then. */
export class DecreeAges {
  /** Everything up to `decree` was committed by `at`, monotonic ms; oldest first. */
  readonly #marks: { readonly at: number; readonly decree: Decree }[] = [];
  #expired: Decree = 0;

  /** @returns The first decree that may be younger than `keepMs`. */
  firstRecent(committed: Decree, now: number, keepMs: number): Decree {
    const marks = this.#marks;
    const last = marks.at(-1);
    if (last === undefined || (committed > last.decree && now - last.at >= keepMs / MARKS)) {
      marks.push({ at: now, decree: committed });
    }
    while (marks.length > 0 && now - marks[0]!.at >= keepMs) this.#expired = marks.shift()!.decree;
    return this.#expired + 1;
  }
}
