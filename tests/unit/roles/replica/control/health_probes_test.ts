// What a server's shards contribute to its health report.

import assert from "node:assert/strict";
import { HealthProbes } from "../../../../../roles/replica/control/health_probes.ts";

Deno.test("a report has the fullest shard's disk, and no links during a large transfer", () => {
  let mono = 0;
  const probes = new HealthProbes({
    clock: { now: () => ({ mono }) },
    after: () => () => {},
    cpuMs: () => 0,
    minMembers: () => 0,
  });
  probes.follow({ roundMs: 1000, peers: ["r2:1"] });
  const nextRound = () => {
    mono += 1000;
    const { space, links } = probes.report();
    return [space, links.length];
  };
  probes.setSpace(1, "full");
  probes.setSpace(0, "scarce");
  probes.excuseLinks();
  assert.deepEqual(nextRound(), ["full", 0]);
  probes.setSpace(1, "ample");
  assert.deepEqual(nextRound(), ["scarce", 1]);
});
