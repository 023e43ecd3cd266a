// One replica server towards meta: beacons, the lease, config sync, proposals, garbage. Pure: a driver
// (roles/replica/control/node_driver.ts, or the simulator) performs the effects in order and feeds results back.
// Invariants: replicas hear `contact: false` before the lease ends on either clock, and `contact: true`
// only after a config sync succeeded under a valid lease, so no server acts on a configuration that meta
// replaced while this server was out of contact. What shards check for every request is prolonged only in
// contact: one that has not come to `contact: false` yet would serve on. Every shard has answered for the config
// sync in between, and so has heard it. Rules: docs/internals/meta.md, "Failure detector" and "Config sync".

import type { Now } from "../../base/clock.ts";
import { Err } from "../../base/errors.ts";
import type { NodeId, PartitionId } from "../../base/ids.ts";
import type { Beacon, ConfigProposalMessage, ConfigSync } from "../../schema/messages/meta_rpc.ts";
import type { ResponseOf } from "../../schema/messages/rpc.ts";
import type { PartitionConfig, ReplicaReport } from "../../schema/types.ts";
import type { Core } from "../io.ts";
import { Greeting } from "./greeting.ts";
import { Lease } from "./lease.ts";
import type { ContactState, LeaderStamp, NodeEffect, NodeEvent, NodeSettings } from "./node_io.ts";
import { OutageWatch } from "./outage.ts";
import { hasOldServer } from "../../schema/cluster_version.ts";

/** Beacons whose answers still count; older ones could not prolong the lease any more. */
const BEACONS_REMEMBERED = 64;
/** Least pause between two config syncs of a server that is about to end, ms; it looks at every tick. */
const LEAVE_SYNC_MS = 50;
/** It does not wait for a meta that fails so often. */
const LEAVE_FAILURES_MAX = 20;
/**
 * So many failures is one where no server seems to listen at the address of the only meta: a whole cluster stops. Wrong
 * where a firewall refuses; then others lead after the grace period, as they would without this.
 */
const LEAVE_REFUSAL_WEIGHT = 5;

/** See the file comment. */
export class NodeCore implements Core<NodeEvent, NodeEffect> {
  readonly #self: NodeId;
  readonly #incarnation: number;
  readonly #metas: readonly string[];
  readonly #settings: NodeSettings;
  readonly #lease: Lease;
  /** The stamp of the response that last extended the lease. */
  #stamp: LeaderStamp;
  #state: ContactState = "disconnected";

  /** Where the next beacon goes, and who acknowledged the last one ("" = none yet). */
  #target: string;
  #leader = "";
  #attempt = 0;
  #nextBeaconAt = -Infinity;
  #lastBeaconAt = -Infinity;
  #timeoutAt = Infinity;
  /** When each unanswered beacon was sent. Invariant: at most BEACONS_REMEMBERED, ascending attempts. */
  readonly #sent = new Map<number, { readonly to: string; readonly now: Now }>();
  readonly #greeting: Greeting;
  readonly #outage: OutageWatch;

  /** The outstanding config sync's attempt; 0 = none. */
  #syncAttempt = 0;
  #syncAttempts = 0;
  #syncStartedAt = -Infinity;
  #nextSyncAt = Infinity;
  /** Something happened after the outstanding sync collected its reports: sync once more. */
  #syncAgain = false;
  #syncHint: number | undefined = undefined;
  /** Since when an inactive stored replica is missing in meta's answers. */
  readonly #absentSince = new Map<PartitionId, number>();
  /** This server is about to end; and whether it was told that nothing is left to wait for. */
  #leaving = false;
  #left = false;
  #leaveFailures = 0;

  /** @param options `metas`: at least one "host:port"; the order is the order of trying. */
  constructor(
    options: {
      self: NodeId;
      incarnation: number;
      metas: readonly string[];
      settings: NodeSettings;
    },
  ) {
    this.#self = options.self;
    this.#incarnation = options.incarnation;
    this.#metas = options.metas;
    this.#settings = options.settings;
    this.#lease = new Lease(options.settings.leaseMs, options.settings.leaseSafetyMs);
    this.#greeting = new Greeting(options.settings.beaconIntervalMs);
    this.#outage = new OutageWatch(options.self, options.incarnation, options.settings);
    this.#target = options.metas[0] ?? "";
  }

  get state(): ContactState {
    return this.#state;
  }

  /** Whether the server holds an outage lease (§21). */
  get isInOutage(): boolean {
    return this.#outage.isActive;
  }

  /** Where requests to meta should go: the leader as far as known. */
  get leader(): string {
    return this.#target;
  }

