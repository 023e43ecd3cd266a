// What a fault of the benchmark is, and what it acts on.

import type { Setup, Site, System } from "./system.ts";

/** The stores, and for etcd the member that gets the fault. */
export const TARGETS = ["pegasus", "etcd-leader", "etcd-follower"] as const;
export type Target = typeof TARGETS[number];

/** What a fault acts on. */
export interface Scene extends Site {
  readonly system: System;
  readonly victim: string;
  readonly peer: string;
  /** Starts the measurement, and resolves when the fault has lasted long enough. */
  readonly last: () => Promise<void>;
}

export interface Fault {
  readonly title: string;
  /** @default all */
  readonly targets?: readonly Target[];
  readonly setup?: Setup;
  /** Injects the fault and ends it again. @returns The evidence. */
  run(scene: Scene): Promise<string>;
}

/** @throws {Error} If the count is 0. */
export function evidence(count: number, what: string): string {
  if (count === 0) throw new Error(`The fault did not reach its victim: 0 ${what}`);
  return `${count} ${what}`;
}
