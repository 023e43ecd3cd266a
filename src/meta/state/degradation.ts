// Compares the health reports of servers and names the one that is clearly worse than its peers. Time passes in rounds, and
// each signal keeps one bit per round, so a single long stall weighs no more than a short one. Rules: docs/internals/meta.md,
// "Degraded servers".

import type { NodeId } from "../../base/ids.ts";
import {
  type Degradation,
  type HealthReport,
  LAG_FACTOR,
  PROBED_PEERS_MAX,
} from "../../schema/messages/health_rpc.ts";
import type { MetaSettings } from "./io.ts";

/** Rounds that are remembered. */
const WINDOW_ROUNDS = 10;
/** Slow rounds in the window that make a server suspected, and degraded. */
const SUSPECTED_ROUNDS = 4;
const DEGRADED_ROUNDS = 7;
/** Consecutive rounds without any successful probe that make a link degraded. */
const DOWN_ROUNDS = 3;
/** Slow rounds in the window that a healthy server may have. */
const HEALTHY_ROUNDS = 1;
/** A server is slow only at this multiple of its peers' median. */
const PEER_FACTOR = 4;
/** The disk of a server that has more work than its peers is slow only at this multiple of the floor. */
const BUSY_DISK_FACTOR = 10;
/** A server with this much CPU time per shard lags because of its load. */
const SATURATED_PERCENT = 60;
/** A peer has a comparable load if it has at least this share of a server's replicas. */
const COMPARABLE_SHARE = 2 / 3;
/** A disk whose sync takes this long is stalled: no write that waits for it meets the default deadline. */
const STALLED_SYNC_MS = 5000;
/** A comparison needs a majority that is not the suspect. */
const SERVERS_MIN = 3;
/** Each server probes this many successors and predecessors, so up to five servers probe every link. */
const RING_REACH = 2;
/** A link outside the ring is probed for this many rounds after its last sign of trouble. */
const WATCH_ROUNDS = 60;
/** After a restart, a server catches up and compiles its code for this many rounds, so its shards respond to probes late. */
const WARM_UP_ROUNDS = 30;
/** A report is used for this many rounds, in case the next heartbeats are late. */
const REPORT_ROUNDS = 3;
/** A single probe that is delayed by this multiple of the floor has waited for a retransmission, unless an end stalled. */
const RETRANSMISSION_FACTOR = 7;
/** A link has at most this multiple of the slow rounds of its better direction. */
const DIRECTION_FACTOR = 3;
/** The links between other servers are judged over this many windows, so that chance cannot make a lossy one look clean. */
const HISTORY_WINDOWS = 3;
const WINDOW_MASK = 2 ** WINDOW_ROUNDS - 1;
const HISTORY_MASK = 2 ** (HISTORY_WINDOWS * WINDOW_ROUNDS) - 1;

/** The duration of a round. */
export function roundMsOf({ degradedWindowMs, beaconIntervalMs }: MetaSettings): number {
  return Math.ceil(Math.max(degradedWindowMs / WINDOW_ROUNDS, beaconIntervalMs));
}

/** What the evidence says about one server. */
export interface Finding {
  readonly level: "healthy" | "unclear" | "suspected" | "degraded";
  readonly cause: Degradation["cause"];
  readonly evidence: string;
  /** Orders servers of the same level; higher is worse. */
  readonly score: number;
}

/** What a round needs to know besides the reports. */
export interface RoundInput {
  /** Servers that are alive and not shutting down, in a stable order. */
  readonly servers: readonly NodeId[];
  /** Delays below this are never slow, ms. */
  readonly floorMs: number;
  /** Whether the meta leader has given the server bulk work, such as a rebuild. */
  readonly hasBulkWork: (node: NodeId) => boolean;
  readonly isExcluded: (node: NodeId) => boolean;
  readonly replicasOf: (node: NodeId) => number;
}

/** One direction of a link. The newest round is the lowest bit. */
interface Link {
  slow: number;
  down: number;
  /** As `slow`, for `HISTORY_WINDOWS`. */
  history: number;
  /** Consecutive rounds in which probes got through (positive) or all failed (negative), also if no servers are compared. */
  streak: number;
  watchedUntil: number;
}

