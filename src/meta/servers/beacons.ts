// Signs of life: beacons, and connections that break. Invariants: a beacon is acknowledged only while the lead
// is proven, and only to a server whose data belongs to this store and whose lease ends before this leader gives
// its partitions away; a server is dead by proof or by the detector's verdict, never by a guess. Rules: docs/internals/meta.md, "Failure detector", "Recovery".

import { deletionTime, machineNow } from "../../base/clock.ts";
import type { NodeId } from "../../base/ids.ts";
import { NO_MARK } from "../../schema/types.ts";
import { onDead } from "../partitions/cure.ts";
import { onTouch } from "./contacts.ts";
import { exceedsLeaseBound } from "./lease_bound.ts";
import { remember } from "./drain.ts";
import { hearHealth, isFenced } from "./exclusion.ts";
import type { NodeState } from "../state/failure_detector.ts";
import type { MetaBody, MetaEvent, Token } from "../state/io.ts";
import { leads, type MetaState, note, type Reign, reply } from "../state/meta_state.ts";
import { markOf } from "../state/history.ts";
import { recordContact } from "../state/witnesses.ts";
import { confirmReadTime } from "../tables/name_history.ts";
import { isForeign, isOfStore, isSuperseded, wantsStored } from "../recovery/recovery.ts";
import { OLDEST_VERSION } from "../../schema/cluster_version.ts";

/** The rest of a response that grants nothing. */
const NO_LEASE = {
  allowed: true,
  syncHint: 0,
  store: "",
  wantsStored: false,
  mark: NO_MARK,
  newest: 0,
  probes: undefined,
  clock: undefined,
  stamp: undefined,
} as const;

/** A process of a server has provably ended: a crash need not cost a whole grace period. */
export function onEnded(s: MetaState, ended: Extract<MetaEvent, { kind: "ended" }>): void {
  const { reign } = s;
  if (reign === undefined || !reign.started || !leads(s) || !s.settings.fastFailover) return;
  const node = reign.detector.ended(ended);
  if (node !== undefined) onDead(s, reign, [node]);
}

/** Decides the cluster time again, also for the rest of this step. */
export function countClocks(s: MetaState): void {
  const machine = machineNow(s.now);
  const reign = s.reign?.started === true ? s.reign : undefined;
  s.clocks.count(machine, reign?.detector.knownCount);
  s.now = s.clocks.time.read(machine);
  const hasTime = s.clocks.time.isKnown || deletionTime(s.now) > 0;
  if (reign !== undefined && hasTime) confirmReadTime(reign.cluster, s.now);
}

/** A server is alive, and asks for a longer lease. */
export function onBeacon(s: MetaState, token: Token, beacon: MetaBody<"beacon">): void {
  const { reign } = s;
  const { sentAt, node, incarnation } = beacon;
  onTouch(s, beacon);
  const isRefused = reign !== undefined && refuses(s, reign, beacon);
  if (!isRefused) s.clocks.hear(machineNow(s.now), node, beacon.clock);
  countClocks(s);
  const isDeferred = reign !== undefined && !isRefused &&
    (exceedsLeaseBound(reign, beacon.leaseMs) || isSuperseded(reign));
  if (reign === undefined || !leads(s) || isDeferred) {
    // An ack would prolong a lease that the next leader knows nothing of (M10). Hearing is
    // harmless: a store that was slow for a while must not make everybody look dead.
    if (!isRefused) reign?.detector.beacon(beacon, s.now.mono);
    const leader = reign === undefined ? s.leader : "";
    return reply<"beacon">(s, token, {
      sentAt,
      isLeader: false,
      leader,
      ...NO_LEASE,
    });
  }
  const ack = {
    sentAt,
    isLeader: true,
    leader: s.self,
    store: reign.identity.store,
    wantsStored: wantsStored(reign, node),
    mark: markOf(reign.revision, reign.doubt !== undefined),
    clock: s.clocks.verdict(machineNow(s.now)),
    stamp: { reign: reign.revision.reign, at: Math.floor(s.now.mono) },
  };
  if (isRefused) {
    const refusal = { allowed: false, syncHint: 0, newest: 0, probes: undefined };
    return reply<"beacon">(s, token, { ...ack, ...refusal });
  }
  const before = reign.detector.get(node)?.address;
  const outcome = reign.detector.beacon(beacon, s.now.mono);
  if (before !== reign.detector.get(node)?.address) reign.cluster.hasMoved(node);
  const allowed = outcome !== "stale";
  if (allowed) recordContact(reign.detector.get(node)!, beacon, ack.stamp.reign);
  switch (outcome) {
    case "known":
      break;
    case "stale":
      note(s, "staleBeacon", { node, incarnation });
      break;
    case "alive":
      note(s, "nodeAlive", { node, incarnation });
      reign.nextCureAt = s.now.mono;
      break;
    case "restarted":
      // The old process is gone, but its replicas are still members: each decides with its
      // partition whether it may go on - a primary by asking for the next ballot, a secondary by
      // asking its primary.
      note(s, "nodeRestarted", { node, incarnation });
      break;
  }
  if (allowed) remember(s, reign, node);
  if (outcome === "alive" || outcome === "restarted") noteUnstable(s, reign, node);
  const { syncHint = 0, incarnation: newest = 0 } = reign.detector.get(node) ?? {};
  const probes = allowed ? hearHealth(s, reign, beacon) : undefined;
  reply<"beacon">(s, token, { ...ack, allowed, syncHint, newest: allowed ? 0 : newest, probes });
}

