// A server logs and survives an exception in a background task or in the evaluation of a write. Injected faults cause some of
// those, but never a programming error, so that fails the seed.

import { logBackgroundErrors } from "../../src/observe/background.ts";
import { SILENT } from "../../src/observe/logger.ts";

const BUGS = [TypeError, ReferenceError, RangeError];

/** Runs `work`, and then throws the first programming error that was only logged meanwhile. */
export async function withoutHiddenBugs<T>(work: () => Promise<T>): Promise<T> {
  let bug: unknown;
  const error = (_message: string, details?: { error?: unknown }) => {
    if (BUGS.some((kind) => details?.error instanceof kind)) bug ??= details!.error;
  };
  // Each error seems to come an hour after the last, so the rate limit drops none.
  let now = 0;
  logBackgroundErrors({ ...SILENT, error }, () => now += 3_600_000);
  try {
    const result = await work();
    if (bug !== undefined) throw bug;
    return result;
  } finally {
    logBackgroundErrors(SILENT, () => 0);
  }
}
