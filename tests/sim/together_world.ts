// The world "together": clusters in which tables, transactions, backups, restores, splits and faults meet.

import { reportOf, type SimWorld } from "./seed_report.ts";
import { REQUIRED, REQUIRED_SEEDS } from "./together/coverage.ts";
import { runTogether } from "./together/world.ts";

// Promises of a run that has finished can still be rejected.
addEventListener("unhandledrejection", (event) => event.preventDefault());

export const world: SimWorld = {
  required: REQUIRED,
  requiredSeeds: REQUIRED_SEEDS,
  seedOf: (number) => `together-${number}`,
  async run({ seed, features }, onTrace) {
    const options = { seed, onTrace, transactionsOnly: features.includes("transactions") };
    const { events, writes, coverage, failure } = await runTogether(options);
    // The targets of weak references, and with them the whole run, stay alive until the event loop continues.
    await new Promise((resolve) => setTimeout(resolve, 0));
    return reportOf(seed, { events, operations: writes, coverage, failure });
  },
};
