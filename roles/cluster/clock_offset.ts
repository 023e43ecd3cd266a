// What the shell and the dashboard say about a server whose system clock is wrong.

import { CLOCK_TOLERANCE_MS } from "../../src/base/cluster_time.ts";

const UNITS = [["days", 86_400_000], ["hours", 3_600_000], ["minutes", 60_000]] as const;

/** A sentence without its period, or `undefined` if the offset is tolerated. */
export function wrongClockText(node: string, offsetMs: number): string | undefined {
  const ms = Math.abs(offsetMs);
  if (ms <= CLOCK_TOLERANCE_MS) return undefined;
  const [unit, unitMs] = UNITS.find(([, unitMs]) => ms >= 2 * unitMs) ?? ["seconds", 1000];
  const size = `${Number((ms / unitMs).toFixed(1))} ${unit}`;
  return `The clock of ${node} is ${size} ${offsetMs > 0 ? "ahead of" : "behind"} the cluster ` +
    "time and is ignored; check its time synchronization";
}