  /** Whether meta is told that this server is about to end. */
  get leaving(): boolean {
    return this.#leaving;
  }

  step(event: NodeEvent, now: Now, out: NodeEffect[]): void {
    // Before anything else: after a pause the first event may be any, and the lease may be long over.
    this.#outage.check(now, out);
    this.#checkLease(now, out);
    this.#dispatch(event, now, out);
    // An outage ends after the configurations that confirm the replicas' roles.
    this.#outage.check(now, out);
  }

  #dispatch(event: NodeEvent, now: Now, out: NodeEffect[]): void {
    switch (event.kind) {
      case "outagePoll":
        return this.#outage.onPoll(event.poll, now, out);
      case "outageVote":
        return this.#outage.onVote(event.vote, now, out);
      case "tick":
        return this.#onTick(now, out);
      case "beaconReply":
        return this.#onBeaconReply(event.attempt, event.error, event.reply, now, out);
      case "greeted":
        return this.#onGreeted(event.by, event.reply, now);
      case "syncReply":
        return this.#onSyncReply(event, now, out);
      case "proposal":
        return this.#onProposal(event.proposal, out);
      case "requestConfigSync":
        return this.#wantSync(now);
      case "leave":
        return this.#leave(now, out);
    }
  }

  /** Asks meta to give away what this server leads, until meta says that nothing is left (meta.md, "Graceful shutdown"). */
  #leave(now: Now, out: NodeEffect[]): void {
    this.#leaving = true;
    // Without meta no other can take over.
    if (this.#state !== "connected") return this.#onLeft(false, out);
    // One that is on its way has not said it.
    this.#syncAttempt = 0;
    this.#nextSyncAt = now.mono;
    this.#maybeSync(now, out);
  }

  #onLeft(handedOver: boolean, out: NodeEffect[]): void {
    if (this.#left) return;
    this.#left = true;
    out.push({ kind: "left", handedOver });
  }

  /** A config sync failed. */
  #onLeaveFailure(error: number, out: NodeEffect[]): void {
    if (error === Err.BUSY) return;
    const isNobodyThere = error === Err.CONNECT_FAILED && this.#metas.length === 1;
    this.#leaveFailures += isNobodyThere ? LEAVE_REFUSAL_WEIGHT : 1;
    if (this.#leaveFailures >= LEAVE_FAILURES_MAX) this.#onLeft(false, out);
  }

  #checkLease(now: Now, out: NodeEffect[]): void {
    if (this.#state === "disconnected") return;
    if (this.#lease.holds(now, this.#settings.lookaheadMs)) return;
    const was = this.#state;
    this.#state = "disconnected";
    this.#syncAttempt = 0;
    this.#nextSyncAt = Infinity;
    this.#absentSince.clear();
    if (was === "connected") out.push({ kind: "contact", connected: false });
    out.push({ kind: "note", event: "contact", details: { state: this.#state } });
    if (this.#leaving) this.#onLeft(false, out);
  }

  #onTick(now: Now, out: NodeEffect[]): void {
    if (now.mono >= this.#timeoutAt) this.#tryNextMeta(now);
    if (now.mono >= this.#nextBeaconAt) this.#sendBeacon(now, out);
    this.#greet(now, out);
    this.#outage.tick(now, out);
    this.#maybeSync(now, out);
  }

  #greet(now: Now, out: NodeEffect[]): void {
    if (this.#metas.length < 2 || !this.#greeting.isDue(now.mono)) return;
    const sentAt = Math.max(0, Math.floor(now.mono));
    for (const to of this.#metas) {
      if (to === this.#target) continue;
      const touch = this.#greeting.touch(to, now.mono);
      out.push({ kind: "greet", to, sentAt, touch, outage: this.#outage.report(now) });
    }
  }

  /** A new leader is found by what it says itself, while the old one may still point elsewhere or be out of reach. */
  #onGreeted(by: string, reply: ResponseOf<typeof Beacon>, now: Now): void {
    this.#greeting.answered(by, false, now.mono);
    if (!reply.isLeader || by === this.#target || !this.#greeting.misses(now.mono)) return;
    this.#timeoutAt = Infinity;
    this.#redirect(by, now);
  }

  #sendBeacon(now: Now, out: NodeEffect[]): void {
    const attempt = ++this.#attempt;
    this.#sent.set(attempt, { to: this.#target, now });
    this.#sent.delete(attempt - BEACONS_REMEMBERED);
    this.#lastBeaconAt = now.mono;
    this.#nextBeaconAt = now.mono + this.#settings.beaconIntervalMs;
    // The interval may be shorter than the timeout, so the oldest unanswered heartbeat counts.
    this.#timeoutAt = Math.min(this.#timeoutAt, now.mono + this.#settings.beaconTimeoutMs);
    out.push({
      kind: "beacon",
      to: this.#target,
      attempt,
      sentAt: Math.max(0, Math.floor(now.mono)),
      touch: this.#greeting.touch(this.#target, now.mono),
      outage: this.#outage.report(now),
    });
  }

  #onBeaconReply(
    attempt: number,
    error: number,
    reply: ResponseOf<typeof Beacon> | undefined,
    now: Now,
    out: NodeEffect[],
  ): void {
    const sent = this.#sent.get(attempt);
    if (sent === undefined) return;
    this.#sent.delete(attempt);
    const newest = attempt === this.#attempt;
    if (newest || (reply?.isLeader === true && sent.to === this.#target)) {
      this.#timeoutAt = Infinity;
    }
    if (error !== Err.OK || reply === undefined) {
      if (newest) this.#tryNextMeta(now);
      return;
    }
    this.#greeting.answered(sent.to, reply.isLeader && reply.allowed, now.mono);
    if (!reply.isLeader) {
      if (newest) this.#redirect(reply.leader, now);
      return;
    }
    if (reply.wantsStored) out.push({ kind: "reportStored", to: this.#target });
    if (!reply.allowed) {
      this.#outage.onRefused(out);
      out.push({ kind: "note", event: "notAllowed", details: { leader: this.#target } });
      const { newest: incarnation } = reply;
      // Its own: the server had started in the same second from a disk that this one is an older copy of.
      const isOutlived = incarnation !== 0 && incarnation >= this.#incarnation;
      if (isOutlived) out.push({ kind: "outlived", incarnation });
      return;
    }
    if (newest) this.#onLeader(now, out);
    // A lease granted by an earlier leader stays valid: a new one waits a full grace period (meta.md, "Failure detector").
    if (!this.#lease.acknowledge(sent.now)) return;
    this.#stamp = reply.stamp;
    if (this.#state === "connected") this.#showLease(now, out);
    this.#afterAck(reply.syncHint, now, out);
  }

  /** The reign of the leader that last extended the lease. */
  get reign(): string | undefined {
    return this.#stamp?.reign;
  }

  #showLease(now: Now, out: NodeEffect[]): void {
    this.#outage.onContact(this.#lease.sent, this.#stamp, now);
    const { deadlineMono, deadlineWall } = this.#lease;
    out.push({ kind: "lease", deadlineMono, deadlineWall });
  }

  #onLeader(now: Now, out: NodeEffect[]): void {
    if (this.#leader === this.#target) return;
    this.#leader = this.#target;
    out.push({ kind: "note", event: "leader", details: { leader: this.#leader } });
    this.#syncHint = undefined;
    // A new leader knows nothing about what is stored where.
    this.#wantSync(now);
  }

  #afterAck(syncHint: number, now: Now, out: NodeEffect[]): void {
    const hinted = this.#syncHint !== undefined && this.#syncHint !== syncHint;
    this.#syncHint = syncHint;
    if (this.#state !== "disconnected") {
      if (hinted) this.#wantSync(now);
    } else if (this.#lease.holds(now, this.#settings.lookaheadMs)) {
      this.#state = "connecting";
      this.#nextSyncAt = now.mono;
      out.push({ kind: "note", event: "contact", details: { state: this.#state } });
    }
    this.#maybeSync(now, out);
  }

  /** "Not the leader": go where it points, at once but never in a tight circle between two metas. */
  #redirect(leader: string, now: Now): void {
    if (leader === "" || leader === this.#target) return this.#tryNextMeta(now);
    this.#target = leader;
    this.#nextBeaconAt = Math.max(now.mono, this.#lastBeaconAt + this.#settings.metaSwitchMs);
  }

  #tryNextMeta(now: Now): void {
    this.#timeoutAt = Infinity;
    const index = this.#metas.indexOf(this.#target);
    this.#target = this.#metas[(index + 1) % this.#metas.length] ?? this.#target;
    this.#nextBeaconAt = Math.max(now.mono, this.#lastBeaconAt + this.#settings.metaSwitchMs);
  }

  #wantSync(now: Now): void {
    if (this.#state === "disconnected") return;
    if (this.#syncAttempt !== 0) {
      this.#syncAgain = true;
      return;
    }
    const earliest = Math.max(now.mono, this.#syncStartedAt + this.#settings.configSyncRetryMs);
    this.#nextSyncAt = Math.min(this.#nextSyncAt, earliest);
  }

  #maybeSync(now: Now, out: NodeEffect[]): void {
    if (this.#state === "disconnected" || now.mono < this.#nextSyncAt) return;
    // The attempt tells a late answer from the current one: its reports would be outdated.
    this.#syncAttempt = ++this.#syncAttempts;
    this.#syncAgain = false;
    this.#syncStartedAt = now.mono;
    this.#nextSyncAt = now.mono + this.#settings.configSyncTimeoutMs;
    out.push({ kind: "configSync", to: this.#target, attempt: this.#syncAttempt });
  }

  #onSyncReply(
    event: Extract<NodeEvent, { kind: "syncReply" }>,
    now: Now,
    out: NodeEffect[],
  ): void {
    if (event.attempt !== this.#syncAttempt || this.#state === "disconnected") return;
    this.#syncAttempt = 0;
    const { configSyncBusyMs, configSyncRetryMs, configSyncIntervalMs } = this.#settings;
    if (event.error !== Err.OK || event.answer === undefined) {
      const pause = this.#leaving
        ? LEAVE_SYNC_MS
        : event.error === Err.BUSY
        ? configSyncBusyMs
        : configSyncRetryMs;
      this.#nextSyncAt = now.mono + pause;
      out.push({ kind: "note", event: "syncFailed", details: { error: event.error } });
      if (this.#leaving) this.#onLeaveFailure(event.error, out);
      return;
    }
    this.#nextSyncAt = now.mono + (this.#syncAgain ? configSyncRetryMs : configSyncIntervalMs);
    this.#syncAgain = false;
    const { nodes, tables, voters, repositories, clusterVersion } = event.answer;
    if (this.#state === "connecting" && hasOldServer(clusterVersion)) {
      return void out.push({ kind: "note", event: "oldServer", details: { clusterVersion } });
    }
    this.#outage.setServers(voters ?? nodes.map(({ node }) => node));
    if (nodes.length > 0) out.push({ kind: "nodes", nodes });
    if (tables.length > 0) {
      out.push({ kind: "tables", tables, repositories });
    }
    if (this.#state === "connecting") {
      this.#state = "connected";
      this.#showLease(now, out);
      // First the contact, then at once the configurations: a replica does not act in between.
      out.push({ kind: "contact", connected: true });
      out.push({ kind: "note", event: "contact", details: { state: this.#state } });
    }
    this.#compare(event.reported, event.answer, now, out);
    if (!this.#leaving) return;
    this.#nextSyncAt = now.mono + LEAVE_SYNC_MS;
    if (event.answer.handOver === 0) this.#onLeft(true, out);
  }

  /** What is stored against what meta listed. */
  #compare(
    reported: readonly ReplicaReport[],
    answer: ResponseOf<typeof ConfigSync>,
    now: Now,
    out: NodeEffect[],
  ): void {
    const stored = new Set(reported.map((report) => report.partition));
    const listed = new Set<PartitionId>();
    for (const config of answer.configs) {
      listed.add(config.partition);
      if (stored.has(config.partition)) out.push({ kind: "config", config });
      else if (this.#isMember(config)) out.push({ kind: "missing", config });
    }
    // Only replicas that the request named can be garbage: one created since is unknown to this answer.
    const garbage = new Set(answer.garbage.filter((partition) => stored.has(partition)));
    for (const partition of garbage) out.push({ kind: "garbage", partition });
    for (const partition of answer.spareHalves) out.push({ kind: "spareHalf", partition });
    for (const report of reported) {
      const { partition } = report;
      if (listed.has(partition) || report.status !== "inactive" || garbage.has(partition)) {
        this.#absentSince.delete(partition);
        continue;
      }
      const since = this.#absentSince.get(partition);
      if (since === undefined) this.#absentSince.set(partition, now.mono);
      else if (now.mono - since >= this.#settings.absentCloseMs) {
        this.#absentSince.delete(partition);
        out.push({ kind: "closeReplica", partition });
      }
    }
    for (const partition of this.#absentSince.keys()) {
      if (!stored.has(partition)) this.#absentSince.delete(partition);
    }
  }

  #isMember(config: PartitionConfig): boolean {
    return config.primary === this.#self || config.secondaries.includes(this.#self);
  }

  #onProposal(proposal: ConfigProposalMessage, out: NodeEffect[]): void {
    // Before the first sync this server may hold a view that meta has left behind.
    if (this.#state !== "connected") return;
    // One for an earlier life may have been sent before this server lost what it stored (§12.7).
    if (proposal.incarnation !== 0 && proposal.incarnation !== this.#incarnation) return;
    if (proposal.nodes.length > 0) out.push({ kind: "nodes", nodes: proposal.nodes });
    out.push({ kind: "tables", tables: [proposal.table] });
    out.push({ kind: "proposal", proposal });
  }
}
