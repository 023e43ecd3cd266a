// What the shell, the health checks and the dashboard say about a server whose system clock is wrong.

import { CLOCK_TOLERANCE_MS } from "./cluster_time.ts";

const UNITS = [["days", 86_400_000], ["hours", 3_600_000], ["minutes", 60_000]] as const;

/** A sentence without its period, or `undefined` if the offset is tolerated. */
export function wrongClockText(
  node: string,
  offsetMs: number,
  isDisputed = false,
): string | undefined {
  const ms = Math.abs(offsetMs);
  // Two clocks can disagree although each is within the tolerance of the leader's.
  if (ms <= CLOCK_TOLERANCE_MS / (isDisputed ? 2 : 1)) return undefined;
  const [unit, unitMs] = UNITS.find(([, unitMs]) => ms >= 2 * unitMs) ?? ["seconds", 1000];
  const size = `${Number((ms / unitMs).toFixed(1))} ${unit}`;
  const offset = `The clock of ${node} is ${size} ${offsetMs > 0 ? "ahead of" : "behind"}`;
  if (!isDisputed) {
    return `${offset} the cluster time and is ignored; check its time synchronization`;
  }
  return `${offset} that of the meta leader, and no majority decides which is right. ` +
    "Nothing is served until you correct the wrong clock or start more replica servers";
}
