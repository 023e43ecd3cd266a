// Divides the disk space for retained log among the replicas on one disk. Log that only saves a copy gives way long before the
// disk is nearly full, and that of consumers only afterwards. docs/reference/disk-space.md, "Log budget".

import { fairShare } from "./log_reserve.ts";

/**
 * What log is retained for, beyond recovery. A `consumer` is a subscription, a backup or another cluster, which cannot
 * continue without it. For the other purposes it saves a copy.
 */
export type LogPurpose = "consumer" | "learner" | "absent" | "reserve";

/** Bytes of one replica's log. All are counted from its end, so they overlap. */
export type LogBytes = Readonly<Record<LogPurpose, number>>;

/** The log that a replica has, and how much of it each purpose wants. */
export interface LogDemand extends LogBytes {
  readonly total: number;
}

/** The disk of the replicas. */
export interface LogSpace {
  /** What can be written before it is nearly full; negative beyond that. */
  readonly spareBytes: number;
  /** What can be written from when it is nearly full until it refuses writes. */
  readonly headroomBytes: number;
  /** The shards that use it, each with its own replicas. */
  readonly shards: number;
  /** It has been nearly full for long enough that all shards have deleted the log that only saves a copy. */
  readonly isStillScarce: boolean;
}

/** Consumers can always keep this part of the headroom, and so can the newest segments of all logs. */
const HEADROOM_PART = 1 / 8;
/** The part of the spare space for the shared logs. */
const SHARED_PART = 1 / 4;
/** The bounds of {@link tailBytesOf}. */
const [TAIL_BYTES_MIN, TAIL_BYTES_MAX] = [4 * 1024, 1024 * 1024];

/** A write is stored in two logs and a database, and log is freed about 1.5 s after a shortage has begun. */
const BURST_SECONDS = 3 * 1.5;

/** How many bytes before a disk is nearly full the budget must act, because writes at this rate would outrun it otherwise. */
export function marginOf(logBytesPerSecond: number, headroomBytes: number): number {
  const missing = BURST_SECONDS * logBytesPerSecond - headroomBytes;
  return Math.max(0, Math.min(missing, 2 * headroomBytes));
}

/** On a nearly full disk, the size from which the newest segment of each of a shard's replicas is worth deleting. */
export function tailBytesOf({ headroomBytes, shards }: LogSpace, replicas: number): number {
  const share = HEADROOM_PART * headroomBytes / shards / replicas;
  return Math.max(TAIL_BYTES_MIN, Math.min(TAIL_BYTES_MAX, share));
}

/**
 * By how much a shard's shared log may grow before its segments are deleted. It repeats the private logs, so it must give way
 * before consumers do.
 */
export function sharedLogBudgetOf(
  { spareBytes, headroomBytes }: Pick<LogSpace, "spareBytes" | "headroomBytes">,
  shards: number,
): number {
  return Math.max(SHARED_PART * spareBytes, HEADROOM_PART * headroomBytes) / shards;
}

/**
 * What the consumers of a shard may keep on a disk that stays nearly full. A shard does not know the logs of the others, so it
 * frees all that the disk lacks, unless it has less than its part of the remaining headroom. The consumers that keep up
 * therefore do not pay for an absent one in another shard.
 */
function consumerBudget(total: number, { spareBytes, headroomBytes, shards }: LogSpace): number {
  const left = Math.max(headroomBytes + spareBytes, HEADROOM_PART * headroomBytes);
  return Math.max(total + spareBytes, left / shards);
}

/** The limits for each of the replicas. Within a purpose, the longest logs are shortened first. */
export function divideLogBudget(demands: readonly LogDemand[], space: LogSpace): LogBytes[] {
  const { spareBytes, shards, isStillScarce } = space;
  const total = sumOf(demands.map((one) => one.total));
  let granted = demands.map((one) => one.consumer);
  const consumer = isStillScarce ? fairShare(granted, consumerBudget(total, space)) : Infinity;
  const limits = demands.map(() => ({ consumer, learner: 0, absent: 0, reserve: 0 }));
  if (spareBytes <= 0) return limits;
  // Half of the space that would be spare without this log, so that rows and consumers can always grow.
  let budget = (total - sumOf(granted) + spareBytes / shards) / 2;
  for (const purpose of ["learner", "absent", "reserve"] as const) {
    const extras = demands.map((one, i) => Math.max(0, one[purpose] - granted[i]!));
    const share = fairShare(extras, budget);
    for (const [i, limit] of limits.entries()) limit[purpose] = granted[i]! + share;
    granted = granted.map((bytes, i) => bytes + Math.min(extras[i]!, share));
    budget = Math.max(0, budget - sumOf(extras));
  }
  return limits;
}

function sumOf(sizes: readonly number[]): number {
  return sizes.reduce((sum, bytes) => sum + bytes, 0);
}
