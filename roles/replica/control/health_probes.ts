// Measures how responsive this server, its log disk and its links to a few peers are, for the heartbeats. The probes do not
// depend on client traffic or on membership, so an idle or excluded server is measured like any other. Nothing runs until a
// meta leader orders it. docs/internals/meta.md, "Degraded servers".

import type { Clock } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import type { NodeId } from "../../../src/base/ids.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import {
  type DiskSpaceLevel,
  type HealthReport,
  LAG_FACTOR,
  Probe,
  type ProbeOrder,
} from "../../../src/schema/messages/health_rpc.ts";

const PADDING = new Uint8Array(2048);
/** Pauses between steps, in rounds. They vary so that steps cannot lock onto the period of a CPU quota. */
const PAUSES: readonly number[] = [0.33, 0.37, 0.23, 0.29, 0.41, 0.25];
/** Probes go out once in this many steps, which is about once per round. An alert sends link probes at every step. */
const STEPS_PER_PROBE = 3;
/** Packet loss shows only in some probes, so a probe that took this long raises the rate until the leader orders that. */
const ALERT_DELAY_MS = 100;
const ALERT_ROUNDS = 3;
const ALERT_PAUSE_SHARE = 1 / 3;
/** Any other error is a response, which says nothing about the link. */
const LINK_ERRORS: ReadonlySet<number> = new Set([
  Err.TIMEOUT,
  Err.CONNECT_FAILED,
  Err.CONNECTION_LOST,
]);

/** The dependencies of {@link HealthProbes}. */
export interface HealthProbesOptions {
  readonly client: RpcClient;
  readonly clock: Clock;
  /** Runs a function later. @returns A function that cancels it. */
  readonly after: (ms: number, run: () => void) => () => void;
  /** Syncs a small file beside the shared log, and never rejects. Absent if writes do not wait for syncs. */
  readonly syncDisk: (() => Promise<void>) | undefined;
  /** Returns the evidence of a hung data directory, if there is one. */
  readonly hungDisk?: () => string | undefined;
  /** CPU time that the process has used, divided by the number of shards. */
  readonly cpuMs: () => number;
  /** The current value of `min-replica-count`. */
  readonly minMembers: () => number;
}

/** Durations of an operation of which at most one runs at a time. */
class Samples {
  /** When the running operation started, monotonic ms. */
  startedAt: number | undefined;
  #totalMs = 0;
  #count = 0;
  #worstMs = 0;

  add(ms: number): void {
    this.#worstMs = Math.max(this.#worstMs, ms);
    this.#totalMs += ms;
    this.#count++;
  }

  /** Summarizes the samples since the last call. Without any, the mean is the age of the running operation, or 0. */
  take(now: number): { readonly meanMs: number; readonly worstMs: number } {
    const meanMs = this.#count > 0 ? this.#totalMs / this.#count : now - (this.startedAt ?? now);
    const worstMs = this.#worstMs;
    this.#totalMs = this.#count = this.#worstMs = 0;
    return { meanMs: wholeMs(meanMs), worstMs: wholeMs(worstMs) };
  }
}

function wholeMs(ms: number): number {
  return Math.min(2 ** 31, Math.round(ms));
}

class Link extends Samples {
  /** The best round-trip time to this process of the peer. Distance is not degradation, so it is subtracted. */
  bestMs = Infinity;
  incarnation = 0;
  hasSucceeded = false;
  hasLastFailed = false;
}

/** See the file comment. */
export class HealthProbes {
  readonly #options: HealthProbesOptions;
  readonly #links = new Map<NodeId, Link>();
  readonly #lag = new Samples();
  readonly #syncs = new Samples();
  readonly #spaceByShard: DiskSpaceLevel[] = [];
  #excusedUntil = -Infinity;
  #roundMs = 0;
  #steps = 0;
  #cancelStep: (() => void) | undefined;
  #alertUntil = -Infinity;
  #isAlertOrdered = false;
  #round = { startedAt: 0, cpuMs: 0 };
  #report: Omit<HealthReport, "hungDisk" | "uptimeMs">;
  #firstReportAt: number | undefined;
  #isStopped = false;

