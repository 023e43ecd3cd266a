// Closed-loop and open-loop load whose results are counted by error code.

import { existsSync } from "node:fs";
import { errorName } from "../../../src/base/errors.ts";

/** The production defaults of what test clusters shorten. */
export const DEFAULT_SETTINGS = {
  "beacon-interval": "1s",
  "beacon-timeout": "700ms",
  "lease": "5s",
  "lease-safety": "250ms",
  "grace": "6s",
  "config-sync-interval": "10s",
  "log-level": "info",
};

export const CLIENTS = 64;
export const LARGE_BYTES = 500_000;
export const LARGE_ROWS = 100;

/** The results of a load. */
export class Tally {
  ok = 0;
  readonly errors: Record<string, number> = {};
  readonly #latencies: number[] = [];

  async count(operation: () => Promise<unknown>): Promise<void> {
    const startedAt = performance.now();
    try {
      await operation();
      this.ok++;
      this.#latencies.push(performance.now() - startedAt);
    } catch (error) {
      const { code } = error as { code?: unknown };
      if (typeof code !== "number") throw error;
      const name = errorName(code);
      this.errors[name] = (this.errors[name] ?? 0) + 1;
    }
  }

  toString(): string {
    const median = this.#latencies.sort((a, b) => a - b)[this.#latencies.length >> 1] ?? 0;
    const errors = Object.entries(this.errors).map(([name, count]) => `, ${count} ${name}`);
    return `${this.ok} done (median ${Math.round(median)} ms)${errors.join("")}`;
  }
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Keeps `concurrency` operations outstanding while `goesOn` holds for the number of the next one. */
export async function closedLoop(
  concurrency: number,
  goesOn: (index: number) => boolean,
  operation: (index: number, worker: number) => Promise<unknown>,
  tally = new Tally(),
): Promise<Tally> {
  let next = 0;
  await Promise.all(Array.from({ length: concurrency }, async (_, worker) => {
    while (goesOn(next)) await tally.count(() => operation(next++, worker));
  }));
  return tally;
}

/** Starts `rate` operations per second whether or not earlier ones have ended, and waits for all. */
export async function openLoop(
  rate: number,
  seconds: number,
  operation: (index: number) => Promise<unknown>,
  tally = new Tally(),
): Promise<Tally> {
  const startedAt = performance.now();
  const all: Promise<void>[] = [];
  for (let elapsed = 0; elapsed < seconds; elapsed = (performance.now() - startedAt) / 1000) {
    while (all.length < rate * elapsed) all.push(tally.count(() => operation(all.length)));
    await pause(5);
  }
  await Promise.all(all);
  return tally;
}

const POOL = new Uint8Array(8 * 2 ** 20);
for (let at = 0; at < POOL.length; at += 65536) {
  crypto.getRandomValues(POOL.subarray(at, at + 65536));
}

/** A value that does not compress. */
export function valueOf(index: number, bytes: number): Uint8Array {
  const at = (index * 100_003) % (POOL.length - bytes);
  return POOL.subarray(at, at + bytes);
}

/** The CPU time that a process has used, in hundredths of a second; NaN if it has exited. */
export function cpuTicks(pid: number): number {
  if (!existsSync(`/proc/${pid}`)) return NaN;
  const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1]!.split(" ");
  return Number(fields[11]) + Number(fields[12]);
}
