// Metrics of the memory budget and of load shedding. metrics.ts lists them with all others.

import { counter, gauge } from "./metric.ts";

/** See the file comment. */
export const MEMORY = {
  limitBytes: gauge({
    name: "pegasus_memory_limit_bytes",
    together: "max",
    doc: "Memory that the process may use: memory-limit, or what was detected",
  }),
  budgetBytes: gauge({
    name: "pegasus_memory_budget_bytes",
    labels: ["consumer"],
    doc: "Share of the memory limit that a consumer may use",
  }),
  usedBytes: gauge({
    name: "pegasus_memory_used_bytes",
    labels: ["consumer"],
    doc: "Memory that a consumer uses; for caches, the size that they were granted",
  }),
  forcedFlushes: counter({
    name: "pegasus_memory_forced_flushes_total",
    doc: "Memtables that were flushed early to stay within the budget",
  }),
  replayBytes: gauge({
    name: "pegasus_replay_log_bytes",
    doc: "Log written since the last checkpoints, which a restart after a crash has to replay",
  }),
  shed: counter({
    name: "pegasus_shed_requests_total",
    labels: ["reason"],
    doc: "Requests that were not executed because of overload, by reason: queue_delay, " +
      "deadline, request_memory or response_memory",
  }),
};
