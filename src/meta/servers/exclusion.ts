// Excludes degraded servers and readmits them. The cure moves work away from an excluded server (partitions/guardian.ts).
// Invariants: a slow server is excluded only once the store has confirmed it; at most one is excluded automatically; and
// at least two live servers remain. Rules: docs/internals/meta.md, "Degraded servers".

import { Err } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Degradation, ProbeOrder } from "../../schema/messages/health_rpc.ts";
import { roundMsOf } from "../state/degradation.ts";
import {
  BLOCKING_RECOVERY_SHARE,
  type ExclusionRecord,
  recoveryMsOf,
} from "../state/exclusions.ts";
import type { MetaBody, MetaSettings, Token } from "../state/io.ts";
import { allows, effectiveLevel } from "../state/levels.ts";
import {
  fail,
  isExcluded,
  levelNow,
  type MetaState,
  note,
  type Reign,
  reply,
  serverCount,
} from "../state/meta_state.ts";
import { hasWaited } from "../partitions/guardian.ts";
import { storeLists } from "./drain.ts";
import { findFullServers, findStalledServers } from "./blocking_servers.ts";

/** The recovery period doubles at most this often. */
const RELAPSES_MAX = 7;
/** An exclusion is a relapse if it follows a readmission within this many base recovery periods. */
const RELAPSE_PERIODS = 120;
/** An operator's readmission overrides the evidence for this many base recovery periods. */
const TRUST_PERIODS = 20;

function isAutomatic({ degradedServers }: MetaSettings): boolean {
  return degradedServers === "exclude" || degradedServers === "replace";
}

/** Takes the health report of a heartbeat. @returns What the server should measure. */
export function hearHealth(
  s: MetaState,
  { exclusions: { detector } }: Reign,
  { node, incarnation, health }: MetaBody<"beacon">,
): ProbeOrder | undefined {
  if (health === undefined) return void detector.forget(node);
  detector.hear(node, incarnation, health, roundMsOf(s.settings));
  const peers = s.settings.degradedServers === "off" ? [] : detector.peersOf(node);
  if (peers.length === 0) return undefined;
  return { roundMs: roundMsOf(s.settings), peers, isAlert: detector.isAlert(node) };
}

/** Whether the heartbeats of a server are refused, so that its primaries fail over. */
export function isFenced(s: MetaState, { exclusions }: Reign, node: NodeId): boolean {
  return s.now.mono < (exclusions.handOvers.get(node)?.fencedUntil ?? -Infinity);
}

/** Ends a round when it is due, and acts on the findings. */
export function tickExclusions(s: MetaState, reign: Reign): void {
  const { exclusions, cluster } = reign;
  if (s.now.mono < exclusions.nextRoundAt) return;
  const roundMs = roundMsOf(s.settings);
  exclusions.nextRoundAt = Math.max(exclusions.nextRoundAt + roundMs, s.now.mono + roundMs / 2);
  const servers = s.settings.degradedServers === "off" ? [] : liveServers(reign);
  const isLoading = (reign.loading?.size ?? 0) > 0;
  exclusions.detector.endRound({
    servers,
    floorMs: s.settings.degradedLatencyMs,
    hasBulkWork: (node) =>
      (isLoading || cluster.incoming(node).size > 0) && !isExcluded(reign, node),
    isExcluded: (node) => isExcluded(reign, node),
    replicasOf: (node) => cluster.held(node).replicas,
  });
  for (const node of reign.degraded.nodes) trackRecovery(s, reign, node);
  const mayAct = reign.doubt === undefined && allows(levelNow(s, reign), "steady");
  if (!mayAct) return exclusions.handOvers.clear();
  watchHandOvers(s, reign);
  decideBlocking(s, reign, servers);
  if (!reign.degraded.busy) decide(s, reign, servers);
}

function liveServers({ detector }: Reign): NodeId[] {
  return [...detector.nodes].filter(({ alive, stats }) => alive && stats?.draining !== true)
    .map(({ node }) => node);
}

function recordOf({ exclusions: { records } }: Reign, node: NodeId): ExclusionRecord {
  const record = records.get(node) ?? {
    cause: "unknown",
    evidence: "a previous meta leader excluded it",
    isForStall: false,
    relapses: 0,
    healthySince: Infinity,
    excludedAt: -Infinity,
    readmittedAt: -Infinity,
    trustedUntil: -Infinity,
  };
  records.set(node, record);
  return record;
}