/** Whether a server is not admitted; the log says why. */
function refuses(s: MetaState, reign: Reign, beacon: MetaBody<"beacon">): boolean {
  const { node, store, mark } = beacon;
  reign.revisionTold = Math.max(reign.revisionTold, mark.revision);
  if (isForeign(reign, beacon)) {
    refuseForeign(s, reign, { node, store, mark, heardAt: s.now.mono });
    return true;
  }
  reign.foreign.delete(node);
  if ((beacon.version ?? 0) < OLDEST_VERSION) {
    note(s, "oldServer", { node });
    return true;
  }
  if (isLeaseTooLong(s, reign, beacon) || isFenced(s, reign, node)) return true;
  if (reign.detector.get(node) !== undefined || mayJoin(s, node)) return false;
  note(s, "notListed", { node });
  return true;
}

/** Said once for each store that it comes with. */
function refuseForeign(
  s: MetaState,
  reign: Reign,
  { node, store, mark, heardAt }: Pick<NodeState, "node" | "store" | "mark" | "heardAt">,
): void {
  const isNewer = isOfStore(reign.identity, store);
  const known = reign.foreign.get(node);
  if (known?.store !== store || known.isNewer !== isNewer) {
    if (isNewer) note(s, "oldStore", { node, ...mark, stored: reign.revision.sent });
    else note(s, "foreignServer", { node, store, ours: reign.identity.store });
  }
  reign.foreign.set(node, { store, isNewer, heardAt });
  // A delayed report from before the newer revision may have confirmed the store.
  reign.doubt?.agreeing.delete(node);
}

/** The store is read: servers that were heard before and hold data of another one do not count. */
export function refuseHeard(s: MetaState, reign: Reign): void {
  for (const state of [...reign.detector.nodes]) {
    if (!isForeign(reign, state)) continue;
    reign.detector.dismiss(state.node);
    refuseForeign(s, reign, state);
  }
}

/**
 * Whether the server would still serve when this leader takes it for dead: both are started with settings of
 * their own, and nothing else compares them. Said once for each start of the server.
 */
function isLeaseTooLong(s: MetaState, reign: Reign, beacon: MetaBody<"beacon">): boolean {
  const { node, incarnation, leaseMs } = beacon;
  const { graceMs } = s.settings;
  if (leaseMs < graceMs) {
    reign.longLeases.delete(node);
    return false;
  }
  if (reign.longLeases.get(node) !== incarnation) {
    note(s, "leaseTooLong", { node, incarnation, leaseMs, graceMs });
  }
  reign.longLeases.set(node, incarnation);
  return true;
}

function mayJoin(s: MetaState, node: NodeId): boolean {
  const { allowList } = s.settings;
  return allowList === "" || allowList.split(",").includes(node);
}

function noteUnstable(s: MetaState, reign: Reign, node: NodeId): void {
  if (!reign.detector.isUnstable(node, s.now.mono)) return;
  const { restarts } = reign.detector.get(node)!;
  note(s, "nodeUnstable", { node, restarts, forMs: s.settings.unstableWindowMs });
}
