// The metrics that compare a process's system clock with the cluster time.

import { type Clock, deletionTime, systemClock } from "../../src/base/clock.ts";
import type { ClusterTime } from "../../src/base/cluster_time.ts";
import type { Metrics } from "../../src/observe/metrics.ts";

/** Sets the metrics for a scrape. */
export function collectClock(
  metrics: Metrics["clock"],
  time: ClusterTime,
  clock: Clock = systemClock,
): void {
  if (!time.isKnown) return;
  const machine = clock.now();
  const now = time.read(machine);
  const deletion = deletionTime(now);
  metrics.offsetSeconds.child().set(time.offsetMs(machine) / 1000);
  metrics.deletionLagSeconds.child().set(deletion <= 0 ? 0 : (now.wall - deletion) / 1000);
}
