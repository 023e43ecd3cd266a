// Meta outages (docs/internals/replication.md, §21): servers that reach no meta server for several leases, alone or together,
// and the orders of events in which one rule of §21 is all that prevents a stale read.

import type { NodeId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import { between, logUniform } from "./chance.ts";
import type { Stage } from "./plots.ts";

/** Starts one of the plots. */
export function metaOutage(stage: Stage, chance: Prng): void {
  const config = stage.env.watch.anyConfig(chance);
  if (config === undefined || config.primary === "") return;
  chance.pick([
    staggered,
    staggered,
    returnWithoutPrimary,
    missedLeader,
    wakeAtReturn,
    loseResponse,
  ])(
    stage,
    chance,
    config,
  );
}

function serversOf({ machines }: Stage): NodeId[] {
  return machines.map(({ id }) => id);
}

function cut(stage: Stage, node: NodeId, others: readonly NodeId[], forMs: number): void {
  const pairs = others.filter((other) => other !== node)
    .flatMap((other): [NodeId, NodeId][] => [[node, other], [other, node]]);
  if (!stage.env.healed) stage.cut(pairs, forMs);
}

/** Most servers lose meta and regain it, each at its own time, while all other faults continue. */
function staggered(stage: Stage, chance: Prng): void {
  const { leaseMs } = stage.env.swarm.server;
  const forMs = logUniform(chance, leaseMs / 2, 10 * leaseMs);
  const spreadMs = logUniform(chance, 1, 2 * leaseMs);
  for (const node of serversOf(stage)) {
    if (chance.chance(0.1)) continue;
    const ownMs = forMs + between(chance, 0, spreadMs);
    stage.later(between(chance, 0, spreadMs), () => {
      // Another plot may have started, and counts on the absence of other faults.
      if (!stage.isQuiet()) cut(stage, node, stage.env.metas, ownMs);
    });
  }
}

/**
 * Meta returns for all servers but one primary, which loses its secondaries at the same moment and still has its group lease.
 * They may restart, and forget their promises (§21.6).
 */
function returnWithoutPrimary(stage: Stage, chance: Prng, config: PartitionConfig): void {
  const { env } = stage;
  const { leaseMs } = env.swarm.server;
  const forMs = between(chance, 1.5 * leaseMs, 3 * leaseMs);
  for (const node of serversOf(stage)) {
    cut(stage, node, env.metas, node === config.primary ? forMs + 3 * leaseMs : forMs);
  }
  stage.keepQuiet(forMs + leaseMs);
  stage.later(forMs, () => {
    if (env.healed) return;
    if (stage.machine(config.primary)?.process?.isInOutage) env.coverage.hit("plot.outageEnds");
    cut(stage, config.primary, serversOf(stage), 3 * leaseMs);
    if (chance.chance(0.5)) return;
    for (const node of config.secondaries) stage.crash(chance, stage.machine(node)!, "process", 5);
  });
}

/**
 * A primary is cut off and replaced, and meets the others again during an outage (§21.3). Sometimes it sleeps instead, so
 * that only its wall clock shows what it has missed.
 */
function missedLeader(stage: Stage, chance: Prng, { primary }: PartitionConfig): void {
  const { env } = stage;
  const { graceMs } = env.swarm;
  const aloneMs = between(chance, graceMs, 3 * graceMs);
  const forMs = 3 * graceMs;
  cut(stage, primary, serversOf(stage), aloneMs);
  cut(stage, primary, env.metas, aloneMs + forMs);
  if (chance.chance(0.4)) stage.pause(primary, aloneMs, true);
  stage.keepQuiet(aloneMs + forMs);
  stage.later(aloneMs, () => {
    env.coverage.hit("plot.missedLeader");
    for (const node of serversOf(stage)) if (node !== primary) cut(stage, node, env.metas, forMs);
  });
}

/**
 * A primary stops during an outage, is replaced when meta returns, and then finds the requests that piled up before any
 * timer tells it that its leases have expired (§21.8).
 */
function wakeAtReturn(stage: Stage, chance: Prng, { primary }: PartitionConfig): void {
  const { env } = stage;
  const { graceMs } = env.swarm;
  const forMs = between(chance, 1.5 * graceMs, 2 * graceMs);
  for (const node of serversOf(stage)) cut(stage, node, env.metas, forMs);
  stage.keepQuiet(forMs + 4 * graceMs);
  stage.later(forMs - 10, () => {
    const suspends = chance.chance(0.5);
    if (!env.healed) stage.pause(primary, between(chance, 2 * graceMs, 4 * graceMs), suspends);
  });
}

/** The outage begins when meta has a primary's request for a new configuration, and the response is lost (§21.8). */
function loseResponse(stage: Stage, _chance: Prng, { partition }: PartitionConfig): void {
  const { env } = stage;
  const forMs = 3 * env.swarm.graceMs;
  const look = (polls: number) => {
    if (polls === 0 || env.healed || stage.isQuiet()) return;
    const isAsking = stage.machines.some(({ process }) => {
      const core = process?.replica(partition)?.core;
      return core?.transient === true && core.readable;
    });
    if (!isAsking) return stage.later(3, () => look(polls - 1));
    env.coverage.hit("plot.lostResponse");
    for (const node of serversOf(stage)) {
      stage.cut(env.metas.map((meta) => [meta, node]), forMs);
      stage.later(50, () => cut(stage, node, env.metas, forMs));
    }
  };
  look(500);
}
