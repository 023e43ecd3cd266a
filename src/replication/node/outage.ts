// The outage lease: a majority of voters confirms that no meta leader is reachable, and that this server has not missed
// one that the others heard. Invariants: the lease counts from when a poll was sent, and no vote counts whose sender had
// contact more than one lease after this server's last one. Rules: docs/internals/replication.md, "Meta outages" (§21).

import { type Now, uptime } from "../../base/clock.ts";
import type { NodeId } from "../../base/ids.ts";
import { touchMs } from "../../schema/messages/meta_rpc.ts";
import {
  type OutagePollMessage,
  type OutageVoteMessage,
  votersOf,
} from "../../schema/messages/outage_rpc.ts";
import { Lease } from "./lease.ts";
import type { LeaderStamp, NodeEffect, NodeSettings, OutageReport } from "./node_io.ts";

/** Polls per lease while it is held, and while it is not. */
const RENEWALS = 5;
const ATTEMPTS = 20;
/** Two servers' clocks may disagree by this factor about the length of a long outage. */
const CLOCK_RATE_MAX = 1.005;

interface Contact {
  /** When the heartbeat was sent, and when its response was processed (monotonic ms). */
  readonly sent: Now;
  readonly receivedAt: number;
  readonly stamp: LeaderStamp;
}

interface Poll {
  readonly sent: Now;
  readonly votes: Set<NodeId>;
}

/** Polls the voters while the meta leader is silent, and responds to the polls of other servers. */
export class OutageWatch {
  readonly #self: NodeId;
  readonly #incarnation: number;
  readonly #settings: NodeSettings;
  #voters: readonly NodeId[] = [];
  /** Undefined before the first contact, and after a leader has refused this server. */
  #contact: Contact | undefined;
  /** Until then another server may rely on a vote of this one, monotonic ms. */
  #votedUntil = -Infinity;
  #startedAt: number | undefined;
  readonly #polls = new Map<number, Poll>();
  #pollCount = 0;
  #polledAt = -Infinity;
  /** The vote of each voter that last passed §21.3. The result stays true when a clock is stepped later. */
  readonly #accepted = new Map<NodeId, OutageVoteMessage>();
  #lease: Lease;
  #isActive = false;

  constructor(self: NodeId, incarnation: number, settings: NodeSettings) {
    this.#self = self;
    this.#incarnation = incarnation;
    this.#settings = settings;
    this.#lease = new Lease(settings.leaseMs, settings.leaseSafetyMs);
  }

