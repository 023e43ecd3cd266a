// S26: a server that the meta leader considers stopped holds no outage lease (docs/internals/replication.md, §21). Dropping a
// table and forcing a primary rely on it.

import type { MetaCore } from "../../src/meta/meta.ts";
import { hasStopped } from "../../src/meta/state/witnesses.ts";
import { type Env, Violation } from "./env.ts";

/** Checks S26 for a meta server that certainly leads. */
export function checkStopped({ watch, swarm, coverage }: Env, { reign }: MetaCore): void {
  // The rule assumes that the leader and the server know the same voters.
  if (reign?.started !== true || reign.detector.knownCount !== watch.machines.size) return;
  for (const { node, alive } of reign.detector.nodes) {
    const process = watch.machines.get(node)?.process;
    if (alive || process?.isInOutage !== true || !process.knowsAllServers) continue;
    if (hasStopped(reign.detector, node, swarm.meta.graceMs)) {
      throw new Violation("S26", "A server that counts as stopped holds an outage lease", { node });
    }
    coverage.hit("outage.deadButServing");
  }
}
