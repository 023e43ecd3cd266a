// Faults in several steps: what chance alone puts in the right order too rarely, not once in 600 seeds. Each one aims at
// one rule of the protocol that would otherwise hardly ever be the only thing between a run and a violation
// (docs/internals/testing.md, "Simulator"). They use the same means as faults.ts and end by themselves.

import { NO_NODE, type NodeId, tableOf } from "../../src/base/ids.ts";
import { UpdateConfig } from "../../src/schema/messages/meta_rpc.ts";
import { PEER_RPC } from "../../src/schema/messages/replica_rpc.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import type { ReplicaCore } from "../../src/replication/replica.ts";
import type { Prng } from "../../src/base/prng.ts";
import { between, logUniform } from "./chance.ts";
import { type Env, Violation } from "./env.ts";
import type { Machine } from "./machine.ts";
import type { MetaSide } from "./faults.ts";
import type { CrashKind } from "./watched.ts";

/** What plots need of Faults. */
export interface Stage {
  readonly env: Env;
  machine(id: NodeId): Machine | undefined;
  /** @param downMs How long it stays down. @default By chance, also longer than any grace period */
  crash(chance: Prng, machine: Machine, kind: CrashKind, downMs?: number): void;
  /**
   * A server loses the end of its log and is back soon.
   *
   * @param absent Who is down without having lost anything.
   * @returns False if that would be more than the cluster promises to bear: nothing happened.
   */
  loseEnd(chance: Prng, machine: Machine, downMs: number, absent: readonly NodeId[]): boolean;
  /**
   * All servers go down, and one of them finds the copy of its disk that was kept last.
   *
   * @returns False as above.
   */
  putOlderDisk(chance: Prng, machine: Machine, downMs: number): boolean;
  cut(pairs: readonly [NodeId, NodeId][], forMs: number): void;
  /** Stops a server's process, and with `suspend` its monotonic clock too. */
  pause(node: NodeId, forMs: number, suspend: boolean): void;
  later(ms: number, act: () => void): void;
  /** Everybody runs and hears everybody. */
  isCalm(): boolean;
  /** No other fault begins for so long. */
  keepQuiet(ms: number): void;
  slowStore(delayMs: number, forMs: number): void;
  suspendLeader(forMs: number): NodeId | undefined;
  leadingMeta(): NodeId | undefined;
  metasAreWell(): boolean;
  readonly machines: readonly Machine[];
  readonly meta: Pick<MetaSide, "copyStore" | "ageStore" | "isStoreOld" | "resignationsOf">;
  /** Another plot wants nothing else to happen. */
  readonly isQuiet: () => boolean;
}

const LOOK_MS = 50;

/** Most polls for a new primary, 2 ms each. */
const POLLS = 3000;

/**
 * A primary dies, perhaps while one of its secondaries hears nothing of the last prepares, and soon after it
 * its successor: what only one member logged must not come back (S8, truncation and barrier), and what all
 * had logged must stay although it was prepared again only in part (S7).
 */
export function killTwoPrimaries(stage: Stage, chance: Prng): void {
  const config = somePartition(stage.env, chance);
  const first = stage.machine(config?.primary ?? NO_NODE);
  if (config === undefined || first === undefined || config.secondaries.length < 2) return;
  // Sometimes everybody hears everything: then the tail was committed and must stay.
  const deafMs = chance.chance(0.3) ? 0 : logUniform(chance, 5, 250);
  if (deafMs > 0) stage.cut([[first.id, chance.pick(config.secondaries)]], deafMs);
  stage.later(deafMs, () => {
    stage.crash(chance, first, "process");
    const untilMs = logUniform(chance, 0.1, 20);
    whenLed(stage, config, POLLS, (next) => {
      stage.later(untilMs, () => {
        const second = stage.machine(next.primary);
        if (second !== undefined) stage.crash(chance, second, "process");
      });
    });
  });
}

/** Two secondaries of a primary that dies at a bad moment, and what its successor leaves undone. */
interface HalfPlot {
  readonly stage: Stage;
  readonly chance: Prng;
  readonly config: PartitionConfig;
  readonly pair: readonly [NodeId, NodeId];
  /** Only one of the pair holds the last mutations, which no client will have heard of. */
  readonly isGhost: boolean;
  readonly end: HalfEnd;
}

