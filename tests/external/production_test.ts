// The short form of the chaos suite "production": a cluster with everything turned on returns to normal after its faults. The
// full set is `deno task chaos --suite production` (tests/chaos/README.md).

import assert from "node:assert/strict";
import { runChaos } from "../chaos/run.ts";
import { needs } from "../support/requirements.ts";
import { SEED } from "../support/seed.ts";

Deno.test(
  "A production cluster recovers from failovers during commands, and from a shared disk outage",
  needs("zookeeper", "cc"),
  async () => {
    const faults = ["backup-failover", "volume-outage", "balance-failover"];
    const { results, violations, dir } = await runChaos({
      ...{ suite: "production", seed: `${SEED}`, faults, print: console.log },
      ...{ metas: 2, replicas: 3, partitions: 16, pauseMs: 1000, patience: 2 },
    });
    assert.deepEqual(
      violations,
      [],
      `${violations.join("\n")}\nThe servers' logs are below ${dir}`,
    );
    assert.deepEqual(results.map(({ fault }) => fault), faults);
  },
);
