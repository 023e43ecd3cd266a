// Which servers are alive, as meta sees it. Invariants: a server is declared dead only after a full
// grace period, on the monotonic clock, in which this process was running and heard nothing; the
// grace period is longer than the lease, so a dead server has stopped serving. A new leader gives
// everybody a full grace period. Rules: docs/internals/meta.md, "Failure detector".

import { assert } from "../../base/assert.ts";
import { NO_NODE, type NodeId } from "../../base/ids.ts";
import {
  NO_MARK,
  type NodeAddress,
  type NodeStats,
  type PartitionConfig,
  type StoreMark,
} from "../../schema/types.ts";
import { votersOf } from "../../schema/messages/outage_rpc.ts";
import type { WriteObstacle } from "../../schema/messages/write_obstacles.ts";
import { type Place, placeOf } from "./domains.ts";
import type { MetaBody, MetaEvent, MetaSettings } from "./io.ts";
import type { DiskUse } from "./disk_use.ts";
import { PartitionList } from "./partition_list.ts";

/** A replica server. */
export interface NodeState {
  readonly node: NodeId;
  alive: boolean;
  /** It is not there, and nothing follows from that yet: everybody may only just be starting again. */
  awaited: boolean;
  /** Monotonic ms of the newest beacon, or when this leader began to wait for one. */
  heardAt: number;
  /** Whether it may serve and vote during a meta outage. True until a beacon says otherwise. */
  joinsOutages: boolean;
  /** It received a response that was sent at this time, and had no valid vote afterward (witnesses.ts). */
  contactAt: number;
  /** Newest start of its process; 0 = no beacon yet. */
  incarnation: number;
  /** A start whose process has provably ended: what it said before may come late. */
  endedIncarnation: number;
  /** The highest start that was heard. It is above `incarnation` after a late beacon, or a start with a clock that went back. */
  highestIncarnation: number;
  /** No process that was heard can still be running. */
  hasExited: boolean;
  /** Empty until the first beacon. */
  shardPorts: number[];
  redisPorts: number[];
  /** Number of replicas that its memory limit allows for; 0 = not reported. */
  replicaCapacity: number;
  /** It reports that it runs on the published LevelDB addon. */
  isEngineUnbuilt: boolean;
  /** The same as it is told to others; `undefined` until the first beacon. */
  address: NodeAddress | undefined;
  httpPort: number;
  /** Identity of the store that its data belongs to, as it says; "" = of none yet. */
  store: string;
  /** The newest state of that store that it has heard of. */
  mark: StoreMark;
  labels: ReadonlyMap<string, string>;
  /** Where its labels say it is. */
  place: Place;
  /** Why partitions accept no writes there, as of its last beacon. */
  obstacles: readonly WriteObstacle[];
  /** Partitions that it has said it holds something of. */
  reported: PartitionList;
  /** Of its last config sync; absent until this process has made one. */
  stats: NodeStats | undefined;
  /** As of that config sync, plus the copies that have been started since. */
  diskUse?: DiskUse | undefined;
  /** Whether this incarnation has said what it stores since it was last declared dead. */
  collected: boolean;
  /** Until then, monotonic ms, other servers are preferred for new replicas, because a copy to this one has stalled. */
  stalledUntil?: number;
  /** The server has restarted, and a replica of it was not confirmed as complete since. */
  isRecovering: boolean;
  /** Changes when the server should sync soon. */
  syncHint: number;
  /** Restarts in a row, each within `unstableWindowMs` of the one before. */
  restarts: number;
  /** Monotonic ms of the first beacon of this process. */
  startedAt: number;
}

/** What a beacon meant. */
export type BeaconOutcome = "known" | "alive" | "restarted" | "stale";

/** After a power failure the last server is back so long after the first, at most. */
const OUTAGE_MS = 75_000;
/** More than one server gets from one leader. */
const HINTS_PER_REIGN = 2 ** 24;

