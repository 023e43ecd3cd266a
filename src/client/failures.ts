// Builds the errors that applications see: those that name an argument, and those that show the caller's stack.

import { Err, StoreError } from "../base/errors.ts";

/** An INVALID_ARGUMENT error. @param problem Continues the sentence that begins with the argument's name. */
export function invalidArgument(argument: string, problem: string, cause?: unknown): StoreError {
  const options = cause === undefined ? { argument } : { argument, cause };
  return new StoreError(Err.INVALID_ARGUMENT, `${argument} ${problem}`, options);
}

/** The type of a value, for a message: "number", "null", "Date". */
export function typeName(value: unknown): string {
  if (value === null) return "null";
  if (typeof value !== "object") return typeof value;
  const name = Object.prototype.toString.call(value).slice("[object ".length, -1);
  return name === "Object" ? "object" : name;
}

/**
 * Replaces the stack of a StoreError with the current one. Inside an async function, that includes the functions that await it.
 */
export function withCurrentStack<E>(error: E): E {
  if (error instanceof StoreError) Error.captureStackTrace(error, withCurrentStack);
  return error;
}

/** Appends the current frames to the stack of a StoreError, whose own frames may point into the application's callback. */
export function withAppendedStack<E>(error: E): E {
  if (!(error instanceof StoreError)) return error;
  const here = { stack: "" };
  Error.captureStackTrace(here, withAppendedStack);
  error.stack += here.stack.replace(/^.*/, "");
  return error;
}

/**
 * A rejection whose stack names the functions that await it. Resolve the call's promise with it.
 *
 * A failure is detected in a socket or timer callback, whose stack says nothing about the application. Capturing a stack
 * when each call starts would cost microseconds per call; V8's async stack traces cost nothing until a call fails.
 */
export async function rejectAtCaller(error: unknown): Promise<never> {
  // The call's promise subscribes to this one in a microtask, and V8 follows that subscription.
  await undefined;
  await undefined;
  throw withCurrentStack(error);
}