/**
 * A primary dies at a bad moment, and its successor prepares only one mutation again before it dies too. Two moments are
 * bad. Its clients know of two commits that its secondaries do not: the last member then holds [d@new, d+1@old], where
 * the fall of ballots proves nothing, and d+1 must stay (§10.2). Or only one secondary has logged its last two
 * mutations: if the other one leads, they are ghosts, the barrier replaces the first, and the second must go (§10.4).
 */
export function dieHalfPreparedAgain(stage: Stage, chance: Prng): void {
  waitForBadMoment(stage, chance, chance.chance(0.5), killSecond);
}

/** As above with ghosts, but the second primary lives, and the other one forgets that they are ghosts (§12.3). */
export function forgetGhosts(stage: Stage, chance: Prng): void {
  waitForBadMoment(stage, chance, true, forgetGhost);
}

/**
 * What happens when the successor leads, or is readable if there are ghosts.
 *
 * @returns False to be asked again soon: the moment has not come.
 */
type HalfEnd = (plot: HalfPlot, primary: NodeId) => boolean;

/** How often an end is asked, every 2 ms. */
const END_POLLS = 200;

function waitForBadMoment(stage: Stage, chance: Prng, isGhost: boolean, end: HalfEnd): void {
  const config = somePartition(stage.env, chance);
  if (config === undefined || config.secondaries.length !== 2) return;
  const [a, b] = config.secondaries as [NodeId, NodeId];
  const plot: HalfPlot = { stage, chance, config, pair: [a, b], isGhost, end };
  if (isGhost) stage.cut([[config.primary, chance.pick([a, b])]], 600);
  const watch = (polls: number) => {
    const first = stage.machine(config.primary);
    if (polls === 0 || stage.env.healed || first === undefined) return;
    if (isBadMoment(plot)) strike(plot, first);
    else stage.later(0.3, () => watch(polls - 1));
  };
  watch(POLLS);
}

function coreOf({ stage, config }: HalfPlot, node: NodeId): ReplicaCore | undefined {
  return stage.machine(node)?.process?.replica(config.partition)?.core;
}

function isBadMoment(plot: HalfPlot): boolean {
  const { stage, config, pair } = plot;
  const primary = coreOf(plot, config.primary);
  const [one, other] = [coreOf(plot, pair[0]), coreOf(plot, pair[1])];
  if (primary?.status !== "primary" || primary.ballot !== config.ballot) return false;
  if (one === undefined || other === undefined) return false;
  if (plot.isGhost) return Math.abs(one.report().lastPrepared - other.report().lastPrepared) >= 2;
  const { ackedMax } = stage.env.watch.ghost(config.partition);
  const acked = Math.min(primary.committed, ackedMax);
  return acked - Math.max(one.committed, other.committed) >= 2;
}

/** How many prepares get through between the two. */
function setQuota({ stage, pair: [a, b] }: HalfPlot, count: number | undefined): void {
  for (const [from, to] of [[a, b], [b, a]] as const) {
    stage.env.network.setQuota(from, to, PEER_RPC.prepare, count);
  }
}

/** Longer than it takes until another server leads. */
function downMs({ stage, chance }: HalfPlot): number {
  return stage.env.swarm.graceMs + between(chance, 500, 5000);
}

function strike(plot: HalfPlot, first: Machine): void {
  const { stage, chance, config, isGhost } = plot;
  stage.env.coverage.hit(isGhost ? "plot.ghostTail" : "plot.halfPrepared");
  stage.crash(chance, first, "process", downMs(plot));
  if (!isGhost) setQuota(plot, 1);
  stage.later(15_000, () => setQuota(plot, undefined));
  whenLed(stage, config, POLLS, ({ primary }) => {
    // The reign after a ghost becomes readable and prepares nothing more; half a takeover must not.
    if (isGhost) setQuota(plot, 0);
    const end = (polls: number) => {
      if (stage.env.healed) return;
      const isDue = !isGhost || polls === 0 || coreOf(plot, primary)?.readable === true;
      const isOver = (isDue && plot.end(plot, primary)) || polls === 0;
      if (isOver) setQuota(plot, undefined);
      else stage.later(2, () => end(polls - 1));
    };
    stage.later(isGhost ? 2 : between(chance, 2, 50), () => end(END_POLLS));
  });
}

function killSecond(plot: HalfPlot, primary: NodeId): boolean {
  const second = plot.stage.machine(primary);
  if (second !== undefined) plot.stage.crash(plot.chance, second, "process", downMs(plot));
  return true;
}

/**
 * The member that held the ghosts loses the end of its log, and its primary begins another reign: the reconcile end of
 * that one does not drop the ghosts, but stands behind what replaced them.
 */
