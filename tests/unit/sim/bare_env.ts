// A simulator environment without servers, clients or faults, for tests of a single model or rule.

import { Chance } from "../../sim/chance.ts";
import { Coverage } from "../../sim/coverage.ts";
import type { Env } from "../../sim/env.ts";
import { Network } from "../../sim/network.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { drawSwarm, type Swarm } from "../../sim/swarm.ts";
import { Trace } from "../../sim/trace.ts";
import { Watch } from "../../sim/watch.ts";

/** An environment with one partition and a fast, reliable network. */
export function bareEnv(): Env {
  const chance = new Chance("bare");
  const drawn = drawSwarm(chance);
  const reliable = { delayTypicalMs: 1, delayMaxMs: 2, drop: 0, duplicate: 0, reset: 0, late: 0 };
  const swarm: Swarm = {
    ...drawn,
    partitions: 1,
    replicaCount: 2,
    subscribes: false,
    graceMs: 1000,
    network: { ...reliable, mode: "tcp", throughBytes: false },
  };
  const scheduler = new Scheduler("bare");
  const count = (): void => {};
  return {
    swarm,
    scheduler,
    chance,
    trace: new Trace(),
    coverage: new Coverage(),
    network: new Network(scheduler, chance, swarm.network, count),
    watch: new Watch({ fsync: true, count, now: () => scheduler.now }),
    metas: ["m1:1"],
    healed: true,
    fatal: undefined,
    quietUntil: 0,
  };
}
