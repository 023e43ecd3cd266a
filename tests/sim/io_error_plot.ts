// Transient I/O errors (docs/internals/replication.md, §13). They destroy nothing that was synced, so they may hit every server at
// once, outside the budget of faults, and the judge excuses no loss.

import type { Prng } from "../../src/base/prng.ts";
import { between, logUniform } from "./chance.ts";
import type { Stage } from "./plots.ts";

/** A later power loss takes whatever a failed sync dropped and the recovery did not write again. */
export function transientIoErrors(stage: Stage, chance: Prng): void {
  const { env, machines } = stage;
  const forMs = logUniform(chance, 10, 2000);
  const onlySyncs = chance.chance(0.5);
  const below = chance.pick(["/", "/", "/shared.", "/replicas/"]);
  for (const machine of chance.chance(0.6) ? machines : [chance.pick(machines)]) {
    machine.process?.failIo({ untilMs: env.scheduler.now + forMs, onlySyncs, below });
    if (!env.swarm.disk.fsync || chance.chance(0.7)) continue;
    stage.later(forMs + between(chance, 0, 3000), () => {
      if (!env.healed && !stage.isQuiet() && stage.isCalm()) {
        stage.crash(chance, machine, "power", 20);
      }
    });
  }
}