function forgetGhost(plot: HalfPlot, primary: NodeId): boolean {
  const { stage, chance, pair, config } = plot;
  const second = stage.machine(primary);
  const other = stage.machine(pair.find((node) => node !== primary)!);
  const core = coreOf(plot, primary);
  // Of its own log alone it must know, afterwards, that the barrier is committed.
  const isKnown = core !== undefined && core.report().lastPrepared > core.committed;
  if (second === undefined || other === undefined || !isKnown) return false;
  const soon = () => logUniform(chance, 5, 200);
  stage.crash(chance, second, "process", soon());
  if (stage.loseEnd(chance, other, soon(), [config.primary, primary])) {
    stage.env.coverage.hit("plot.ghostForgotten");
  }
  return true;
}

/** How often it is looked for the right write, every ms. */
const LAST_WRITE_POLLS = 400;
/** How often it is looked whether a server is taken back, every 10 ms. */
const TAKEN_BACK_POLLS = 300;

/**
 * All servers are down at once, and the disk of a secondary becomes what it was before the last write. The next primary
 * does not know that clients were told of that one, and takes the secondary back; before it has passed the write on
 * everybody else ends. The secondary must not lead alone (§12.3).
 */
export function forgetLastWrite(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const config = somePartition(env, chance);
  if (config === undefined || config.secondaries.length === 0) return;
  const machine = stage.machine(chance.pick(config.secondaries));
  let held = 0;
  const watch = (polls: number) => {
    const core = machine?.process?.replica(config.partition)?.core;
    if (polls === 0 || env.healed || core?.status !== "secondary") return;
    const { ackedMax } = env.watch.ghost(config.partition);
    if (held > 0 && ackedMax === held + 1) {
      const downMs = logUniform(chance, 5, 500);
      const isOlder = stage.putOlderDisk(chance, machine!, downMs);
      if (isOlder) stage.later(downMs, () => leaveAlone(stage, chance, machine!));
      return;
    }
    const { maxPrepared } = core.report();
    if (maxPrepared !== held && maxPrepared === ackedMax) {
      held = maxPrepared;
      machine!.disk.keepCopy();
    }
    stage.later(1, () => watch(polls - 1));
  };
  watch(LAST_WRITE_POLLS);
}

/** Ends everybody else when a server is taken back that lacks what clients were told. */
function leaveAlone(stage: Stage, chance: Prng, machine: Machine): void {
  const others = stage.machines.filter((other) => other !== machine);
  const setQuota = (count: number | undefined) => {
    for (const { id } of others) {
      stage.env.network.setQuota(id, machine.id, PEER_RPC.prepare, count);
    }
  };
  const watch = (polls: number) => {
    const isOver = polls === 0 || stage.env.healed || stage.isQuiet();
    if (!isOver && !isTakenBack(stage, machine)) return stage.later(10, () => watch(polls - 1));
    setQuota(undefined);
    if (isOver) return;
    stage.env.coverage.hit("plot.leftAlone");
    const downMs = stage.env.swarm.graceMs + between(chance, 500, 5000);
    for (const other of others) stage.crash(chance, other, "process", downMs);
  };
  setQuota(0);
  watch(TAKEN_BACK_POLLS);
}

/**
 * A member loses the end of its log, with writes that it has acknowledged and another one has not, and is taken back. What it
 * said before does not count any more: nothing may be committed with it until it has those writes again (§12.2, S3).
 */
export function forgetAcknowledged(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const config = somePartition(env, chance);
  if (config?.secondaries.length !== 2 || stage.isQuiet()) return;
  const { partition, primary, secondaries } = config;
  const slow = chance.pick(secondaries);
  const machine = stage.machine(secondaries.find((node) => node !== slow)!)!;
  const allow = (node: NodeId, count: number | undefined) =>
    env.network.setQuota(primary, node, PEER_RPC.prepare, count);
  const coreOn = (node: NodeId) => stage.machine(node)?.process?.replica(partition)?.core;
  const end = () => secondaries.forEach((node) => allow(node, undefined));
  allow(slow, 0);
  const waitForBack = (polls: number) => {
    const core = coreOn(machine.id);
    const isBack = core?.status === "secondary" && !core.report().restarted;
    if (!isBack && polls > 0) return stage.later(2, () => waitForBack(polls - 1));
    if (isBack) env.coverage.hit("plot.forgotAcknowledged");
    // The other one acknowledges now, and this one hears nothing yet.
    allow(slow, undefined);
    stage.later(2 * env.swarm.replica.prepareResendMs, end);
  };
  const waitForWrite = (polls: number) => {
    const [leads, holds] = [coreOn(primary), coreOn(machine.id)];
    const isOver = polls === 0 || env.healed || leads?.status !== "primary" ||
      holds?.status !== "secondary";
    if (isOver) return end();
    if (holds.report().lastPrepared <= leads.committed) {
      return stage.later(1, () => waitForWrite(polls - 1));
    }
    // Its word arrives.
    stage.later(5, () => {
      allow(machine.id, 0);
      if (!stage.loseEnd(chance, machine, logUniform(chance, 1, 30), [])) return end();
      waitForBack(200);
    });
  };
  waitForWrite(LAST_WRITE_POLLS);
}

