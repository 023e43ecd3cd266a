// How hard a shard sweeps. Behind a backlog it aims to delete about twice as fast as clients write, so the backlog shrinks
// without starving them. With few writes, as after a mass expiry, it runs one small step at a time.

const EFFORT_MAX = 32;
const STEPS_MAX = 8;
/** Rows of a step at a low effort. */
const STEP_ROWS = 512;
/** Rows that are due for less than this are on time. */
const LAG_SECONDS_MIN = 2;
/** Up to this lag, it is enough that the backlog shrinks. */
const LAG_SECONDS_MAX = 10;

/** Expired bytes, and for how long urgent work has waited. */
export interface Backlog {
  readonly bytes: number;
  readonly lagSeconds: number;
}

/** What was written to and deleted from partitions with TTLs or collections during one interval, by {@link weightOf}. */
export interface Flow {
  written: number;
  deleted: number;
}

/** The weight of a row: small ones cost CPU time, and large ones disk space. */
export function weightOf(bytes: number): number {
  return 1024 + bytes;
}

/** The effort for the next second, from 1 up. */
export function nextEffort(effort: number, before: Backlog, now: Backlog, flow: Flow): number {
  if (now.lagSeconds < LAG_SECONDS_MIN || flow.deleted > 3 * flow.written) {
    return Math.max(1, Math.floor(effort / 1.5));
  }
  const isStuck = now.bytes >= before.bytes || now.lagSeconds > LAG_SECONDS_MAX;
  const isLosing = isStuck && flow.deleted < 1.5 * flow.written;
  return isLosing ? Math.min(EFFORT_MAX, Math.ceil(effort * 1.25)) : effort;
}

/** How many steps run at a time, and the rows of each. */
export function stepsOf(effort: number): { readonly count: number; readonly rows: number } {
  const count = Math.min(STEPS_MAX, effort);
  return { count, rows: Math.round(STEP_ROWS * effort / count) };
}