function trackRecovery(s: MetaState, reign: Reign, node: NodeId): void {
  const record = recordOf(reign, node);
  const { detector } = reign.exclusions;
  const { level, cause, evidence } = detector.findingOf(node);
  const isStalled = detector.isStalled(node);
  if (level === "degraded") Object.assign(record, { cause, evidence, isForStall: isStalled });
  // It can never be compared if the cluster is too small. A peer that is down only delays that.
  const awaitsPeers = liveServers(reign).length < 3 && serverCount(reign) >= 3;
  const isUnprobed = detector.peersOf(node).length === 0;
  const hasResumed = record.isForStall && !isStalled &&
    detector.reportOf(node)?.hungDisk === undefined;
  const isHealthy = level === "healthy" ||
    ((isUnprobed || hasResumed) && !awaitsPeers && reign.detector.isAlive(node));
  record.healthySince = isHealthy ? Math.min(record.healthySince, s.now.mono) : Infinity;
}

function decideBlocking(s: MetaState, reign: Reign, servers: readonly NodeId[]): void {
  const { blocking, detector } = reign.exclusions;
  const now = s.now.mono;
  const found = [...findFullServers(reign, servers), ...findStalledServers(reign, servers)];
  for (const node of isAutomatic(s.settings) ? found : []) {
    if (blocking.has(node) || now < recordOf(reign, node).trustedUntil) continue;
    blocking.set(node, now);
    const evidence = `its disk is ${detector.isStalled(node) ? "stalled" : "full"}`;
    onExcluded(s, reign, node, { cause: "disk", evidence });
  }
  for (const node of blocking.keys()) {
    if (detector.blocksWrites(node) && reign.detector.get(node) !== undefined) {
      blocking.set(node, now);
    }
    const recoveryMs = BLOCKING_RECOVERY_SHARE *
      recoveryMsOf(s.settings, recordOf(reign, node).relapses);
    if (isAutomatic(s.settings) && now - blocking.get(node)! <= recoveryMs) continue;
    const blockedAt = blocking.get(node)!;
    blocking.delete(node);
    onReadmitted(s, reign, node, blockedAt);
  }
}

function decide(s: MetaState, reign: Reign, servers: readonly NodeId[]): void {
  const [current] = reign.degraded.nodes;
  const next = isAutomatic(s.settings) ? worstServer(s, reign, servers) : undefined;
  if (current === undefined) {
    if (next !== undefined) storeDegraded(s, reign, next);
    return;
  }
  const record = recordOf(reign, current);
  const healthyMs = s.now.mono - record.healthySince;
  const isAlive = reign.detector.isAlive(current);
  // A server that is degraded now matters more than one that is recovering or dead.
  const yields = next !== undefined && (healthyMs >= 0 || !isAlive);
  if (
    yields || !isAutomatic(s.settings) || healthyMs >= recoveryMsOf(s.settings, record.relapses)
  ) {
    storeDegraded(s, reign, next);
  }
}

/** The degraded server to exclude. Of two that blame only each other, it is the one with fewer primaries to move. */
function worstServer(s: MetaState, reign: Reign, servers: readonly NodeId[]): NodeId | undefined {
  const { detector, records } = reign.exclusions;
  if (servers.filter((node) => !reign.excluded.nodes.has(node)).length < 3) return undefined;
  const candidates = servers.filter((node) =>
    detector.findingOf(node).level === "degraded" && !isExcluded(reign, node) &&
    s.now.mono >= (records.get(node)?.trustedUntil ?? -Infinity)
  );
  return candidates.sort((a, b) =>
    detector.findingOf(b).score - detector.findingOf(a).score ||
    reign.cluster.held(a).primaries - reign.cluster.held(b).primaries
  )[0];
}

/** Makes `node` the automatically excluded server, in place of the current one. */
function storeDegraded(s: MetaState, reign: Reign, node: NodeId | undefined): void {
  const [before] = reign.degraded.nodes;
  const finding = node === undefined ? undefined : reign.exclusions.detector.findingOf(node);
  storeLists(s, reign, { degraded: new Set(node === undefined ? [] : [node]) }, () => {
    if (before !== undefined) onReadmitted(s, reign, before);
    if (node !== undefined && finding !== undefined) onExcluded(s, reign, node, finding);
  });
}

