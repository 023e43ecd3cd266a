// Cancellation with an AbortSignal. Invariant: an aborted call fails with CANCELLED only if nothing can have been
// executed; a write that may have reached a server fails with OUTCOME_UNKNOWN.

import { Err, StoreError } from "../base/errors.ts";
import { invalidArgument, typeName } from "./failures.ts";

interface Listeners {
  readonly all: Set<() => void>;
  readonly notify: () => void;
}

/** One event listener per signal: thousands of calls may share a signal, and Node.js warns about more than ten listeners. */
const listenersOf = new WeakMap<AbortSignal, Listeners>();

/** The `signal` option of a call. @throws {StoreError} INVALID_ARGUMENT if it is not an AbortSignal */
export function toSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal === undefined || signal === null) return undefined;
  // Test environments bring their own AbortSignal class, so instanceof would reject valid signals.
  if (typeof signal.aborted === "boolean" && typeof signal.addEventListener === "function") {
    return signal;
  }
  throw invalidArgument("signal", `must be an AbortSignal, got ${typeName(signal)}`);
}

/** The error of an aborted call. @param maybeDone Whether a write may have been executed. */
function abortError(signal: AbortSignal, maybeDone = false): StoreError {
  const options = { cause: signal.reason, retryable: false };
  return maybeDone
    ? new StoreError(Err.OUTCOME_UNKNOWN, "The call was aborted after it was sent", options)
    : new StoreError(Err.CANCELLED, "The call was aborted", options);
}

/** @throws {StoreError} CANCELLED if the signal has aborted */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw abortError(signal);
}

/** Calls `listener` when the signal aborts. @returns A function that removes the listener. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  let listeners = listenersOf.get(signal);
  if (listeners === undefined) {
    const all = new Set<() => void>();
    listeners = { all, notify: () => all.forEach((one) => one()) };
    listenersOf.set(signal, listeners);
  }
  const { all, notify } = listeners;
  if (all.size === 0) signal.addEventListener("abort", notify);
  all.add(listener);
  return () => {
    if (all.delete(listener) && all.size === 0) signal.removeEventListener("abort", notify);
  };
}

/**
 * Runs `start` unless the signal has aborted, and stops waiting for it when the signal aborts.
 *
 * @param isChange Whether the work changes something, so that its outcome is unknown once it has started.
 * @throws {StoreError} See {@link abortError}.
 */
export function abortable<T>(
  signal: AbortSignal | undefined,
  start: () => Promise<T>,
  isChange = false,
): Promise<T> {
  return signal === undefined ? start() : raceWithSignal(signal, start, isChange);
}

const ABORTED = Symbol("aborted");

async function raceWithSignal<T>(
  signal: AbortSignal,
  start: () => Promise<T>,
  isChange: boolean,
): Promise<T> {
  throwIfAborted(signal);
  let stop = (): void => {};
  const aborted = new Promise<typeof ABORTED>((resolve) => {
    stop = onAbort(signal, () => resolve(ABORTED));
  });
  try {
    const result = await Promise.race([start(), aborted]);
    if (result === ABORTED) throw abortError(signal, isChange);
    return result;
  } finally {
    stop();
  }
}
