// Exactly-once writes while sessions expire, clocks are wrong, and every restart may upgrade or roll back a server. Half of the
// clients never close their sessions, like those of earlier builds.

import assert from "node:assert/strict";
import { Coverage, unreached } from "./coverage.ts";
import { loadBuild } from "./earlier_build.ts";
import { runSeed } from "./world.ts";

/** The last release without session expiry. */
const RELEASE = "88cba0c5";
const REQUIRED = [
  "build.earlier",
  "build.rolledBack",
  "session.ended",
  "write.sessionExpired",
  "clock.ahead",
  "clock.behind",
];

/** Runs the seeds with all of the simulator's checks, and fails unless sessions ended before a rollback. */
export async function checkMixedSessions(prefix: string, seeds: number): Promise<void> {
  const earlierBuild = await loadBuild(RELEASE);
  const total = new Coverage();
  for (let i = 0; i < seeds; i++) {
    const { seed, failure, coverage } = await runSeed({
      seed: `${prefix} ${i}`,
      adjust: (swarm) => ({
        ...swarm,
        earlierBuild,
        // The scripted meta server has no cluster version.
        metas: swarm.metas || 1,
        eventsMax: 20_000,
        replica: { ...swarm.replica, sessionExpiry: { idleMs: 100 * 2 ** (i % 5), shareBytes: 0 } },
        faults: { ...swarm.faults, crashMs: 3000, wrongClockMs: 4000 },
      }),
    });
    assert.equal(failure, undefined, `Seed "${seed}": ${failure?.rule} ${failure?.stack}`);
    total.add(coverage);
  }
  assert.deepEqual(unreached(total, REQUIRED), []);
}
