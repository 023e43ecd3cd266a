// Error handling for work that no caller awaits. A task names the errors that it expects; every other error is logged,
// with a rate limit, and counted in `pegasus_background_errors_total`. The state is per thread, so that code without a
// logger or metrics can use it.

import { Err, type ErrorCode, StoreError } from "../base/errors.ts";
import { LineLimit } from "./line_limit.ts";
import { type LogDetails, type Logger, SILENT } from "./logger.ts";

/** An error that a task expects: the code of a `StoreError`, or a predicate such as `isNoSpace`. */
export type Expected = ErrorCode | ((error: unknown) => boolean);

/** Unexpected errors of this thread, by task. */
export const backgroundErrors: Map<string, number> = new Map();

/** Each task logs at most this many unexpected errors per minute. */
const LINES_PER_MINUTE = 3;

let sink = { logger: SILENT, now: () => 0, limit: new LineLimit(LINES_PER_MINUTE, 60_000) };

/** Sets the logger of this thread's background tasks. @param now Monotonic ms. */
export function logBackgroundErrors(logger: Logger, now: () => number): void {
  sink = { logger, now, limit: new LineLimit(LINES_PER_MINUTE, 60_000) };
}

/** Matches failures of a remote call that are routine while servers restart, fail over or are overloaded. */
export function isTransient(error: unknown): boolean {
  return error instanceof StoreError && TRANSIENT.has(error.code);
}

const TRANSIENT: ReadonlySet<number> = new Set([
  Err.TIMEOUT,
  Err.CONNECTION_LOST,
  Err.CONNECT_FAILED,
  Err.OUTCOME_UNKNOWN,
  Err.CLOSED,
  Err.CANCELLED,
  Err.BUSY,
  Err.CAPACITY_EXCEEDED,
  Err.TRY_AGAIN,
  Err.NOT_ENOUGH_MEMBER,
  Err.INVALID_STATE,
  Err.INACTIVE_STATE,
  Err.OBJECT_NOT_FOUND,
  Err.PARENT_PARTITION_MISUSED,
  Err.FORWARD_TO_OTHERS,
  Err.SERVICE_NOT_ACTIVE,
  Err.UNDER_RECOVERY,
  Err.VERSION_OUTDATED,
]);

/**
 * Reports an error that a task has caught. An expected error is only logged at debug level.
 *
 * @param task A constant in snake case. It becomes a label value.
 */
export function reportFailure(
  task: string,
  error: unknown,
  expected: readonly Expected[] = [],
  details?: LogDetails,
): void {
  const matches = (one: Expected): boolean =>
    typeof one === "function" ? one(error) : error instanceof StoreError && error.code === one;
  if (expected.some(matches)) {
    return sink.logger.debug(`Task ${task} failed`, { ...details, reason: String(error) });
  }
  backgroundErrors.set(task, (backgroundErrors.get(task) ?? 0) + 1);
  const heldBack = sink.limit.admit(task, sink.now());
  if (heldBack < 0) return;
  const all = { ...details, error, heldBack: heldBack > 0 ? heldBack : undefined };
  sink.logger.error(`Task ${task} failed unexpectedly`, all);
}

/**
 * Runs `work` at once, and passes what it throws to {@link reportFailure}.
 *
 * @returns Its result, or `undefined` if it failed. The promise never rejects.
 */
export async function background<T>(
  task: string,
  work: () => T | Promise<T>,
  expected: readonly Expected[] = [],
  details?: LogDetails,
): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    reportFailure(task, error, expected, details);
    return undefined;
  }
}