  /** Whether this server holds the outage lease. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** What a heartbeat reports, so that meta can count this server as a witness. */
  report(now: Now): OutageReport {
    const { serveWithoutMeta, leaseMs, formerLeaseMs = leaseMs } = this.#settings;
    if (!serveWithoutMeta) return undefined;
    // The previous process may have voted.
    this.#startedAt ??= now.mono;
    const isBound = now.mono < Math.max(this.#votedUntil, this.#startedAt + formerLeaseMs);
    const stamp = this.#contact?.stamp;
    const contactAt = isBound ? 0 : stamp?.at ?? 0;
    return { isActive: this.#isActive, contactAt, reign: stamp?.reign };
  }

  /** Takes the servers that a config sync has listed. */
  setServers(servers: readonly NodeId[]): void {
    this.#voters = votersOf(servers);
  }

  /** The heartbeat that was sent at `sent` has extended the lease under which this server serves. */
  onContact(sent: Now, stamp: LeaderStamp, now: Now): void {
    this.#contact = { sent, receivedAt: now.mono, stamp };
  }

  /** A leader does not admit this server, and may be about to rebuild its store from the replicas. */
  onRefused(out: NodeEffect[]): void {
    this.#contact = undefined;
    if (this.#isActive) out.push({ kind: "outageLease", deadlineMono: 0, deadlineWall: 0 });
  }

  /** Ends the outage if the leader is back or the lease is about to expire. */
  check(now: Now, out: NodeEffect[]): void {
    if (!this.#isActive) return;
    const { leaseMs, leaseSafetyMs, lookaheadMs } = this.#settings;
    const misses = this.#misses(now);
    if (misses && this.#lease.holds(now, lookaheadMs)) return;
    this.#isActive = false;
    this.#polls.clear();
    this.#lease = new Lease(leaseMs, leaseSafetyMs);
    out.push({ kind: "outage", active: false });
    const event = misses || this.#contact === undefined ? "outageUnconfirmed" : "outageOver";
    out.push({ kind: "note", event, details: {} });
  }

  /** Starts a poll when one is due. */
  tick(now: Now, out: NodeEffect[]): void {
    const { leaseMs } = this.#settings;
    const pauseMs = leaseMs / (this.#isActive ? RENEWALS : ATTEMPTS);
    if (!this.#misses(now) || now.mono - this.#polledAt < pauseMs) return;
    this.#polledAt = now.mono;
    const round = ++this.#pollCount;
    const poll: Poll = { sent: now, votes: new Set() };
    this.#polls.set(round, poll);
    this.#polls.delete(round - ATTEMPTS);
    const [from, incarnation] = [this.#self, this.#incarnation];
    const message = { from, incarnation, round, leaseMs: Math.ceil(leaseMs) };
    for (const to of this.#voters) {
      if (to !== from) out.push({ kind: "outagePoll", to, poll: message });
    }
    if (!this.#voters.includes(from)) return;
    this.#votedUntil = Math.max(this.#votedUntil, now.mono + leaseMs);
    this.#count(poll, from, now, out);
  }

  /** Votes if this server misses the leader too (§21.2). */
  onPoll(poll: OutagePollMessage, now: Now, out: NodeEffect[]): void {
    if (!this.#misses(now)) return;
    const { receivedAt, stamp } = this.#contact!;
    this.#votedUntil = Math.max(this.#votedUntil, now.mono + poll.leaseMs);
    const vote = {
      from: this.#self,
      incarnation: this.#incarnation,
      asker: poll.incarnation,
      round: poll.round,
      contactAt: receivedAt,
      silentMs: Math.floor(now.mono - receivedAt),
      stamp,
    };
    out.push({ kind: "outageVote", to: poll.from, vote });
  }

  /** Counts a vote, unless its sender has heard from a leader that this server missed (§21.3). */
  onVote(vote: OutageVoteMessage, now: Now, out: NodeEffect[]): void {
    const poll = vote.asker === this.#incarnation ? this.#polls.get(vote.round) : undefined;
    if (poll === undefined || !this.#misses(now) || !this.#voters.includes(vote.from)) return;
    const known = this.#accepted.get(vote.from);
    if (known?.incarnation !== vote.incarnation || known.contactAt !== vote.contactAt) {
      if (this.#hasMissedLeader(vote, now)) return;
      this.#accepted.set(vote.from, vote);
    }
    this.#count(poll, vote.from, now, out);
  }

  /** Whether the voter's last contact may be more than one lease later than this server's. */
  #hasMissedLeader(vote: OutageVoteMessage, now: Now): boolean {
    const { sent, stamp } = this.#contact!;
    const { leaseMs } = this.#settings;
    // Stamps of one leader stay comparable, whereas the ages lose precision with every second of the outage.
    const isSameReign = stamp !== undefined && stamp.reign !== "" &&
      stamp.reign === vote.stamp?.reign;
    if (isSameReign && vote.stamp!.at - stamp.at <= leaseMs) return false;
    // The monotonic clock stops while a virtual machine sleeps.
    const silentMs = Math.max(uptime(now) - uptime(sent), now.wall - sent.wall);
    return silentMs * CLOCK_RATE_MAX - vote.silentMs > leaseMs;
  }

  #count({ sent, votes }: Poll, voter: NodeId, now: Now, out: NodeEffect[]): void {
    votes.add(voter);
    if (2 * votes.size <= this.#voters.length || !this.#lease.acknowledge(sent)) return;
    if (!this.#lease.holds(now, this.#settings.lookaheadMs)) return;
    const { deadlineMono, deadlineWall } = this.#lease;
    out.push({ kind: "outageLease", deadlineMono, deadlineWall });
    if (this.#isActive) return;
    this.#isActive = true;
    out.push({ kind: "outage", active: true });
    out.push({ kind: "note", event: "outage", details: { confirmedBy: [...votes] } });
  }

  #misses(now: Now): boolean {
    const { beaconIntervalMs, leaseMs, serveWithoutMeta } = this.#settings;
    if (!serveWithoutMeta || this.#contact === undefined) return false;
    return now.mono - this.#contact.sent.mono > Math.min(touchMs(beaconIntervalMs), leaseMs / 2);
  }
}