function onExcluded(
  s: MetaState,
  reign: Reign,
  node: NodeId,
  { cause, evidence }: Pick<Degradation, "cause" | "evidence">,
): void {
  const record = recordOf(reign, node);
  const isRelapse =
    s.now.mono - record.readmittedAt < RELAPSE_PERIODS * s.settings.degradedRecoveryMs;
  const relapses = isRelapse ? Math.min(RELAPSES_MAX, record.relapses + 1) : 0;
  const isForStall = reign.exclusions.detector.isStalled(node);
  Object.assign(record, { cause, evidence, isForStall, relapses, healthySince: Infinity });
  if (record.excludedAt === -Infinity) record.excludedAt = s.now.mono;
  note(s, "nodeExcluded", { node, cause, evidence, relapses });
  const { primaries } = reign.cluster.held(node);
  reign.exclusions.handOvers.set(node, { since: s.now.mono, primaries, fencedUntil: -Infinity });
  reign.nextCureAt = s.now.mono;
}

/** @param healthySince When the server's fault ended, in monotonic ms. */
function onReadmitted(
  s: MetaState,
  reign: Reign,
  node: NodeId,
  healthySince: number = recordOf(reign, node).healthySince,
): void {
  const record = recordOf(reign, node);
  record.readmittedAt = s.now.mono;
  if (isExcluded(reign, node)) return;
  const { excludedAt } = record;
  record.excludedAt = -Infinity;
  note(s, "nodeReadmitted", { node });
  reign.exclusions.handOvers.delete(node);
  reign.nextCureAt = s.now.mono;
  // Only the balancer returns primaries to it, and replicas that were rebuilt elsewhere.
  const { balance } = reign;
  const isBrief = hasWaited(s.settings, healthySince - excludedAt, s.now.mono - excludedAt);
  balance.avoidsCopies = isBrief && (balance.avoidsCopies || !balance.running);
  if (!balance.running) Object.assign(balance, { running: true, started: 0 });
}

/**
 * A server with a broken network may never receive the proposals to hand over, so its lease has to expire. Fencing begins after
 * one round without progress, because it is harmless if the hand-over resumes while the lease still holds.
 */
function watchHandOvers(s: MetaState, reign: Reign): void {
  const { exclusions: { handOvers }, cluster, detector } = reign;
  const now = s.now.mono;
  const [aliveCount, knownCount] = [detector.aliveCount, serverCount(reign)];
  const without = effectiveLevel(s.level, aliveCount - 1, knownCount, s.settings.alivePercentMin);
  for (
    const node of reign.degraded.nodes.union(reign.excluded.nodes).union(reign.exclusions.blocking)
  ) {
    const { primaries } = cluster.held(node);
    const watch = handOvers.get(node) ??
      { since: now, primaries: Infinity, fencedUntil: -Infinity };
    const hasProgressed = primaries < watch.primaries;
    watch.primaries = primaries;
    handOvers.set(node, watch);
    if (primaries === 0 || (hasProgressed && detector.isAlive(node))) watch.fencedUntil = -Infinity;
    else if (
      now >= watch.fencedUntil + s.settings.graceMs && allows(without, "steady") &&
      isUnresponsive(reign, node)
    ) {
      watch.fencedUntil = now + 1.5 * s.settings.graceMs;
      note(s, "nodeFenced", { node, primaries });
    }
  }
}

/** Whether a live server with a bad network has been asked to hand over a primary, and has not responded. */
function isUnresponsive({ exclusions, cluster, detector }: Reign, node: NodeId): boolean {
  if (!detector.isAlive(node) || exclusions.detector.findingOf(node).cause !== "network") {
    return false;
  }
  return cluster.proposed.values().some(({ actions: [head], inFlight }) =>
    head?.change === "DOWNGRADE_TO_SECONDARY" && head.target === node && inFlight === undefined
  );
}

