// What every simulated world takes and returns. Orders and reports are plain data, so that they can cross threads.

import type { Coverage } from "./coverage.ts";
import { Violation } from "./env.ts";
import type { Bend } from "./shrink.ts";
import type { Swarm } from "./swarm.ts";
import type { Trace } from "./trace.ts";

export const WORLD_NAMES = ["replication", "backups", "regions", "together"] as const;
export type WorldName = typeof WORLD_NAMES[number];

/** Variations that a flag turns on in every seed, with the world that has each. */
export const FEATURES = {
  ends: "replication",
  cuts: "replication",
  follows: "replication",
  loads: "replication",
  splits: "replication",
  transactions: "together",
} as const;
export type Feature = keyof typeof FEATURES;

/** What to run. Only the world "replication" has histories and bends. */
export interface SeedOrder {
  readonly world: WorldName;
  readonly seed: string;
  readonly features: readonly Feature[];
  /** The directory for client histories, or "" to write none. */
  readonly histories: string;
  /** Makes the run smaller than what the seed draws. */
  readonly bend: Bend;
}

export interface SeedReport {
  readonly seed: string;
  /** A hash of the trace, or "" if the world computes none. */
  readonly hash: string;
  readonly events: number;
  readonly operations: number;
  readonly coverage: readonly (readonly [name: string, count: number])[];
  readonly failure: { rule: string; message: string; stack: string | undefined } | undefined;
  /** With a failure: what the seed drew, and the last events. */
  readonly swarm: Swarm | undefined;
  readonly tail: readonly string[];
}

export interface SimWorld {
  /** Coverage counters that the first `requiredSeeds` seeds must reach. */
  readonly required: readonly string[];
  readonly requiredSeeds: number;
  seedOf(number: number): string;
  run(order: SeedOrder, onTrace?: Trace["onEntry"]): Promise<SeedReport>;
}

/** Loads only the named world, because some of them import most of the product. */
export async function loadWorld(name: WorldName): Promise<SimWorld> {
  return (await import(`./${name}_world.ts`)).world;
}

/** The report of a world that draws no swarm. */
export function reportOf(
  seed: string,
  result: { events: number; operations: number; coverage: Coverage; failure: Error | undefined },
): SeedReport {
  const { events, operations, failure: error } = result;
  const rule = error instanceof Violation ? error.rule : "exception";
  const failure = error && { rule, message: error.message, stack: error.stack };
  const coverage = result.coverage.entries();
  return { seed, hash: "", events, operations, coverage, failure, swarm: undefined, tail: [] };
}
