// Clients that count in rows while something happens to the cluster: at the end no count may be off.

import assert from "node:assert/strict";
import { waitFor } from "./wait.ts";
import { hurry, pace } from "./pace.ts";

/** Patience of tests with real processes, ms. */
export const WAIT_MS = 60_000;

/** Counts in several rows until it is told to stop. */
export class Writer {
  readonly counts = new Map<string, number>();
  isOver = false;
  readonly ended: Promise<void>;

  constructor(name: string, write: (hashKey: string) => Promise<void>) {
    this.ended = (async () => {
      for (let i = 0; !this.isOver; i++) {
        const hashKey = `${name}-${i % 20}`;
        await write(hashKey);
        this.counts.set(hashKey, (this.counts.get(hashKey) ?? 0) + 1);
        await pace();
      }
    })();
    this.ended.catch(() => {});
  }

  get total(): number {
    return [...this.counts.values()].reduce((sum, count) => sum + count, 0);
  }
}

/** Waits until each has written all its rows twice more. @throws {Error} What one of them met */
export async function writeOn(writers: readonly Writer[]): Promise<void> {
  const before = writers.map(({ total }) => total);
  const isDone = () => {
    hurry();
    return writers.every(({ total }, i) => total > before[i]! + 40);
  };
  await Promise.race([
    waitFor(() => `writes: ${writers.map(({ total }) => total)}`, isDone),
    ...writers.map(({ ended }) => ended),
  ]);
  assert.ok(isDone(), `A writer cannot write: ${writers.map(({ total }) => total)}`);
}

/** Ends them. @throws {Error} What one of them met */
export async function stopAll(writers: readonly Writer[]): Promise<void> {
  for (const writer of writers) writer.isOver = true;
  await Promise.all(writers.map(({ ended }) => ended));
}