/** See the file comment. */
export class FailureDetector {
  readonly #settings: MetaSettings;
  readonly #nodes = new Map<NodeId, NodeState>();
  /** Another one than in the reign before, also if the same process leads again: what servers store is asked anew. */
  readonly #firstHint: number;
  /** Known ones that are not alive; few, so that looks at 100,000 partitions stay within the processor's cache. */
  readonly #dead = new Set<NodeId>();
  /** Grows whenever a server dies, comes, comes back or is forgotten. */
  verdicts = 0;
  /** Grows whenever a server reports other obstacles to writes. */
  obstacleChanges = 0;
  /** Where all servers listen; `undefined` = it has changed since it was asked for. */
  #allAddresses: readonly NodeAddress[] | undefined;
  /** Cached until a server is added or removed. */
  #voters: readonly NodeId[] | undefined;
  /** Until when servers that have not shown themselves to this leader are awaited, monotonic ms. */
  #awaitedUntil = Infinity;
  #firstHeardAt = Infinity;
  /** When a beacon last reported an outage lease. No grace period starts earlier. */
  #reprievedAt = -Infinity;
  /** When this leader, and an earlier one, may last have granted a lease that needs the full grace period. */
  #longLeaseAt = -Infinity;
  #inheritedLeaseAt: number;
  #tickedAt: number;
  #checkedAt: number;

  /** @param now Monotonic ms of the beginning of the reign. @param epoch Its number. */
  constructor(settings: MetaSettings, now: number, epoch = 0) {
    assert(settings.graceMs > settings.leaseMs, "The grace period must exceed the lease", {
      graceMs: settings.graceMs,
      leaseMs: settings.leaseMs,
    });
    this.#settings = settings;
    this.#firstHint = epoch * HINTS_PER_REIGN + 1;
    this.#inheritedLeaseAt = now;
    this.#tickedAt = now;
    this.#checkedAt = now;
  }

  /** All servers this leader knows, in the order it met them. */
  get nodes(): MapIterator<NodeState> {
    return this.#nodes.values();
  }

  get knownCount(): number {
    return this.#nodes.size;
  }

  get aliveCount(): number {
    return this.#nodes.size - this.#dead.size;
  }

  get(node: NodeId): NodeState | undefined {
    return this.#nodes.get(node);
  }

  isAlive(node: NodeId): boolean {
    return this.#nodes.get(node)?.alive === true;
  }

  /** Which life of the server spoke last; 0 = none yet. */
  incarnation(node: NodeId): number {
    return this.#nodes.get(node)?.incarnation ?? 0;
  }

  /**
   * A member of a stored configuration: alive until it has been silent for a grace period from
   * `now` on.
   */
  expect(node: NodeId, now: number): void {
    const known = this.#nodes.get(node);
    if (known === undefined) this.#add(node, now);
    else known.heardAt = now;
  }

  /**
   * It is known now whether all servers have lost their power. Then those that have not shown themselves yet are awaited
   * until a minute after the first one; else they are dead after their grace period.
   */
  settle(isOutage: boolean): void {
    this.#awaitedUntil = isOutage ? this.#firstHeardAt + OUTAGE_MS : -Infinity;
  }

  /** Whether a server is away, and awaited. */
  isAwaited(node: NodeId): boolean {
    return this.#nodes.get(node)?.awaited === true;
  }

