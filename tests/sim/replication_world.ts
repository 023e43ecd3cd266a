// The world "replication": one table on production replica servers, under faults of the network, disks, clocks and meta.

import { REQUIRED, REQUIRED_SEEDS } from "./coverage.ts";
import { formatHeader, formatHistoryEntry } from "./history.ts";
import type { SeedOrder, SeedReport, SimWorld } from "./seed_report.ts";
import { bend } from "./shrink.ts";
import type { Swarm } from "./swarm.ts";
import type { Trace } from "./trace.ts";
import { runSeed } from "./world.ts";

const TAIL = 200;

async function run(order: SeedOrder, onTrace?: Trace["onEntry"]): Promise<SeedReport> {
  const { seed, histories } = order;
  const result = await runSeed({
    seed,
    adjust: (drawn) => bend(adjusted(drawn, order), order.bend),
    ...(onTrace === undefined ? {} : { onTrace }),
  });
  const { hash, events, history, failure } = result;
  if (histories !== "") {
    Deno.mkdirSync(histories, { recursive: true });
    const name = `sim-${seed.replace(/[^A-Za-z0-9_-]/g, "_")}.jsonl`;
    const lines = [formatHeader(`simulator, seed ${seed}`), ...history.map(formatHistoryEntry)];
    Deno.writeTextFileSync(`${histories}/${name}`, lines.join("\n") + "\n");
  }
  return {
    ...{ seed, hash, events, failure },
    operations: history.length,
    coverage: result.coverage.entries(),
    swarm: failure === undefined ? undefined : result.swarm,
    tail: failure === undefined ? [] : result.tail(TAIL),
  };
}

function adjusted(drawn: Swarm, { features }: SeedOrder): Swarm {
  const follows = features.includes("follows");
  const cuts = features.includes("cuts");
  const swarm = {
    ...drawn,
    follows: follows || drawn.follows,
    subscribes: follows || drawn.subscribes,
    loads: follows ? 0 : drawn.loads,
    ends: features.includes("ends") || drawn.ends,
    cuts: cuts || drawn.cuts,
    // With one partition every cut is trivially consistent.
    partitions: cuts ? Math.max(3, drawn.partitions) : drawn.partitions,
  };
  if (features.includes("loads")) return { ...swarm, splits: 0, loads: drawn.loads || 2 };
  if (!features.includes("splits")) return swarm;
  // The scripted meta server cannot split partitions.
  return { ...swarm, metas: drawn.metas || 3, splits: drawn.splits || 1, loads: 0 };
}

export const world: SimWorld = {
  required: REQUIRED,
  requiredSeeds: REQUIRED_SEEDS,
  seedOf: String,
  run,
};
