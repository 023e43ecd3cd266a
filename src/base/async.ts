// Waiting and bounded concurrency, for drivers. Pure cores do not use this file: they receive the time as a value.

import { realTime, type Timer } from "./real_time.ts";
import { compareBytes } from "./bytes.ts";

/** Resolves after `ms`, or as soon as `signal` is aborted. It never rejects. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const wake = () => {
      realTime.clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = realTime.setTimeout(wake, Math.max(0, ms));
    signal?.addEventListener("abort", wake);
  });
}

/**
 * Repeats `attempt` until it succeeds or `delayOf` gives up.
 *
 * @param delayOf Receives each error and the number of attempts so far. It returns the ms until the next attempt, or
 *   `undefined` to throw the error.
 * @param signal Ends a delay early.
 */
export async function retry<T>(
  attempt: () => Promise<T> | T,
  delayOf: (error: unknown, attempts: number) => number | undefined,
  signal?: AbortSignal,
): Promise<T> {
  for (let attempts = 1;; attempts++) {
    try {
      return await attempt();
    } catch (error) {
      const delayMs = delayOf(error, attempts);
      if (delayMs === undefined) throw error;
      await sleep(delayMs, signal);
    }
  }
}

/** Settles like `work`, or resolves to `undefined` after `ms`. The work is not cancelled, and no timer is left behind. */
export function withTimeout<T>(work: Promise<T>, ms: number): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = realTime.setTimeout(() => resolve(undefined), Math.max(0, ms));
    work.finally(() => realTime.clearTimeout(timer)).then(resolve, reject);
  });
}

/** Settles like `work`, or rejects with `error()` once `graceMs` have passed since the signal. The work is left behind. */
export function unlessAborted<T>(
  work: Promise<T>,
  signal: AbortSignal,
  graceMs: number,
  error: () => Error,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined;
    const stop = () => timer = realTime.setTimeout(() => reject(error()), graceMs);
    signal.addEventListener("abort", stop, { once: true });
    work.then(resolve, reject).finally(() => {
      realTime.clearTimeout(timer);
      signal.removeEventListener("abort", stop);
    });
  });
}

/**
 * Calls `run` for each item, at most `width` at a time, and returns the results in the order of the items. After a failure no
 * further call starts, and the first error is thrown once the running calls have finished.
 */
export async function inParallel<T, R>(
  items: readonly T[],
  width: number,
  run: (item: T, index: number) => Promise<R>,
): Promise<R[]> {
  const results: R[] = new Array(items.length);
  const errors: unknown[] = [];
  let next = 0;
  const worker = async () => {
    while (next < items.length && errors.length === 0) {
      const index = next++;
      try {
        results[index] = await run(items[index]!, index);
      } catch (error) {
        errors.push(error);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(width, items.length) }, worker));
  if (errors.length > 0) throw errors[0];
  return results;
}

/** Limits the total weight of running work. Work starts in the order of the calls, and work above the limit runs alone. */
export class Semaphore {
  readonly #limit: number;
  readonly #waiting: { readonly weight: number; readonly start: () => void }[] = [];
  #used = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  async run<T>(work: () => Promise<T>, weight = 1): Promise<T> {
    if (this.#waiting.length === 0 && this.#fits(weight)) this.#used += weight;
    else await new Promise<void>((start) => this.#waiting.push({ weight, start }));
    try {
      return await work();
    } finally {
      this.#used -= weight;
      while (this.#waiting[0] !== undefined && this.#fits(this.#waiting[0].weight)) {
        const next = this.#waiting.shift()!;
        this.#used += next.weight;
        next.start();
      }
    }
  }

  /** Waits for a slot. @returns The function that releases it. */
  acquire(): Promise<() => void> {
    return new Promise((granted) => {
      this.run(() => new Promise<void>((release) => granted(release)));
    });
  }

  #fits(weight: number): boolean {
    return this.#used === 0 || this.#used + weight <= this.#limit;
  }
}

/** The items of several sources, each in the order of its keys, in one order. Ends the sources when it ends. */
export async function* mergedByKey<T>(
  sources: readonly AsyncIterable<T>[],
  keyOf: (item: T) => Uint8Array,
): AsyncGenerator<T, void> {
  const readers = sources.map((source) => source[Symbol.asyncIterator]());
  const next = async (reader: AsyncIterator<T>) => {
    const { done, value } = await reader.next();
    return done === true ? [] : [{ reader, item: value as T, key: keyOf(value) }];
  };
  try {
    const heads = (await Promise.all(readers.map(next))).flat();
    while (heads.length > 0) {
      const first = heads.reduce((a, b) => compareBytes(a.key, b.key) <= 0 ? a : b);
      yield first.item;
      heads.splice(heads.indexOf(first), 1, ...await next(first.reader));
    }
  } finally {
    await Promise.all(readers.map((reader) => reader.return?.()));
  }
}
