// The one way in which tests wait for a condition.

/** Long enough that only a failure reaches it, and a slow machine does not. */
export const WAIT_MS = 60_000;

export interface WaitOptions {
  /** @default WAIT_MS */
  readonly timeoutMs?: number;
  /** The pause between checks. By default it grows from 1 ms to 100 ms, and to at most 1 s after a slow check. */
  readonly intervalMs?: number;
}

type Met<T> = Exclude<T, false | undefined>;

type Check<T> = () => T | Promise<T>;
/** The condition in words, for the error. A function is called after the timeout, so it can describe the last state. */
type Description = string | (() => string);

/**
 * Polls `check` until it returns anything other than `false` or `undefined`, and returns that value. Without a
 * description, the error shows the source of `check`.
 *
 * @throws {Error} After the timeout, or whatever `check` throws.
 */
export function waitFor<T>(
  what: Description,
  check: Check<T>,
  options?: WaitOptions,
): Promise<Met<T>>;
export function waitFor<T>(check: Check<T>, options?: WaitOptions): Promise<Met<T>>;
export async function waitFor<T>(
  what: Description | Check<T>,
  check?: Check<T> | WaitOptions,
  { timeoutMs = WAIT_MS, intervalMs }: WaitOptions = {},
): Promise<Met<T>> {
  if (typeof check !== "function") return await waitFor(String(what), what as Check<T>, check);
  const startedAt = performance.now();
  for (;;) {
    const checkedAt = performance.now();
    const result = await check();
    if (result !== false && result !== undefined) return result as Met<T>;
    const elapsedMs = performance.now() - startedAt;
    if (elapsedMs >= timeoutMs) {
      const condition = typeof what === "string" ? what : what();
      throw new Error(`Timed out after ${Math.round(elapsedMs)} ms: ${condition}`);
    }
    const pauseMs = intervalMs ?? pauseAfter(elapsedMs, performance.now() - checkedAt);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

/** A slow check, which starts a process or scans a table, would otherwise take the CPU from what it waits for. */
function pauseAfter(elapsedMs: number, checkMs: number): number {
  return checkMs > 100 ? Math.min(1000, checkMs) : Math.min(100, 1 + elapsedMs / 5);
}

/** Like {@link waitFor}, for a check that may throw while the condition does not hold. The error shows the last one thrown. */
export function waitForSuccess<T>(
  what: string,
  check: () => Promise<T>,
  options?: WaitOptions,
): Promise<Met<T>> {
  let last = "";
  const attempt = () => check().catch((error) => void (last = `; the last error was: ${error}`));
  return waitFor(() => what + last, attempt, options) as Promise<Met<T>>;
}