/** Writes behind a new ballot until logs without it may be all that is left. */
const WRITES_BEHIND = 12;

/**
 * A member adopts a ballot while a checkpoint of it flushes, and writes go on until that ballot is in none of the logs that the
 * checkpoint leaves. Then its power fails: the ballot must be in the manifest (S10).
 */
export function adoptDuringCheckpoint(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const config = somePartition(env, chance);
  if (config?.secondaries.length !== 2 || stage.isQuiet()) return;
  const { partition, ballot, secondaries: [node, gone] } = config;
  const machine = stage.machine(node!);
  const process = machine?.process;
  if (machine === undefined || process === undefined) return;
  const crashLater = () =>
    stage.later(between(chance, 50, 1000), () => {
      if (env.healed || machine.process !== process || stage.isQuiet()) return;
      env.coverage.hit("plot.adoptedDuringCheckpoint");
      stage.crash(chance, machine, "power", logUniform(chance, 5, 500));
    });
  process.holdFlush(partition, (release) => {
    const other = stage.machine(gone!);
    if (other !== undefined) stage.crash(chance, other, "process", 3 * env.swarm.graceMs);
    let adoptedAt = Infinity;
    const wait = (polls: number) => {
      const core = process.replica(partition)?.core;
      if (core !== undefined && core.ballot > ballot && adoptedAt === Infinity) {
        adoptedAt = core.committed;
      }
      const isDue = core !== undefined && core.committed >= adoptedAt + WRITES_BEHIND;
      if (!isDue && polls > 0 && !env.healed) return stage.later(5, () => wait(polls - 1));
      release();
      if (isDue) crashLater();
    };
    wait(1000);
  });
}

/** Whether it is a secondary again of a partition of which it lacks what clients were told. */
function isTakenBack({ env }: Stage, { id, process }: Machine): boolean {
  return [...env.watch.ghosts].some(([partition, { newestConfig, ackedMax }]) => {
    const core = process?.replica(partition)?.core;
    return core?.status === "secondary" && newestConfig?.secondaries.includes(id) === true &&
      core.report().maxPrepared < ackedMax;
  });
}

/** Waits until another server than `before.primary` leads at a larger ballot, and believes it. */
function whenLed(
  stage: Stage,
  before: PartitionConfig,
  polls: number,
  act: (config: PartitionConfig) => void,
): void {
  const { env } = stage;
  if (polls === 0 || env.healed) return;
  const config = env.watch.ghost(before.partition).newestConfig!;
  const { primary, ballot } = config;
  const replica = stage.machine(primary)?.process?.replica(before.partition);
  const leads = primary !== before.primary && replica?.core.status === "primary" &&
    replica.core.ballot === ballot;
  if (leads) return act(config);
  stage.later(2, () => whenLed(stage, before, polls - 1, act));
}

/**
 * A primary is cut off from meta until it is declared dead, and is back while its removal is on its way to a
 * slow store: meta may not tell it that it is still a member (S13, "Config sync").
 */
export function returnDuringRemoval(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const machine = stage.machine(somePartition(env, chance)?.primary ?? NO_NODE);
  if (machine === undefined) return;
  const backMs = env.swarm.graceMs + between(chance, -100, 300);
  const pairs = env.metas.flatMap((meta): [NodeId, NodeId][] => [
    [machine.id, meta],
    [meta, machine.id],
  ]);
  stage.cut(pairs, backMs);
  // Below what a leader needs to stay one.
  stage.later(backMs - 300, () => stage.slowStore(between(chance, 100, 380), 900));
}