interface Server {
  readonly node: NodeId;
  readonly incarnation: number;
  report: HealthReport;
  /** The larger lag of the last two reports, because the rounds of two servers are not aligned. */
  lagMs: number;
  worstLagMs: number;
  reportedIn: number;
  /** The last round of its warm-up. */
  readonly warmsUpUntil: number;
  /** Rounds in which its disk or its event loop was slow. */
  slow: number;
  /** Those of them in which its disk was stalled. */
  stalled: number;
  cause: "disk" | "cpu";
  /** The evidence of the last slow round, if that was a hung disk. */
  hungDisk?: string | undefined;
  /** The measurement and the peers' median in the last slow round. */
  ownMs: number;
  peersMs: number;
  readonly links: Map<NodeId, Link>;
  finding: Finding;
}

const HEALTHY: Finding = { level: "healthy", cause: "unknown", evidence: "", score: 0 };
const UNCLEAR: Finding = { ...HEALTHY, level: "unclear" };

/** See the file comment. */
export class DegradationDetector {
  readonly #servers = new Map<NodeId, Server>();
  #round = 0;

  /** Takes the report of a heartbeat. A restart discards the evidence about the previous process. */
  hear(node: NodeId, incarnation: number, report: HealthReport, roundMs: number): void {
    let server = this.#servers.get(node);
    if (server?.incarnation !== incarnation) {
      // A process that started before this leader heard of it reports its age.
      const ageMs = server === undefined ? report.uptimeMs ?? Infinity : 0;
      const blank = {
        lagMs: 0,
        worstLagMs: 0,
        reportedIn: 0,
        warmsUpUntil: this.#round + WARM_UP_ROUNDS - ageMs / roundMs,
        slow: 0,
        stalled: 0,
        ownMs: 0,
        peersMs: 0,
        finding: UNCLEAR,
      };
      server = { ...blank, node, incarnation, report, cause: "disk", links: new Map() };
      this.#servers.set(node, server);
    }
    server.lagMs = Math.max(report.lagMs, server.report.lagMs);
    server.worstLagMs = Math.max(report.worstLagMs, server.report.worstLagMs);
    server.report = report;
    server.reportedIn = this.#round;
  }

  /** Discards a server, for example one that no longer reports its health. */
  forget(node: NodeId): void {
    this.#servers.delete(node);
  }

