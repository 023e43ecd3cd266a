// What is measured of data beyond memory, and what takes the figures.

import type { Aim } from "../suite/aims.ts";

/** How much is measured. */
export interface DiskPlan {
  /** Of each server, page cache included. */
  readonly memoryMebibytes: number;
  /** The data is so many times as large. */
  readonly times: number;
  readonly valueBytes: number;
  /** Of each line, for each store. */
  readonly seconds: number;
  /** Turns of each store for a line. */
  readonly rounds: number;
  /** Of steady writes, and how many a second. */
  readonly minutes: number;
  readonly rate: number;
}

/** That of docs/reference/benchmarks.md. */
export const DISK_PLAN: DiskPlan = {
  memoryMebibytes: 360,
  times: 3,
  valueBytes: 1000,
  seconds: 8,
  rounds: 2,
  minutes: 30,
  rate: 1000,
};

/** Takes a figure, with the numbers in it that have an aim. */
export type Tell = (name: string, text: string, ...aims: (readonly [Aim, number])[]) => void;

export function limitBytesOf({ memoryMebibytes }: DiskPlan): number {
  return memoryMebibytes * 1024 * 1024;
}

export function recordsOf(plan: DiskPlan): number {
  return Math.round(plan.times * limitBytesOf(plan) / plan.valueBytes);
}

/** How long something took, seconds. */
export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await work();
  return (performance.now() - startedAt) / 1000;
}

/** Microseconds as milliseconds. */
export function ms(us: number): string {
  return (us / 1000).toFixed(1);
}
