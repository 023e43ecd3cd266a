// Liveness under pairs of faults, at production timings: while a meta leader and two servers with intact replicas can
// communicate, every partition becomes writable within a bounded time, without an operator and before the faults end.
// The world's safety rules apply as in any run. docs/internals/testing.md, "Pairs of faults".

import assert from "node:assert/strict";
import { formatPartition, type NodeId, type PartitionId } from "../../src/base/ids.ts";
import { between } from "./chance.ts";
import { calm, cuts, packetLoss, processOf } from "./degraded.ts";
import { type Env, Violation, WALL_START } from "./env.ts";
import { describe } from "./liveness.ts";
import type { Machine } from "./machine.ts";
import type { SimMetas } from "./sim_meta.ts";
import { runSeed } from "./world.ts";

/** Progress counts only after this time, because a fault may take a lease period to show. */
const REACTION_MS = 20_000;
/** Every partition must then serve a write and a read within this time. */
const PROGRESS_MS = 10_000;
/** After this time, the cluster has finished reacting to the first fault. */
export const SETTLED_MS = 13_000;
const BLACKOUT = "a power loss on all hosts";

/** What a fault acts on. */
export interface Scene {
  readonly env: Env;
  readonly machines: readonly Machine[];
  readonly metas: SimMetas;
}

interface Fault {
  /** What is unavailable until the fault is ended. */
  readonly disables?: "server" | "meta";
  /** The victim does not come back after a power loss. */
  readonly stopsProcess?: boolean;
  /** Writes do not depend on a reaction of the meta leader. */
  readonly needsNoMeta?: boolean;
  /** @returns A function that ends the fault, unless it ends by itself. */
  start(scene: Scene, victim: Machine): (() => void) | void;
}

function isolate(env: Env, nodes: readonly NodeId[], others: readonly NodeId[]): () => void {
  const pairs = nodes.flatMap((a) =>
    others.filter((b) => b !== a).flatMap((b) => [[a, b], [b, a]] as const)
  );
  return cuts(pairs)(env, []);
}

const idsOf = (machines: readonly Machine[]): NodeId[] => machines.map(({ id }) => id);

/** Applies a condition again and again, so that it outlasts restarts and the end of the other fault. */
function persist({ scheduler }: Env, apply: () => () => void): () => void {
  let undo = apply();
  let isOn = true;
  const again = () => {
    if (!isOn) return;
    undo = apply();
    scheduler.after(100, "fault", undefined, again);
  };
  again();
  return () => {
    isOn = false;
    undo();
  };
}

function slowDisk(ms: number): Fault["start"] {
  return ({ env }, victim) =>
    persist(env, () => {
      const process = processOf(victim) ?? { extraSyncMs: 0 };
      process.extraSyncMs = ms;
      return () => process.extraSyncMs = 0;
    });
}

/** The process is stopped whenever the other fault restarts it. */
function keepDown(env: Env, victim: Machine, kind: "process" | "power"): () => void {
  return persist(env, () => {
    victim.crash(kind);
    return () => victim.start();
  });
}

/** Unlike a crash, nothing refuses connections or proves the exit. */
function loseHost({ env, machines }: Scene, victim: Machine): () => void {
  const reconnect = persist(
    env,
    () => isolate(env, [victim.id], [...idsOf(machines), ...env.metas]),
  );
  const restart = keepDown(env, victim, "power");
  return () => {
    reconnect();
    restart();
  };
}

function cutPower({ scheduler }: Env, machines: readonly Machine[]): void {
  for (const machine of machines.filter(({ process }) => process !== undefined)) {
    machine.crash("power");
    scheduler.after(2000, "fault ends", undefined, () => machine.start());
  }
}

function stepClock(ms: number): Fault {
  return {
    needsNoMeta: true,
    start(_scene, { clock }) {
      clock.step(ms);
      return () => clock.step(-ms);
    },
  };
}

/** The faults that are combined, by name. */
export const PAIRED_FAULTS: Readonly<Record<string, Fault>> = {
  "a slow disk": { needsNoMeta: true, start: slowDisk(400) },
  "packet loss": {
    needsNoMeta: true,
    start: ({ env }, { id }) => packetLoss(0.1, (node) => node === id)(env, []),
  },
  "a stalled disk": {
    stopsProcess: true,
    disables: "server",
    start({ env }, victim) {
      let isStalled = true;
      return persist(env, () => {
        if (victim.process !== undefined) processOf(victim).isDiskStalled = () => isStalled;
        return () => isStalled = false;
      });
    },
  },
  "a server cut off from its peers": {
    disables: "server",
    start: ({ env, machines }, { id }) => persist(env, () => isolate(env, [id], idsOf(machines))),
  },
  "a full disk": {
    disables: "server",
    start(_scene, victim) {
      victim.isDiskFull = true;
      return () => victim.isDiskFull = false;
    },
  },
  "a crash": {
    stopsProcess: true,
    disables: "server",
    start: ({ env }, victim) => keepDown(env, victim, "process"),
  },
  "a lost host": { stopsProcess: true, disables: "server", start: loseHost },
  "the loss of the meta leader's host": {
    stopsProcess: true,
    disables: "server",
    start(scene, victim) {
      // A standby takes over, or the only meta server is started elsewhere with its store.
      scene.metas.crashLeader(scene.env.swarm.embedded ? 2000 : 60_000);
      return loseHost(scene, victim);
    },
  },
  "a power loss": { start: ({ env }, victim) => cutPower(env, [victim]) },
  [BLACKOUT]: {
    start({ env, machines, metas }) {
      metas.crashLeader(2000);
      cutPower(env, machines);
    },
  },
  "a meta outage": {
    disables: "meta",
    needsNoMeta: true,
    start: ({ env, machines }) => persist(env, () => isolate(env, env.metas, idsOf(machines))),
  },
  "a network outage of 6 s": {
    needsNoMeta: true,
    start({ env, machines }) {
      const servers = idsOf(machines);
      env.scheduler.after(6000, "fault ends", undefined, isolate(env, servers, servers));
    },
  },
  "a clock that steps ahead": stepClock(3_600_000),
  "a clock that steps back": stepClock(-3_600_000),
};