  /** Has two servers probe each other for a while, even if they are not neighbors. */
  watch(a: NodeId, b: NodeId): void {
    const [first, second] = [this.#servers.get(a), this.#servers.get(b)];
    if (first === undefined || second === undefined || first === second) return;
    const hasRoom = (from: Server, to: NodeId) =>
      from.links.has(to) || from.links.size < PROBED_PEERS_MAX;
    if (!hasRoom(first, b) || !hasRoom(second, a)) return;
    linkTo(first, b).watchedUntil = linkTo(second, a).watchedUntil = this.#round + WATCH_ROUNDS;
  }

  /** The servers that `node` should probe. */
  peersOf(node: NodeId): NodeId[] {
    return [...this.#servers.get(node)?.links.keys() ?? []].slice(0, PROBED_PEERS_MAX);
  }

  /** Whether either end has recently seen a delay on a link of this server. */
  isAlert(node: NodeId): boolean {
    return this.#servers.get(node)?.links.entries().some(([peer, { slow }]) =>
      slow !== 0 || (this.#servers.get(peer)?.links.get(node)?.slow ?? 0) !== 0
    ) ?? false;
  }

  /** The last report of a server. */
  reportOf(node: NodeId): HealthReport | undefined {
    return this.#servers.get(node)?.report;
  }

  /** Whether the disk of a server has stalled within the window, unlike those of its peers. */
  isStalled(node: NodeId): boolean {
    return (this.#servers.get(node)?.stalled ?? 0) !== 0;
  }

  /** Whether a partition with a member on this server cannot accept writes. */
  blocksWrites(node: NodeId): boolean {
    return this.reportOf(node)?.space === "full" || this.isStalled(node);
  }

  /** Whether the probes of one server to another have failed for long enough that any other cut would show too. */
  isLinkDown(from: NodeId, to: NodeId): boolean {
    return (this.#servers.get(from)?.links.get(to)?.streak ?? 0) <= -DOWN_ROUNDS;
  }

  /** Whether a server has a working link. A new link proves nothing until its first probes could have timed out. */
  reachesPeer(node: NodeId): boolean {
    return this.#servers.get(node)?.links.values().some(({ streak }) => streak > DOWN_ROUNDS) ??
      false;
  }

  /** The result of the last round. */
  findingOf(node: NodeId): Finding {
    return this.#servers.get(node)?.finding ?? UNCLEAR;
  }

  /** Ends a round: records who was slow, renews the findings and chooses the links to probe. */
  endRound(input: RoundInput): void {
    this.#round++;
    const live = input.servers.flatMap((node) => this.#servers.get(node) ?? []);
    const fresh = live.filter(({ reportedIn }) => this.#round - reportedIn <= REPORT_ROUNDS);
    const compared = new Map(fresh.length < SERVERS_MIN ? [] : fresh.map((one) => [one.node, one]));
    for (const server of this.#servers.values()) {
      server.finding = UNCLEAR;
      server.slow = shifted(server.slow);
      server.stalled = shifted(server.stalled);
      for (const [peer, link] of server.links) {
        link.streak = nextStreak(link.streak, server.report, peer);
        link.slow = shifted(link.slow);
        link.down = shifted(link.down);
        link.history = (link.history << 1) & HISTORY_MASK;
      }
    }
    markSlowServers([...compared.values()], input);
    // An excluded server must not be able to prove its recovery by a restart.
    const isWarmingUp = ({ node, warmsUpUntil }: Server): boolean =>
      this.#round <= warmsUpUntil && !input.isExcluded(node);
    for (const server of compared.values()) {
      markSlowLinks(server, compared, input.floorMs, isWarmingUp);
    }
    const links = new LinkCensus(compared, input.isExcluded, (node) => this.reachesPeer(node));
    for (const server of compared.values()) {
      server.finding = worseOf(localFinding(server), links.findingOf(server));
    }
    this.#chooseLinks(live);
  }

  #chooseLinks(live: readonly Server[]): void {
    const names = new Set(live.map(({ node }) => node));
    for (const server of this.#servers.values()) {
      for (const [peer, link] of server.links) {
        if (link.slow !== 0) link.watchedUntil = this.#round + WATCH_ROUNDS;
        const isLive = names.has(peer) && names.has(server.node);
        // Links of the ring are renewed below in every round.
        if (!isLive || link.watchedUntil < this.#round) server.links.delete(peer);
      }
    }
    if (live.length < SERVERS_MIN) return;
    for (const [i, server] of live.entries()) {
      for (let step = 1; step <= RING_REACH; step++) {
        this.watch(server.node, live[(i + step) % live.length]!.node);
      }
    }
  }
}

function linkTo({ links }: Server, peer: NodeId): Link {
  let link = links.get(peer);
  if (link === undefined) {
    links.set(peer, link = { slow: 0, down: 0, history: 0, streak: 0, watchedUntil: 0 });
  }
  return link;
}

function nextStreak(streak: number, { links }: HealthReport, peer: NodeId): number {
  const isDown = links.find(({ node }) => node === peer)?.isDown;
  if (isDown === undefined) return 0;
  return isDown ? Math.min(streak, 0) - 1 : Math.max(streak, 0) + 1;
}

function shifted(rounds: number): number {
  return (rounds << 1) & WINDOW_MASK;
}

function countOf(rounds: number): number {
  let count = 0;
  for (let rest = rounds; rest !== 0; rest &= rest - 1) count++;
  return count;
}

/** Returns a function that gives the median of all values but one; of two middle values, the larger. */
function medianOfOthers(values: readonly number[]): (own: number) => number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = Math.floor((sorted.length - 1) / 2);
  return (own) => sorted[own > sorted[middle]! ? middle : middle + 1]!;
}

function markSlowServers(servers: readonly Server[], input: RoundInput): void {
  const { floorMs, hasBulkWork, replicasOf } = input;
  // New and drained servers are nearly idle, so every server of an overloaded cluster looks slow beside them.
  const standsOut = (server: Server, ownMs: number, signal: "syncMs" | "lagMs"): boolean => {
    const least = COMPARABLE_SHARE * replicasOf(server.node);
    const loaded = servers.filter((peer) => peer !== server && replicasOf(peer.node) >= least)
      .map(({ report }) => report[signal]).sort((a, b) => a - b);
    return ownMs >= PEER_FACTOR * (loaded[Math.floor(loaded.length / 2)] ?? 0);
  };
  const peersSync = medianOfOthers(servers.map(({ report }) => report.syncMs));
  const peersLag = medianOfOthers(servers.map(({ report }) => report.lagMs));
  const peersCpu = medianOfOthers(servers.map(({ report }) => report.cpuPercent));
  const hungCount = servers.filter(({ report }) => report.hungDisk !== undefined).length;
  for (const server of servers) {
    const { syncMs, lagMs, cpuPercent, hungDisk } = server.report;
    // If the disks of most servers hang, they share their storage, and no exclusion would help.
    if (hungDisk !== undefined && hungCount < servers.length / 2) {
      server.stalled |= 1;
      server.slow |= 1;
      server.cause = "disk";
      server.hungDisk = hungDisk;
      continue;
    }
    // A hot partition, a compaction or a bulk load costs CPU time, whereas a starved server gets no more than its peers.
    const isBusy = cpuPercent >= 1.5 * peersCpu(cpuPercent) + 2 || hasBulkWork(server.node);
    const diskFloorMs = isBusy ? BUSY_DISK_FACTOR * floorMs : floorMs;
    const diskMs = syncMs - LAG_FACTOR * server.lagMs;
    const isLagExplained = isBusy || cpuPercent >= SATURATED_PERCENT;
    if (
      diskMs >= Math.max(diskFloorMs, PEER_FACTOR * peersSync(syncMs)) &&
      (diskMs >= STALLED_SYNC_MS || standsOut(server, diskMs, "syncMs"))
    ) {
      markSlow(server, "disk", syncMs, peersSync(syncMs));
      if (diskMs >= STALLED_SYNC_MS) server.stalled |= 1;
    } else if (
      !isLagExplained && lagMs >= Math.max(floorMs, PEER_FACTOR * peersLag(lagMs)) &&
      standsOut(server, lagMs, "lagMs")
    ) {
      markSlow(server, "cpu", lagMs, peersLag(lagMs));
    }
  }
}

function markSlow(server: Server, cause: Server["cause"], ownMs: number, peersMs: number): void {
  server.slow |= 1;
  server.cause = cause;
  server.hungDisk = undefined;
  server.ownMs = ownMs;
  server.peersMs = peersMs;
}

function markSlowLinks(
  from: Server,
  compared: ReadonlyMap<NodeId, Server>,
  floorMs: number,
  isWarmingUp: (server: Server) => boolean,
): void {
  for (const { node, delayMs, worstMs, isDown } of from.report.links) {
    const [to, link] = [compared.get(node), from.links.get(node)];
    if (to === undefined || link === undefined) continue;
    if (!isDown && (isWarmingUp(from) || isWarmingUp(to))) continue;
    const stallMs = PEER_FACTOR * Math.max(from.worstLagMs, to.worstLagMs);
    const hasLoss = worstMs >= Math.max(RETRANSMISSION_FACTOR * floorMs, stallMs);
    if (!hasLoss && delayMs - LAG_FACTOR * (from.lagMs + to.lagMs) < floorMs) continue;
    link.slow |= 1;
    link.history |= 1;
    if (isDown) link.down |= 1;
  }
}

function levelOf(slowRounds: number): Finding["level"] {
  if (slowRounds >= DEGRADED_ROUNDS) return "degraded";
  if (slowRounds >= SUSPECTED_ROUNDS) return "suspected";
  return slowRounds > HEALTHY_ROUNDS ? "unclear" : "healthy";
}

const LEVELS: readonly Finding["level"][] = ["healthy", "unclear", "suspected", "degraded"];

function worseOf(a: Finding, b: Finding): Finding {
  return LEVELS.indexOf(b.level) > LEVELS.indexOf(a.level) ? b : a;
}

function localFinding({ slow, cause, ownMs, peersMs, hungDisk }: Server): Finding {
  // The server has already watched a hung disk for long enough.
  const rounds = hungDisk !== undefined && slow % 2 === 1 ? WINDOW_ROUNDS : countOf(slow);
  const level = levelOf(rounds);
  if (level === "healthy") return HEALTHY;
  const what = cause === "disk" ? "a disk sync takes" : "its event loop lags by";
  const evidence = hungDisk ?? `${what} ${ownMs} ms, against ${peersMs} ms on its peers ` +
      `(slow in ${rounds} of the last ${WINDOW_ROUNDS} rounds)`;
  return { level, cause, evidence, score: rounds };
}

/** The slow rounds of every link, as both of its ends see it. */
class LinkCensus {
  /** By server and peer. */
  readonly #rounds = new Map<NodeId, Map<NodeId, number>>();
  /** By server: the slow rounds per window that either end of its links has seen, summed over those links. */
  readonly #noise = new Map<NodeId, number>();
  /** The sum of that over all servers, and the number of links. Each link counts once per end. */
  #total = 0;
  #count = 0;
  readonly #isExcluded: RoundInput["isExcluded"];
  readonly #reachesPeer: (node: NodeId) => boolean;

  constructor(
    compared: ReadonlyMap<NodeId, Server>,
    isExcluded: RoundInput["isExcluded"],
    reachesPeer: (node: NodeId) => boolean,
  ) {
    this.#reachesPeer = reachesPeer;
    this.#isExcluded = isExcluded;
    for (const { node, links } of compared.values()) {
      const own = new Map<NodeId, number>();
      this.#rounds.set(node, own);
      let noise = 0;
      for (const [peer, out] of links) {
        const back = compared.get(peer)?.links.get(node);
        if (back === undefined) continue;
        own.set(peer, slowRoundsOf(out, back));
        const earlier = countOf(out.history | back.history) / HISTORY_WINDOWS;
        noise += Math.max(countOf(out.slow | back.slow), earlier);
        this.#count++;
      }
      this.#noise.set(node, noise);
      this.#total += noise;
    }
  }

  /** Compares the links of a server with the links between the others. */
  findingOf(server: Server): Finding {
    const own = this.#rounds.get(server.node)!;
    const sum = sumOf(own);
    const otherCount = this.#count - 2 * own.size;
    if (own.size === 0 || otherCount === 0) return UNCLEAR;
    const worst = Math.max(...own.values());
    const usual = (this.#total - 2 * this.#noise.get(server.node)!) / otherCount;
    if (worst - usual <= HEALTHY_ROUNDS) return HEALTHY;
    const level = levelOf(worst);
    const peers = [...own].filter(([, rounds]) => 2 * rounds > worst).map(([peer]) => peer);
    // A link has two ends. The end with more trouble on its other links is to blame, and the other end is not.
    if (peers.every((peer) => this.#blame(peer) > this.#blame(server.node))) return HEALTHY;
    if (worst < PEER_FACTOR * usual) return UNCLEAR;
    const isDown = peers.some((peer) => (server.links.get(peer)!.down & 1) !== 0);
    // The other end may be the isolated one. Its links to a server that has just returned have not been measured yet.
    if (isDown && !peers.some(this.#reachesPeer)) return UNCLEAR;
    const evidence = `probes to and from ${peers.join(", ")} ${isDown ? "fail" : "are delayed"} ` +
      `(${peers.length} of its ${own.size} probed links)`;
    return { level, cause: "network", evidence, score: sum };
  }

  /** An excluded server keeps the blame for a link unless the other end is clearly worse, so the two do not take turns. */
  #blame(node: NodeId): number {
    return sumOf(this.#rounds.get(node)!) + (this.#isExcluded(node) ? SUSPECTED_ROUNDS : 0);
  }
}

function sumOf(rounds: ReadonlyMap<NodeId, number>): number {
  let sum = 0;
  for (const count of rounds.values()) sum += count;
  return sum;
}

/** Both ends must have seen delays: a busy shard delays the probes that it receives, but not those that its server sends. */
function slowRoundsOf(out: Link, back: Link): number {
  const recent = 2 ** DOWN_ROUNDS - 1;
  if (out.slow === 0 || back.slow === 0) return 0;
  if ((out.down & back.down & recent) === recent) return WINDOW_ROUNDS;
  const agreed = DIRECTION_FACTOR * Math.min(countOf(out.slow), countOf(back.slow));
  return Math.min(agreed, countOf(out.slow | back.slow));
}
