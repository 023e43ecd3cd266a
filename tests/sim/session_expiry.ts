// Exactly-once writes while sessions expire, clocks are wrong and servers crash. Half of the clients never close their sessions.

import assert from "node:assert/strict";
import { Coverage, unreached } from "./coverage.ts";
import { runSeed } from "./world.ts";

const REQUIRED = [
  "session.ended",
  "write.sessionExpired",
  "clock.ahead",
  "clock.behind",
];

/** Runs the seeds with all of the simulator's checks, and fails unless sessions ended. */
export async function checkSessionExpiry(prefix: string, seeds: number): Promise<void> {
  const total = new Coverage();
  for (let i = 0; i < seeds; i++) {
    const { seed, failure, coverage } = await runSeed({
      seed: `${prefix} ${i}`,
      adjust: (swarm) => ({
        ...swarm,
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