/** One run. The two faults hit different servers. */
export interface Pair {
  readonly first: string;
  readonly second: string;
  readonly servers: number;
  readonly coordinator: "embedded" | "zookeeper";
  /** The time between the faults. @default until the cluster has reacted to the first one */
  readonly gapMs?: number | "random";
  readonly seed: string;
}

/** The title of a pair's test. */
export function titleOf({ first, second, servers, coordinator }: Pair): string {
  return `${servers} servers (${coordinator}) accept writes after ${first} and ${second}`;
}

/** Fails unless the partitions, by default all, serve a write and a read in time. */
export async function expectProgress(
  { env, machines }: Scene,
  runFor: (ms: number) => Promise<void>,
  isExpected = (_partition: PartitionId): boolean => true,
): Promise<void> {
  await runFor(REACTION_MS);
  assert.equal(env.watch.ghosts.size, env.swarm.partitions);
  const ghosts = [...env.watch.ghosts.values()].filter((one) =>
    isExpected(one.newestConfig!.partition)
  );
  for (const ghost of ghosts) ghost.expectProgress();
  const deadline = env.scheduler.now + PROGRESS_MS;
  while (env.scheduler.now < deadline) {
    await runFor(200);
    if (ghosts.every(({ hasProgress }) => hasProgress)) return;
  }
  const stuck = ghosts.filter(({ hasProgress }) => !hasProgress).map((
    { newestConfig: config },
  ) => ({
    partition: formatPartition(config!.partition),
    config,
    replicas: machines.map((machine) => describe(machine, config!.partition)),
  }));
  throw new Violation("liveness", "Partitions are not writable in time", stuck);
}

/** The indexes of the faults that must end before writes are possible. */
function blockers(faults: readonly Fault[], servers: number, gapMs: number): number[] {
  if (servers - faults.filter(({ disables }) => disables === "server").length < 2) return [0];
  const outages = [0, 1].filter((i) => faults[i]!.disables === "meta");
  // An outage that interrupts a reconfiguration stops that partition (§21.8).
  const isUndisturbed = outages.includes(0) ? faults[1]!.needsNoMeta : gapMs >= SETTLED_MS;
  return isUndisturbed ? [] : outages;
}

/** Runs a pair, and rejects if a rule is broken. */
export async function checkPair(
  pair: Pair,
  onTrace?: Parameters<typeof runSeed>[0]["onTrace"],
): Promise<void> {
  const { servers, seed, gapMs: gap = SETTLED_MS } = pair;
  const faults = [PAIRED_FAULTS[pair.first]!, PAIRED_FAULTS[pair.second]!];
  const embedded = pair.coordinator === "embedded";
  const { failure } = await runSeed({
    seed,
    onTrace,
    adjust(drawn) {
      const swarm = calm(servers)(drawn);
      // Waiting for a lost member must not hide behind a short delay.
      const meta = { ...swarm.meta, replicaAssignDelayMs: 60_000 };
      const load = { ...swarm.load, clients: 2 * servers };
      return {
        ...swarm,
        meta,
        load,
        partitions: servers,
        embedded,
        metas: embedded ? 1 : 3,
        ends: true,
      };
    },
    async scenario(env, machines, runFor, _history, metas) {
      const scene = { env, machines, metas: metas as SimMetas };
      const gapMs = gap === "random" ? between(env.chance.stream("gap"), 0, SETTLED_MS) : gap;
      env.network.isRefusing = false;
      // Clocks differ by seconds. If no server has kept the time and one cannot vote, the cluster deliberately waits until they
      // agree (docs/internals/time.md, "The vote").
      const losesTime = [pair.first, pair.second].includes(BLACKOUT);
      if (losesTime && faults.some(({ stopsProcess }) => stopsProcess)) {
        for (const { clock } of machines) clock.step(WALL_START - clock.now().wall);
      }
      await runFor(6000);
      const ends = [faults[0]!.start(scene, machines[0]!)];
      await runFor(gapMs);
      ends.push(faults[1]!.start(scene, machines[1]!));
      const blocking = blockers(faults, servers, gapMs);
      if (blocking.length > 0) await runFor(10_000);
      for (const i of blocking) ends[i]?.();
      await expectProgress(scene, runFor);
      for (const [i, end] of ends.entries()) if (!blocking.includes(i)) end?.();
    },
  });
  assert.ok(failure === undefined, `${JSON.stringify(pair)}: ${failure?.stack}`);
}
