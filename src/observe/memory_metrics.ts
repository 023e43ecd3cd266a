// Metrics of the memory budget and of load shedding. metrics.ts lists them with all others.

import { counter, gauge } from "./metric.ts";

/** See the file comment. */
export const MEMORY = {
  limitBytes: gauge({
    name: "pegasus_memory_limit_bytes",
    together: "max",
    doc: "Memory limit of the process, configured with memory-limit or detected",
  }),
  budgetBytes: gauge({
    name: "pegasus_memory_budget_bytes",
    labels: ["consumer"],
    doc: "Memory budget of each consumer",
  }),
  usedBytes: gauge({
    name: "pegasus_memory_used_bytes",
    labels: ["consumer"],
    doc: "Memory used by each consumer; for caches, the size allocated to them",
  }),
  forcedFlushes: counter({
    name: "pegasus_memory_forced_flushes_total",
    doc: "Memtables flushed early to stay within the memory budget",
  }),
  replayBytes: gauge({
    name: "pegasus_replay_log_bytes",
    doc: "Bytes of log written since the last checkpoints, which must be replayed after a crash",
  }),
  shed: counter({
    name: "pegasus_shed_requests_total",
    labels: ["reason"],
    doc: "Requests shed because of overload, by reason: queue_delay, socket_backlog, deadline, " +
      "request_memory or response_memory",
  }),
};
