// Scenarios with one degraded server, and with conditions that only resemble one, in the replication world at production
// timings. The world's own rules and its linearizability check apply as in any run. docs/internals/meta.md, "Degraded servers".

import assert from "node:assert/strict";
import { defaultSettings } from "../support/default_settings.ts";
import { META_DEFAULTS } from "../../src/meta/state/io.ts";
import { membersOf } from "../../src/meta/state/config_change.ts";
import { NODE_DEFAULTS } from "../../src/replication/node/node_io.ts";
import { Probe } from "../../src/schema/messages/health_rpc.ts";
import { ConfigProposal } from "../../src/schema/messages/meta_rpc.ts";
import { LearnReply, Prepare } from "../../src/schema/messages/replica_rpc.ts";
import type { Env } from "./env.ts";
import type { HistoryEntry } from "./history.ts";
import type { Machine } from "./machine.ts";
import type { Swarm } from "./swarm.ts";
import type { WholeProcess } from "./whole_server.ts";
import { runSeed } from "./world.ts";

/** Starts a condition. @returns A function that ends it. */
type Condition = (env: Env, machines: readonly Machine[]) => () => void;

const VICTIM = "r1:1";
const RECOVERY_MS = 10_000;
/** The time that the cluster has to route around a fault. */
const REACTION_MS = 15_000;
/** Delayed probes do not count for this long after a server's start, unlike failed ones. */
const WARM_UP_MS = 30_000;

/** The running process of a machine. */
export const processOf = ({ process }: Machine) => process as WholeProcess;

function slowDisks(ms: number, count = 1): Condition {
  return (_env, machines) => {
    const slow = machines.slice(0, count).map(processOf);
    for (const process of slow) process.extraSyncMs = ms;
    return () => slow.forEach((process) => process.extraSyncMs = 0);
  };
}

/** The victim stops for `stopMs` in every `periodMs`, and uses `cpuShare` of a core. */
function stalls(stopMs: number, periodMs: number, cpuShare = 0): Condition {
  return ({ scheduler }, [victim]) => {
    const process = processOf(victim!);
    let isOn = true;
    const stop = () => {
      if (!isOn) return;
      scheduler.hold(process);
      process.cpuMs += cpuShare * periodMs;
      scheduler.after(stopMs, "fault ends", undefined, () => scheduler.release(process, "planned"));
      scheduler.after(periodMs, "fault", undefined, stop);
    };
    stop();
    return () => isOn = false;
  };
}

/** A lost packet costs a retransmission timeout. */
export function packetLoss(share: number, isHit: (node: string) => boolean): Condition {
  return ({ network, chance }) => {
    const draw = chance.stream("packet loss");
    network.lineMs = (from, to) => (isHit(from) || isHit(to)) && draw.chance(share) ? 200 : 0;
    return () => network.lineMs = () => 0;
  };
}

/** Each pair is one direction of a link. */
export function cuts(pairs: readonly (readonly [string, string])[]): Condition {
  return ({ network }) => {
    for (const [from, to] of pairs) network.setCut(from, to, true);
    return () => pairs.forEach(([from, to]) => network.setCut(from, to, false));
  };
}

/** Prepares, learned mutations, probes and proposals never reach the victim, but heartbeat responses do. */
const largePacketsDropped: Condition = ({ network, metas }) => {
  const ends = [1, 2, 3, 4, 5, 6, 7].map((i) => network.detain(`r${i}:1`, VICTIM, Prepare));
  const setQuotas = (count: number | undefined) => {
    for (let i = 2; i <= 7; i++) network.setQuota(`r${i}:1`, VICTIM, LearnReply, count);
  };
  setQuotas(0);
  network.lineMs = (_from, to, { rpc }) => to === VICTIM && rpc === Probe ? Infinity : 0;
  ends.push(network.detain(metas[0]!, VICTIM, ConfigProposal));
  return () => {
    network.lineMs = () => 0;
    for (const end of ends) end();
    setQuotas(undefined);
  };
};

/** Faults that the cluster must route around. */
export const FAULTS: Readonly<Record<string, Condition>> = {
  "syncs of 50 ms": slowDisks(50),
  "syncs of 400 ms": slowDisks(400),
  "syncs of 2 s": slowDisks(2000),
  "running 50 ms in every 500": stalls(450, 500),
  "a CPU quota of 10 ms in every 100": stalls(90, 100),
  "10 % packet loss": packetLoss(0.1, (node) => node === VICTIM),
  "dropped large packets": largePacketsDropped,
  "a cut between two servers": cuts([[VICTIM, "r2:1"], ["r2:1", VICTIM]]),
  "receiving nothing from its peers": cuts([2, 3, 4, 5, 6, 7].map((i) => [`r${i}:1`, VICTIM])),
};