  constructor(options: HealthProbesOptions) {
    this.#options = options;
    this.#report = {
      lagMs: 0,
      worstLagMs: 0,
      syncMs: 0,
      cpuPercent: 0,
      minMembers: 0,
      links: [],
      space: "ample",
    };
  }

  /** Takes the leader's order; `undefined` ends the probes. */
  follow(order: ProbeOrder | undefined): void {
    if (this.#isStopped) return;
    const peers = order?.peers ?? [];
    for (const node of this.#links.keys()) if (!peers.includes(node)) this.#links.delete(node);
    for (const node of peers) if (!this.#links.has(node)) this.#links.set(node, new Link());
    this.#roundMs = order?.roundMs ?? 0;
    this.#isAlertOrdered = order?.isAlert === true;
    if (this.#roundMs === 0) {
      this.#cancelStep?.();
      this.#cancelStep = undefined;
    } else if (this.#cancelStep === undefined) this.#planStep();
  }

  /** Takes the state of one shard's disks. The worst one is reported. */
  setSpace(shard: number, space: DiskSpaceLevel): void {
    this.#spaceByShard[shard] = space;
  }

  /** Discards the link delays of this round and the next, because a large write would cause them on any server. */
  excuseLinks(): void {
    this.#excusedUntil = this.#options.clock.now().mono + 2 * this.#roundMs;
  }

  /** Ends the probes permanently. */
  stop(): void {
    this.follow(undefined);
    this.#isStopped = true;
  }

  /** Returns the report for a heartbeat. A hung disk does not wait for the end of a round. */
  report(): HealthReport {
    const now = this.#options.clock.now().mono;
    const uptimeMs = Math.floor(now - (this.#firstReportAt ??= now));
    return { ...this.#lastRound(), hungDisk: this.#options.hungDisk?.(), uptimeMs };
  }

  /** The measurements of the last complete round. A heartbeat that is slightly early also completes a round. */
  #lastRound(): Omit<HealthReport, "hungDisk" | "uptimeMs"> {
    const { clock, cpuMs, minMembers } = this.#options;
    const now = clock.now().mono;
    const elapsedMs = now - this.#round.startedAt;
    if (elapsedMs <= 0.8 * this.#roundMs) return this.#report;
    const before = this.#round;
    this.#round = { startedAt: now, cpuMs: cpuMs() };
    const links = Array.from(this.#links, ([node, link]) => {
      const isDown = link.hasLastFailed && !link.hasSucceeded;
      link.hasSucceeded = false;
      const { meanMs, worstMs } = link.take(now);
      return { node, delayMs: isDown ? this.#roundMs : meanMs, worstMs, isDown };
    });
    const lag = this.#lag.take(now);
    return this.#report = {
      lagMs: lag.meanMs,
      worstLagMs: lag.worstMs,
      syncMs: this.#syncs.take(now).meanMs,
      cpuPercent: Math.round(100 * (this.#round.cpuMs - before.cpuMs) / Math.max(1, elapsedMs)),
      minMembers: minMembers(),
      links: now < this.#excusedUntil ? [] : links,
      space: (["full", "scarce"] as const).find((one) => this.#spaceByShard.includes(one)) ??
        "ample",
    };
  }

  #planStep(): void {
    const { clock, after } = this.#options;
    const plannedAt = clock.now().mono;
    const isAlert = this.#isAlertOrdered || plannedAt < this.#alertUntil;
    const step = this.#steps++;
    const pauseMs = this.#roundMs * PAUSES[step % PAUSES.length]! *
      (isAlert ? ALERT_PAUSE_SHARE : 1);
    this.#cancelStep = after(pauseMs, () => {
      const now = clock.now().mono;
      this.#lag.add(Math.max(0, now - plannedAt - pauseMs));
      this.#planStep();
      const isDue = step % STEPS_PER_PROBE === 0;
      if (isDue) this.#probeDisk(now);
      if (!isDue && !isAlert) return;
      for (const [node, link] of this.#links) this.#probeLink(node, link, now);
    });
  }

  #probeDisk(startedAt: number): void {
    const { syncDisk, clock } = this.#options;
    const syncs = this.#syncs;
    if (syncDisk === undefined || syncs.startedAt !== undefined) return;
    syncs.startedAt = startedAt;
    void syncDisk().then(() => {
      syncs.startedAt = undefined;
      syncs.add(clock.now().mono - startedAt);
    });
  }

  #probeLink(node: NodeId, link: Link, startedAt: number): void {
    if (link.startedAt !== undefined) return;
    const { client, clock } = this.#options;
    const timeoutMs = this.#roundMs;
    link.startedAt = startedAt;
    client.start(node, Probe, { padding: PADDING }, timeoutMs, (error, response) => {
      const now = clock.now().mono;
      link.startedAt = undefined;
      link.hasLastFailed = LINK_ERRORS.has(error);
      if (link.hasLastFailed) return link.add(timeoutMs);
      link.hasSucceeded = true;
      if (response === undefined) return;
      if (response.incarnation !== link.incarnation) link.bestMs = Infinity;
      link.incarnation = response.incarnation;
      link.bestMs = Math.min(link.bestMs, now - startedAt);
      const delayMs = Math.max(0, now - startedAt - link.bestMs - LAG_FACTOR * response.lagMs);
      link.add(delayMs);
      if (delayMs >= ALERT_DELAY_MS) this.#alertUntil = now + ALERT_ROUNDS * timeoutMs;
    });
  }
}
