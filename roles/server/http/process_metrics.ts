// What the process itself tells: memory, processor, and how late the event loop is. All but
// the last is measured at a scrape. Names follow Prometheus' own libraries (process_*).

import nodeProcess from "node:process";
import { shedCounts } from "../../../src/base/shed_counts.ts";
import { backgroundErrors } from "../../../src/observe/background.ts";
import { longTurns } from "../../../src/observe/long_turns.ts";
import type { MetricRegistry } from "../../../src/observe/metric.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import type { METRICS, Metrics } from "../../../src/observe/metrics.ts";
import { COMMIT } from "../../process/commit.ts";
import { BEAT_MS, everyBeat } from "../../../src/runtime/beat.ts";

/** What identifies the process. */
export interface ProcessIdentity {
  readonly version: string;
  readonly role: string;
  readonly cluster: string;
  /** Unix ms. */
  readonly startedAt: number;
}

/** Begins to measure. @returns A function that ends it. */
export function watchProcess(
  registry: MetricRegistry<typeof METRICS>,
  { version, role, cluster, startedAt }: ProcessIdentity,
): () => void {
  const { process } = registry.live;
  const unwatch = watchThread(registry);
  process.info.child(version, role, cluster, Deno.version.deno, COMMIT).set(1);
  process.startTime.child().set(startedAt / 1000);
  registry.onScrape(() => {
    process.residentBytes.child().set(Deno.memoryUsage().rss);
    const { user, system } = nodeProcess.cpuUsage();
    process.cpuSeconds.child().value = (user + system) / 1e6;
  });
  return unwatch;
}

function collectMemory(memory: Metrics["memory"]): void {
  memory.limitBytes.child().set(threadMemory.plan.limitBytes);
  for (const name of threadMemory.consumers) {
    const { limitBytes, usedBytes, measure } = threadMemory.accounts[name];
    memory.budgetBytes.child(name).set(limitBytes);
    memory.usedBytes.child(name).set(measure?.() ?? usedBytes);
  }
  for (const [reason, count] of Object.entries(shedCounts)) memory.shed.child(reason).value = count;
}

/** Begins to measure what every thread has of its own: heap and event loop. @returns A function that ends it. */
export function watchThread(registry: MetricRegistry<typeof METRICS>): () => void {
  const { process } = registry.live;
  registry.onScrape(() => {
    const { heapUsed, heapTotal, external } = Deno.memoryUsage();
    process.heapUsedBytes.child().set(heapUsed);
    process.heapTotalBytes.child().set(heapTotal);
    process.externalBytes.child().set(external);
    collectMemory(registry.live.memory);
    for (const [task, count] of backgroundErrors) {
      process.backgroundErrors.child(task).value = count;
    }
    process.longestTurnSeconds.clear();
    for (const [work, ms] of longTurns.recent(performance.now())) {
      process.longestTurnSeconds.child(work).set(ms / 1000);
    }
  });
  const delay = process.loopDelaySeconds.child();
  let due = performance.now() + BEAT_MS;
  return everyBeat(BEAT_MS, () => {
    const now = performance.now();
    delay.record(Math.max(0, now - due) / 1000);
    due = now + BEAT_MS;
  });
}