/** Conditions under which no server may be excluded. */
export const LOOKALIKES: Readonly<Record<string, Condition>> = {
  "uniformly slow disks": slowDisks(200, Infinity),
  "a disk that is slower than the others but below the floor": slowDisks(12),
  "packet loss everywhere": packetLoss(0.1, () => true),
  "slight packet loss everywhere": packetLoss(0.02, () => true),
  "a server that lags because it is busy": stalls(90, 100, 0.9),
  "a stall of 2 s in every 10": stalls(2000, 10_000),
};

/** A world at production timings, without random faults. */
export function calm(servers: number): (swarm: Swarm) => Swarm {
  return (swarm) => ({
    ...swarm,
    ...{ servers, metas: 1, embedded: false, partitions: servers + 1, replicaCount: 3 },
    ...{ splits: 0, loads: 0, cuts: false, follows: false, ends: false, priorityMs: 0 },
    tickMs: 100,
    replica: defaultSettings().replication,
    server: NODE_DEFAULTS,
    graceMs: META_DEFAULTS.graceMs,
    meta: { ...META_DEFAULTS, degradedRecoveryMs: RECOVERY_MS, replicaAssignDelayMs: 10_000 },
    network: {
      ...{ mode: "tcp", delayTypicalMs: 0.3, delayMaxMs: 5, throughBytes: false },
      ...{ drop: 0, duplicate: 0, reset: 0 },
    },
    disk: {
      ...swarm.disk,
      ...{ fsync: true, syncTypicalMs: 1, syncMaxMs: 5, applyTypicalMs: 0.05 },
      ...{ sharedSegmentBytes: 2 ** 20, privateSegmentBytes: 2 ** 20, privateSyncMs: 1000 },
    },
    load: { clients: 3, outstanding: 1, hashKeys: 1, thinkMs: 300, timeoutMs: 2000, library: 1 },
    faults: Object.fromEntries(Object.keys(swarm.faults).map((name) => [name, 0])) as never,
  });
}

/** The 90th percentile of the writes that began in a period, ms. */
function writeLatency(history: readonly HistoryEntry[], from: number): number {
  const times = history
    .filter(({ op, invoke }) => invoke >= from && op.kind !== "get" && op.kind !== "mget")
    .map((entry) => entry.outcome === "ok" ? entry.return - entry.invoke : Infinity)
    .sort((a, b) => a - b);
  assert.ok(times.length >= 10, `Only ${times.length} writes`);
  return times[Math.floor(0.9 * times.length)]!;
}

const configsOf = ({ watch }: Env) => [...watch.ghosts.values()].map((one) => one.newestConfig!);
const countOf = ({ coverage }: Env, note: string) => coverage.get(`meta.${note}`);

async function run(
  seed: string,
  servers: number,
  scenario: NonNullable<Parameters<typeof runSeed>[0]["scenario"]>,
): Promise<void> {
  const { failure } = await runSeed({ seed, adjust: calm(servers), scenario });
  assert.equal(failure?.stack, undefined, `Seed ${seed}, ${servers} servers: ${failure?.stack}`);
}

/** Faults that keep the victim from receiving mutations. */
const BROKEN_LINKS = new Set([
  largePacketsDropped,
  FAULTS["a cut between two servers"],
  FAULTS["receiving nothing from its peers"],
]);

/** The excluded server is only seconds behind in every partition. */
async function checkTrailing(
  { watch }: Env,
  { process }: Machine,
  runFor: (ms: number) => Promise<void>,
): Promise<void> {
  const committed = [...watch.ghosts].map(([id, { committedMax }]) => [id, committedMax] as const);
  await runFor(2000 + 4 * (process as WholeProcess).extraSyncMs);
  for (const [id, decree] of committed) {
    assert.ok(
      process!.replica(id)!.core.applied >= decree,
      "The excluded server has fallen behind",
    );
  }
}

