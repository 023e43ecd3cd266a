// The program of a shard's own thread. Invariant: after an uncaught exception nothing more happens here: the control part
// is told and ends the process, because the state is unknown and recovery starts from what is durable.

import { systemClock } from "../../../src/base/clock.ts";
import { ClusterTime } from "../../../src/base/cluster_time.ts";
import { logBackgroundErrors } from "../../../src/observe/background.ts";
import { loggerOf } from "../../../src/observe/logger.ts";
import { openMetrics } from "../../../src/observe/metrics.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { type Caller, serveThread } from "../../process/thread.ts";
import { watchThread } from "../../server/http/process_metrics.ts";
import { ownProfiler, type Profiler } from "../../server/http/thread_profiler.ts";
import { watchSuspends } from "../../process/suspend_clock.ts";
import { watchMemoryPressure } from "../../process/memory_pressure.ts";
import { LeaseGate } from "../link/control_link.ts";
import type { ControlProgram, ShardLink, ShardPlan } from "../link/shard_link.ts";
import { beat, timeIn } from "../link/shared_memory.ts";
import { Shard } from "./shard.ts";

/** Rounds to find the distance of two clocks; the quickest counts. */
const CLOCK_ROUNDS = 8;

/**
 * By how much the control part's monotonic clock is ahead of this thread's, at most: each thread counts from its
 * own start. The answer was read after the question was asked, so the true distance is not larger; too large
 * a value only ends the lease that much earlier.
 */
async function clockDistance(control: ControlProgram): Promise<number> {
  let distance = Infinity;
  for (let round = 0; round < CLOCK_ROUNDS; round++) {
    const asked = performance.now();
    distance = Math.min(distance, await control.clock() - asked);
  }
  return distance;
}

interface Start {
  readonly plan: ShardPlan;
  /** See shared_memory.ts. */
  readonly memory: SharedArrayBuffer;
}

async function start(
  { plan, memory }: Start,
  control: Caller<ControlProgram>,
): Promise<ShardLink & Profiler> {
  const registry = openMetrics();
  watchThread(registry);
  watchMemoryPressure();
  watchSuspends();
  const logger = loggerOf((level, message, details) => {
    try {
      control.tell("log", level, message, details);
    } catch {
      // Something in the details does not travel: its text does.
      const texts = Object.entries(details ?? {}).map(([name, value]) => [name, String(value)]);
      control.tell("log", level, message, Object.fromEntries(texts));
    }
  });
  logBackgroundErrors(logger, () => performance.now());
  const aheadMs = await clockDistance(control.program);
  const shard = new Shard(plan, {
    files: diskFiles,
    clock: new ClusterTime({ state: timeIn(memory), aheadMs }).over(systemClock),
    logger,
    lease: new LeaseGate(systemClock, memory, aheadMs),
    registry,
    report: (report) => control.tell("report", report),
    audit: (entry) => control.tell("audit", entry),
    remote: (command, args) => control.program.remote(command, args),
    beat: () => beat(memory, plan.shard),
  });
  return Object.assign(shard, ownProfiler);
}

serveThread(start, "stands still");
