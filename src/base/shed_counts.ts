// Counts the requests that a thread did not execute because of overload. Several layers shed load, and most of them have
// no access to the metrics, so a scrape reads the counts from here.

/** Why a request was shed. The names are label values of a metric. */
export type ShedReason =
  | "queue_delay"
  | "socket_backlog"
  | "deadline"
  | "request_memory"
  | "response_memory";

/** The counts of this thread since it started. */
export const shedCounts: Record<ShedReason, number> = {
  queue_delay: 0,
  socket_backlog: 0,
  deadline: 0,
  request_memory: 0,
  response_memory: 0,
};