/** The fault is routed around in time and for as long as it lasts, and its server returns afterwards. */
export function checkFault(fault: Condition, servers: number, seed: string): Promise<void> {
  return run(seed, servers, async (env, machines, runFor, history) => {
    await runFor(fault === FAULTS["10 % packet loss"] ? WARM_UP_MS : 10_000);
    const healthyMs = writeLatency(history, 3000);
    const end = fault(env, machines);
    await runFor(REACTION_MS);
    const from = env.scheduler.now;
    for (let second = 0; second < 20; second++) {
      await runFor(1000);
      for (const config of configsOf(env)) assert.ok(membersOf(config).length >= 2);
    }
    const faultMs = writeLatency(history, from);
    assert.ok(faultMs <= Math.max(3 * healthyMs, 30), `P90 rose from ${healthyMs} to ${faultMs}`);
    assert.deepEqual([countOf(env, "nodeExcluded"), countOf(env, "nodeReadmitted")], [1, 0]);
    const used = new Set(configsOf(env).flatMap(membersOf));
    assert.equal(used.size, servers - 1);
    if (servers === 3 && !BROKEN_LINKS.has(fault)) await checkTrailing(env, machines[0]!, runFor);
    if (fault !== FAULTS["a cut between two servers"]) assert.ok(!used.has(VICTIM));
    end();
    const leaders = () => new Set(configsOf(env).map(({ primary }) => primary).filter(Boolean));
    for (let second = 0; leaders().size < servers; second++) {
      assert.ok(second < 60, "The server has not regained a primary");
      await runFor(1000);
    }
    assert.deepEqual([countOf(env, "nodeExcluded"), countOf(env, "nodeReadmitted")], [1, 1]);
  });
}

/** An excluded server keeps trailing while no meta server leads. */
export function checkTrailingWithoutMeta(seed: string): Promise<void> {
  return run(seed, 3, async (env, machines, runFor) => {
    await runFor(5000);
    const endFault = slowDisks(400)(env, machines);
    await runFor(REACTION_MS);
    assert.equal(countOf(env, "nodeExcluded"), 1);
    const endOutage = cuts(machines.map(({ id }) => [id, env.metas[0]!]))(env, machines);
    await runFor(REACTION_MS);
    await checkTrailing(env, machines[0]!, runFor);
    endOutage();
    endFault();
  });
}

/** While one of three servers is down, the link between the others stalls for a little longer than the prepare timeout. */
export function checkStallOfLastSecondary(seed: string): Promise<void> {
  return run(seed, 3, async (env, machines, runFor) => {
    const { network, scheduler, swarm, watch } = env;
    await runFor(5000);
    machines[0]!.crash("process");
    await runFor(10_000);
    const stallMs = swarm.replica.prepareTimeoutMs + 1000;
    const end = scheduler.now + stallMs;
    network.lineMs = (from, to) =>
      from.startsWith("r") && to.startsWith("r") ? Math.max(0, end - scheduler.now) : 0;
    await runFor(stallMs);
    const stalled = [...watch.ghosts].filter(([id, { newestConfig }]) =>
      machines.find((one) => one.id === newestConfig!.primary)!.process!.replica(id)!.core
        .status !== "primary"
    ).map(([, ghost]) => ({
      ghost,
      ballot: ghost.newestConfig!.ballot,
      committed: ghost.committedMax,
    }));
    assert.notEqual(stalled.length, 0, "No primary has requested a removal");
    await runFor(swarm.replica.reconfigureResendMs + 500);
    for (const { ghost, ballot, committed } of stalled) {
      assert.ok(ghost.committedMax > committed, "Writes have not resumed");
      assert.deepEqual([ghost.newestConfig!.ballot, ghost.newestConfig!.secondaries.length], [
        ballot + 1,
        1,
      ]);
    }
  });
}

/** The condition excludes no server. */
export function checkLookalike(condition: Condition, servers: number, seed: string): Promise<void> {
  return run(seed, servers, async (env, machines, runFor) => {
    await runFor(5000);
    const end = condition(env, machines);
    await runFor(40_000);
    end();
    await runFor(3000);
    assert.equal(countOf(env, "nodeExcluded"), 0);
  });
}

/**
 * Learners keep switching between trailing and joining, under the random faults of a seed.
 *
 * @returns How often a running learner was told to trail.
 */
export async function checkTrailingUnderFaults(seed: string): Promise<number> {
  let switches = 0;
  const { failure } = await runSeed({
    seed,
    adjust: (swarm) => ({ ...swarm, replica: { ...swarm.replica, excludedLagMaxMs: 400 } }),
    async scenario({ scheduler, chance, watch }, machines, runFor) {
      const draw = chance.stream("trailing");
      while (scheduler.events < 10_000) {
        await runFor(20);
        const stored = watch.anyConfig(draw);
        const process = machines.find(({ id }) => id === stored?.primary)?.process as
          | WholeProcess
          | undefined;
        const config = stored && process?.replica(stored.partition)?.core.config;
        if (process === undefined || config === undefined || scheduler.isHeld(process)) continue;
        const { id: node, process: other } = draw.pick(machines);
        if (other?.replica(config.partition)?.core.status === "learner") switches++;
        const change = "DOWNGRADE_TO_INACTIVE";
        process.deliver(config.partition, { kind: "proposal", change, node, config, trails: true });
      }
    },
  });
  assert.equal(failure, undefined, `Seed ${seed}: ${failure?.stack}`);
  return switches;
}
