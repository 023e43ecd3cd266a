// How fast a cluster with hosts notices that a server cannot be heard, and how long its cuts last. Page:
// tests/chaos/README.md.

import { TEST_SETTINGS } from "../../support/harness.ts";

/** Times of one cluster, ms. */
export interface CutTiming {
  readonly leaseMs: number;
  readonly graceMs: number;
  /** Session of meta servers in ZooKeeper, and ZooKeeper's unit of time. */
  readonly sessionMs: number;
  readonly tickMs: number;
  /** How long a cut lasts: longer than the cluster may need to get along with it. */
  readonly cutMs: number;
  readonly settings: Readonly<Record<string, string | number | boolean>>;
}

/** The timings by name. */
export const TIMINGS: Readonly<Record<string, CutTiming>> = {
  fast: {
    ...{ leaseMs: 2000, graceMs: 2500, sessionMs: 1500, tickMs: 200, cutMs: 10_000 },
    settings: { ...TEST_SETTINGS, "prepare-timeout": "1s", "log-level": "info" },
  },
  // The defaults.
  default: {
    ...{ leaseMs: 2500, graceMs: 3000, sessionMs: 4000, tickMs: 2000, cutMs: 25_000 },
    settings: { shards: 1 },
  },
};
