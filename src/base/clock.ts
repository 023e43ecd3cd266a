// The only way code below `roles/` learns the time: as a value that its caller passes in.

import { realTime } from "./real_time.ts";

/** One reading of both clocks, taken together by a driver and handed to a pure core. */
export interface Now {
  /** Monotonic milliseconds since an arbitrary point; never steps, may stop during suspend. */
  readonly mono: number;
  /** Wall clock, Unix milliseconds; may step in both directions. In servers it is the cluster time (cluster_time.ts). */
  readonly wall: number;
  /** With the cluster time: see {@link machineWall}. */
  readonly system?: number;
  /** With the cluster time: see {@link deletionTime}. */
  readonly deletion?: number;
  /** The total time for which the machine was suspended, in ms, where the system reports it. It is the same in all threads. */
  readonly suspended?: number | undefined;
}

/** Source of {@link Now} for drivers. */
export interface Clock {
  now(): Now;
  /** The monotonic one alone, at half the cost. @default that of {@link now} */
  mono?(): number;
  /** The machine's own clocks, if this one is derived from them. */
  readonly machine?: Clock;
  /** Is told the cluster time that a client has received, in response to a request at `sent`. */
  readonly onClusterTime?: (sent: Now, time: number) => void;
}

/** The machine's system clock, in Unix ms. Leases use it too, because only it reveals some pauses of a virtual machine. */
export function machineWall(now: Now): number {
  return now.system ?? now.wall;
}

/** Monotonic ms that continue during a suspend. The holder of a lease measures it on this clock. */
export function uptime(now: Now): number {
  return now.mono + (now.suspended ?? 0);
}

/** The reading of the machine's own clocks that `now` was made from. */
export function machineNow(now: Now): Now {
  return { mono: now.mono, wall: machineWall(now), suspended: now.suspended };
}

/** The time by which data may be deleted irreversibly, in Unix ms. It lags after a large step, and is 0 while the time is in doubt. */
export function deletionTime(now: Now): number {
  return now.deletion ?? now.wall;
}

/** Whether the cluster time may still turn out to be wrong: it has just stepped far ahead, or too few servers have confirmed it. */
export function isTimeInDoubt(now: Now): boolean {
  return deletionTime(now) < now.wall;
}

/** A clock that shows the {@link deletionTime}. */
export function deletionClock(clock: Clock): Clock {
  const now = () => {
    const reading = clock.now();
    return { mono: reading.mono, wall: deletionTime(reading) };
  };
  return { now, machine: clock.machine ?? clock };
}

/** Monotonic ms. */
export function monoOf(clock: Clock): number {
  return clock.mono === undefined ? clock.now().mono : clock.mono();
}

/** Less is the ordinary disagreement of two clocks. */
const SLEEP_MS_MIN = 50;

/**
 * How long the machine slept since an earlier reading, ms: its monotonic clock stands still meanwhile, the wall clock
 * goes on. Also what the wall clock was set ahead by; then the caller is careful without need.
 */
export function sleptMs(now: Now, since: Now): number {
  const ms = Math.max(now.wall - since.wall, uptime(now) - uptime(since)) - (now.mono - since.mono);
  return ms < SLEEP_MS_MIN ? 0 : ms;
}

/** Exponential backoff: `minMs` for retry 0, doubled for each further retry, and at most `maxMs`. */
export function backoffMs(retry: number, minMs: number, maxMs: number): number {
  return Math.min(maxMs, minMs * 2 ** retry);
}

let suspendedAt: ((mono: number) => number) | undefined;

/** Gives {@link systemClock} a source for `suspended`, which is called with the monotonic time. */
export function countSuspends(source: (mono: number) => number): void {
  suspendedAt = source;
}

/** The clocks of the operating system. */
export const systemClock: Clock = {
  now: () => {
    const mono = realTime.mono();
    return { mono, wall: realTime.wall(), suspended: suspendedAt?.(mono) };
  },
  mono: () => realTime.mono(),
};
