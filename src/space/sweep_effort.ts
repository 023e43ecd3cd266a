// How hard a shard sweeps. A backlog that shrinks, as after one mass expiry, is worked off gently. A backlog that grows means
// that clients write faster than the sweeper deletes, so it takes a larger share of the thread until it keeps up.

const EFFORT_MAX = 8;
/** Rows that are due for less than this are on time. */
const LAG_SECONDS_MIN = 2;

/** Expired bytes, and for how long urgent work has waited. */
export interface Backlog {
  readonly bytes: number;
  readonly lagSeconds: number;
}

/** The effort for the next second: the number of concurrent steps, and the factor for their size. */
export function nextEffort(effort: number, before: Backlog, now: Backlog): number {
  if (now.lagSeconds < LAG_SECONDS_MIN) return Math.max(1, effort - 1);
  return now.bytes >= before.bytes ? Math.min(EFFORT_MAX, 2 * effort) : effort;
}