/** Excludes or readmits a server for an operator. The response follows when that is stored. */
export function onExcludeNode(
  s: MetaState,
  reign: Reign,
  { node, excluded }: MetaBody<"excludeNode">,
  token: Token,
): void {
  if (reign.detector.get(node) === undefined && !isExcluded(reign, node)) {
    return fail(s, token, Err.OBJECT_NOT_FOUND, `Unknown replica server "${node}"`);
  }
  if (excluded ? reign.excluded.nodes.has(node) : !isExcluded(reign, node)) {
    return reply<"excludeNode">(s, token, {});
  }
  if (reign.excluded.busy || reign.degraded.busy) {
    return fail(s, token, Err.BUSY, "Another exclusion is being stored; try again");
  }
  if (excluded && liveServers(reign).every((one) => one === node || isExcluded(reign, one))) {
    const text = `Every live server would be excluded; readmit one before you exclude "${node}"`;
    return fail(s, token, Err.INVALID_ARGUMENT, text);
  }
  const only = new Set([node]);
  const lists = {
    excluded: excluded ? reign.excluded.nodes.union(only) : reign.excluded.nodes.difference(only),
    degraded: reign.degraded.nodes.difference(only),
  };
  reign.waiting.add(token);
  storeLists(s, reign, lists, () => {
    if (excluded) {
      note(s, "nodeExcluded", { node, cause: "operator" });
      reign.nextCureAt = s.now.mono;
    } else {
      const trustMs = TRUST_PERIODS * s.settings.degradedRecoveryMs;
      recordOf(reign, node).trustedUntil = s.now.mono + trustMs;
      reign.exclusions.blocking.delete(node);
      onReadmitted(s, reign, node);
    }
    reply<"excludeNode">(s, token, {});
  }, token);
}

/** What operators are shown about a server; `undefined` if it is neither suspected nor excluded. */
export function degradationOf(s: MetaState, reign: Reign, node: NodeId): Degradation | undefined {
  const { level, cause, evidence } = reign.exclusions.detector.findingOf(node);
  const isSuspected = level === "suspected" || level === "degraded";
  if (!isExcluded(reign, node)) {
    if (!isSuspected) return undefined;
    const action = level === "degraded" ? whyAdmitted(s, reign, node) : "none yet";
    return { state: "suspected", cause, evidence, action };
  }
  const { primaries, replicas } = reign.cluster.held(node);
  const done = isFenced(s, reign, node)
    ? "its lease is withheld because it did not hand over its primaries"
    : replicas === 0
    ? "removed from all partitions"
    : `still a member of ${replicas} partitions and the primary of ${primaries}`;
  if (reign.excluded.nodes.has(node)) {
    const action = `${done}; readmit ends the exclusion`;
    const why = `an operator excluded it${isSuspected ? `; ${evidence}` : ""}`;
    return { state: "excluded", cause: "operator", evidence: why, action };
  }
  const record = recordOf(reign, node);
  if (reign.exclusions.blocking.has(node)) {
    const next = reign.exclusions.detector.blocksWrites(node)
      ? "returns when its disk accepts writes again"
      : "has recovered, and returns soon";
    return {
      state: "excluded",
      cause: "disk",
      evidence: record.evidence,
      action: `${done}; ${next}`,
    };
  }
  const healthyMs = s.now.mono - record.healthySince;
  const seconds = Math.ceil(
    Math.max(0, recoveryMsOf(s.settings, record.relapses) - Math.max(0, healthyMs)) / 1000,
  );
  const next = healthyMs >= 0
    ? `healthy again, and returns in ${seconds} s`
    : `returns after ${seconds} s of healthy probes`;
  const action = `${done}; ${next}`;
  return { state: "excluded", cause: record.cause, evidence: record.evidence, action };
}

function whyAdmitted(s: MetaState, reign: Reign, node: NodeId): string {
  const [other] = reign.degraded.nodes;
  if (!isAutomatic(s.settings)) return "none, because degraded-servers is report";
  if (s.now.mono < (reign.exclusions.records.get(node)?.trustedUntil ?? -Infinity)) {
    return "none, because an operator readmitted it recently";
  }
  if (other !== undefined) return `none, because ${other} is already excluded`;
  const level = levelNow(s, reign);
  if (!allows(level, "steady")) return `none, because the function level is ${level}`;
  return "none, because too few other servers are available";
}