/**
 * The leader of the metas sleeps as part of a virtual machine, so that its monotonic clock stands still, and a primary
 * reaches no server but it. When it wakes, another one leads and has given the partition away: it may not prolong any
 * lease, although by its own clock its reign is young (S13).
 */
export function sleepingLeader(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const primary = somePartition(env, chance)?.primary ?? NO_NODE;
  const sleepMs = between(chance, 1000, 4000);
  const leader = primary === NO_NODE ? undefined : stage.suspendLeader(sleepMs);
  if (leader === undefined) return;
  env.coverage.hit("plot.sleepingLeader");
  const pairs = env.metas.filter((meta) => meta !== leader).flatMap((meta): [NodeId, NodeId][] => [
    [primary, meta],
    [meta, primary],
  ]);
  stage.cut(pairs, sleepMs + 1500);
}

/**
 * What a cut-off primary costs beside the time-outs on the way to the next one, of which there are three where an answer
 * came late: slow disks, lost messages, ms.
 */
const PATIENCE_MS = 1500;
/** Something has been written by then, or the cut goes unnoticed, ms. */
const WRITTEN_MS = 1500;

/**
 * A primary reaches meta and clients but no other server, and nothing else goes wrong: a majority talks, so another member
 * must lead long before the cut ends.
 */
export function cutOffPrimary(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const config = somePartition(env, chance);
  const isOld = stage.meta.isStoreOld;
  if (config === undefined || env.swarm.metas === 0 || isOld || !stage.isCalm()) return;
  const { partition, primary, secondaries } = config;
  const isWhole = [primary, ...secondaries].every((node) =>
    ["primary", "secondary"].includes(
      stage.machine(node)?.process?.replica(partition)?.core.status ?? "",
    )
  );
  const { replica: { prepareTimeoutMs }, meta: { cureIntervalMs }, network } = env.swarm;
  // What arrives long after the cut looks like a sign of life.
  const isPrompt = network.delayMaxMs < prepareTimeoutMs / 2;
  if (secondaries.length < 2 || !isWhole || !isPrompt) return;
  const waitMs = WRITTEN_MS + 4 * prepareTimeoutMs + 6 * cureIntervalMs + PATIENCE_MS;
  const others = [...env.watch.machines.keys()].filter((node) => node !== primary);
  stage.cut(
    others.flatMap((node): [NodeId, NodeId][] => [[primary, node], [node, primary]]),
    waitMs,
  );
  stage.keepQuiet(waitMs);
  const processes = () => secondaries.map((node) => stage.machine(node)?.process);
  const before = processes();
  // A cut is not noticed before something is written.
  let isWriting = false;
  stage.later(WRITTEN_MS, () => {
    const core = stage.machine(primary)?.process?.replica(partition)?.core;
    isWriting = core !== undefined && core.report().maxPrepared > core.committed;
  });
  stage.later(waitMs - 1, () => {
    if (env.healed || !isWriting || env.watch.dropped.has(tableOf(partition))) return;
    // A member that was about to end leaves one server against one: nothing tells which of the two is cut off.
    if (processes().some((process, i) => process !== before[i])) return;
    env.coverage.hit("plot.cutOffPrimary");
    const next = env.watch.ghost(partition).newestConfig!;
    // It may be between two configurations at this moment, as when it takes in members or splits.
    if (next.primary !== primary && next.primary !== NO_NODE) return;
    // Another member took over, and was then lost in a fault that this plot does not control, such as a region outage.
    const last = [...env.watch.ghost(partition).configs.values()]
      .findLast((one) => one.primary !== NO_NODE)!;
    if (last.primary !== primary && !next.secondaries.includes(primary)) return;
    const details = { before: config, next, waitMs };
    throw new Violation("liveness", "A primary that hears no other member still leads", details);
  });
}

/**
 * A request of a primary for a new member stays on its way. Its repetition is refused, because the new member is dead by
 * then, and the primary commits without it. When the server is back, the first copies arrive: none may be granted (S11).
 */