  /** Whether a lease needs the full grace period. A server that does not state its lease sends 0. */
  isLongLease(leaseMs: number): boolean {
    return leaseMs === 0 || leaseMs > (this.#settings.shortLeases?.leaseMs ?? 0);
  }

  /** The previous leader has vouched that no server holds a long lease. */
  inheritShortLeases(): void {
    this.#inheritedLeaseAt = -Infinity;
  }

  /** Whether every long lease has expired. */
  areLeasesShort(now: number): boolean {
    const { shortLeases, graceMs } = this.#settings;
    return shortLeases !== undefined &&
      now - Math.max(this.#longLeaseAt, this.#inheritedLeaseAt) > graceMs;
  }

  #graceMs(now: number): number {
    return (this.areLeasesShort(now) ? this.#settings.shortLeases! : this.#settings).graceMs;
  }

  /** Takes a beacon received at `now`. */
  beacon(beacon: MetaBody<"beacon">, now: number): BeaconOutcome {
    let node = this.#nodes.get(beacon.node);
    let outcome: BeaconOutcome = "known";
    const silentSince = node?.alive === false ? node.heardAt : Infinity;
    if (this.isLongLease(beacon.leaseMs)) this.#longLeaseAt = now;
    this.#firstHeardAt = Math.min(this.#firstHeardAt, now);
    if (node === undefined) {
      node = this.#add(beacon.node, now);
      outcome = "alive";
    } else if (beacon.incarnation === node.endedIncarnation) {
      return "stale";
    } else if (node.alive && beacon.incarnation < node.incarnation) {
      // A late message of the process before. A dead server may come back with a clock that went
      // back.
      return "stale";
    } else if (!node.alive) {
      node.alive = true;
      node.awaited = false;
      this.#dead.delete(node.node);
      this.verdicts++;
      outcome = "alive";
    } else if (node.incarnation !== 0 && beacon.incarnation > node.incarnation) {
      outcome = "restarted";
    }
    if (beacon.incarnation !== node.incarnation) {
      const isInRow = now - node.startedAt < this.#settings.unstableWindowMs;
      if (node.incarnation !== 0) node.restarts = isInRow ? node.restarts + 1 : 1;
      node.startedAt = now;
      node.collected = false;
      // Above all that the process before was about to end.
      node.stats = undefined;
    }
    this.#hearOutage(node, beacon, silentSince, now);
    node.heardAt = now;
    node.incarnation = beacon.incarnation;
    node.highestIncarnation = Math.max(node.highestIncarnation, beacon.incarnation);
    node.hasExited = false;
    node.httpPort = beacon.httpPort;
    renew(node, beacon);
    this.#hearObstacles(node, beacon.obstacles ?? []);
    const { shardPorts, redisPorts, address } = node;
    if (shardPorts !== address?.shardPorts || redisPorts !== address.redisPorts) {
      node.address = { node: node.node, shardPorts, redisPorts };
      this.#allAddresses = undefined;
    }
    return outcome;
  }

  /**
   * Takes what a beacon says about outages (replication.md, §21).
   *
   * @param silentSince The previous beacon of a server that was dead; Infinity for any other.
   */
  #hearOutage(node: NodeState, beacon: MetaBody<"beacon">, silentSince: number, now: number): void {
    const { outage } = beacon;
    node.joinsOutages = outage !== undefined;
    if (outage?.isActive !== true) return;
    // Most servers have been missing this leader, so the silence of the others proves nothing.
    this.#reprievedAt = now;
    if (silentSince === Infinity) return;
    for (const name of [...this.#dead]) {
      const other = this.#nodes.get(name)!;
      const isGone = other.hasExited || other.incarnation === 0;
      if (isGone || other.heardAt < silentSince - this.#settings.graceMs) continue;
      other.alive = true;
      this.#dead.delete(name);
      this.verdicts++;
    }
  }

  #hearObstacles(node: NodeState, obstacles: readonly WriteObstacle[]): void {
    if (JSON.stringify(obstacles) === JSON.stringify(node.obstacles)) return;
    node.obstacles = obstacles;
    this.obstacleChanges++;
  }

  /** Whether more than half of the live servers are falling silent, and some of those are still in their grace period. */
  #isLosingContact(now: number): boolean {
    const graceMs = this.#graceMs(now);
    let [silent, pending] = [0, 0];
    for (const { alive, heardAt, joinsOutages, incarnation } of this.#nodes.values()) {
      if (!alive || !joinsOutages || incarnation === 0 || now - heardAt <= graceMs / 2) continue;
      silent++;
      if (now - heardAt <= graceMs) pending++;
    }
    return pending > 0 && 2 * silent > this.aliveCount;
  }

  /**
   * Declares silent servers dead.
   *
   * @returns Those that just died, and by how much the verdicts were put off because this process
   * was paused.
   */
  check(now: number): { dead: NodeState[]; pausedMs: number } {
    const { failureCheckMs } = this.#settings;
    const gap = now - this.#tickedAt;
    this.#tickedAt = now;
    // A paused observer must not convict: what arrived meanwhile may still wait in a socket.
    const pausedMs = gap > failureCheckMs * 2 ? gap : 0;
    if (pausedMs > 0) {
      for (const node of this.#nodes.values()) node.heardAt = Math.min(now, node.heardAt + gap);
      this.#longLeaseAt = Math.min(now, this.#longLeaseAt + gap);
    }
    const graceMs = this.#graceMs(now);
    const dead: NodeState[] = [];
    if (now - this.#checkedAt < failureCheckMs) return { dead, pausedMs };
    this.#checkedAt = now;
    // If this leader is the one that is cut off, the first to fall silent must not be replaced by the last.
    const mayConvict = now - this.#reprievedAt > graceMs && !this.#isLosingContact(now);
    for (const node of this.#nodes.values()) {
      const isSilent = mayConvict && node.alive && now - node.heardAt > graceMs;
      if (isSilent) {
        node.alive = false;
        node.awaited = node.incarnation === 0;
        node.collected = false;
        this.#dead.add(node.node);
        this.verdicts++;
      }
      if (!isSilent && !node.awaited) continue;
      node.awaited &&= now < this.#awaitedUntil;
      if (!node.awaited) dead.push(node);
    }
    return { dead, pausedMs };
  }

  /**
   * Declares a server dead whose process has provably ended, unless a later process has shown itself: that one may
   * have a lease. The leaders before this one grant none any more.
   *
   * @returns The server, or `undefined` if the end is that of an earlier process.
   */
  ended(end: Omit<Extract<MetaEvent, { kind: "ended" }>, "kind">): NodeState | undefined {
    const node = this.#nodes.get(end.node);
    if (node === undefined || !node.alive) return undefined;
    const isNewest = end.incarnation === 0
      ? end.ranAt > node.startedAt
      : end.incarnation >= node.incarnation;
    if (!isNewest) return undefined;
    node.alive = false;
    node.collected = false;
    node.endedIncarnation = end.incarnation === 0 ? node.incarnation : end.incarnation;
    node.hasExited = node.incarnation !== 0 &&
      (end.incarnation === 0 || end.incarnation >= node.highestIncarnation);
    this.#dead.add(node.node);
    this.verdicts++;
    return node;
  }

  /** Whether a living server leads a partition; its members are known. */
  isLed({ primary }: PartitionConfig): boolean {
    return primary !== NO_NODE && !this.#dead.has(primary);
  }

  /** How many members of a partition are alive; all of them are known. */
  aliveMembers({ primary, secondaries }: PartitionConfig): number {
    let count = Number(primary !== NO_NODE) + secondaries.length;
    if (this.#dead.size === 0) return count;
    if (this.#dead.has(primary)) count--;
    for (const node of secondaries) if (this.#dead.has(node)) count--;
    return count;
  }

  /** Where all servers listen, as far as known. Every config sync tells it. */
  allAddresses(): readonly NodeAddress[] {
    return this.#allAddresses ??= this.addresses(this.#nodes.keys());
  }

  /** The servers that vote on a meta outage, dead or alive (replication.md, §21). */
  voters(): readonly NodeId[] {
    return this.#voters ??= votersOf([...this.#nodes.keys()]);
  }

  /** Where the given servers listen, as far as known. */
  addresses(nodes: Iterable<NodeId>): NodeAddress[] {
    const addresses: NodeAddress[] = [];
    for (const name of new Set(nodes)) {
      const address = this.#nodes.get(name)?.address;
      if (address !== undefined && address.shardPorts.length > 0) addresses.push(address);
    }
    return addresses;
  }

  /** Whether a server was restarted so often lately that it should get nothing new. */
  isUnstable(name: NodeId, now: number): boolean {
    const node = this.#nodes.get(name);
    const { unstableRestarts: max, unstableWindowMs } = this.#settings;
    return node !== undefined && max > 0 && node.restarts >= max &&
      now - node.startedAt < unstableWindowMs;
  }

  /** Asks a server to sync soon. */
  hint(node: NodeId): void {
    const known = this.#nodes.get(node);
    if (known !== undefined) known.syncHint++;
  }

  /** Forgets a dead server; a beacon of it makes it known again. */
  forget(node: NodeId): void {
    assert(!this.isAlive(node), "An alive server is forgotten", { node });
    this.#allAddresses = this.#voters = undefined;
    this.#nodes.delete(node);
    this.#dead.delete(node);
    this.verdicts++;
  }

  /** Takes back that a server was heard. */
  dismiss(node: NodeId): void {
    this.#allAddresses = this.#voters = undefined;
    this.#nodes.delete(node);
    this.#dead.delete(node);
    this.verdicts++;
  }

  #add(node: NodeId, now: number): NodeState {
    const state: NodeState = {
      node,
      alive: true,
      awaited: false,
      heardAt: now,
      joinsOutages: true,
      contactAt: -Infinity,
      incarnation: 0,
      endedIncarnation: 0,
      highestIncarnation: 0,
      hasExited: false,
      shardPorts: [],
      redisPorts: [],
      replicaCapacity: 0,
      isEngineUnbuilt: false,
      address: undefined,
      httpPort: 0,
      store: "",
      mark: NO_MARK,
      labels: new Map(),
      place: placeOf(node, new Map()),
      obstacles: [],
      reported: new PartitionList(),
      stats: undefined,
      collected: false,
      isRecovering: false,
      syncHint: this.#firstHint,
      restarts: 0,
      startedAt: now,
    };
    this.#nodes.set(node, state);
    this.#voters = undefined;
    this.verdicts++;
    return state;
  }
}

/**
 * Takes what a beacon says in place of what is different: values that a thousand beacons bring every second, each time anew,
 * would become old one after the other, and only a full collection gives back what is old.
 */
function renew(
  node: NodeState,
  { shardPorts, redisPorts, store, mark, labels, replicaCapacity, isEngineUnbuilt }: MetaBody<
    "beacon"
  >,
): void {
  if (!samePorts(node.shardPorts, shardPorts)) node.shardPorts = shardPorts;
  if (!samePorts(node.redisPorts, redisPorts)) node.redisPorts = redisPorts;
  node.replicaCapacity = replicaCapacity;
  node.isEngineUnbuilt = isEngineUnbuilt === true;
  if (node.store !== store) node.store = store;
  if (node.mark.reign !== mark.reign || node.mark.revision !== mark.revision) node.mark = mark;
  if (sameLabels(node.labels, labels)) return;
  node.labels = labels;
  node.place = placeOf(node.node, labels);
}

function samePorts(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((port, i) => port === b[i]);
}

function sameLabels(a: ReadonlyMap<string, string>, b: ReadonlyMap<string, string>): boolean {
  if (a.size !== b.size) return false;
  for (const [name, value] of a) if (b.get(name) !== value) return false;
  return true;
}

/** Whether none of a server's data directories takes new replicas, as far as it has told. */
export function isFull({ stats }: Pick<NodeState, "stats">): boolean {
  const disks = stats?.disks ?? [];
  return disks.length > 0 && !disks.some(({ state }) => state === "good");
}

/** Whether a server has told that it can use none of its data directories. */
export function hasNoDisk({ stats }: Pick<NodeState, "stats">): boolean {
  const disks = stats?.disks ?? [];
  return disks.length > 0 && disks.every(({ state }) => state === "bad");
}
