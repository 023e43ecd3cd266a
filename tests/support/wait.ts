// The one way in which tests wait for a condition.

/** Long enough that only a failure reaches it, and a slow machine does not. */
export const WAIT_MS = 60_000;

export interface WaitOptions {
  /** @default WAIT_MS */
  readonly timeoutMs?: number;
  /** The pause between checks. By default it grows from 1 ms to 50 ms. */
  readonly intervalMs?: number;
}

type Met<T> = Exclude<T, false | undefined>;

/**
 * Polls `check` until it returns anything other than `false` or `undefined`, and returns that value.
 *
 * @param what The condition, for the error. A function is called after the timeout, so it can describe the last state.
 * @throws {Error} After the timeout, or whatever `check` throws.
 */
export async function waitFor<T>(
  what: string | (() => string),
  check: () => T | Promise<T>,
  { timeoutMs = WAIT_MS, intervalMs }: WaitOptions = {},
): Promise<Met<T>> {
  const startedAt = performance.now();
  for (;;) {
    const result = await check();
    if (result !== false && result !== undefined) return result as Met<T>;
    const elapsedMs = performance.now() - startedAt;
    if (elapsedMs >= timeoutMs) {
      const condition = typeof what === "string" ? what : what();
      throw new Error(`Timed out after ${Math.round(elapsedMs)} ms: ${condition}`);
    }
    const pauseMs = intervalMs ?? Math.min(50, 1 + elapsedMs / 20);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