export function refuseMember(stage: Stage, chance: Prng): void {
  const { env } = stage;
  const config = somePartition(env, chance);
  const learner = stage.machine(config?.secondaries[0] ?? NO_NODE);
  if (config === undefined || learner === undefined || env.swarm.metas === 0) return;
  const { partition, primary } = config;
  const { graceMs, meta: { failureCheckMs } } = env.swarm;
  stage.crash(chance, learner, "process", 1.5 * graceMs);
  const isLearning = () => {
    const { newestConfig } = env.watch.ghost(partition);
    const status = learner.process?.replica(partition)?.core.status;
    return newestConfig?.primary === primary && status === "learner" &&
      !newestConfig.secondaries.includes(learner.id);
  };
  const wait = (polls: number) => {
    if (polls === 0 || env.healed || stage.isQuiet()) return;
    if (!isLearning()) return stage.later(1, () => wait(polls - 1));
    const deadMs = graceMs + 4 * failureCheckMs + 200;
    const awayMs = deadMs + logUniform(chance, 200, 1000);
    stage.keepQuiet(awayMs + 500);
    const pass = env.metas.map((meta) => env.network.detain(primary, meta, UpdateConfig));
    stage.cut(
      env.metas.flatMap((meta): [NodeId, NodeId][] => [[learner.id, meta], [meta, learner.id]]),
      awayMs,
    );
    stage.later(deadMs, () => {
      const copies = pass.flatMap((end) => end());
      if (copies.length > 0) env.coverage.hit("plot.refusedMember");
      for (const arrive of copies) {
        stage.later(awayMs - deadMs + logUniform(chance, 1, 400), arrive);
      }
    });
  };
  wait(POLLS);
}

/** Time in which a leader of the metas that hears no server must have given way, also with slow messages, ms. */
const GIVES_WAY_MS = 5000;
/** A leader that has given way so often hesitates for longer than that (docs/internals/meta.md, "Deaf leaders"). */
const PATIENT_AFTER = 2;

/**
 * The leader of the metas reaches its store and no replica server, and nothing else goes wrong: another one must lead long
 * before the cut ends.
 */
export function deafLeader(stage: Stage): void {
  const { env } = stage;
  const leader = stage.leadingMeta();
  if (leader === undefined || env.metas.length < 2 || stage.meta.isStoreOld) return;
  if (!stage.isCalm() || !stage.metasAreWell()) return;
  // A server that answers later than that is in touch with no other.
  if (env.network.roundTripMs >= env.swarm.server.beaconTimeoutMs) return;
  if (stage.meta.resignationsOf(leader) >= PATIENT_AFTER) return;
  const servers = [...env.watch.machines.keys()];
  stage.cut(
    servers.flatMap((node): [NodeId, NodeId][] => [[leader, node], [node, leader]]),
    GIVES_WAY_MS,
  );
  stage.keepQuiet(GIVES_WAY_MS);
  let hasGivenWay = false;
  const look = (leftMs: number) => {
    const now = stage.leadingMeta();
    hasGivenWay ||= now !== undefined && now !== leader;
    if (hasGivenWay) return env.coverage.hit("plot.deafLeader");
    if (leftMs > 0) return stage.later(LOOK_MS, () => look(leftMs - LOOK_MS));
    if (!env.healed) {
      throw new Violation("liveness", "A deaf leader of the metas stays", { leader });
    }
  };
  look(GIVES_WAY_MS - 2 * LOOK_MS);
}

/**
 * Meta's store becomes an older copy of itself, from before a member was lost; that one is back first, and others only
 * when they would have been given up. As long as half of its members remember more than it holds, it may change nothing
 * (S16). Then an operator finds the newest one.
 */
export function ageStore(stage: Stage, chance: Prng): void {
  const { env, machines, meta } = stage;
  const copy = meta.copyStore();
  const removed = stage.machine(somePartition(env, chance)?.secondaries[0] ?? NO_NODE);
  if (copy === undefined || removed === undefined) return;
  stage.crash(chance, removed, "process", 20_000);
  const knows = (node: NodeId) => stage.machine(node)!.disk.storeRevision > copy.revision;
  const wait = (polls: number) => {
    if (polls === 0 || env.healed) return;
    const lead = [...copy.members].filter(knows).length * 2 - copy.members.size;
    const isKnown = lead > 0 || (lead === 0 && copy.tieBreakers.every(knows));
    if (!isKnown || stage.isQuiet()) {
      return stage.later(50, () => wait(polls - 1));
    }
    env.coverage.hit("plot.oldStore");
    meta.ageStore(copy, between(chance, 2000, 10_000));
    if (chance.chance(0.3)) return;
    for (const machine of machines) {
      const downMs = machine === removed ? 20 : logUniform(chance, 20, 4 * env.swarm.graceMs);
      stage.crash(chance, machine, "process", downMs);
    }
  };
  wait(200);
}

function somePartition(env: Env, chance: Prng): PartitionConfig | undefined {
  return env.watch.anyConfig(chance);
}
